//! The part of the test harness that all key/value services share.
//!
//! A *clerk* is the client library of a service. A [`Harness`] makes clerks and runs them in tasks.
//! Each call that a test makes through the harness is recorded in a *history*, which is checked for
//! linearizability. A test can also call the *bare* clerk, which bypasses the recording.
//!
//! The calls themselves depend on the service, and are in [`versioned`] and `append/harness.rs`.
//! The recording and the check are in `recorder.rs`.

mod versioned;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use labrpc::ClientEnd;
use runner::{Highlight, current};

use super::ELECTION_TIMEOUT;
use super::clerk;
use super::load::Budget;
use super::op_log::{Op, OpLog};
use super::partitioner::Partitioner;
use super::verdict::{Legality, find_contradiction};
use super::wrong_results::find_wrong_result;
use crate::cluster::client::Client;
use crate::cluster::group::Group;
use crate::cluster::{Cluster, GROUP_0};
use crate::fatal;
pub use versioned::{KvHarness, TestClerk, Versioned};

/// A kind of key/value service: the type of its clerks, and how its histories are checked.
pub trait Api: 'static {
    type Clerk: ?Sized + Send + Sync + 'static;

    /// Checks a history of this service for linearizability.
    fn judge(ops: &[Op]) -> Legality;
}

/// The test's function that builds a clerk from a client and its ends to the servers.
type MakeClerk<A> = dyn Fn(&Client, Vec<ClientEnd>) -> Box<<A as Api>::Clerk> + Send + Sync;

/// The common part of all key/value tests. It records the operations of clerks on a cluster, and
/// checks them for linearizability. Clones are handles to the same harness.
///
/// Functions that check a property fail the test if the property does not hold.
///
/// The history is always checked: in [`cleanup`](Harness::cleanup), or else when the test returns.
/// It lacks the writes of a bare clerk and of other clients, so a test that reads those through the
/// harness must [leave their keys unchecked](Harness::leave_unchecked).
pub struct Harness<A: Api> {
    cluster: Cluster,
    /// The servers that clerks wait for.
    pub(super) group: Group,
    log: Arc<OpLog>,
    /// The revision of the history that was last found to be linearizable.
    pub(super) checked_revision: Arc<AtomicUsize>,
    /// Whether the test has used a bare clerk, whose writes are missing from the history.
    pub(super) may_lack_writes: Arc<AtomicBool>,
    maker: Arc<MakeClerk<A>>,
    random_keys: bool,
    /// The limit on the rate of operations, which applies only to this handle and its clones.
    budget: Option<Budget>,
}

// A derived `Clone` would require `A: Clone`.
impl<A: Api> Clone for Harness<A> {
    fn clone(&self) -> Harness<A> {
        Harness {
            cluster: self.cluster.clone(),
            group: self.group.clone(),
            log: Arc::clone(&self.log),
            checked_revision: Arc::clone(&self.checked_revision),
            may_lack_writes: Arc::clone(&self.may_lack_writes),
            maker: Arc::clone(&self.maker),
            random_keys: self.random_keys,
            budget: self.budget,
        }
    }
}

impl<A: Api> Harness<A> {
    /// Creates a harness, and arranges for its history to be checked and saved after the test.
    ///
    /// `make_clerk` gets a client and its client ends to the servers of group 0. They are in random
    /// order, so no clerk can rely on the index of a server.
    pub(super) fn with_maker(
        cluster: Cluster,
        make_clerk: impl Fn(&Client, Vec<ClientEnd>) -> Box<A::Clerk> + Send + Sync + 'static,
        random_keys: bool,
    ) -> Harness<A> {
        let log = Arc::new(OpLog::new());
        let group = cluster.group(GROUP_0);
        write_after_run(&log);
        current().check_answers_on_failure({
            let log = Arc::clone(&log);
            move || find_wrong_result::<A>(&log)
        });

        let harness = Harness {
            cluster,
            group,
            log,
            checked_revision: Arc::default(),
            may_lack_writes: Arc::default(),
            maker: Arc::new(make_clerk),
            random_keys,
            budget: None,
        };

        runner::on_return({
            let harness = harness.clone();
            move || harness.check_on_return()
        });
        harness
    }

    /// The servers and their network.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// The operations of all clerks so far.
    pub fn log(&self) -> &OpLog {
        &self.log
    }

    /// Leaves the operations on `key` out of all later checks of the history, which still cover the
    /// other keys. Call this before the test writes the key other than through this harness,
    /// because no recorded write would explain what is read afterwards.
    pub fn leave_unchecked(&self, key: &str) {
        self.log.leave_unchecked(key);
    }

    /// Whether clerks choose their keys at random.
    pub fn random_keys(&self) -> bool {
        self.random_keys
    }

    /// Limits the clients to `per_second` operations a second together, from now on. Only clients
    /// that call [`pause`](Harness::pause) are limited. `LAB_LOAD=full` removes the limit.
    #[must_use]
    pub fn with_budget(&self, per_second: u32) -> Harness<A> {
        Harness { budget: Budget::new(self.cluster(), per_second), ..self.clone() }
    }

    /// Call this between two operations of a client. It waits while the clients have made more
    /// operations than their [budget](Harness::with_budget) allows.
    pub fn pause(&self) {
        if let Some(budget) = &self.budget {
            budget.throttle(self.cluster());
        }
    }

    /// Creates a clerk that can reach all servers.
    pub fn make_clerk(&self) -> clerk::TestClerk<A::Clerk> {
        self.make_clerk_for(self.cluster().make_client())
    }

    /// Creates a clerk that knows all servers of group 0 but can reach only the given ones.
    pub fn make_clerk_to(&self, servers: &[usize]) -> clerk::TestClerk<A::Clerk> {
        self.make_clerk_for(self.cluster.make_client_to(&self.group.server_names_of(servers)))
    }

    /// Builds a clerk on `client`, with the servers shuffled.
    fn make_clerk_for(&self, client: Client) -> clerk::TestClerk<A::Clerk> {
        let mut servers = self.group.server_names();
        // A Fisher-Yates shuffle with the runtime's random numbers, so that a seed repeats it.
        for last in (1..servers.len()).rev() {
            servers.swap(last, labrt::random_range(0..=last));
        }
        let clerk = (self.maker)(&client, client.ends_to(&servers));
        self.register_clerk(clerk, client)
    }

    /// Removes the clerk's client ends from the network.
    pub fn delete_clerk(&self, clerk: &clerk::TestClerk<A::Clerk>) {
        self.cluster().delete_client(clerk.client());
    }

    /// Starts `n` clients. Each is a task with its number and its own clerk.
    pub fn spawn_clients<R: Send + 'static>(
        &self,
        n: usize,
        run: impl Fn(usize, &clerk::TestClerk<A::Clerk>) -> R + Send + Sync + 'static,
    ) -> Vec<labrt::JoinHandle<R>> {
        let run = Arc::new(run);
        let spawn_client = |number| {
            let harness = self.clone();
            let run = Arc::clone(&run);
            crate::spawn(move || {
                let clerk = harness.make_clerk();
                let result = run(number, &clerk);
                harness.delete_clerk(&clerk);
                result
            })
        };
        (0..n).map(spawn_client).collect()
    }

    /// Waits for a client. The test fails if the client has failed.
    #[track_caller]
    pub fn join<R>(client: labrt::JoinHandle<R>) -> R {
        match client.join() {
            Ok(result) => result,
            Err(error) => fatal!("a client has failed: {error}"),
        }
    }

    /// Starts a task that partitions the servers at random, again and again, until it is stopped.
    pub fn start_partitioner(&self) -> Partitioner {
        Partitioner::start(self.group.clone())
    }

    /// Heals all partitions, and waits long enough for an election.
    #[track_caller]
    pub fn heal(&self, partitioner: Partitioner) {
        partitioner.stop();
        self.group.connect_all();
        labrt::sleep(ELECTION_TIMEOUT);
    }
}

/// Writes the history after the run. For a failed run, it also marks the operations that contradict
/// each other.
fn write_after_run(log: &Arc<OpLog>) {
    let log = Arc::clone(log);
    let budget = current().report_budget();
    current().artifact("history", "history.jsonl", move |path, failed| {
        if log.is_empty() {
            return Ok(None);
        }
        log.write_json_lines(path)?;

        let contradiction = if failed { find_contradiction(&log.ops(), &budget) } else { None };
        Ok(Some(contradiction.map(Highlight::from).unwrap_or_default()))
    });
}
