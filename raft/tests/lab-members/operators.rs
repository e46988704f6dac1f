//! Two operators change the members at once, under random faults. Each answer must be true.
//!
//! A `Group` begins with the servers 0 to 2 as voters, and has 3 and 4 as spares. A spare joins as
//! a learner, which gets the log but has no vote until it is promoted.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrt::{Mutex, random_bool, random_range, sleep};
use raft::consensus::{Member, MemberKind};
use raft::{Change, ChangeError, Index};
use tester::{Backend, TestOptions, assert_eq, lab_test};

use crate::group::{COMMIT_TIMEOUT, Group, SERVERS, add_learner, id};

const FAULT_ROUNDS: usize = 12;

/// Whether the list shows the change, or a later state of its server. Servers only move on from
/// learner to voter to removed.
fn reflects(members: &[Member], change: &Change) -> bool {
    let kind = |id| members.iter().find(|member| member.id == id).map(|member| member.kind);
    match *change {
        Change::Add { id, .. } | Change::Move { id, .. } => kind(id).is_some(),
        Change::Promote(id) => kind(id).is_some_and(|kind| kind != MemberKind::Learner),
        Change::Remove(id) => kind(id) == Some(MemberKind::Removed),
    }
}

/// Makes the changes in order. Asks random servers, and checks each answer.
fn run_operator(group: &Group, changes: &[Change], is_over: &AtomicBool) {
    for change in changes {
        // After a timeout, the change may be committed later, whatever the next answer is.
        let mut may_be_done = false;
        while !is_over.load(Ordering::Relaxed) {
            let server = random_range(0..SERVERS);
            let answer = group.raft(server).change_members(change, COMMIT_TIMEOUT);
            let members = group.committed_members();
            match answer {
                Ok(()) => {
                    let is_done = reflects(&members, change);
                    assert!(
                        is_done,
                        "{change:?} is reported as done, and not committed: {members:?}"
                    );
                    break;
                }
                Err(ChangeError::TimedOut) => may_be_done = true,
                Err(error) => assert!(
                    may_be_done || !reflects(&members, change),
                    "{change:?} is committed, although the answer was: {error}"
                ),
            }
            sleep(Duration::from_millis(random_range(0..60)));
        }
        sleep(Duration::from_millis(random_range(0..1500))); // so that the faults meet each stage
    }
}

/// Reads on all servers. A read includes all that was acknowledged before it began.
fn run_reader(group: &Group, acknowledged: &Mutex<Index>, is_over: &AtomicBool) {
    while !is_over.load(Ordering::Relaxed) {
        let server = random_range(0..SERVERS);
        let before = *acknowledged.lock();
        if let Ok(index) = group.raft(server).read_index(COMMIT_TIMEOUT) {
            assert!(index >= before, "a stale read: S{server} reads at {index}, not at {before}");
        }
        sleep(Duration::from_millis(random_range(0..30)));
    }
}

/// The leader may be cut off, and another disk may be full or slow. Then a server takes a snapshot,
/// and some restart.
fn inject_faults(group: &Group, acknowledged: &Mutex<Index>) {
    let leader = group.leader();
    let other = random_range(0..SERVERS);
    if random_bool(0.5) {
        group.connect(leader);
    } else {
        group.disconnect(leader);
    }
    group.set_full(other, random_bool(0.3));
    let disk = group.cluster.group(0).persister(other);
    disk.set_write_time(Duration::from_millis(if random_bool(0.3) { 20 } else { 0 }));
    sleep(Duration::from_millis(random_range(0..900)));

    // Add entries, and note the highest index that any server has committed.
    for server in 0..SERVERS {
        let raft = group.raft(server);
        let _ = raft.propose(b"x".to_vec()); // most do not lead
        let delivered = raft.inspect(|node| node.last_delivered(node.commit()));
        let mut acknowledged = acknowledged.lock();
        *acknowledged = delivered.max(*acknowledged);
    }

    group.take_snapshot(random_range(0..SERVERS));
    sleep(Duration::from_millis(random_range(0..30)));
    for server in 0..SERVERS {
        if random_bool(0.2) {
            group.restart(server);
        }
    }

    group.connect(leader);
    group.free_disk(other);
    disk.set_write_time(Duration::ZERO);
}

/// One operator replaces server 0 by 3, and the other 1 by 4, while a third task reads.
fn operators_under_faults() {
    let group = Group::start("Test: two operators under faults");
    let is_over = Arc::new(AtomicBool::new(false));
    let acknowledged = Arc::new(Mutex::new(Index::ZERO));

    let operators = [(3, 0), (4, 1)].map(|(new, old)| {
        let group = group.clone();
        let is_over = Arc::clone(&is_over);
        let changes = [add_learner(new), Change::Promote(id(new)), Change::Remove(id(old))];
        tester::spawn(move || run_operator(&group, &changes, &is_over))
    });
    let reader = {
        let group = group.clone();
        let is_over = Arc::clone(&is_over);
        let acknowledged = Arc::clone(&acknowledged);
        tester::spawn(move || run_reader(&group, &acknowledged, &is_over))
    };

    for _ in 0..FAULT_ROUNDS {
        inject_faults(&group, &acknowledged);
    }

    // Without faults, both operators must be able to finish.
    let deadline = labrt::now() + Duration::from_secs(20);
    while labrt::now() < deadline && !operators.iter().all(|operator| operator.is_finished()) {
        sleep(Duration::from_millis(100));
    }
    is_over.store(true, Ordering::Relaxed);
    for task in operators.into_iter().chain([reader]) {
        task.join().unwrap();
    }

    // After a restart of all servers, the new voters must commit and confirm reads.
    for server in 0..SERVERS {
        group.restart(server);
    }
    let leader = find_working_leader(&group);
    let voters = group.raft(leader).inspect(|node| node.members().voters);
    assert_eq!(voters.iter().collect::<Vec<_>>(), [2, 3, 4].map(id), "the voters in the end");
    assert!(group.raft(leader).read_index(COMMIT_TIMEOUT).is_ok(), "a read is not confirmed");
    group.cluster.end();
}

/// Returns a leader that commits an entry. The first leaders after a restart may still be deposed.
fn find_working_leader(group: &Group) -> usize {
    for _ in 0..3 {
        let leader = group.leader();
        if group.try_commit(leader) {
            return leader;
        }
    }
    panic!("no leader commits after the faults");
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
