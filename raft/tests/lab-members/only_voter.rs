//! A group shrinks to one voter, which is a majority by itself, and grows again.
//!
//! A `Group` begins with the servers 0 to 2 as voters, and has 3 and 4 as spares. A spare joins as
//! a learner, which gets the log but has no vote until it is promoted.

use std::time::Duration;

use labrt::sleep;
use raft::Change;
use tester::lab_test;

use crate::group::{COMMIT_TIMEOUT, Group, add_learner, id, without_pauses};

/// Removes one of the three voters. Returns the leader and the other voter.
fn shrink_to_two(group: &Group) -> (usize, usize) {
    let leader = group.leader();
    group.commit(leader);
    group.change(&Change::Remove(id((leader + 1) % 3)));
    (leader, (leader + 2) % 3)
}

/// Removes two of the three voters. Returns the last one.
fn shrink_to_one(group: &Group) -> usize {
    let (leader, follower) = shrink_to_two(group);
    group.change(&Change::Remove(id(follower)));
    leader
}

/// Messages take time, and the reads follow each other without a pause. So one of them waits for
/// the follower when it is removed.
#[test]
fn a_read_does_not_wait_for_a_removed_voter() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: a voter is removed during a read");
        let (leader, follower) = shrink_to_two(&group);
        group.set_latency(follower, Duration::from_millis(23));

        // Twenty round trips outlast the removal.
        let raft = group.raft(leader);
        let operator = group.clone();
        let removal = tester::spawn(move || operator.change(&Change::Remove(id(follower))));
        for _ in 0..20 {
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

/// The learner may have entries of the old term that the voter had not saved.
#[test]
fn the_only_voter_leads_in_a_new_term_after_a_restart() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: the only voter restarts beside a learner");
        let voter = shrink_to_one(&group);
        group.change(&add_learner(3));
        group.assert_catches_up(3, "a new learner");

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

/// The leader was elected as the only voter, when it needed no answers.
#[test]
fn a_leader_that_was_the_only_voter_steps_down_when_it_is_cut_off() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: a group grows from one voter, which is then cut off");
        let voter = shrink_to_one(&group);
        group.restart(voter);
        group.change(&add_learner(3));
        group.change(&Change::Promote(id(3)));

        // Now it needs the second voter's answers to stay in office.
        group.disconnect(voter);
        sleep(Duration::from_secs(3));
        let raft = group.raft(voter);
        let still_leads = raft.inspect(|node| node.is_leader() && node.config().rules.check_quorum);
        assert!(
            !still_leads,
            "S{voter} is one of two voters, is cut off for 3 s, and still leads (check-quorum)"
        );
        group.cluster.end();
    });
}
