//! Part 5A: a change affects only the shards that it moves, and it may move none.

use tester::lab_test;

use super::snapshots_5a::restart_from_snapshots;
use super::stage::{EMPTY, Stage, key, options};

/// A group joins without a shard, and leaves again.
#[test]
fn a_change_may_move_no_shard_5a() {
    lab_test!(options(), || {
        let stage = Stage::new("Test (5A): changes that move no shard ...");
        let gid = stage.s.new_gid();
        stage.s.start_group(gid);
        stage.situation("the change moves no shard".to_owned());
        stage.change(&stage.sck, &stage.next_config(&[], &[gid], &[]));
        stage.change(&stage.sck, &stage.next_config(&[], &[], &[gid]));
        stage.check();
        stage.s.finish();
    });
}

/// The controller is stopped at its last call to the new group. Nothing else goes wrong.
#[test]
fn other_shards_are_served_during_a_move_5a() {
    lab_test!(options(), || {
        let stage = Stage::new("Test (5A): other shards during a move ...");
        let to_new_group = stage.stops(&stage.back_or_forth(), |call| call.server.group == 2);
        stage.change(&stage.sck, &stage.back_or_forth());
        let stop = to_new_group.last().copied().unwrap_or_default();
        let change = stage.stop_change(&stage.sck, &stage.back_or_forth(), stop);
        stage.situation(format!(
            "the test uses shards that do not move, with the controller stopped {}",
            change.place()
        ));
        stage.write_staying(&[1, 2]);
        stage.situation(format!("the controller was stopped {}, and continued", change.place()));
        change.line.open();
        stage.done(change);
        stage.s.finish();
    });
}

/// An empty shard leaves, returns, and moves on, and its groups restart from snapshots. Catches: a
/// controller that skips the install when there is no data, and a group or a snapshot that mistakes
/// an empty shard for one that the group does not have.
#[test]
fn an_empty_shard_moves_too_5a() {
    lab_test!(options(), || {
        let stage = Stage::new("Test (5A): a shard without keys moves ...");
        let (outdated, key) = (stage.s.kv.make_clerk(), key(EMPTY, 0));
        let move_to = |gid| {
            stage.situation(format!("shard {EMPTY} had no keys when its move to G{gid} began"));
            stage.change(&stage.sck, &stage.next_config(&[(EMPTY, gid)], &[], &[]));
        };
        [2, 1].into_iter().for_each(move_to);
        stage.wait(stage.start_read(&outdated, &key));
        [3, 2].into_iter().for_each(move_to);
        stage.wait(stage.start_read(&stage.s.kv.make_clerk(), &key));
        restart_from_snapshots(&stage);
        stage.situation(format!("shard {EMPTY} had no keys when G1 and G2 restarted"));
        stage.write(&stage.s.kv.make_clerk(), &key);
        stage.wait(stage.start_read(&outdated, &key));
        stage.s.finish();
    });
}
