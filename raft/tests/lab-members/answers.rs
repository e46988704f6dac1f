//! The answers that an operator gets to a membership change. A change that would stall the group
//! must be rejected, and one that was lost must not be confirmed.
//!
//! A `Group` begins with the servers 0 to 2 as voters, and has 3 and 4 as spares. A spare joins as
//! a learner, which gets the log but has no vote until it is promoted.

use std::time::Duration;

use labrt::sleep;
use raft::consensus::ChangeRejected;
use raft::{Change, ChangeError};
use tester::{assert_eq, lab_test};

use crate::group::{COMMIT_TIMEOUT, Group, add_learner, id, other_voters, without_pauses};

/// The disk was filled after the last entry, so this server has the whole log and answers.
#[test]
fn a_voter_with_a_full_disk_does_not_allow_a_removal() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: a removal beside a full disk");
        let leader = group.leader();
        let [full, healthy] = other_voters(leader);
        group.commit(leader);
        sleep(Duration::from_secs(1));

        // Without the healthy follower, every commit would need the full disk.
        group.fill_disk(full);
        let remove =
            |server| group.raft(leader).change_members(&Change::Remove(id(server)), COMMIT_TIMEOUT);
        assert_eq!(
            remove(healthy),
            Err(ChangeRejected::NoMajority.into()),
            "the removal of S{healthy} does not fail with NoMajority, although S{full}, one of the \
             two remaining voters, has a full disk"
        );

        // The rejection has done no harm, and the server with the full disk can be removed.
        group.commit(leader);
        assert_eq!(remove(full), Ok(()));
        group.cluster.end();
    });
}

/// Before a promotion, the leader appends an entry to see whether the learner keeps up. A full disk
/// leaves it that one entry behind.
#[test]
fn a_learner_with_a_full_disk_gets_no_vote() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: a learner with a full disk");
        let raft = group.raft(group.leader());
        group.change(&add_learner(3));
        sleep(Duration::from_secs(2));

        group.fill_disk(3);
        let promote = || raft.change_members(&Change::Promote(id(3)), COMMIT_TIMEOUT);
        let behind = ChangeRejected::Behind { id: id(3), entries: 1 };
        assert_eq!(
            promote(),
            Err(behind.into()),
            "the wrong answer to the promotion of S3, which has a full disk"
        );

        group.free_disk(3);
        sleep(Duration::from_secs(2));
        assert_eq!(promote(), Ok(()));
        group.cluster.end();
    });
}

/// The follower has missed the addition. Its answer must send the operator on to the leader.
#[test]
fn only_the_leader_judges_a_change() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: a follower is asked for a change");
        let leader = group.leader();
        let lagging = (leader + 1) % 3;
        group.commit(leader);

        group.fill_disk(lagging);
        group.change(&add_learner(3));
        let answer = group.raft(lagging).change_members(&Change::Promote(id(3)), COMMIT_TIMEOUT);
        assert_eq!(answer, Err(ChangeRejected::NotLeader.into()));
        group.cluster.end();
    });
}

/// What the next leader sends to overwrite a deposed leader's log.
#[derive(PartialEq)]
enum Repair {
    Entries,
    Snapshot,
}

/// A leader is cut off, and appends `entries_before` entries and a change. The next leader commits
/// three entries, and then sends them or its snapshot.
fn replace_a_change(entries_before: usize, repair: Repair) {
    let group = Group::start("Test: a change is replaced");
    group.change(&add_learner(3));
    let old = group.leader();
    let raft = group.raft(old);

    group.disconnect(old);
    for _ in 0..entries_before {
        _ = raft.propose(b"lost".to_vec());
    }
    let change =
        tester::spawn(move || raft.change_members(&add_learner(4), Duration::from_secs(60)));

    let new = group.successor_of(old);
    sleep(Duration::from_secs(1)); // the calls to the old leader have failed
    for _ in 0..3 {
        group.commit(new);
    }
    if repair == Repair::Snapshot {
        sleep(Duration::from_millis(200));
        group.take_snapshot(new);
    }
    sleep(Duration::from_secs(1));

    // The old leader's log is overwritten, so its operator must not be told of a success.
    group.connect(old);
    let answer = change.join().unwrap();
    assert_eq!(answer, Err(ChangeError::TimedOut), "the answer for a change that was replaced");
    group.assert_catches_up(old, "whose change was replaced");
    group.restart(old);
    group.cluster.end();
}

#[test]
fn a_change_that_entries_replace_is_not_confirmed() {
    lab_test!(without_pauses(), || replace_a_change(0, Repair::Entries));
}

#[test]
fn a_change_that_a_snapshot_replaces_is_not_confirmed() {
    lab_test!(without_pauses(), || replace_a_change(0, Repair::Snapshot));
}

/// The snapshot ends before the change, and empties the log.
#[test]
fn a_change_behind_a_conflicting_snapshot_is_dropped() {
    lab_test!(without_pauses(), || replace_a_change(10, Repair::Snapshot));
}

/// An operator's script runs again after each of its steps.
#[test]
fn a_change_that_was_made_before_has_no_effect() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: changes are repeated");
        let script =
            [add_learner(3), Change::Promote(id(3)), add_learner(4), Change::Remove(id(1))];
        for (step, change) in script.iter().enumerate() {
            group.change(change);
            let members = group.committed_members();
            for repeated in &script[..=step] {
                group.change(repeated);
                assert_eq!(
                    group.committed_members(),
                    members,
                    "{repeated:?} is repeated, with an effect"
                );
            }
        }
        group.cluster.end();
    });
}
