//! Membership changes while a voter is down. A change needs a majority of the new voters: no fewer,
//! or the group would stall, and no more, or a dead machine could never be replaced.
//!
//! A `Group` begins with the servers 0 to 2 as voters, and has 3 and 4 as spares. A spare joins as
//! a learner, which gets the log but has no vote until it is promoted.

use std::time::Duration;

use raft::Change;
use raft::consensus::{ChangeRejected, MemberKind};
use tester::{assert_eq, lab_test};

use crate::group::{COMMIT_TIMEOUT, Group, add_learner, id, other_voters, without_pauses};

/// The first change of a group also asks every member whether its build supports changes.
#[test]
fn a_silent_voter_can_be_replaced() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: a silent voter is replaced");
        let leader = group.leader();
        let silent = (leader + 1) % 3;
        group.commit(leader);
        group.cluster.group(0).shutdown_server(silent);

        for change in [add_learner(3), Change::Promote(id(3)), Change::Remove(id(silent))] {
            let outcome = group.raft(leader).change_members(&change, COMMIT_TIMEOUT);
            assert_eq!(outcome, Ok(()), "{change:?} has a majority without the silent S{silent}");
            labrt::sleep(Duration::from_secs(2)); // the new server gets ready to vote
        }

        let members = group.committed_members();
        let voters = members.iter().filter(|member| member.kind == MemberKind::Voter);
        let expected: Vec<_> = (0..4).filter(|server| *server != silent).map(id).collect();
        assert_eq!(voters.map(|member| member.id).collect::<Vec<_>>(), expected);
        group.commit(leader);
        group.cluster.end();
    });
}

/// Immediately after the crash, the leader still believes that the voter is up, and only the entry
/// with which it tests the remaining voters shows that it is not.
#[test]
fn a_silent_voter_does_not_allow_a_removal() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: a removal while a voter is silent");
        group.change(&add_learner(3));
        let leader = group.leader();
        let [silent, healthy] = other_voters(leader);
        group.assert_catches_up(silent, "a voter");
        let members_before = group.committed_members();

        // Without the healthy follower, every commit would need the silent one.
        group.cluster.group(0).shutdown_server(silent);
        let remove = || {
            let timeout = Duration::from_millis(100);
            group.raft(leader).change_members(&Change::Remove(id(healthy)), timeout)
        };
        for how_long in ["a moment", "seconds"] {
            assert_eq!(
                remove(),
                Err(ChangeRejected::NoMajority.into()),
                "the remaining voters have no majority, because S{silent} is silent for {how_long}"
            );
            assert_eq!(
                group.raft(leader).members(),
                members_before,
                "a rejected change has no effect"
            );
            group.commit(leader);
            labrt::sleep(Duration::from_secs(2));
        }

        // Once that voter is back, the same change succeeds.
        group.restart(silent);
        group.change(&Change::Remove(id(healthy)));
        group.commit(group.leader());
        group.cluster.end();
    });
}
