//! Part 5B: groups that are down delay a change, and controllers crash in the middle of one.
//!
//! In both cases the change must be completed later, and the dataset, which is written to all
//! shards of group 1 at the start, must arrive whole.

use std::time::Duration;

use labrt::oneshot;
use tester::{assert_eq, lab_test};

use crate::harness::{FIRST_GID, Fixture};
use crate::takeover::{Partition, partition_controller};

/// The time that a change may take once its groups are up, including their elections. A change that
/// has not returned after this time is therefore waiting.
const CHANGE_TIME: Duration = Duration::from_secs(2);

/// A change waits for a group that is down, and continues when the group is back.
#[test]
fn join_leave_5b() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5B): Join/leave while a shardgrp is down...");
        let clerk = fixture.make_clerk();
        let dataset = fixture.write_dataset(&clerk);
        let first_num = fixture.config().num();

        // A join waits for the old owner of its shards.
        fixture.group(FIRST_GID).shutdown();
        let gid = fixture.new_gid();
        let join = fixture.spawn(move |fixture| fixture.try_add_group(&fixture.controller, gid));
        assert_still_waits(&join, "a join has returned while the old owner of its shards is down");

        fixture.group(FIRST_GID).start_servers();
        let has_joined = wait_for_change(&join, "join");
        assert!(has_joined, "the join has ended, but G{gid} owns no shard");
        assert_eq!(fixture.config().num(), first_num.next());

        // A leave waits for the new owner.
        fixture.group(gid).shutdown();
        let leave =
            fixture.spawn(|fixture| fixture.try_remove_group(&fixture.controller, FIRST_GID));
        assert_still_waits(
            &leave,
            "a leave has returned while the new owner of its shards is down",
        );

        fixture.group(gid).start_servers();
        let has_left = wait_for_change(&leave, "leave");
        assert!(has_left, "the leave has ended, but G1 still owns shards");

        fixture.check_dataset(&clerk, &dataset);
        fixture.finish();
    });
}

/// Fails with `message` if a change in the background returns within [`CHANGE_TIME`].
#[track_caller]
fn assert_still_waits(change: &oneshot::Receiver<bool>, message: &str) {
    assert_eq!(change.recv_timeout(CHANGE_TIME).ok(), None, "{message}");
}

/// Waits for a change whose groups are up, and returns whether it was made.
#[track_caller]
fn wait_for_change(change: &oneshot::Receiver<bool>, name: &str) -> bool {
    let Ok(was_made) = change.recv_timeout(CHANGE_TIME) else {
        panic!("the {name} has not ended within {} s", CHANGE_TIME.as_secs());
    };
    was_made
}

/// A new controller finishes the change of a controller that never returns. To everybody else, a
/// lasting partition looks like a crash.
#[test]
fn recover_ctrler_5b() {
    /// Each round cuts a controller off at a random point of a join or a leave.
    const ROUNDS: usize = 5;

    lab_test!(|| {
        let fixture = Fixture::new("Test (5B): recover controller ...");
        let clerk = fixture.make_clerk();
        let dataset = fixture.write_dataset(&clerk);
        for _ in 0..ROUNDS {
            partition_controller(&fixture, &clerk, &dataset, Partition::Lasts);
        }
        fixture.finish();
    });
}
