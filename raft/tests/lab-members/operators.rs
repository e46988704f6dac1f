//! Two operators change the members concurrently, under random faults. Each answer that they get
//! must be true: a confirmed change is committed, and a rejected one is not. Meanwhile, a third
//! task checks that no read is stale.
//!
//! A `Group` begins with the voters S0 to S2. `SPARE` (S3) and `SECOND_SPARE` (S4) can join as
//! learners, which get the log but have no vote until they are promoted.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrt::{Mutex, random_bool, random_range, sleep};
use raft::Index;
use raft::consensus::{Member, MemberKind};
use raft::membership::{Change, ChangeError};
use tester::verdicts::Backend;
use tester::{TestOptions, assert_eq, lab_test};

use crate::group::{COMMIT_TIMEOUT, Group, SECOND_SPARE, SERVERS, SPARE, add_learner, id};

const FAULT_ROUNDS: usize = 12;

// The probabilities of what happens in one round of faults.
const LEADER_STAYS_CONNECTED: f64 = 0.5;
const DISK_IS_FULL: f64 = 0.3;
const DISK_IS_SLOW: f64 = 0.3;
const SERVER_RESTARTS: f64 = 0.2;

/// The time for each write on a slow disk.
const SLOW_WRITE: Duration = Duration::from_millis(20);

/// How long faults last. The range spans the election timeout, so only some depose the leader.
const FAULT_MS: Range<u64> = 0..900;

/// An operator's pause between two changes, which spreads them over the rounds of faults.
const OPERATOR_PAUSE_MS: Range<u64> = 0..1500;

/// The time in which the operators must finish once the faults are over.
const FINISH_TIMEOUT: Duration = Duration::from_secs(20);

/// What the tasks of a run share.
#[derive(Clone)]
struct Scenario {
    group: Group,
    /// Tells the operators and the reader to stop.
    is_over: Arc<AtomicBool>,
    /// The highest index of a command that is known to be committed. Later reads must include it.
    acknowledged: Arc<Mutex<Index>>,
}

#[test]
fn operators_are_told_the_truth() {
    lab_test!(operators_under_faults);
}

/// A single seed reaches only a few of the possible interleavings, so this test runs more.
#[test]
fn operators_are_told_the_truth_from_seed_2_to_30() {
    for seed in 2..=30 {
        let run = tester::verdicts::run(
            Backend::Sim,
            seed,
            &TestOptions::default(),
            operators_under_faults,
        );
        assert!(run.verdict.is_pass(), "seed {seed}: {}", run.verdict.report());
    }
}

/// One operator replaces server 0 by 3, and the other 1 by 4, while a third task reads.
fn operators_under_faults() {
    let scenario = Scenario {
        group: Group::start("Test: two operators under faults"),
        is_over: Arc::new(AtomicBool::new(false)),
        acknowledged: Arc::new(Mutex::new(Index::ZERO)),
    };
    let operators = [(0, SPARE), (1, SECOND_SPARE)].map(|(voter, spare)| {
        let scenario = scenario.clone();
        tester::spawn(move || scenario.replace_voter(voter, spare))
    });
    let reader = {
        let scenario = scenario.clone();
        tester::spawn(move || scenario.keep_reading())
    };

    for _ in 0..FAULT_ROUNDS {
        scenario.inject_faults();
    }

    // Without faults, both operators must be able to finish.
    let deadline = labrt::now() + FINISH_TIMEOUT;
    while labrt::now() < deadline && !operators.iter().all(|operator| operator.is_finished()) {
        sleep(Duration::from_millis(100));
    }
    scenario.is_over.store(true, Ordering::Relaxed);
    for task in operators.into_iter().chain([reader]) {
        task.join().unwrap();
    }

    check_new_voters(&scenario.group);
    scenario.group.cluster.end();
}

/// After a restart of all servers, the new voters must commit entries and confirm reads.
fn check_new_voters(group: &Group) {
    group.restart_all();
    let leader = find_working_leader(group);
    let voters = group.raft(leader).inspect(|node| node.members().voters);
    assert_eq!(
        voters.iter().collect::<Vec<_>>(),
        [2, SPARE, SECOND_SPARE].map(id),
        "the voters in the end"
    );
    assert!(group.raft(leader).read_index(COMMIT_TIMEOUT).is_ok(), "a read is not confirmed");
}

/// Returns a leader that commits an entry. The first leaders after a restart may still be deposed.
fn find_working_leader(group: &Group) -> usize {
    const ATTEMPTS: usize = 3;
    for _ in 0..ATTEMPTS {
        let leader = group.leader();
        if group.try_commit(leader) {
            return leader;
        }
    }
    panic!("no leader commits after the faults");
}

impl Scenario {
    /// The task of an operator.
    fn replace_voter(&self, voter: usize, spare: usize) {
        for change in [add_learner(spare), Change::Promote(id(spare)), Change::Remove(id(voter))] {
            self.request_until_confirmed(&change);
            sleep_random_ms(OPERATOR_PAUSE_MS);
        }
    }

    /// Asks random servers for the change, and compares each answer with what is committed.
    fn request_until_confirmed(&self, change: &Change) {
        // After a timeout, the change may be committed later, whatever the next answer is.
        let mut has_timed_out = false;
        while !self.is_over.load(Ordering::Relaxed) {
            let server = random_range(0..SERVERS);
            let answer = self.group.raft(server).change_members(change, COMMIT_TIMEOUT);
            let members = self.group.committed_members();
            let is_committed = reflects(&members, change);
            match answer {
                Ok(()) => {
                    assert!(
                        is_committed,
                        "{change:?} is reported as done, and not committed: {members:?}"
                    );
                    return;
                }
                Err(ChangeError::TimedOut) => has_timed_out = true,
                Err(error) => assert!(
                    has_timed_out || !is_committed,
                    "{change:?} is committed, although the answer was: {error}"
                ),
            }
            sleep_random_ms(0..60);
        }
    }

    /// Reads on random servers. A read must include all that was acknowledged before it began.
    fn keep_reading(&self) {
        while !self.is_over.load(Ordering::Relaxed) {
            let server = random_range(0..SERVERS);
            let before = *self.acknowledged.lock();
            if let Ok(index) = self.group.raft(server).read_index(COMMIT_TIMEOUT) {
                assert!(
                    index >= before,
                    "a stale read: S{server} reads at {index}, not at {before}"
                );
            }
            sleep_random_ms(0..30);
        }
    }

    /// Plays one round of faults, and repairs them at its end.
    fn inject_faults(&self) {
        let group = &self.group;
        let leader = group.leader();
        let victim = random_range(0..SERVERS);

        // The leader may be cut off, and the victim's disk may be full or slow.
        if random_bool(LEADER_STAYS_CONNECTED) {
            group.connect(leader);
        } else {
            group.disconnect(leader);
        }
        group.set_full(victim, random_bool(DISK_IS_FULL));
        let disk = group.servers().persister(victim);
        disk.set_write_time(if random_bool(DISK_IS_SLOW) { SLOW_WRITE } else { Duration::ZERO });
        sleep_random_ms(FAULT_MS);

        // Some servers restart while new entries and a snapshot may still be being written.
        self.propose_everywhere();
        group.take_snapshot(random_range(0..SERVERS));
        sleep_random_ms(0..30);
        for server in 0..SERVERS {
            if random_bool(SERVER_RESTARTS) {
                group.restart(server);
            }
        }

        group.connect(leader);
        group.free_disk(victim);
        disk.set_write_time(Duration::ZERO);
    }

    /// Offers each server a command, and notes the highest one that any has committed.
    fn propose_everywhere(&self) {
        for server in 0..SERVERS {
            let raft = self.group.raft(server);
            let _ = raft.propose(b"x".to_vec()); // only leaders accept it
            let delivered = raft.inspect(|node| node.last_delivered(node.commit()));
            let mut acknowledged = self.acknowledged.lock();
            *acknowledged = delivered.max(*acknowledged);
        }
    }
}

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

fn sleep_random_ms(range: Range<u64>) {
    sleep(Duration::from_millis(random_range(range)));
}
