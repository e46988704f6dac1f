//! Clerks whose operations are recorded, and the checks that all key/value tests use.
//!
//! A *clerk* is the client library of a service. A [`Harness`] makes clerks, and records each call
//! through them in a *history*. This file has the part that all services share, and the calls of
//! the versioned service. The recording itself and the check of the history are in `recorder.rs`.
//!
//! A *bare* clerk bypasses the recording. `#Ops` is the count of operations that a test prints.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

use kvapi::{Clerk, Error, Version};
use labrpc::ClientEnd;
use labrt::Instant;
use runner::{Highlight, current};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::ELECTION_TIMEOUT;
use super::clerk;
use super::load::Budget;
use super::op_log::{Answer, Op, OpLog, Request, done};
use super::partitioner::Partitioner;
use super::verdict::{Legality, find_contradiction, judge_history};
use crate::cluster::client::Client;
use crate::cluster::group::Group;
use crate::cluster::{Cluster, GROUP_0};
use crate::fatal;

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
/// If a test returns without [`cleanup`](Harness::cleanup), its history is checked then. That is
/// left out if the test has taken a [copy](OpLog::ops) to judge for itself, or may have written
/// through a bare clerk or through a client of the cluster that this harness has not made, because
/// a history that lacks writes need not be linearizable.
pub struct Harness<A: Api> {
    cluster: Cluster,
    /// The servers that clerks wait for.
    pub(super) group: Group,
    log: Arc<OpLog>,
    /// The revision of the history that was last found to be linearizable.
    pub(super) checked_revision: Arc<AtomicUsize>,
    /// Whether the test has used a bare clerk, whose writes are missing from the history.
    pub(super) may_lack_writes: Arc<AtomicBool>,
    /// The number of clerks that this harness has made. Each has one client of the cluster.
    pub(super) clerks_made: Arc<AtomicU64>,
    maker: Arc<MakeClerk<A>>,
    random_keys: bool,
    /// The limit on the rate of operations, which applies only to this handle and its clones.
    budget: Option<Budget>,
}

impl<A: Api> Clone for Harness<A> {
    fn clone(&self) -> Harness<A> {
        Harness {
            cluster: self.cluster.clone(),
            group: self.group.clone(),
            log: Arc::clone(&self.log),
            checked_revision: Arc::clone(&self.checked_revision),
            may_lack_writes: Arc::clone(&self.may_lack_writes),
            clerks_made: Arc::clone(&self.clerks_made),
            maker: Arc::clone(&self.maker),
            random_keys: self.random_keys,
            budget: self.budget,
        }
    }
}

impl<A: Api> Harness<A> {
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
        let harness = Harness {
            cluster,
            group,
            log,
            checked_revision: Arc::default(),
            may_lack_writes: Arc::default(),
            clerks_made: Arc::default(),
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

// ---- the versioned service ----

/// The service of the 2025 labs: every key has a version, and a Put names the version that it
/// replaces.
#[derive(Debug)]
pub struct Versioned;

impl Api for Versioned {
    type Clerk = dyn Clerk + Send + Sync;

    fn judge(ops: &[Op]) -> Legality {
        judge_history(ops)
    }
}

/// The harness of the versioned service.
pub type KvHarness = Harness<Versioned>;

/// A clerk of the versioned service with its network client.
///
/// Calls through [`Clerk`] are neither recorded nor counted. Calls through the [`KvHarness`] are.
pub type TestClerk = clerk::TestClerk<dyn Clerk + Send + Sync>;

impl Clerk for TestClerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Result<(String, Version), Error> {
        self.service_clerk().get_until(deadline, key)
    }

    fn put_until(
        &self,
        deadline: Instant,
        key: &str,
        value: &str,
        version: Version,
    ) -> Result<(), Error> {
        self.bare().put_until(deadline, key, value, version)
    }
}

impl Harness<Versioned> {
    /// A harness over this cluster. `make_clerk` gets a client and its client ends to the servers
    /// of group 0. With `random_keys`, clients use many keys.
    pub fn new<C: Clerk + Send + Sync + 'static>(
        cluster: Cluster,
        make_clerk: impl Fn(&Client, Vec<ClientEnd>) -> C + Send + Sync + 'static,
        random_keys: bool,
    ) -> KvHarness {
        let boxed = move |client: &Client, servers| Box::new(make_clerk(client, servers)) as _;
        Harness::with_maker(cluster, boxed, random_keys)
    }

    /// Performs a Get, records it in the history and counts it in `#Ops`.
    ///
    /// # Errors
    /// Returns the clerk's error unchanged.
    pub fn get(&self, clerk: &TestClerk, key: &str) -> Result<(String, Version), Error> {
        let result = self.get_uncounted(clerk, key);
        self.cluster().op();
        result
    }

    /// A get that is recorded but not counted in `#Ops`, because the course's tests use a bare
    /// clerk there.
    ///
    /// # Errors
    /// Returns the clerk's error unchanged.
    pub fn get_uncounted(&self, clerk: &TestClerk, key: &str) -> Result<(String, Version), Error> {
        let request = Request::Get { key: key.to_owned() };
        self.record(
            clerk,
            request,
            |clerk, deadline| clerk.get_until(deadline, key),
            |(value, version)| Answer::Value(value.clone(), *version),
        )
    }

    /// Performs a Put, records it in the history and counts it in `#Ops`.
    ///
    /// # Errors
    /// Returns the clerk's error unchanged.
    pub fn put(
        &self,
        clerk: &TestClerk,
        key: &str,
        value: &str,
        version: Version,
    ) -> Result<(), Error> {
        let result = self.put_uncounted(clerk, key, value, version);
        self.cluster().op();
        result
    }

    /// A put that is recorded but not counted in `#Ops`, because the course's tests use a bare
    /// clerk there.
    ///
    /// # Errors
    /// Returns the clerk's error unchanged.
    pub fn put_uncounted(
        &self,
        clerk: &TestClerk,
        key: &str,
        value: &str,
        version: Version,
    ) -> Result<(), Error> {
        let request = Request::Put { key: key.to_owned(), value: value.to_owned(), version };
        self.record(
            clerk,
            request,
            |clerk, deadline| clerk.put_until(deadline, key, value, version),
            done,
        )
    }

    /// Fails the test unless the key has this value and version.
    #[track_caller]
    pub fn check_get(&self, clerk: &TestClerk, key: &str, value: &str, version: Version) {
        match self.get(clerk, key) {
            Ok((got, at)) if got == value && at == version => {}
            Ok((got, at)) => fatal!(
                "Get({key}) gave {got:?} at version {at}, expected {value:?} at version {version}"
            ),
            Err(error) => fatal!("Get({key}) gave {error}, expected {value:?}"),
        }
    }

    /// Repeats a Put until it has certainly taken effect, perhaps more than once. Returns the
    /// version after it. No other client may write the key.
    #[track_caller]
    pub fn put_at_least_once(
        &self,
        clerk: &TestClerk,
        key: &str,
        value: &str,
        mut version: Version,
    ) -> Version {
        // Each rejection makes us try the next version. This many mean that we have missed it.
        const MAX_VERSIONS_TO_TRY: u64 = 100;
        let limit = version.get() + MAX_VERSIONS_TO_TRY;

        loop {
            match self.put(clerk, key, value, version) {
                Ok(()) => return version.next(),
                Err(Error::Version) if version.get() >= limit => {
                    let present = self.get(clerk, key);
                    // An earlier answer has misled this loop, so check the history first.
                    self.check_porcupine();
                    fatal!(
                        "Put({key}, version {version}) gave ErrVersion, and a Get gave {present:?}"
                    )
                }
                Err(Error::Maybe | Error::Version) => version = version.next(),
                Err(error) if version != Version::ZERO => {
                    fatal!("Put({key}, version {version}) gave {error}")
                }
                // The key may not exist yet, so try again to create it.
                Err(_) => {}
            }
        }
    }

    /// The key's version, and its value read as JSON.
    #[track_caller]
    pub fn get_json<T: DeserializeOwned>(&self, clerk: &TestClerk, key: &str) -> (Version, T) {
        match self.get(clerk, key) {
            Err(error) => fatal!("Get({key}) gave {error}"),
            Ok((text, version)) => match serde_json::from_str(&text) {
                Ok(value) => (version, value),
                Err(error) => {
                    fatal!(
                        "Get({key}) gave {text:?}, which cannot be parsed as the JSON that the \
                         test stored: {error}"
                    )
                }
            },
        }
    }

    /// Puts a value as JSON.
    ///
    /// # Errors
    /// Returns the clerk's error unchanged.
    #[track_caller]
    pub fn put_json<T: Serialize>(
        &self,
        clerk: &TestClerk,
        key: &str,
        value: &T,
        version: Version,
    ) -> Result<(), Error> {
        match serde_json::to_string(value) {
            Ok(text) => self.put(clerk, key, &text, version),
            Err(error) => fatal!("the value for {key} cannot be written as JSON: {error}"),
        }
    }

    /// Creates the key with a JSON value, retrying until the outcome is certain. Returns `version`
    /// plus one for each uncertain answer.
    #[track_caller]
    pub fn put_at_least_once_json<T: Serialize>(
        &self,
        clerk: &TestClerk,
        key: &str,
        value: &T,
        mut version: Version,
    ) -> Version {
        while self.put_json(clerk, key, value, Version::ZERO) == Err(Error::Maybe) {
            version = version.next();
        }
        version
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
