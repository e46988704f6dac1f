//! Parts 4B and 4C: what the guide promises while nothing fails, under loads that the seed chooses.
//!
//! Under faults almost any result is legal, so the other random tests cannot tell a service that
//! makes its clerks wait and retry from one that does not. Here each [`Round`] has other latencies,
//! clerks and requests, but no fault. Every call must be answered, no Put may return `ErrMaybe`,
//! and the log must shrink afterwards.

use std::time::Duration;

use kvapi::{Error, Version};
use labrpc::LinkFaults;
use labrt::JoinHandle;
use raft::Status;
use tester::kv::KvHarness;
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;
use tester::{Cluster, TestOptions, lab_test};

use super::any_workload::Latencies;
use super::large_values_4c::check_logs_are_trimmed;
use crate::harness::call_record::Penalty;
use crate::harness::{MAX_RAFT_STATE, Servers};

/// The most clerks that the guide allows.
const MAX_CLERKS: usize = 20;

/// The calls of all clerks in one round. They fill the log more than twice.
const CALLS_PER_ROUND: usize = 100;

/// After this time of a round, the clerks begin no further calls.
const CALLING_TIME: Duration = Duration::from_millis(1500);

/// All calls of a round must have returned by this time. Each needs a fraction of a second.
const ROUND_TIME: Duration = Duration::from_secs(12);

/// The two kinds of call.
#[derive(Clone, Copy)]
pub enum Access {
    Read,
    Write,
}

/// A clerk that reads or writes one key, and returns whether its result is certain.
pub type Client = Box<dyn FnMut(Access) -> bool + Send>;

/// The load of one round.
#[derive(Clone, Copy)]
pub struct Round {
    clerks: usize,
    /// The number of keys that the clerks share.
    keys: usize,
    get_percent: u32,
    latencies: Latencies,
}

impl Round {
    /// The corners of what the guide allows, so that no seed misses them, and then random rounds.
    pub fn draw_all() -> Vec<Round> {
        let alone =
            Round { clerks: 1, keys: 1, get_percent: 50, latencies: Latencies::SLOW_COMMIT };
        let mut rounds = vec![
            alone,
            Round { clerks: MAX_CLERKS, get_percent: 0, ..alone },
            Round { clerks: MAX_CLERKS, get_percent: 100, ..alone },
        ];
        for _ in 0..3 {
            let clerks = labrt::random_range(1..=MAX_CLERKS);
            let keys = labrt::random_range(1..=clerks);
            let get_percent = labrt::random_range(0..=100);
            rounds.push(Round { clerks, keys, get_percent, latencies: Latencies::random() });
        }
        rounds
    }

    /// Lets new clients find the leader, and then call as fast as they can. `make_client` gets a
    /// key. Returns whether the round was free of elections, without which nothing is promised.
    pub fn run(
        self,
        cluster: &Cluster,
        raft_states: &dyn Fn() -> Vec<Status>,
        make_client: &dyn Fn(String) -> Client,
    ) -> bool {
        let states_before = raft_states();
        let mut clients = Vec::new();
        for number in 0..self.clerks {
            let mut client = make_client(format!("k{}", number % self.keys));
            client(Access::Read);
            clients.push(client);
        }

        self.latencies.apply(cluster, LinkFaults::default());
        let began_at = run_time();
        let mut tasks = Vec::new();
        for client in clients {
            tasks.push(tester::spawn(move || self.run_client(client, began_at + CALLING_TIME)));
        }
        let count_waiting = || tasks.iter().filter(|task| !task.is_finished()).count();
        while count_waiting() > 0 && run_time() < began_at + ROUND_TIME {
            labrt::sleep(Duration::from_millis(50));
        }

        let is_stable = raft_states() == states_before;
        if is_stable && count_waiting() > 0 {
            Findings::of_run().fail(self.no_answer_finding(began_at, count_waiting()));
        }
        Latencies::NONE.apply(cluster, LinkFaults::default());
        self.check_certainty(tasks, began_at, is_stable);
        is_stable
    }

    /// Makes one call after another. Returns how long the first uncertain one took, if any.
    fn run_client(self, mut client: Client, end: Duration) -> Option<Duration> {
        for _ in 0..CALLS_PER_ROUND / self.clerks {
            let called_at = run_time();
            if called_at > end {
                break;
            }
            let is_read = labrt::random_range(0..100) < self.get_percent;
            if !client(if is_read { Access::Read } else { Access::Write }) {
                return Some(run_time() - called_at);
            }
        }
        None
    }

    /// Waits for the clients. If the leader `is_stable`, none may have had an uncertain result.
    fn check_certainty(
        self,
        tasks: Vec<JoinHandle<Option<Duration>>>,
        began_at: Duration,
        is_stable: bool,
    ) {
        for task in tasks {
            let Some(took) = KvHarness::join(task).filter(|_| is_stable) else { continue };
            let observed = format!(
                "a Put returns ErrMaybe after {} ms, although nothing has failed and its clerk \
                 knew the leader",
                took.as_millis()
            );
            let rule = "while nothing fails, a Put has a certain result";
            Findings::of_run().fail(self.finding(rule, observed, began_at, took));
        }
    }

    fn no_answer_finding(self, began_at: Duration, waiting: usize) -> Finding {
        let observed = format!(
            "{waiting} of {} clerks have had no answer for more than {} s, although nothing has \
             failed, and no message is lost",
            self.clerks,
            (ROUND_TIME - CALLING_TIME).as_secs()
        );
        let rule = "a clerk that reaches a majority gets an answer";
        self.finding(rule, observed, began_at, ROUND_TIME)
    }

    /// A finding about a call that took this long, in the round that began at this time.
    fn finding(
        self,
        rule: &'static str,
        observed: String,
        began_at: Duration,
        took: Duration,
    ) -> Finding {
        let Round { clerks, keys, get_percent, latencies } = self;
        let load = format!("clerks: {clerks}, keys: {keys}, Gets: {get_percent} %; {latencies}");
        let finding = Finding::new(rule, observed).not_safety().caused_at(began_at).scenario(load);

        // The first round has shown that one clerk alone gets its answers in time.
        let has_outlasted_timeout = took >= Duration::from_millis(500);
        if clerks > 1 && has_outlasted_timeout {
            return finding.hint(
                "can many requests wait for their commits at the same time, or does a handler or \
                 `submit` let them in one by one?",
            );
        }
        finding
    }
}

/// A new clerk of the versioned service. Its Puts name the last version that it has seen.
fn versioned_client(harness: &KvHarness, key: String) -> Client {
    let harness = harness.clone();
    let clerk = harness.make_clerk();
    let mut version = Version::ZERO;
    Box::new(move |access| {
        let value = format!("{}.{version}", clerk.number());
        let seen = match access {
            Access::Read => harness.get(&clerk, &key).map(|(_, version)| version),
            Access::Write => harness.put(&clerk, &key, &value, version).map(|()| version.next()),
        };
        version = seen.unwrap_or(version);
        seen != Err(Error::Maybe)
    })
}

fn run_without_faults(title: &str, max_raft_state: Option<usize>, penalty: Penalty) {
    tester::verdicts::require_simulator("measure short times");
    penalty.enforce();
    let servers = Servers { max_raft_state, ..Servers::new(labrt::random_range(3..=7)) };
    let (harness, replicas) = servers.start_versioned(title);
    let raft_states = || replicas.rafts().values().map(|raft| raft.state()).collect();
    let make_client = |key| versioned_client(&harness, key);

    let _ = harness.get(&harness.make_clerk(), "k"); // waits for a leader
    labrt::sleep(Duration::from_millis(250)); // until all followers know it

    for round in Round::draw_all() {
        let began_at = run_time();
        let is_stable = round.run(harness.cluster(), &raft_states, &make_client);
        if is_stable && max_raft_state.is_some() {
            let requests =
                format!("calls of {} clerks, {} % Gets,", round.clerks, round.get_percent);
            check_logs_are_trimmed(&harness.cluster().group(0), &requests, began_at);
        }
    }
    harness.cleanup();
}

/// Catches: a handler or an rsm that lets only one request, or a few, wait for a commit at a time.
#[test]
fn any_workload_without_faults_4b() {
    let title = "Test: any workload without faults (4B)";
    lab_test!(TestOptions::default().without_pauses(), move || {
        run_without_faults(title, None, Penalty::Failure);
    });
}

/// Catches: snapshots that some loads keep from being taken, such as one of Gets alone.
#[test]
fn any_workload_without_faults_4c() {
    let title = "Test: snapshots, any workload without faults (4C)";
    lab_test!(TestOptions::default().without_pauses(), move || {
        run_without_faults(title, Some(MAX_RAFT_STATE), Penalty::FailureAtEnd);
    });
}
