//! Part 5A: the seed chooses the configurations, the clerks, their keys and values, and the
//! faults, and not only the timing.
//!
//! Clerks run in the background during the whole test, and the fixture checks each of their
//! answers. Each round makes one random change on a disturbed network, and then causes an outage.

use std::time::Duration;

use labrpc::LinkFaults;
use shardkv::ShardConfig;
use tester::kv::AnyWorkload;
use tester::lab_test;

use super::move_fixture::{Edit, GIDS, MoveFixture, long_test, random_gid};

const MAX_CLERKS: usize = 5;
/// The lab's guide gives a former owner a second to delete its shards.
const DELETE_TIME: Duration = Duration::from_millis(1200);
/// For how long the network may disturb a change. The time limit of the change begins afterwards.
const FAULT_TIME: Duration = Duration::from_secs(2);

/// Clerks write any text while each change picks any members, and any owner for any shard. So
/// several groups join or leave at once, a member may own nothing, and a shard may return. Groups
/// that have left are shut down, and rejoin with their old disks. During a change, messages may be
/// lost and requests may arrive very late. Outages come between the changes, because only part 5B
/// requires a change to wait for a group.
///
/// Catches: a controller that expects one group to join or leave at a time, and a format for a
/// shard's data, in a message or in a snapshot, that breaks on special characters.
#[test]
fn any_workload_5a() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5A): any workload ...");
        let workload = AnyWorkload::versioned(&fixture.kv, labrt::random_range(1..=MAX_CLERKS));

        // On threads, each round takes several seconds of real time.
        let rounds: u32 = if labrt::is_simulated() { 5 } else { 2 };
        let round_with_long_outage = labrt::random_range(1..rounds);

        let mut members = GIDS.to_vec();
        for round in 0..rounds {
            let Round { edit, new_members } = draw_round(&fixture, &members);
            apply_edit(&fixture, &members, &edit);

            if round == round_with_long_outage {
                cause_long_outage(&fixture, &new_members);
            } else {
                cause_short_outage(&fixture, random_gid(&new_members));
            }

            for &gid in &edit.leaves {
                fixture.group(gid).shutdown();
            }
            members = new_members;
        }

        workload.finish();
        fixture.check_data();
        fixture.finish();
    });
}

/// The change that one round makes.
struct Round {
    edit: Edit,
    /// The groups that are in the configuration afterwards.
    new_members: Vec<u64>,
}

/// Draws a change of the configuration whose groups are `members`.
fn draw_round(fixture: &MoveFixture, members: &[u64]) -> Round {
    // A random edit lists every group as joining or leaving. Keep those that really do so.
    let mut edit = fixture.random_edit();
    let new_members = edit.joins.clone();
    edit.joins.retain(|gid| !members.contains(gid));
    edit.leaves.retain(|gid| members.contains(gid));
    Round { edit, new_members }
}

/// Restarts the groups that rejoin, and makes the change once they and all `members` have leaders.
fn apply_edit(fixture: &MoveFixture, members: &[u64], edit: &Edit) {
    let Edit { new_owners, joins, leaves } = edit;
    for &gid in joins {
        fixture.group(gid).start_servers();
    }
    for &gid in members.iter().chain(joins) {
        fixture.wait_for_leader(gid);
    }

    let config = fixture.next_config(edit);
    fixture.describe(format!(
        "the latest change is to move {} shards, add groups {joins:?} and remove {leaves:?}; \
         requests may be delayed for seconds",
        new_owners.len()
    ));
    change_on_bad_network(fixture, &config);
    labrt::sleep(DELETE_TIME);
}

/// Makes a change, and disturbs the network until it returns, for at most [`FAULT_TIME`].
///
/// The network duplicates nothing by itself, since a clerk could then get `ErrVersion` for its only
/// request although a copy has taken effect.
fn change_on_bad_network(fixture: &MoveFixture, config: &ShardConfig) {
    const RPC_TIMEOUT: Duration = Duration::from_secs(1);

    // A tenth of the requests of clerks and of the controller outlast their timeout. They arrive
    // after a retry has been answered, perhaps during a later change.
    let cluster = fixture.cluster();
    cluster.set_reliable(labrt::random_bool(0.5));
    cluster.set_client_links(LinkFaults {
        long_delay: 0.1,
        held_up: RPC_TIMEOUT..=10 * RPC_TIMEOUT,
        patience: Some(RPC_TIMEOUT),
        ..LinkFaults::default()
    });
    let change = fixture.start_change(&fixture.mover, config);
    change.run_for(FAULT_TIME);

    cluster.set_client_links(LinkFaults::default());
    cluster.set_reliable(true);
    fixture.expect_done(change);
}

/// Shuts all servers of these groups down, and restarts them from their disks.
fn cause_long_outage(fixture: &MoveFixture, gids: &[u64]) {
    // Several seconds outlast a clerk's usual timeouts, but are too expensive on threads.
    let range_ms = if labrt::is_simulated() { 3000..8000 } else { 0..1000 };
    let downtime = Duration::from_millis(labrt::random_range(range_ms));

    for &gid in gids {
        fixture.group(gid).shutdown();
    }
    labrt::sleep(downtime);
    for &gid in gids {
        fixture.group(gid).start_servers();
    }
}

enum ShortOutage {
    GroupIsDown,
    LeaderIsDown,
    LeaderIsCutOff,
}

impl ShortOutage {
    fn random() -> ShortOutage {
        match labrt::random_range(0..3) {
            0 => ShortOutage::GroupIsDown,
            1 => ShortOutage::LeaderIsDown,
            _ => ShortOutage::LeaderIsCutOff,
        }
    }
}

/// Briefly shuts down the group, shuts down its leader, or cuts its leader off.
fn cause_short_outage(fixture: &MoveFixture, gid: u64) {
    /// Some outages end before the group has elected a new leader, and some after that.
    const MAX_OUTAGE_MS: u64 = 1500;

    let group = fixture.group(gid);
    let leader = fixture.wait_for_leader(gid).index;
    let wait = || labrt::sleep(Duration::from_millis(labrt::random_range(0..MAX_OUTAGE_MS)));
    match ShortOutage::random() {
        ShortOutage::GroupIsDown => {
            group.shutdown();
            wait();
            group.start_servers();
        }
        ShortOutage::LeaderIsDown => {
            group.shutdown_server(leader);
            wait();
            group.start_server(leader);
        }
        ShortOutage::LeaderIsCutOff => {
            group.disconnect_all(leader);
            wait();
        }
    }
    group.connect_all();
}
