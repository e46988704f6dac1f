//! A snapshot that arrives when its receiver has gone on (§7).

use std::time::Duration;

use raft::InstallSnapshot;
use raft::messages::InstallSnapshotArgs;
use tester::{assert_eq, lab_test};

use crate::group::{Group, add, calm, id};

/// The follower has no snapshot of its own, and has committed a change behind that of the leader.
#[test]
fn a_late_snapshot_takes_back_no_change() {
    lab_test!(calm(), || {
        let group = Group::start("Test: a late snapshot");
        let leader = group.leader(None);
        let follower = (leader + 1) % 3;
        group.commit(leader);
        labrt::sleep(Duration::from_millis(100));
        group.snapshot(leader);
        labrt::sleep(Duration::from_millis(100));
        let args = group.raft(leader).inspect(|node| {
            let snapshot = node.snapshot().expect("it has taken one").clone();
            InstallSnapshotArgs { term: node.term(), leader: id(leader), snapshot }
        });
        group.change(&add(3));
        group.catches_up(follower, "a voter");

        let state = || group.raft(follower).inspect(|node| (node.commit(), node.members()));
        let (before, name) = (state(), group.cluster.group(0).server_name(follower));
        group.cluster.make_client().end_to(name).call::<InstallSnapshot>(&args).unwrap();
        assert_eq!(state(), before, "a late snapshot: the commit falls, or the members change");
        group.cluster.end();
    });
}
