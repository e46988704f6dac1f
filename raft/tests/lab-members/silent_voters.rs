//! Membership changes while a voter is down. A change needs a majority of the new voters: no fewer,
//! or the group would stall, and no more, or a dead machine could never be replaced.
//!
//! A `Group` begins with the voters S0 to S2. `SPARE` (S3) and `SECOND_SPARE` (S4) can join as
//! learners, which get the log but have no vote until they are promoted. The tests run
//! `without_pauses`, so the leader changes only when a test causes it.

use std::time::Duration;

use raft::consensus::{ChangeRejected, MemberKind};
use raft::membership::Change;
use tester::{assert_eq, lab_test};

use crate::group::{
    CATCH_UP_TIME, COMMIT_TIMEOUT, Group, SPARE, add_learner, id, other_voters, without_pauses,
};

/// None of the three steps of a replacement may wait for the dead server. That includes the group's
/// very first change, before which the leader asks every member whether its version supports
/// changes.
#[test]
fn a_silent_voter_can_be_replaced() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: a silent voter is replaced");
        let leader = group.leader();
        let [silent, _] = other_voters(leader);
        group.commit(leader);
        group.servers().shutdown_server(silent);

        for change in [add_learner(SPARE), Change::Promote(id(SPARE)), Change::Remove(id(silent))] {
            let outcome = group.raft(leader).change_members(&change, COMMIT_TIMEOUT);
            assert_eq!(outcome, Ok(()), "{change:?} has a majority without the silent S{silent}");
            labrt::sleep(CATCH_UP_TIME); // the new server gets ready to vote
        }

        // The spare has taken the place of the silent voter.
        let members = group.committed_members();
        let voters = members.iter().filter(|member| member.kind == MemberKind::Voter);
        let expected: Vec<_> = (0..=SPARE).filter(|server| *server != silent).map(id).collect();
        assert_eq!(voters.map(|member| member.id).collect::<Vec<_>>(), expected);
        group.commit(leader);
        group.cluster.end();
    });
}

/// Removing the healthy follower would stall the group, so the leader must refuse. Immediately
/// after the crash it still believes that the silent voter is up. It finds out because, before a
/// removal, it appends an entry to check that the remaining voters can commit.
#[test]
fn a_silent_voter_does_not_allow_a_removal() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: a removal while a voter is silent");
        group.change(&add_learner(SPARE));
        let leader = group.leader();
        let [silent, healthy] = other_voters(leader);
        group.assert_catches_up(silent, "a voter");
        let members_before = group.committed_members();

        // Without the healthy follower, every commit would need the silent one.
        group.servers().shutdown_server(silent);
        let remove = || {
            let timeout = Duration::from_millis(100);
            group.raft(leader).change_members(&Change::Remove(id(healthy)), timeout)
        };

        // The first attempt comes right after the crash, and the second once the leader has
        // noticed.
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
