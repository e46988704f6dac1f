//! Part 5A: writes, lost replies and late requests at each step of a move.
//!
//! One shard moves back and forth between groups 1 and 2. The tests have no assertions of their
//! own, because the fixture compares every answer with the earlier ones. They use these terms:
//!
//! - A *stop* is one of the controller's RPCs. The controller's proxy holds that RPC back until
//!   the test opens it. A Put can be *held* in the same way.
//! - An *informed* clerk has cached the present owner, so it asks that group first after a move.
//! - *Stragglers* are an informed clerk and a held Put, which reach the former owner after a move.

mod cut_off;

use std::time::Duration;

use labrpc::LinkFaults;
use tester::{Group, lab_test};

use super::losses::lose_each_call;
use super::move_fixture::{
    BOTH_OWNERS, Loss, MOVING_SHARD, MoveFixture, Owner, Stop, Stragglers, any_call, long_test,
};
use super::old_requests::OldRequests;
use crate::harness::SERVERS;
use crate::proxy::Call;
use cut_off::{move_past_stale_follower, move_without_the_leader, replace_leader_during_move};

/// After this many moves, each group has been both the old and the new owner.
const THERE_AND_BACK: usize = 2;

// ---- writes that race with a move ----

/// Two groups swap two shards. At each point where the controller is stopped, the other shards of
/// both groups are served, and clerks use the moving shard. Then two Puts reach the old group, just
/// ahead of the controller's call and just behind it, so that all three are in the log together.
/// One more Put arrives after the move.
#[test]
fn writes_at_each_step_of_a_move_5a() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5A): writes at each step of a move ...");
        let all_stops = fixture.find_stops(&fixture.config_after_swap(), any_call);
        let stops_at_groups = fixture.find_stops(&fixture.config_after_swap(), Call::is_to_group);

        for stop in all_stops {
            write_around_call(&fixture, stop, Arrival::BetweenPuts);
        }
        // A Put just ahead of the call may delay it until the Put behind it has caught up, and then
        // both are committed together. So each call to a group is also tried without a Put ahead.
        for stop in stops_at_groups {
            write_around_call(&fixture, stop, Arrival::BeforePuts);
        }
        fixture.finish();
    });
}

/// Each call of `init_config` and of three kinds of changes is executed, and its reply is lost.
/// Catches: a repeated install that undoes a write, and a controller that skips the rest of its
/// work after `ErrMaybe` from the store.
#[test]
fn a_controller_loses_each_reply_5a() {
    lab_test!(long_test(), || {
        lose_each_call("Test (5A): a controller loses each reply ...", Loss::Reply);
    });
}

/// When the controller's call arrives, relative to two Puts.
#[derive(Clone, Copy)]
enum Arrival {
    BetweenPuts,
    BeforePuts,
}

/// Makes one swap, in which the controller's call at `stop` races with two Puts.
fn write_around_call(fixture: &MoveFixture, stop: Stop, arrival: Arrival) {
    /// The latency of a message within a slow group. A commit takes twice as long.
    const SLOW_LINK: Duration = Duration::from_millis(40);

    let old_owner = fixture.owner_of(MOVING_SHARD);
    let reader = fixture.make_informed_clerk();
    let late_reader = fixture.make_informed_clerk();
    let [first_put, second_put, late_put] = fixture.hold_puts();

    // Clerks work while the controller is stopped.
    let change = fixture.stop_change_at(stop, &fixture.mover, &fixture.config_after_swap());
    let place = change.describe_stop();
    fixture.describe(format!("the test starts writes with the controller stopped {place}"));
    fixture.write_staying_shards(&BOTH_OWNERS);
    let operations = fixture.use_moving_shard(&fixture.make_clerk(), &reader);

    // The old owner becomes so slow that all three requests arrive before the first is committed.
    set_latency(&fixture.group(old_owner), SLOW_LINK);
    let release_order = match arrival {
        Arrival::BetweenPuts => [&first_put.proxy, &change.proxy, &second_put.proxy],
        Arrival::BeforePuts => [&change.proxy, &second_put.proxy, &first_put.proxy],
    };
    for proxy in release_order {
        proxy.open();
        labrt::sleep(SLOW_LINK / 2);
    }
    labrt::sleep(2 * SLOW_LINK);
    set_latency(&fixture.group(old_owner), Duration::ZERO);

    // Whichever group has accepted the Puts, the new owner must have them.
    fixture.expect_done(change);
    operations.finish(fixture);
    fixture.wait_for(first_put);
    fixture.wait_for(second_put);
    fixture.check_data_and_stragglers(Stragglers { reader: late_reader, put: late_put });
}

/// Sets the time that a message takes between the servers of a group.
fn set_latency(group: &Group, latency: Duration) {
    for from in 0..SERVERS {
        set_links_from(group, from, &LinkFaults { latency, ..LinkFaults::default() });
    }
}

/// Applies `faults` to all RPCs that the server `from` sends within its group.
fn set_links_from(group: &Group, from: usize, faults: &LinkFaults) {
    for to in 0..SERVERS {
        group.set_link(from, to, faults.clone());
    }
}

// ---- servers that are cut off ----

/// At each stop, the old or the new owner elects another leader, and clerks then use the moving
/// shard. Catches: a step that changes only the leader's state, because it bypasses the log.
#[test]
fn a_leader_changes_at_each_step_of_a_move_5a() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5A): a leader changes at each step of a move ...");
        for stop in fixture.find_stops_at_groups() {
            replace_leader_during_move(&fixture, stop, Owner::Old);
            replace_leader_during_move(&fixture, stop, Owner::New);
        }
        fixture.finish();
    });
}

/// The leader of the old group sends a Put to its followers, and is cut off before it learns that
/// the Put is committed. The rest of the group hands the shard over. The cut-off leader is still
/// reachable by clerks. It must not return a stale value, and its `WrongLeader` does not mean that
/// the Put had no effect.
#[test]
fn a_leader_misses_a_move_5a() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5A): a leader misses a move ...");
        for _ in 0..THERE_AND_BACK {
            move_without_the_leader(&fixture);
        }
        fixture.finish();
    });
}

/// A follower is cut off in the middle of a move, and stays there while the shard is written and
/// moves back. The next move asks that follower first. Catches: a server that answers a step of a
/// move from its own copy, without going through the log.
#[test]
fn a_follower_stays_in_an_old_move_5a() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5A): a follower stays in an old move ...");
        let clerk = fixture.make_clerk();
        for stop in fixture.find_stops_at_groups() {
            move_past_stale_follower(&fixture, &clerk, stop);
        }
        fixture.finish();
    });
}

// ---- lost replies ----

/// The old group executes a Put, and the reply is lost. The clerk's next attempt arrives after the
/// move. The new group rejects that attempt because its version is out of date. The first attempt
/// took effect, so the clerk must not return `ErrVersion`.
#[test]
fn a_put_loses_its_reply_before_a_move_5a() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5A): a Put loses its reply before a move ...");
        for _ in 0..THERE_AND_BACK {
            let put = fixture.hold_put();
            put.lose(Loss::Reply);
            fixture.move_shard();

            fixture.describe("the test dropped any reply to a Put before the move");
            put.proxy.open();
            fixture.wait_for(put);
            fixture.check_data();
        }
        fixture.finish();
    });
}

// ---- late requests ----

/// A shard moves back and forth. After each move, one request of the last three moves arrives
/// again, and must change nothing.
#[test]
fn requests_arrive_after_their_move_5a() {
    /// The latest move, the opposite one before it, and an older one in the same direction.
    const RECENT_MOVES: usize = 3;

    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5A): requests arrive after their move ...");
        let mut old_requests = OldRequests::from_moves(&fixture, RECENT_MOVES);

        for request in old_requests.of_last_moves(RECENT_MOVES) {
            let stragglers = fixture.prepare_stragglers();
            old_requests.move_and_record(&fixture);
            // The check includes a write, which a repeated Install would undo.
            fixture.check_data();

            old_requests.resend(&fixture, request);
            fixture.check_data_and_stragglers(stragglers);
        }
        fixture.finish();
    });
}

/// The requests of the last two moves arrive again in the middle of the next one, between a call
/// whose reply is lost and its repetition.
#[test]
fn requests_arrive_during_a_later_move_5a() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5A): requests arrive during a later move ...");
        let stops = fixture.find_stops_at_groups();
        let mut old_requests = OldRequests::from_moves(&fixture, THERE_AND_BACK);

        for stop in stops {
            fixture.check_data();
            let change = fixture.stop_move_at(stop);
            change.lose(Loss::Reply);
            for request in old_requests.of_last_moves(THERE_AND_BACK) {
                old_requests.resend(&fixture, request);
            }

            fixture.describe(format!(
                "the controller was stopped {}; the test let that call pass, dropped any reply, \
                 and repeated requests of two earlier moves",
                change.describe_stop()
            ));
            change.proxy.open();
            fixture.expect_done(change);
            old_requests.record_last_move(&fixture);
            fixture.check_data();
        }
        fixture.finish();
    });
}
