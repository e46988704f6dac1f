//! Voters come and go, and every server counts with the latest ones.

use std::time::Duration;

use labrt::sleep;
use raft::consensus::ChangeRejected;
use raft::{Change, ChangeError};
use tester::{assert_eq, lab_test};

use crate::group::{COMMIT_TIMEOUT, Group, SERVERS, add, calm, id};

/// Messages take time, so the second operator arrives before the first change is committed.
#[test]
fn two_promotions_at_once_are_made_in_turn() {
    lab_test!(calm(), || {
        let group = Group::start("Test: two promotions at once");
        [3, 4].into_iter().for_each(|new| group.change(&add(new)));
        group.catches_up(4, "a new learner");
        (0..SERVERS).for_each(|at| group.set_latency(at, Duration::from_millis(20)));
        let operators = [3, 4].map(|new| {
            let group = group.clone();
            tester::spawn(move || group.change(&Change::Promote(id(new))))
        });
        operators.into_iter().for_each(|operator| operator.join().unwrap());
        group.cluster.end();
    });
}

/// Two of the first three voters are cut off from a group of five.
#[test]
fn a_majority_of_the_first_voters_elects_nobody() {
    lab_test!(calm(), || {
        let group = Group::start("Test: a majority of former times");
        for new in [3, 4] {
            group.change(&add(new));
            group.change(&Change::Promote(id(new)));
        }
        let leader = group.leader(None);
        let minority = [1, 2].map(|after| (leader + after) % 3);
        minority.into_iter().for_each(|at| group.catches_up(at, "a voter"));
        group.separate(&minority);
        sleep(Duration::from_secs(3));
        let leads = minority.iter().any(|at| group.raft(*at).state().is_leader());
        assert!(!leads, "two of five voters have elected a leader");
        group.commit(leader);
        group.cluster.end();
    });
}

#[test]
fn a_server_follows_a_leader_that_it_does_not_know() {
    lab_test!(calm(), || {
        let group = Group::start("Test: a server misses a new voter");
        let old = group.leader(None);
        let away = (old + 1) % 3;
        group.connect(away, false);
        group.change(&add(3));
        group.change(&Change::Promote(id(3)));
        assert_eq!(group.raft(old).transfer_leadership(Some(id(3))), Ok(()));
        group.leader(Some(old));
        group.connect(away, true);
        group.catches_up(away, "which does not know the leader yet");
        group.cluster.end();
    });
}

#[test]
fn a_leader_hands_over_before_it_is_removed() {
    lab_test!(calm(), || {
        let group = Group::start("Test: the leader is removed");
        let old = group.leader(None);
        group.commit(old);
        let answer = group.raft(old).change_members(&Change::Remove(id(old)), COMMIT_TIMEOUT);
        let not_leader = ChangeError::from(ChangeRejected::NotLeader);
        assert_eq!(answer, Err(not_leader), "S{old} is asked to remove itself");
        group.change(&Change::Remove(id(old)));
        group.commit(group.leader(Some(old)));
        group.cluster.end();
    });
}

/// After each change, all servers restart from their logs, and then from new snapshots.
#[test]
fn the_members_survive_restarts() {
    lab_test!(calm(), || {
        let group = Group::start("Test: restarts after each change");
        for change in [add(3), Change::Promote(id(3)), add(4), Change::Remove(id(0))] {
            group.change(&change);
            (0..SERVERS).for_each(|at| group.restart(at));
            group.catches_up(3, "a member");
            (0..SERVERS).for_each(|at| group.snapshot(at));
            sleep(Duration::from_millis(100));
            (0..SERVERS).for_each(|at| group.restart(at));
        }
        group.catches_up(4, "a learner");
        group.cluster.end();
    });
}
