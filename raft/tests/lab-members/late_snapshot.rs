//! A snapshot that arrives when its receiver has already committed later entries (§7). A snapshot
//! includes the members, so installing it would undo a membership change.
//!
//! A `Group` begins with the voters S0 to S2. `SPARE` (S3) and `SECOND_SPARE` (S4) can join as
//! learners, which get the log but have no vote until they are promoted. The tests run
//! `without_pauses`, so the leader changes only when a test causes it.

use std::time::Duration;

use raft::messages::InstallSnapshotArgs;
use raft::rpc::InstallSnapshot;
use tester::{assert_eq, lab_test};

use crate::group::{Group, SPARE, add_learner, id, other_voters, without_pauses};

/// The follower has no snapshot of its own, and has committed a change after the leader's snapshot.
#[test]
fn a_late_snapshot_takes_back_no_change() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: a late snapshot");
        let leader = group.leader();
        let [follower, _] = other_voters(leader);

        // Build the request that the leader would send now, and keep it for later.
        group.commit(leader);
        labrt::sleep(Duration::from_millis(100));
        group.take_snapshot(leader);
        labrt::sleep(Duration::from_millis(100));
        let args = group.raft(leader).inspect(|node| {
            let snapshot = node.snapshot().expect("it has taken one").clone();
            InstallSnapshotArgs { term: node.term(), leader: id(leader), snapshot }
        });

        // The follower moves on to other members.
        group.change(&add_learner(SPARE));
        group.assert_catches_up(follower, "a voter");

        // The old request arrives, and must change nothing.
        let state = || group.raft(follower).inspect(|node| (node.commit(), node.members()));
        let before = state();
        let name = group.servers().server_name(follower);
        group.cluster.make_client().end_to(name).call::<InstallSnapshot>(&args).unwrap();
        assert_eq!(state(), before, "a late snapshot: the commit falls, or the members change");
        group.cluster.end();
    });
}
