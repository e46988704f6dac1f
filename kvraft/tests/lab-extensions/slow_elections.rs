//! The scenario of a retry at the next leader must tell a wrong clerk from a correct one, even with
//! the slowest elections and the shortest timeout of a clerk that the guides allow.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kvapi::{Error, Put, PutArgs, Version};
use kvraft::versioned::Clerk;
use labrpc::ClientEnd;
use labrt::Instant;
use tester::kv::{KvHarness, Scenarios};
use tester::{Backend, TestOptions};

use crate::harness::Servers;

const SERVERS: usize = 3;
/// The shortest timeout of a clerk that the guides allow.
const REPLY_TIMEOUT: Duration = Duration::from_millis(500);

/// Attempts are counted from 0, so a correct clerk regards this one as its first retry.
const SECOND_ATTEMPT: usize = 1;

/// A clerk that asks the servers in turn, beginning with the one that answered its last Put.
struct RoundRobinClerk {
    ends: Vec<ClientEnd>,
    leader: AtomicUsize,
    /// The first attempt that it regards as a retry. Only [`SECOND_ATTEMPT`] is correct.
    first_retry: usize,
}

impl kvapi::Clerk for RoundRobinClerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Result<(String, Version), Error> {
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
        for attempt in (0..).take_while(|_| labrt::now() < deadline) {
            let end = &self.ends[self.leader.load(Ordering::SeqCst) % SERVERS];
            match end.call_within::<Put>(REPLY_TIMEOUT, &args).map(|reply| reply.outcome) {
                Ok(Err(Error::WrongLeader)) | Err(_) => {}
                Ok(Err(Error::Version)) if attempt >= self.first_retry => return Err(Error::Maybe),
                Ok(outcome) => return outcome,
            }

            self.leader.fetch_add(1, Ordering::SeqCst);
            labrt::sleep(Duration::from_millis(1));
        }
        Err(Error::TimedOut)
    }
}

/// The report of the scenario with such a clerk, which is empty if it passes.
fn report(seed: u64, first_retry: usize) -> String {
    let run = tester::run(Backend::Sim, seed, &TestOptions::default(), move || {
        let mut tuning = raft::Tuning::paper();
        tuning.timing.election_min = 500;
        tuning.timing.election_max = 999;
        let servers = Servers { tuning: Some(tuning), ..Servers::new(SERVERS) };
        let (usual_harness, replicas) = servers.start_versioned("Test: slow elections");

        let random_keys = false;
        let harness = KvHarness::new(
            usual_harness.cluster().clone(),
            move |_, ends| RoundRobinClerk { ends, leader: AtomicUsize::new(0), first_retry },
            random_keys,
        );

        let raft = Box::new(move |server| replicas.rafts()[&server].clone());
        let mut scenarios = Scenarios::versioned(&harness, harness.cluster().group(0), raft);
        // As many rounds as the lab test has.
        for _ in 0..4 {
            scenarios.retry_at_the_next_leader();
        }
        harness.cleanup();
    });
    run.verdict.report().to_owned()
}

#[test]
fn a_clerk_that_notices_a_retry_only_after_a_whole_round_is_caught() {
    for seed in 1..=10 {
        let report = report(seed, SERVERS);
        assert!(report.contains("returns ErrVersion"), "seed {seed}: {report}");
    }
}

#[test]
fn a_clerk_that_notices_each_retry_passes() {
    for seed in 1..=10 {
        assert_eq!(report(seed, SECOND_ATTEMPT), "", "seed {seed}");
    }
}
