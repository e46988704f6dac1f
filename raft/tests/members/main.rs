//! Changes of the members (§6) beside full disks, lagging servers, reads and other operators, and
//! the answers that the operator gets.

mod group;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use group::{COMMIT_TIMEOUT, Group, SERVERS, add, id, simulate};
use labrt::{Mutex, random_range, sleep};
use raft::consensus::{ChangeRejected, Member, MemberKind};
use raft::{Change, ChangeError, Index};

/// The disk was filled after the last entry, so this server has the whole log and answers.
#[test]
fn a_voter_with_a_full_disk_does_not_allow_a_removal() {
    simulate(3, |group| {
        let leader = group.leader(None);
        let [full, healthy] = [1, 2].map(|after| (leader + after) % 3);
        assert!(group.commits(leader));
        sleep(Duration::from_secs(1));
        group.set_full(full, true);
        let remove =
            |at| group.raft(leader).change_members(&Change::Remove(id(at)), COMMIT_TIMEOUT);
        assert_eq!(remove(healthy), Err(ChangeRejected::NoMajority.into()));
        assert!(group.commits(leader), "the group has stopped");
        assert_eq!(remove(full), Ok(()));
    });
}

#[test]
fn a_learner_with_a_full_disk_gets_no_vote() {
    simulate(3, |group| {
        let raft = group.raft(group.leader(None));
        raft.change_members(&add(3), COMMIT_TIMEOUT).unwrap();
        sleep(Duration::from_secs(2));
        group.set_full(3, true);
        let promote = || raft.change_members(&Change::Promote(id(3)), COMMIT_TIMEOUT);
        assert_eq!(promote(), Err(ChangeRejected::Behind { id: id(3), entries: 1 }.into()));
        group.set_full(3, false);
        sleep(Duration::from_secs(2));
        assert_eq!(promote(), Ok(()));
    });
}

/// The follower has missed the addition. Its answer must send the operator on to the leader.
#[test]
fn only_the_leader_judges_a_change() {
    simulate(3, |group| {
        let leader = group.leader(None);
        let lagging = (leader + 1) % 3;
        assert!(group.commits(leader));
        group.set_full(lagging, true);
        group.raft(leader).change_members(&add(3), COMMIT_TIMEOUT).unwrap();
        let asked = group.raft(lagging).change_members(&Change::Promote(id(3)), COMMIT_TIMEOUT);
        assert_eq!(asked, Err(ChangeRejected::NotLeader.into()));
    });
}

/// A snapshot of the next leader replaces the entry, and covers its index.
#[test]
fn a_change_that_a_snapshot_replaces_is_not_confirmed() {
    simulate(10, |group| {
        let old = group.leader(None);
        let raft = group.raft(old);
        raft.change_members(&add(3), COMMIT_TIMEOUT).unwrap();
        group.connect(old, false);
        let change = labrt::spawn(move || raft.change_members(&add(4), Duration::from_secs(60)));
        let new = group.leader(Some(old));
        sleep(Duration::from_secs(8)); // the calls to the old leader have failed
        (0..3).for_each(|_| assert!(group.commits(new)));
        sleep(Duration::from_secs(1));
        group.snapshot(new);
        sleep(Duration::from_secs(1));
        group.connect(old, true);
        assert_eq!(change.join().unwrap(), Err(ChangeError::TimedOut));
    });
}

/// The members in the committed log of a server, and its commit index.
fn committed(group: &Group, server: usize) -> (Index, Vec<Member>) {
    group.raft(server).inspect(|node| {
        let list = node.members_entry(node.commit()).and_then(|entry| Member::decode(entry));
        (node.commit(), list.unwrap_or_default())
    })
}

/// Whether the list shows the change, or a later state of its server. Servers only move on from
/// learner to voter to removed.
fn shows(list: &[Member], change: &Change) -> bool {
    let kind = |id| list.iter().find(|member| member.id == id).map(|member| member.kind);
    match *change {
        Change::Add { id, .. } | Change::Move { id, .. } => kind(id).is_some(),
        Change::Promote(id) => kind(id).is_some_and(|kind| kind != MemberKind::Learner),
        Change::Remove(id) => kind(id) == Some(MemberKind::Removed),
    }
}

/// Makes the changes in order. Asks random servers, and checks each answer.
fn operate(group: &Group, changes: &[Change], is_over: &AtomicBool) {
    for change in changes {
        let mut may_be_done = false;
        while !is_over.load(Ordering::Relaxed) {
            let server = random_range(0..SERVERS);
            let answer = group.raft(server).change_members(change, COMMIT_TIMEOUT);
            let (_, list) =
                (0..SERVERS).map(|at| committed(group, at)).max_by_key(|it| it.0).unwrap();
            match answer {
                Ok(()) => {
                    assert!(shows(&list, change), "{change:?} is confirmed; members: {list:?}");
                    break;
                }
                Err(ChangeError::TimedOut) => may_be_done = true,
                Err(problem) => assert!(
                    may_be_done || !shows(&list, change),
                    "{change:?} is committed, although the answer was: {problem}"
                ),
            }
            sleep(Duration::from_millis(random_range(0..60)));
        }
    }
}

/// Reads on all servers. A read includes all that was acknowledged before it began.
fn read(group: &Group, acknowledged: &Mutex<Index>, is_over: &AtomicBool) {
    while !is_over.load(Ordering::Relaxed) {
        let (server, before) = (random_range(0..SERVERS), *acknowledged.lock());
        if let Ok(index) = group.raft(server).read_index(COMMIT_TIMEOUT) {
            assert!(index >= before, "S{server} reads at {index}, and {before} is acknowledged");
        }
        sleep(Duration::from_millis(random_range(0..30)));
    }
}

/// Two operators work at once while leaders are cut off, disks fill up, and a client reads.
#[test]
fn operators_are_told_the_truth() {
    simulate(30, |group| {
        let is_over = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::new(Mutex::new(Index::ZERO));
        let operators = [(3, 0), (4, 1)].map(|(new, old)| {
            let (group, is_over) = (Arc::clone(&group), Arc::clone(&is_over));
            let changes = [add(new), Change::Promote(id(new)), Change::Remove(id(old))];
            labrt::spawn(move || operate(&group, &changes, &is_over))
        });
        let reader = {
            let (group, is_over) = (Arc::clone(&group), Arc::clone(&is_over));
            let acknowledged = Arc::clone(&acknowledged);
            labrt::spawn(move || read(&group, &acknowledged, &is_over))
        };
        for _ in 0..12 {
            let (leader, other) = (group.leader(None), random_range(0..SERVERS));
            group.connect(leader, random_range(0..2) == 0);
            group.set_full(other, random_range(0..3) == 0);
            sleep(Duration::from_millis(random_range(0..900)));
            for server in 0..SERVERS {
                let raft = group.raft(server);
                let _ = raft.propose(b"x".to_vec()); // most do not lead
                let delivered = raft.inspect(|node| node.last_delivered(node.commit()));
                let mut acknowledged = acknowledged.lock();
                *acknowledged = delivered.max(*acknowledged);
            }
            group.snapshot(random_range(0..SERVERS));
            group.connect(leader, true);
            group.set_full(other, false);
            (0..SERVERS).for_each(|at| group.raft(at).inspect(|node| node.check_whole_log()));
        }
        sleep(Duration::from_secs(20));
        is_over.store(true, Ordering::Relaxed);
        operators.into_iter().chain([reader]).for_each(|task| task.join().unwrap());
        let leader = group.leader(None);
        assert!(group.commits(leader));
        let voters = group.raft(leader).inspect(|node| node.members().voters);
        assert_eq!(voters.iter().collect::<Vec<_>>(), [2, 3, 4].map(id));
        assert!(group.raft(leader).read_index(COMMIT_TIMEOUT).is_ok());
    });
}
