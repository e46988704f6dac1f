//! Parts 5A and 5C: the only controller loses each of its calls in turn.
//!
//! A lost call is no excuse for anything. So whichever call it was, and whether it was executed or
//! not, the change must return `Done` and be current, no write may be lost, and the former owners
//! must delete their copies. A *stop* is the RPC that the controller's proxy holds back, and
//! *markers* are random values by which a test finds a copy that was not deleted.

use std::time::Duration;

use shardkv::{Change, ShardConfig};
use tester::lab_test;
use tester::timeline::run_time;

use super::marker::{InjectedFault, Markers};
use super::move_fixture::{
    Edit, Loss, MoveFixture, Running, Stop, any_call, connect_only_to, long_downtime, long_test,
    staying_shard,
};
use crate::harness::FIRST_GID;
use crate::proxy::{Call, STORE_SERVER};
use crate::witness::DELETION_HINT;

/// The group that leaves and joins again. Its one shard goes to group 1 meanwhile.
const LEAVING_GID: u64 = 3;

/// At each of its calls to the store, the controller is cut off from the store for a long time.
/// Nobody takes over. Catches: a controller that gives up on such a call, or takes its timeout for
/// an answer.
#[test]
fn a_controller_waits_for_the_store_5c() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5C): a controller is cut off from the store ...");
        for stop in fixture.find_stops(&fixture.config_after_move(), Call::is_to_store) {
            cut_off_from_store(&fixture, stop, Loss::Request);
            if !stop.only_reads() {
                cut_off_from_store(&fixture, stop, Loss::Reply);
            }
        }
        fixture.finish();
    });
}

/// The body of two tests in `leaving_5a` and `moves_5a`, where grade files may name them.
pub fn lose_each_call(title: &str, loss: Loss) {
    let fixture = MoveFixture::with_losses_at_start(title, loss);
    lose_calls_of_swaps(&fixture, loss);

    // A group leaves and joins again. Then only the number of the configuration changes.
    for stop in fixture.find_stops(&config_after_leave_or_join(&fixture), any_call) {
        lose_call(&fixture, &config_after_leave_or_join(&fixture), stop, loss);
        lose_call(&fixture, &config_after_leave_or_join(&fixture), stop, loss);
    }
    for stop in fixture.find_stops(&fixture.next_config(&Edit::default()), any_call) {
        lose_call(&fixture, &fixture.next_config(&Edit::default()), stop, loss);
    }

    // The last loss must not have left the controller unable to make another change.
    fixture.move_shard();
    fixture.check_data();
    fixture.finish();
}

/// Two groups swap two shards, and each call is lost once, and twice in a row. If it was executed,
/// a clerk that knows the new owner from an earlier configuration writes before it is repeated.
fn lose_calls_of_swaps(fixture: &MoveFixture, loss: Loss) {
    // The writer is always one move behind, so it knows the group to which the shard returns.
    let mut writer = fixture.make_informed_clerk();
    let stops = fixture.find_stops(&fixture.config_after_swap(), any_call);

    for attempts in [1, 2] {
        for &stop in &stops {
            let reader = fixture.make_informed_clerk();
            let next_writer = fixture.make_informed_clerk();
            let change = DisturbedChange::stop(fixture, &fixture.config_after_swap(), stop);
            change.lose(loss, attempts);

            let operations =
                (loss == Loss::Reply).then(|| fixture.use_moving_shard(&writer, &reader));
            change.finish();
            if let Some(operations) = operations {
                operations.finish(fixture);
            }
            fixture.check_moved_shards();
            writer = next_writer;
        }
    }
}

fn lose_call(fixture: &MoveFixture, config: &ShardConfig, stop: Stop, loss: Loss) {
    let change = DisturbedChange::stop(fixture, config, stop);
    change.lose(loss, 1);
    change.finish();
    fixture.write_staying_shards(&[LEAVING_GID]);
}

/// Makes a move in which the call at `stop` is lost, and so are its retries for a long time.
fn cut_off_from_store(fixture: &MoveFixture, stop: Stop, loss: Loss) {
    let change = DisturbedChange::stop(fixture, &fixture.config_after_move(), stop);
    change.lose(loss, 1);
    change.cut_off_from_store(long_downtime());
    change.finish();
    fixture.check_data();
}

/// The next configuration, in which group 3 has given its shard away and left, or has returned.
fn config_after_leave_or_join(fixture: &MoveFixture) -> ShardConfig {
    let gid = LEAVING_GID;
    let edit = if fixture.has_group(gid) {
        Edit::leave(gid).with_move(staying_shard(gid), FIRST_GID)
    } else {
        Edit::join(gid).with_move(staying_shard(gid), gid)
    };
    fixture.next_config(&edit)
}

/// A change of the fixture's controller that is stopped at a call.
struct DisturbedChange<'a> {
    fixture: &'a MoveFixture,
    running: Running<Change>,
    markers: Markers,
    stop: Stop,
    stopped_at: Duration,
    /// Where it was stopped, for reports.
    place: String,
}

impl<'a> DisturbedChange<'a> {
    /// Begins the change to `config`, and returns when it has reached `stop`.
    fn stop(fixture: &'a MoveFixture, config: &ShardConfig, stop: Stop) -> DisturbedChange<'a> {
        let markers = Markers::write(fixture, config);
        let running = fixture.stop_change_at(stop, &fixture.mover, config);
        let place = running.describe_stop();
        DisturbedChange { fixture, running, markers, stop, stopped_at: run_time(), place }
    }

    /// Loses the held call, and further ones up to this many `attempts`.
    fn lose(&self, loss: Loss, attempts: usize) {
        self.fixture.describe(format!(
            "the controller was stopped {}; {loss}{}",
            self.place,
            if attempts == 1 { "" } else { ", and does the same with the next one" }
        ));

        // Send each retry to the leader. The controller would usually try another server, which
        // would not execute the call.
        self.running.proxy.redirect_to(self.fixture.leaders());
        for _ in 0..attempts {
            self.running.lose(loss);
        }
        self.running.proxy.end_redirection();
    }

    /// Lets the controller continue, but drops all its calls to the store for this long.
    fn cut_off_from_store(&self, downtime: Duration) {
        self.fixture.describe(format!(
            "the controller was stopped {}, and then cut off from the store for {downtime:?}",
            self.place
        ));

        let proxy = &self.running.proxy;
        connect_only_to(proxy.client(), &self.fixture.servers_except(&[STORE_SERVER]));
        proxy.open();
        labrt::sleep(downtime);
        proxy.client().connect_all();
    }

    /// Lets the change continue. It must return `Done`, and leave no copy behind.
    fn finish(self) {
        const STORE_HINT: &str = "the lost call went to the store: does the controller still \
            delete the old copies after ErrMaybe or a timeout there?";

        self.running.proxy.open();
        self.fixture.expect_done(self.running);

        // After a lost read, a copy that stays has nothing to do with the loss.
        let has_lost_write = self.stop.is_at_store() && !self.stop.only_reads();
        let fault = InjectedFault {
            description: format!("the test has stopped the controller {}", self.place),
            injected_at: self.stopped_at,
            hint: if has_lost_write { STORE_HINT } else { DELETION_HINT },
        };
        self.markers.check_deleted(self.fixture, &fault);
    }
}
