//! A controller is calling a group that disappears for good.
//!
//! The controller's proxy holds back a call to the group. Meanwhile another controller finishes the
//! change and removes the group, which the test then puts out of service. The first controller will
//! never find a leader, so it must notice by itself that its change is over.

use shardkv::ShardConfig;

use super::overtaking::StoppedIn;
use crate::extra::move_fixture::{Edit, MOVING_SHARD, MoveFixture, Outage, Running, Stop};
use crate::harness::FIRST_GID;

/// The circumstances in which the controller is stopped.
#[derive(Clone, Copy)]
pub struct Removal {
    pub change: GroupChange,
    pub stopped_in: StoppedIn,
    /// What remains of the group after it has left.
    pub outage: Outage,
    /// If set, a rival takes over and crashes at this call, before the next one finishes.
    pub rival_crash: Option<Stop>,
}

/// What the interrupted change does to the group.
#[derive(Clone, Copy)]
pub enum GroupChange {
    /// The group joins, and takes the moving shard.
    Join,
    /// The group gives that shard away, and leaves.
    Leave,
}

/// Stops a controller at its call number `stop` to a new group, and lets it continue when that
/// group is gone. Returns whether the controller has made enough calls to reach the stop.
pub fn overtake_and_remove_group(fixture: &MoveFixture, removal: Removal, stop: usize) -> bool {
    let first = fixture.take_over();
    let gid = fixture.new_gid();
    fixture.start_group(gid);

    let after_join = fixture.next_config(&Edit::join(gid).with_move(MOVING_SHARD, gid));
    let config = match removal.change {
        GroupChange::Join => after_join,
        GroupChange::Leave => {
            fixture.change_to(&first, &after_join);
            config_without(fixture, gid)
        }
    };

    match removal.stopped_in {
        StoppedIn::ChangeConfigTo => {
            first.proxy.close_after(stop, vec![fixture.wait_for_leader(gid)]);
            let change = fixture.start_change(&first, &config).run_to_stop();
            remove_group_and_resume(fixture, gid, removal, change)
        }
        StoppedIn::InitController => {
            // The first controller never continues, which leaves its change to the second.
            first.proxy.close_at_next_call_to(vec![fixture.wait_for_leader(gid)]);
            let _crashed = fixture.start_change(&first, &config).run_to_stop();

            let second = fixture.make_controller();
            second.proxy.close_after(stop, vec![fixture.wait_for_leader(gid)]);
            let takeover = fixture.start_takeover(&second).run_to_stop();
            remove_group_and_resume(fixture, gid, removal, takeover)
        }
    }
}

/// Lets another controller take over and remove the group, whose outage never ends. Then the
/// `stopped` function must return. Returns whether a call of that function was being held.
fn remove_group_and_resume<T>(
    fixture: &MoveFixture,
    gid: u64,
    Removal { outage, rival_crash, .. }: Removal,
    stopped: Running<T>,
) -> bool {
    let has_held_call = !stopped.proxy.counted_calls().is_empty();

    let crashed = rival_crash.map(|crash| fixture.stop_takeover_at(crash));
    let successor = fixture.take_over();
    if fixture.has_group(gid) {
        fixture.change_to(&successor, &config_without(fixture, gid));
    }
    fixture.begin_outage(gid, outage);

    let mut scenario = format!("G{gid} has left while a controller was stopped, and {outage}");
    if let Some(crashed) = crashed {
        scenario += &format!("; a takeover has crashed {}", crashed.describe_stop());
    }
    fixture.describe(scenario);
    stopped.proxy.open_and_lose_requests();
    fixture.wait_for(stopped);
    fixture.cluster().exit_group(gid);

    fixture.describe(format!("the stopped controller has returned, and G{gid} has left"));
    fixture.check_data();
    has_held_call
}

/// The next configuration, in which the group has left, and the moving shard is back in group 1.
fn config_without(fixture: &MoveFixture, gid: u64) -> ShardConfig {
    fixture.next_config(&Edit::leave(gid).with_move(MOVING_SHARD, FIRST_GID))
}
