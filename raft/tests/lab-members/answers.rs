//! The answers that an operator gets.

use std::time::Duration;

use labrt::sleep;
use raft::consensus::ChangeRejected;
use raft::{Change, ChangeError};
use tester::{assert_eq, lab_test};

use crate::group::{COMMIT_TIMEOUT, Group, add, calm, id};

/// The disk was filled after the last entry, so this server has the whole log and answers.
#[test]
fn a_voter_with_a_full_disk_does_not_allow_a_removal() {
    lab_test!(calm(), || {
        let group = Group::start("Test: a removal beside a full disk");
        let leader = group.leader(None);
        let [full, healthy] = [1, 2].map(|after| (leader + after) % 3);
        group.commit(leader);
        sleep(Duration::from_secs(1));
        group.set_full(full, true);
        let remove =
            |at| group.raft(leader).change_members(&Change::Remove(id(at)), COMMIT_TIMEOUT);
        assert_eq!(
            remove(healthy),
            Err(ChangeRejected::NoMajority.into()),
            "the removal of S{healthy} does not fail with NoMajority, although S{full}, one of the \
             two remaining voters, has a full disk"
        );
        group.commit(leader);
        assert_eq!(remove(full), Ok(()));
        group.cluster.end();
    });
}

#[test]
fn a_learner_with_a_full_disk_gets_no_vote() {
    lab_test!(calm(), || {
        let group = Group::start("Test: a learner with a full disk");
        let raft = group.raft(group.leader(None));
        group.change(&add(3));
        sleep(Duration::from_secs(2));
        group.set_full(3, true);
        let promote = || raft.change_members(&Change::Promote(id(3)), COMMIT_TIMEOUT);
        let behind = ChangeRejected::Behind { id: id(3), entries: 1 };
        assert_eq!(
            promote(),
            Err(behind.into()),
            "the wrong answer to the promotion of S3, which has a full disk"
        );
        group.set_full(3, false);
        sleep(Duration::from_secs(2));
        assert_eq!(promote(), Ok(()));
        group.cluster.end();
    });
}

/// The follower has missed the addition. Its answer must send the operator on to the leader.
#[test]
fn only_the_leader_judges_a_change() {
    lab_test!(calm(), || {
        let group = Group::start("Test: a follower is asked for a change");
        let leader = group.leader(None);
        let lagging = (leader + 1) % 3;
        group.commit(leader);
        group.set_full(lagging, true);
        group.change(&add(3));
        let asked = group.raft(lagging).change_members(&Change::Promote(id(3)), COMMIT_TIMEOUT);
        assert_eq!(asked, Err(ChangeRejected::NotLeader.into()));
        group.cluster.end();
    });
}

/// A leader is cut off, and appends `before` entries and a change. The next leader commits three
/// entries, and then sends them or its snapshot.
fn replace_a_change(before: usize, by_snapshot: bool) {
    let group = Group::start("Test: a change is replaced");
    group.change(&add(3));
    let old = group.leader(None);
    let raft = group.raft(old);
    group.connect(old, false);
    (0..before).for_each(|_| _ = raft.propose(b"lost".to_vec()));
    let change = tester::spawn(move || raft.change_members(&add(4), Duration::from_secs(60)));
    let new = group.leader(Some(old));
    sleep(Duration::from_secs(1)); // the calls to the old leader have failed
    (0..3).for_each(|_| group.commit(new));
    if by_snapshot {
        sleep(Duration::from_millis(200));
        group.snapshot(new);
    }
    sleep(Duration::from_secs(1));
    group.connect(old, true);
    let answer = change.join().unwrap();
    assert_eq!(answer, Err(ChangeError::TimedOut), "the answer for a change that was replaced");
    group.catches_up(old, "whose change was replaced");
    group.restart(old);
    group.cluster.end();
}

#[test]
fn a_change_that_entries_replace_is_not_confirmed() {
    lab_test!(calm(), || replace_a_change(0, false));
}

#[test]
fn a_change_that_a_snapshot_replaces_is_not_confirmed() {
    lab_test!(calm(), || replace_a_change(0, true));
}

/// The snapshot ends before the change, and empties the log.
#[test]
fn a_change_behind_a_conflicting_snapshot_is_dropped() {
    lab_test!(calm(), || replace_a_change(10, true));
}

/// An operator's script runs again after each of its steps.
#[test]
fn a_change_that_was_made_before_has_no_effect() {
    lab_test!(calm(), || {
        let group = Group::start("Test: changes are repeated");
        let script = [add(3), Change::Promote(id(3)), add(4), Change::Remove(id(1))];
        for (done, change) in script.iter().enumerate() {
            group.change(change);
            let members = group.committed();
            for repeated in &script[..=done] {
                group.change(repeated);
                assert_eq!(group.committed(), members, "{repeated:?} is repeated, with an effect");
            }
        }
        group.cluster.end();
    });
}
