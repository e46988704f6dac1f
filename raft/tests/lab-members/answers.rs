//! The answers that an operator gets to a membership change. A change that would stall the group
//! must be rejected, and one that was lost must not be confirmed.
//!
//! A `Group` begins with the voters S0 to S2. `SPARE` (S3) and `SECOND_SPARE` (S4) can join as
//! learners, which get the log but have no vote until they are promoted. The tests run
//! `without_pauses`, so the leader changes only when a test causes it.

use std::time::Duration;

use labrt::sleep;
use raft::consensus::ChangeRejected;
use raft::membership::{Change, ChangeError};
use tester::{assert_eq, lab_test};

use crate::group::{
    CATCH_UP_TIME, COMMIT_TIMEOUT, Group, SECOND_SPARE, SPARE, add_learner, id, other_voters,
    without_pauses,
};

/// Long enough for all calls in flight to be answered or to fail.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// A follower whose disk fills up after the last entry looks healthy, because it has the whole log
/// and still answers. The leader must nevertheless not rely on it for the new majority.
#[test]
fn a_voter_with_a_full_disk_does_not_allow_a_removal() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: a removal beside a full disk");
        let leader = group.leader();
        let [full, healthy] = other_voters(leader);
        group.commit(leader);
        sleep(SETTLE_TIME);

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
        group.change(&add_learner(SPARE));
        sleep(CATCH_UP_TIME);

        group.fill_disk(SPARE);
        let promote = || raft.change_members(&Change::Promote(id(SPARE)), COMMIT_TIMEOUT);
        let behind = ChangeRejected::Behind { id: id(SPARE), entries: 1 };
        assert_eq!(
            promote(),
            Err(behind.into()),
            "the wrong answer to the promotion of S3, which has a full disk"
        );

        group.free_disk(SPARE);
        sleep(CATCH_UP_TIME);
        assert_eq!(promote(), Ok(()));
        group.cluster.end();
    });
}

/// A follower that has missed the addition of a learner is asked to promote it. It must redirect
/// the operator to the leader, rather than judge the request by its outdated members.
#[test]
fn only_the_leader_judges_a_change() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: a follower is asked for a change");
        let leader = group.leader();
        let [lagging, _] = other_voters(leader);
        group.commit(leader);

        group.fill_disk(lagging);
        group.change(&add_learner(SPARE));
        let answer =
            group.raft(lagging).change_members(&Change::Promote(id(SPARE)), COMMIT_TIMEOUT);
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

/// The number of entries that the next leader commits while the deposed one is cut off.
const NEW_ENTRIES: usize = 3;

/// How a membership change is lost in the log of a deposed leader.
struct LostChange {
    /// The number of uncommitted entries that precede the change.
    entries_before: usize,
    repair: Repair,
}

/// Lets a new leader overwrite an uncommitted change, and checks that the operator who asked for it
/// gets no confirmation.
fn check_lost_change(LostChange { entries_before, repair }: LostChange) {
    /// The operator is still waiting when the partition heals.
    const OPERATOR_TIMEOUT: Duration = Duration::from_secs(60);

    let group = Group::start("Test: a change is replaced");
    group.change(&add_learner(SPARE));
    let old_leader = group.leader();
    let raft = group.raft(old_leader);

    // The leader is cut off, so it appends the change but cannot commit it.
    group.disconnect(old_leader);
    for _ in 0..entries_before {
        _ = raft.propose(b"lost".to_vec());
    }
    let change =
        tester::spawn(move || raft.change_members(&add_learner(SECOND_SPARE), OPERATOR_TIMEOUT));

    // The others elect a successor, which commits different entries.
    let new_leader = group.successor_of(old_leader);
    sleep(SETTLE_TIME); // the calls to the old leader have failed
    for _ in 0..NEW_ENTRIES {
        group.commit(new_leader);
    }
    if repair == Repair::Snapshot {
        sleep(Duration::from_millis(200)); // a snapshot can cover only applied entries
        group.take_snapshot(new_leader);
    }
    sleep(SETTLE_TIME);

    // The old leader's log is overwritten, so its operator must not be told of a success.
    group.connect(old_leader);
    let answer = change.join().unwrap();
    assert_eq!(answer, Err(ChangeError::TimedOut), "the answer for a change that was replaced");
    group.assert_catches_up(old_leader, "whose change was replaced");
    group.restart(old_leader);
    group.cluster.end();
}

#[test]
fn a_change_that_entries_replace_is_not_confirmed() {
    lab_test!(without_pauses(), || {
        check_lost_change(LostChange { entries_before: 0, repair: Repair::Entries });
    });
}

#[test]
fn a_change_that_a_snapshot_replaces_is_not_confirmed() {
    lab_test!(without_pauses(), || {
        check_lost_change(LostChange { entries_before: 0, repair: Repair::Snapshot });
    });
}

/// More than [`NEW_ENTRIES`] precede the change, so the snapshot ends before it. The change is lost
/// all the same, because a conflicting snapshot discards the whole log.
#[test]
fn a_change_behind_a_conflicting_snapshot_is_dropped() {
    lab_test!(without_pauses(), || {
        check_lost_change(LostChange { entries_before: 10, repair: Repair::Snapshot });
    });
}

/// Changes are idempotent, so an operator can rerun a script that was interrupted after any step.
#[test]
fn a_change_that_was_made_before_has_no_effect() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: changes are repeated");
        let script = [
            add_learner(SPARE),
            Change::Promote(id(SPARE)),
            add_learner(SECOND_SPARE),
            Change::Remove(id(1)),
        ];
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
