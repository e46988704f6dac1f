//! A group shrinks to one voter, which is a majority by itself, and grows again.
//!
//! A `Group` begins with the voters S0 to S2. `SPARE` (S3) and `SECOND_SPARE` (S4) can join as
//! learners, which get the log but have no vote until they are promoted. The tests run
//! `without_pauses`, so the leader changes only when a test causes it.

use std::time::Duration;

use labrt::sleep;
use raft::membership::Change;
use tester::lab_test;

use crate::group::{
    COMMIT_TIMEOUT, ELECTION_TIME, Group, SPARE, add_learner, id, other_voters, without_pauses,
};

/// The voters that remain after the first removal.
struct TwoVoters {
    leader: usize,
    follower: usize,
}

/// Removes one of the leader's two followers.
fn shrink_to_two(group: &Group) -> TwoVoters {
    let leader = group.leader();
    group.commit(leader);
    let [removed, follower] = other_voters(leader);
    group.change(&Change::Remove(id(removed)));
    TwoVoters { leader, follower }
}

/// Removes two of the three voters. Returns the last one.
fn shrink_to_one(group: &Group) -> usize {
    let TwoVoters { leader, follower } = shrink_to_two(group);
    group.change(&Change::Remove(id(follower)));
    leader
}

/// Reads follow each other without a pause over a slow link, so one of them is waiting for the
/// follower at the moment of its removal. The leader must then confirm that read by itself.
#[test]
fn a_read_does_not_wait_for_a_removed_voter() {
    const LATENCY: Duration = Duration::from_millis(23);
    /// Each read takes a round trip, and this many round trips outlast the removal.
    const READS: usize = 20;

    lab_test!(without_pauses(), || {
        let group = Group::start("Test: a voter is removed during a read");
        let TwoVoters { leader, follower } = shrink_to_two(&group);
        group.set_latency(follower, LATENCY);

        let raft = group.raft(leader);
        let operator = group.clone();
        let removal = tester::spawn(move || operator.change(&Change::Remove(id(follower))));
        for _ in 0..READS {
            let read = raft.read_index(COMMIT_TIMEOUT);
            assert!(
                read.is_ok(),
                "S{leader} removes S{follower}, and a read is not confirmed: {read:?}; this breaks \
                 the rule \"a leader with a majority of its latest voters confirms reads\" (§8)"
            );
        }
        removal.join().unwrap();
        group.cluster.end();
    });
}

/// The only voter has no rival, but it must still not resume its old term. A learner may have
/// entries of that term that the voter had not saved, and would mistake new entries for those.
#[test]
fn the_only_voter_leads_in_a_new_term_after_a_restart() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: the only voter restarts beside a learner");
        let voter = shrink_to_one(&group);
        group.change(&add_learner(SPARE));
        group.assert_catches_up(SPARE, "a new learner");

        let term_before = group.raft(voter).state().term;
        group.restart(voter);
        let term_after = group.raft(group.leader()).state().term;
        assert!(
            term_after > term_before,
            "S{voter} has led in {term_before}, and leads in {term_after} after a restart; this \
             breaks the rule \"each leadership has a new term\" (§5.2)"
        );
        group.cluster.end();
    });
}

/// A leader that is elected as the only voter needs no answers to stay in office. Check-quorum must
/// begin to apply to it when the group gains a second voter.
#[test]
fn a_leader_that_was_the_only_voter_steps_down_when_it_is_cut_off() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: a group grows from one voter, which is then cut off");
        let voter = shrink_to_one(&group);
        group.restart(voter);
        group.change(&add_learner(SPARE));
        group.change(&Change::Promote(id(SPARE)));

        // Now it needs the second voter's answers to stay in office.
        group.disconnect(voter);
        sleep(ELECTION_TIME);
        let raft = group.raft(voter);
        let still_leads = raft.inspect(|node| node.is_leader() && node.config().rules.check_quorum);
        assert!(
            !still_leads,
            "S{voter} is one of two voters, is cut off for 3 s, and still leads (check-quorum)"
        );
        group.cluster.end();
    });
}
