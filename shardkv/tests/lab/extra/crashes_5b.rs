//! Part 5B: a controller or a group fails at each step of a change.

use std::time::Duration;

use shardkv::ShardConfig;
use tester::lab_test;

use super::stage::{A_WHILE, EMPTY, MOVING, Stage, key, options};
use crate::line::Call;

/// A controller has crashed after these calls of its change to `new`, and its successor's
/// `init_controller` has returned. The change must be complete if the first controller got as far
/// as calling a group, since that group may know of the change.
fn check_finished(stage: &Stage, new: &ShardConfig, calls: &[Call]) {
    let now = stage.config();
    if now != *new && calls.iter().any(|call| !call.is_to_store()) {
        if calls.iter().all(|call| !call.is_to_store() || call.request.method != "Put") {
            let observed = format!(
                "a controller began a call to a group without a Put to the store, and crashed; \
                 after init_controller, query does not return its configuration {}",
                new.num()
            );
            stage.s.witness.fail("a change is recorded before it begins", observed);
        }
        let observed = format!(
            "init_controller has returned, and query returns configuration {}, not the \
             requested configuration {}",
            now.num(),
            new.num()
        );
        stage.s.witness.fail_not_safety("a new controller finishes the change", observed);
    }
}

/// Two groups swap two shards, and the controller crashes before one of its calls. The second
/// controller may crash, too. The third one must complete the change. Then the same happens to a
/// change that moves no shard, which must not stay recorded and block the next one, and to the move
/// of an empty shard, which must not be mistaken for one that is already deleted.
#[test]
fn a_controller_crashes_at_each_step_5b() {
    lab_test!(options(), || {
        let stage = Stage::new("Test (5B): a controller crashes at each step ...");
        let stops = stage.stops(&stage.swapped(), |_| true);
        let without_moves = || stage.next_config(&[], &[], &[]);
        let idle_stops = stage.stops(&without_moves(), |_| true);
        let move_empty = || stage.next_config(&[(EMPTY, 3 - stage.owner(EMPTY))], &[], &[]);
        let empty_stops = stage.stops(&move_empty(), |call| !call.is_to_store());
        let mut sck = stage.take_over();
        for &stop in &stops {
            let (new, outdated, late) =
                (stage.swapped(), stage.informed_clerk(), stage.held_put(1));
            let first = stage.stop_change(&sck, &new, stop);
            let mut what = format!("a controller crashed {}", first.place());
            stage.situation(what.clone());
            if labrt::random_bool(0.5) {
                let (second, _) = stage.s.controller();
                let stop = stops[labrt::random_range(0..stops.len())];
                second.line.count(stage.leaders_and_store(), Some(stop));
                what += &format!(
                    ", and the next one {}",
                    stage.start_takeover(&second).run_to_stop().place()
                );
                stage.situation(what);
            }
            sck = stage.take_over();
            check_finished(&stage, &new, &first.line.calls());
            stage.check_with(&outdated, late);
        }
        for stop in idle_stops {
            let place = stage.stop_change(&sck, &without_moves(), stop).place();
            stage.situation(format!(
                "in a change that moves no shard, a controller crashed {place}"
            ));
            sck = stage.take_over();
            stage.change(&sck, &stage.swapped());
            stage.check();
        }
        for stop in empty_stops {
            let place = stage.stop_change(&sck, &move_empty(), stop).place();
            stage.situation(format!("in the move of an empty shard, a controller crashed {place}"));
            sck = stage.take_over();
            stage.wait(stage.start_read(&stage.s.kv.make_clerk(), &key(EMPTY, 0)));
        }
        stage.s.finish();
    });
}

/// The group that the controller calls goes down: for a long time before the call, or for a short
/// time after it has executed the call. The change must wait, and then complete. So must
/// `init_controller`, if the old or the new owner is down when it takes over.
#[test]
fn a_group_fails_at_each_step_5b() {
    lab_test!(options(), || {
        let stage = Stage::new("Test (5B): a group fails at each step ...");
        let long = Duration::from_secs(if labrt::is_simulated() { 12 } else { 1 });
        let stops = stage.stops(&stage.back_or_forth(), |call| !call.is_to_store());
        for &stop in &stops {
            for (is_executed, down) in [(false, long), (true, A_WHILE)] {
                let (outdated, late) = (stage.informed_clerk(), stage.held_put(1));
                let change = stage.stop_change(&stage.sck, &stage.back_or_forth(), stop);
                let called = change.line.calls().pop().filter(|call| !call.is_to_store());
                let gid = called.map_or(1, |call| call.server.group);
                stage.situation(format!(
                    "the controller was stopped {}; the test {}shuts G{gid} down for {down:?}",
                    change.place(),
                    if is_executed { "lets that call pass, drops any reply, and " } else { "" }
                ));
                if is_executed {
                    change.line.lose_replies();
                    labrt::sleep(A_WHILE);
                }
                stage.s.shutdown(gid);
                change.line.open();
                labrt::sleep(down);
                stage.s.start_servers(gid);
                stage.done(change);
                stage.check_with(&outdated, late);
            }
        }
        let first_stop = stops.first().copied().unwrap_or_default();
        for is_old_owner in [true, false] {
            let gid = if is_old_owner { stage.owner(MOVING) } else { 3 - stage.owner(MOVING) };
            let new = stage.back_or_forth();
            let crashed = stage.stop_change(&stage.take_over(), &new, first_stop);
            stage.situation(format!(
                "a controller crashed {}, and the test shuts G{gid} down for {long:?} as another \
                 takes over",
                crashed.place()
            ));
            stage.s.shutdown(gid);
            let (successor, _) = stage.s.controller();
            let takeover = stage.start_takeover(&successor);
            labrt::sleep(long);
            stage.s.start_servers(gid);
            stage.wait(takeover);
            check_finished(&stage, &new, &crashed.line.calls());
            stage.check();
        }
        stage.s.finish();
    });
}
