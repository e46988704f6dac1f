//! Three minimal services, on which the framework is tested:
//!
//! - A key/value server without replication, which can be given a [`Flaw`].
//! - A counter, which answers each call with the number of calls so far.
//! - A server that reports which of its peers it can reach.
//!
//! Each RPC is declared as an empty enum that implements [`Method`]. A cluster starts a server by
//! calling a function that returns its parts, and `hosted(services, kill)` creates such a part.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use kvapi::{Clerk, Error, GetArgs, GetReply, PutArgs, PutReply, Version, VersionedStore};
use labrpc::{CallError, ClientEnd, Method, Service};
use labrt::{Instant, Mutex};
use tester::kv::KvHarness;
use tester::parts::Hosted;
use tester::{Client, Cluster, ClusterOptions, ServerName, ServerSetup, hosted};

// ---- the key/value service ----

/// The pause before a clerk repeats an unanswered request.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) enum Get {}
impl Method for Get {
    const SERVICE: &'static str = "KvServer";
    const METHOD: &'static str = "Get";
    type Args = GetArgs;
    type Reply = GetReply;
}

pub(crate) enum Put {}
impl Method for Put {
    const SERVICE: &'static str = "KvServer";
    const METHOD: &'static str = "Put";
    type Args = PutArgs;
    type Reply = PutReply;
}

/// How a server misbehaves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Flaw {
    None,
    /// Every tenth get returns the previous version.
    StaleVersions,
    /// The first get of a key after each put returns the value from before that put.
    OldOnce,
    /// A put of a new key fails with `ErrNoKey`, even at version 0.
    CreatesNoKey,
}

struct KvServer {
    flaw: Flaw,
    store: Mutex<VersionedStore>,
    /// For [`Flaw::StaleVersions`], the number of Gets so far.
    gets: AtomicU64,
    /// For [`Flaw::OldOnce`], the outdated answer that the next Get of each key receives.
    stale_answers: Mutex<BTreeMap<String, (String, Version)>>,
}

impl KvServer {
    fn get(&self, args: &GetArgs) -> GetReply {
        let is_tenth = self.gets.fetch_add(1, Ordering::SeqCst) % 10 == 9;
        let mut outcome = self.store.lock().get(&args.key);

        if self.flaw == Flaw::StaleVersions
            && is_tenth
            && let Ok((_, version)) = &mut outcome
        {
            *version = Version::new(version.get() - 1);
        }
        if let Some(stale) = self.stale_answers.lock().remove(&args.key) {
            outcome = Ok(stale);
        }
        GetReply { outcome }
    }

    fn put(&self, args: PutArgs) -> PutReply {
        let mut store = self.store.lock();
        let previous = store.get(&args.key);
        if self.flaw == Flaw::CreatesNoKey && previous.is_err() {
            return PutReply { outcome: Err(Error::NoKey) };
        }
        let outcome = store.put(args.key.clone(), args.value, args.version);

        if self.flaw == Flaw::OldOnce
            && outcome.is_ok()
            && let Ok(previous) = previous
        {
            self.stale_answers.lock().insert(args.key, previous);
        }
        PutReply { outcome }
    }
}

/// The RPC handlers of a new, empty key/value server.
pub(crate) fn kv_service(flaw: Flaw) -> Service {
    let server = Arc::new(KvServer {
        flaw,
        store: Mutex::new(VersionedStore::new()),
        gets: AtomicU64::new(0),
        stale_answers: Mutex::default(),
    });
    Service::new("KvServer")
        .method::<Get>({
            let server = Arc::clone(&server);
            move |args| server.get(&args)
        })
        .method::<Put>(move |args| server.put(args))
}

/// Whether the network delivers every message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Delivery {
    Reliable,
    Lossy,
}

/// A cluster of one key/value server.
pub(crate) fn kv_cluster(delivery: Delivery, flaw: Flaw) -> Cluster {
    let options = ClusterOptions::new(1).reliable(delivery == Delivery::Reliable);
    Cluster::new(options, move |_| vec![hosted([kv_service(flaw)], || {})])
}

/// A harness whose clerks are [`KvClerk`]s.
pub(crate) fn kv_harness(cluster: Cluster) -> KvHarness {
    let random_keys = false;
    KvHarness::new(cluster, KvClerk::new, random_keys)
}

/// A clerk that calls only the first server, and retries until it gets a reply or times out.
pub(crate) struct KvClerk {
    server: ClientEnd,
}

impl KvClerk {
    pub(crate) fn new(_: &Client, servers: Vec<ClientEnd>) -> KvClerk {
        KvClerk { server: servers.into_iter().next().unwrap() }
    }
}

impl Clerk for KvClerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Result<(String, Version), Error> {
        let args = GetArgs { key: key.to_owned() };
        while labrt::now() < deadline {
            if let Ok(reply) = self.server.call::<Get>(&args) {
                return reply.outcome;
            }
            labrt::sleep(RETRY_INTERVAL);
        }
        Err(Error::TimedOut)
    }

    fn put_until(
        &self,
        deadline: Instant,
        key: &str,
        value: &str,
        version: Version,
    ) -> Result<(), Error> {
        let args = PutArgs { key: key.to_owned(), value: value.to_owned(), version };
        let mut is_first_attempt = true;
        while labrt::now() < deadline {
            if let Ok(reply) = self.server.call::<Put>(&args) {
                return kvapi::clerk::put_outcome(is_first_attempt, reply.outcome);
            }
            is_first_attempt = false;
            labrt::sleep(RETRY_INTERVAL);
        }
        Err(Error::TimedOut)
    }
}

// ---- the counter ----

/// Returns the number of calls so far, including this one.
pub(crate) enum Count {}
impl Method for Count {
    const SERVICE: &'static str = "Counter";
    const METHOD: &'static str = "Count";
    type Args = ();
    type Reply = u64;
}

/// What has happened to the counter servers that share this probe.
#[derive(Default)]
pub(crate) struct CounterProbe {
    pub(crate) calls: AtomicU64,
    /// Whether any of the servers has been shut down.
    pub(crate) killed: AtomicBool,
}

/// A cluster whose servers share one counter.
pub(crate) fn counter_cluster(servers: usize) -> Cluster {
    let (cluster, _) = observed_counter_cluster(servers);
    cluster
}

/// Like [`counter_cluster`], but also returns the probe that its servers share.
pub(crate) fn observed_counter_cluster(servers: usize) -> (Cluster, Arc<CounterProbe>) {
    let probe: Arc<CounterProbe> = Arc::default();
    let cluster = Cluster::new(ClusterOptions::new(servers), {
        let probe = Arc::clone(&probe);
        move |_| counter_server(&probe)
    });
    (cluster, probe)
}

/// Starts a counter server.
pub(crate) fn counter_server(probe: &Arc<CounterProbe>) -> Vec<Box<dyn Hosted>> {
    let service = Service::new("Counter").method::<Count>({
        let probe = Arc::clone(probe);
        move |()| probe.calls.fetch_add(1, Ordering::SeqCst) + 1
    });
    let probe = Arc::clone(probe);
    vec![hosted([service], move || probe.killed.store(true, Ordering::SeqCst))]
}

/// Calls the counter on this server of group 0.
pub(crate) fn call_counter(client: &Client, server: usize) -> Result<u64, CallError> {
    client.call::<Count>(ServerName::new(0, server), &())
}

// ---- reachability ----

/// Makes a server [`Ping`] all servers of its group, and returns which of them have answered.
pub(crate) enum Reach {}
impl Method for Reach {
    const SERVICE: &'static str = "Reach";
    const METHOD: &'static str = "Peers";
    type Args = ();
    type Reply = Vec<bool>;
}

pub(crate) enum Ping {}
impl Method for Ping {
    const SERVICE: &'static str = "Reach";
    const METHOD: &'static str = "Ping";
    type Args = ();
    type Reply = ();
}

/// Starts a server that answers [`Reach`] and [`Ping`].
pub(crate) fn reach_server(setup: ServerSetup) -> Vec<Box<dyn Hosted>> {
    let ends = setup.peers;
    let service = Service::new("Reach")
        .method::<Ping>(|()| ())
        .method::<Reach>(move |()| ends.iter().map(|end| end.call::<Ping>(&()).is_ok()).collect());
    vec![hosted([service], || {})]
}
