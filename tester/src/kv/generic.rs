//! The scenario of most key/value tests: clients compete for keys while the network loses messages,
//! partitions begin and end, and servers restart.
//!
//! [`GenericTest::run`] does this for the versioned service, in three rounds. After each round, the
//! history must be linearizable, and the servers' logs must be within their limit. The same
//! parameters drive the service with Append, in `append/generic.rs`.

use std::time::Duration;

use kvapi::{Clerk as _, Error, Version};

use super::ELECTION_TIMEOUT;
use super::harness::{KvHarness, TestClerk};
use super::workload::{ClientResult, make_keys};
use super::wrong_results::is_answer;
use crate::cluster::GROUP_0;
use crate::cluster::group::Group;
use crate::fatal;
use crate::safety::violation;

/// The number of rounds in the scenario.
const ROUNDS: usize = 3;
/// The shortest time for which clients run in a round.
const CLIENT_TIME: Duration = Duration::from_secs(1);
/// The maximum number of operations per second, for all clients together. A run of the course's
/// test makes between hundreds and a few thousand.
const OPS_PER_SECOND: u32 = 1000;
/// The number of keys when clients choose them at random.
const RANDOM_KEYS: usize = 100;

/// Parameters of a key/value test.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GenericTest {
    /// The end of the title, such as `4B basic`.
    pub part: &'static str,
    pub clients: usize,
    /// The number of servers in group 0.
    pub servers: usize,
    /// Whether the network delivers everything.
    pub reliable: bool,
    /// Whether all servers restart in each round.
    pub crash: bool,
    /// Whether the servers are partitioned at random while the clients run.
    pub partitions: bool,
    /// The size of the Raft state, in bytes, above which a server should take a snapshot. `None`
    /// disables snapshots.
    pub max_raft_state: Option<usize>,
    /// The largest Raft state that the checks allow, as a multiple of `max_raft_state`. `None`
    /// disables the check.
    pub slack: Option<usize>,
    /// Whether clients spread their operations over many keys.
    pub random_keys: bool,
}

impl GenericTest {
    /// Creates a test with one client, five servers and one key, on a reliable network, without
    /// faults or snapshots.
    pub fn new(part: &'static str) -> GenericTest {
        GenericTest {
            part,
            clients: 1,
            servers: 5,
            reliable: true,
            crash: false,
            partitions: false,
            max_raft_state: None,
            slack: Some(8),
            random_keys: false,
        }
    }

    /// Runs the scenario, including the clean-up. The harness's cluster must have been created with
    /// these parameters and begun with the [title](GenericTest::title).
    #[track_caller]
    pub fn run(&self, harness: &KvHarness) {
        let group = harness.cluster().group(GROUP_0);
        let clerk = harness.make_clerk();
        let keys = if self.random_keys { make_keys(RANDOM_KEYS) } else { vec!["k".to_owned()] };

        let mut total = ClientResult::default();
        for _ in 0..ROUNDS {
            total = self.run_round(harness, &clerk, &keys, total);
            self.wait_for_trimmed_logs(&group);
            if self.crash {
                group.shutdown();
                // Gives calls in progress time to notice the shutdown.
                labrt::sleep(ELECTION_TIMEOUT);
                group.start_servers();
            }
            self.check_sizes(&group);
        }

        harness.cleanup();
    }

    /// Runs the clients for a second, checks the result, and ends the partitions that have begun
    /// meanwhile. `total` counts the Puts of earlier rounds, and is returned with this round's
    /// added.
    #[track_caller]
    fn run_round(
        &self,
        harness: &KvHarness,
        clerk: &TestClerk,
        keys: &[String],
        total: ClientResult,
    ) -> ClientResult {
        let round = self.spawn_round(harness, clerk, keys, total);
        let partitioner = if self.partitions {
            // The clients first get some time without partitions.
            labrt::sleep(CLIENT_TIME);
            Some(harness.start_partitioner())
        } else {
            None
        };

        let total = KvHarness::join(round);
        harness.check_porcupine();
        if let Some(partitioner) = partitioner {
            // The servers get time for an election, so that the next round does not start without a
            // leader.
            harness.heal(partitioner);
        }
        total
    }

    /// Runs the clients from a task of its own, so that the caller can start the partitions. If
    /// they share one key, the task then compares its version with the `total` of their Puts.
    fn spawn_round(
        &self,
        harness: &KvHarness,
        clerk: &TestClerk,
        keys: &[String],
        mut total: ClientResult,
    ) -> labrt::JoinHandle<ClientResult> {
        // Without faults no answer is lost, so the key's version must equal the number of OKs.
        let is_faultless = harness.cluster().is_reliable() && !self.crash && !self.partitions;

        let test = self.clone();
        let harness = harness.with_budget(OPS_PER_SECOND);
        let clerk = clerk.clone();
        let keys = keys.to_vec();
        crate::spawn(move || {
            let results = test.run_clients(&harness, &keys);
            if !test.random_keys {
                harness.check_put_concurrent(&clerk, &keys[0], &results, &mut total, is_faultless);
            }
            total
        })
    }

    /// Lets all clients compete for `keys` for [`CLIENT_TIME`], and returns their results.
    fn run_clients(&self, harness: &KvHarness, keys: &[String]) -> Vec<ClientResult> {
        harness.spawn_clients_and_wait(self.clients, CLIENT_TIME, {
            let harness = harness.clone();
            let keys = keys.to_vec();
            move |me, clerk, done| harness.one_client_put(me as i64, clerk, &keys, done)
        })
    }

    /// Performs a thousand sequential Puts, which may take a third of a heartbeat interval each on
    /// average, and then cleans up.
    #[track_caller]
    pub fn run_speed(&self, harness: &KvHarness) {
        const PUTS: u64 = 1000;
        const LIMIT: Duration = Duration::from_nanos(33_333_333 * PUTS);

        let clerk = harness.make_clerk();
        // Waits for a leader. The key need not exist.
        let _ = clerk.get("x");

        let start = labrt::now();
        for i in 0..PUTS {
            let result = clerk.put("k", &i.to_string(), Version::new(i));
            if let Err(error) = result {
                runner::current().concerns_safety(is_answer(&result));
                fatal!("Put(k, version {i}) gave {error}");
            }
            harness.cluster().op();
        }
        let took = start.elapsed();
        if took > LIMIT {
            fatal!("{PUTS} puts took {took:?}, but at most {LIMIT:?} are allowed");
        }

        match clerk.get("k") {
            Ok((_, version)) if version == Version::new(PUTS) => {}
            Ok((_, version)) => violation!("Get(k) gave version {version}, expected {PUTS}"),
            Err(error @ Error::NoKey) => violation!("Get(k) gave {error}"),
            Err(error) => fatal!("Get(k) gave {error}"),
        }
        harness.cleanup();
    }

    // ---- shared with the service with Append ----

    /// Waits until no Raft state exceeds its limit, for at most an election timeout. A follower
    /// applies entries later than its leader, and the simulation may also delay its tasks.
    pub(super) fn wait_for_trimmed_logs(&self, group: &Group) {
        let (Some(limit), Some(slack)) = (self.max_raft_state, self.slack) else { return };
        let deadline = labrt::now() + ELECTION_TIMEOUT;
        while group.log_size() > slack * limit && labrt::now() < deadline {
            labrt::sleep(Duration::from_millis(10));
        }
    }

    /// Fails the test if the largest Raft state or snapshot exceeds its limit.
    #[track_caller]
    pub(super) fn check_sizes(&self, group: &Group) {
        let log = group.log_size();
        let snapshot = group.snapshot_size();
        match (self.max_raft_state, self.slack) {
            (Some(limit), Some(slack)) if log > slack * limit => {
                let server = server_with_log_size(group, log);
                fatal!(
                    "raft state was not trimmed: {server} has saved {log} bytes, but the limit is \
                     {limit}, and this test tolerates at most {slack} times the limit"
                )
            }
            (None, _) if snapshot > 0 => {
                fatal!(
                    "a server saved a snapshot of {snapshot} bytes, although snapshots are \
                     disabled in this test"
                )
            }
            _ => {}
        }
    }

    /// The title that the test prints: `Test: restarts, snapshots, many clients (4C ..)`.
    pub fn title(&self) -> String {
        self.title_after("")
    }

    /// The title in the early editions, which also names the kind of the network.
    pub fn early_title(&self) -> String {
        self.title_after(if self.reliable { "" } else { "unreliable net, " })
    }

    /// The title, with `network` before the other features of the test.
    fn title_after(&self, network: &str) -> String {
        let mut title = format!("Test: {network}");
        let parts = [
            (self.crash, "restarts, "),
            (self.partitions, "partitions, "),
            (self.max_raft_state.is_some(), "snapshots, "),
            (self.random_keys, "random keys, "),
        ];
        for (applies, text) in parts {
            if applies {
                title.push_str(text);
            }
        }
        title.push_str(if self.clients > 1 { "many clients" } else { "one client" });
        title.push_str(&format!(" ({})", self.part));
        title
    }
}

/// Names the server whose Raft state has this size. On threads, it may have changed meanwhile.
fn server_with_log_size(group: &Group, bytes: usize) -> String {
    match (0..group.n()).find(|&i| group.persister(i).raft_state_size() == bytes) {
        Some(i) => format!("S{i}"),
        None => "a server".to_owned(),
    }
}
