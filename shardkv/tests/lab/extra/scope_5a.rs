//! Part 5A: a change affects only the shards that it moves, and it may move none.
//!
//! The fixture has groups 1 to 3, and a controller (the *mover*) whose RPCs a test can hold back.
//! The tests need no assertions of their own: the fixture fails the run if a change does not become
//! current, if a read or write hangs, or if an answer contradicts an earlier one.

use tester::lab_test;

use super::move_fixture::{BOTH_OWNERS, EMPTY_SHARD, Edit, MoveFixture, long_test, main_key};
use super::snapshots_5a::restart_from_snapshots;

/// A group joins without a shard, and leaves again. Catches: a controller that stores nothing if it
/// has nothing to move.
#[test]
fn a_change_may_move_no_shard_5a() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5A): changes that move no shard ...");
        let gid = fixture.new_gid();
        fixture.start_group(gid);

        fixture.describe("the change moves no shard");
        fixture.change_to(&fixture.mover, &fixture.next_config(&Edit::join(gid)));
        fixture.change_to(&fixture.mover, &fixture.next_config(&Edit::leave(gid)));
        fixture.check_data();
        fixture.finish();
    });
}

/// The controller is stopped at its last call to the new group, when the shard is frozen in the old
/// one. Both groups must still serve their other shards.
#[test]
fn other_shards_are_served_during_a_move_5a() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5A): other shards during a move ...");

        let change = fixture.stop_move_at(fixture.find_stop_after_freeze());
        let place = change.describe_stop();
        fixture.describe(format!(
            "the test uses shards that do not move, with the controller stopped {place}"
        ));
        fixture.write_staying_shards(&BOTH_OWNERS);

        fixture.describe(format!("the controller was stopped {place}, and continued"));
        change.proxy.open();
        fixture.expect_done(change);
        fixture.finish();
    });
}

/// An empty shard leaves, returns, and moves on, and its groups restart from snapshots. Catches: a
/// controller that skips the install when there is no data, and a group or a snapshot that mistakes
/// an empty shard for one that the group does not have.
#[test]
fn an_empty_shard_moves_too_5a() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5A): a shard without keys moves ...");
        let outdated_clerk = fixture.make_clerk();
        let key = main_key(EMPTY_SHARD);

        // The shard leaves group 1 and returns. A clerk finds it there, and remembers that.
        move_empty_shard_to(&fixture, 2);
        move_empty_shard_to(&fixture, 1);
        fixture.read(&outdated_clerk, &key);

        // It passes through group 3, and ends in group 2.
        move_empty_shard_to(&fixture, 3);
        move_empty_shard_to(&fixture, 2);
        fixture.read(&fixture.make_clerk(), &key);

        // After the restart, group 2 must accept the first write, and group 1 must not deny it.
        restart_from_snapshots(&fixture);
        fixture.describe(format!("shard {EMPTY_SHARD} had no keys when G1 and G2 restarted"));
        fixture.write(&fixture.make_clerk(), &key);
        fixture.read(&outdated_clerk, &key);
        fixture.finish();
    });
}

fn move_empty_shard_to(fixture: &MoveFixture, gid: u64) {
    fixture.describe(format!("shard {EMPTY_SHARD} had no keys when its move to G{gid} began"));
    fixture.change_to(&fixture.mover, &fixture.config_with_owner(EMPTY_SHARD, gid));
}
