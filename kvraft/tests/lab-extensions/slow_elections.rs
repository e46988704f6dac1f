//! A test of a lab test: [`Scenarios::retry_at_the_next_leader`] must fail a faulty clerk, and pass
//! a correct one.
//!
//! In that scenario, a Put takes effect although its leader is cut off before it can reply, so the
//! next leader rejects the retry with `ErrVersion`. A correct clerk turns that into `ErrMaybe`. The
//! faulty one here does so only after it has asked every server once.
//!
//! That mistake shows only if the election ends before the clerk's first round does. So these tests
//! use the worst case that the guides allow: the slowest elections, and the most impatient clerk.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kvapi::{Error, Put, PutArgs, Version};
use kvraft::versioned::Clerk;
use labrpc::ClientEnd;
use labrt::Instant;
use tester::TestOptions;
use tester::kv::{KvHarness, Scenarios};
use tester::verdicts::Backend;

use crate::harness::Servers;

const SERVERS: usize = 3;
/// The shortest timeout of a clerk that the guides allow.
const REPLY_TIMEOUT: Duration = Duration::from_millis(500);

/// How often the lab test repeats the scenario.
const ROUNDS: usize = 4;
const SEEDS: RangeInclusive<u64> = 1..=10;

/// When a clerk realises that it may have sent its Put before.
#[derive(Clone, Copy)]
enum NoticesRetry {
    /// From its second attempt on, which is correct.
    Immediately,
    /// Only when it has tried all servers.
    AfterWholeRound,
}

impl NoticesRetry {
    fn is_retry(self, earlier_attempts: usize) -> bool {
        match self {
            NoticesRetry::Immediately => earlier_attempts > 0,
            NoticesRetry::AfterWholeRound => earlier_attempts >= SERVERS,
        }
    }
}

/// A clerk that asks the servers in turn, beginning with the one that answered its last Put.
struct RoundRobinClerk {
    ends: Vec<ClientEnd>,
    /// The server to ask next, modulo [`SERVERS`].
    leader: AtomicUsize,
    notices_retry: NoticesRetry,
}

impl kvapi::Clerk for RoundRobinClerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Result<(String, Version), Error> {
        // Only Puts matter here, so Gets use the library's clerk.
        Clerk::new(self.ends.clone()).unwrap().get_until(deadline, key)
    }

    fn put_until(
        &self,
        deadline: Instant,
        key: &str,
        value: &str,
        version: Version,
    ) -> Result<(), Error> {
        let args = PutArgs { key: key.to_owned(), value: value.to_owned(), version };
        for earlier_attempts in (0..).take_while(|_| labrt::now() < deadline) {
            let is_retry = self.notices_retry.is_retry(earlier_attempts);
            let end = &self.ends[self.leader.load(Ordering::SeqCst) % SERVERS];
            match end.call_within::<Put>(REPLY_TIMEOUT, &args).map(|reply| reply.outcome) {
                Ok(Err(Error::WrongLeader)) | Err(_) => {}
                Ok(Err(Error::Version)) if is_retry => return Err(Error::Maybe),
                Ok(outcome) => return outcome,
            }

            self.leader.fetch_add(1, Ordering::SeqCst);
            labrt::sleep(Duration::from_millis(1));
        }
        Err(Error::TimedOut)
    }
}

/// The paper's Raft with the longest election timeouts that the guides allow, in milliseconds.
fn slow_elections() -> raft::Tuning {
    let mut tuning = raft::Tuning::paper();
    tuning.timing.election_min = 500;
    tuning.timing.election_max = 999;
    tuning
}

/// Does what the lab test does, but with [`RoundRobinClerk`]s.
fn run_scenario(notices_retry: NoticesRetry) {
    let servers = Servers { tuning: Some(slow_elections()), ..Servers::new(SERVERS) };
    let (default_harness, replicas) = servers.start_versioned("Test: slow elections");

    // A harness creates the clerks, so ours need a second harness on the same cluster.
    let random_keys = false;
    let harness = KvHarness::new(
        default_harness.cluster().clone(),
        move |_, ends| RoundRobinClerk { ends, leader: AtomicUsize::new(0), notices_retry },
        random_keys,
    );

    let raft_of = Box::new(move |server| replicas.rafts()[&server].clone());
    let mut scenarios = Scenarios::versioned(&harness, harness.cluster().group(0), raft_of);
    for _ in 0..ROUNDS {
        scenarios.retry_at_the_next_leader();
    }
    harness.cleanup();
}

/// Simulates the scenario, and returns its report, which is empty if it passes.
fn failure_report(seed: u64, notices_retry: NoticesRetry) -> String {
    let scenario = move || run_scenario(notices_retry);
    let run = tester::verdicts::run(Backend::Sim, seed, &TestOptions::default(), scenario);
    run.verdict.report().to_owned()
}

#[test]
fn a_clerk_that_notices_a_retry_only_after_a_whole_round_is_caught() {
    for seed in SEEDS {
        let report = failure_report(seed, NoticesRetry::AfterWholeRound);
        assert!(report.contains("returns ErrVersion"), "seed {seed}: {report}");
    }
}

#[test]
fn a_clerk_that_notices_each_retry_passes() {
    for seed in SEEDS {
        assert_eq!(failure_report(seed, NoticesRetry::Immediately), "", "seed {seed}");
    }
}
