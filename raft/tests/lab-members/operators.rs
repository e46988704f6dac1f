//! Two operators change the members at once, under random faults. Each answer must be true.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrt::{Mutex, random_bool, random_range, sleep};
use raft::consensus::{Member, MemberKind};
use raft::{Change, ChangeError, Index};
use tester::{Backend, TestOptions, assert_eq, lab_test};

use crate::group::{COMMIT_TIMEOUT, Group, SERVERS, add, id};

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
            let list = group.committed();
            match answer {
                Ok(()) => {
                    let is_done = shows(&list, change);
                    assert!(is_done, "{change:?} is reported as done, and not committed: {list:?}");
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
        sleep(Duration::from_millis(random_range(0..1500))); // so that the faults meet each stage
    }
}

/// Reads on all servers. A read includes all that was acknowledged before it began.
fn read(group: &Group, acknowledged: &Mutex<Index>, is_over: &AtomicBool) {
    while !is_over.load(Ordering::Relaxed) {
        let (server, before) = (random_range(0..SERVERS), *acknowledged.lock());
        if let Ok(index) = group.raft(server).read_index(COMMIT_TIMEOUT) {
            assert!(index >= before, "a stale read: S{server} reads at {index}, not at {before}");
        }
        sleep(Duration::from_millis(random_range(0..30)));
    }
}

/// The leader may be cut off, and another disk may be full or slow. Then a server takes a snapshot,
/// and some restart.
fn round_of_faults(group: &Group, acknowledged: &Mutex<Index>) {
    let (leader, other) = (group.leader(None), random_range(0..SERVERS));
    group.connect(leader, random_bool(0.5));
    group.set_full(other, random_bool(0.3));
    let disk = group.cluster.group(0).persister(other);
    disk.set_write_time(Duration::from_millis(if random_bool(0.3) { 20 } else { 0 }));
    sleep(Duration::from_millis(random_range(0..900)));
    for server in 0..SERVERS {
        let raft = group.raft(server);
        let _ = raft.propose(b"x".to_vec()); // most do not lead
        let delivered = raft.inspect(|node| node.last_delivered(node.commit()));
        let mut acknowledged = acknowledged.lock();
        *acknowledged = delivered.max(*acknowledged);
    }
    group.snapshot(random_range(0..SERVERS));
    sleep(Duration::from_millis(random_range(0..30)));
    (0..SERVERS).filter(|_| random_bool(0.2)).for_each(|server| group.restart(server));
    group.connect(leader, true);
    group.set_full(other, false);
    disk.set_write_time(Duration::ZERO);
}

fn operators_under_faults() {
    let group = Group::start("Test: two operators under faults");
    let is_over = Arc::new(AtomicBool::new(false));
    let acknowledged = Arc::new(Mutex::new(Index::ZERO));
    let operators = [(3, 0), (4, 1)].map(|(new, old)| {
        let (group, is_over) = (group.clone(), Arc::clone(&is_over));
        let changes = [add(new), Change::Promote(id(new)), Change::Remove(id(old))];
        tester::spawn(move || operate(&group, &changes, &is_over))
    });
    let reader = {
        let (group, is_over) = (group.clone(), Arc::clone(&is_over));
        let acknowledged = Arc::clone(&acknowledged);
        tester::spawn(move || read(&group, &acknowledged, &is_over))
    };
    (0..12).for_each(|_| round_of_faults(&group, &acknowledged));
    let until = labrt::now() + Duration::from_secs(20);
    while labrt::now() < until && !operators.iter().all(|operator| operator.is_finished()) {
        sleep(Duration::from_millis(100));
    }
    is_over.store(true, Ordering::Relaxed);
    operators.into_iter().chain([reader]).for_each(|task| task.join().unwrap());
    (0..SERVERS).for_each(|server| group.restart(server));
    let commits = || Some(group.leader(None)).filter(|leader| group.commits(*leader));
    let leader = (0..3).find_map(|_| commits()).expect("no leader commits after the faults");
    let voters = group.raft(leader).inspect(|node| node.members().voters);
    assert_eq!(voters.iter().collect::<Vec<_>>(), [2, 3, 4].map(id), "the voters in the end");
    assert!(group.raft(leader).read_index(COMMIT_TIMEOUT).is_ok(), "a read is not confirmed");
    group.cluster.end();
}

#[test]
fn operators_are_told_the_truth() {
    lab_test!(operators_under_faults);
}

/// One seed meets few of the possible orders.
#[test]
fn operators_are_told_the_truth_from_seed_2_to_30() {
    for seed in 2..=30 {
        let run = tester::run(Backend::Sim, seed, &TestOptions::default(), operators_under_faults);
        assert!(run.verdict.is_pass(), "seed {seed}: {}", run.verdict.report());
    }
}
