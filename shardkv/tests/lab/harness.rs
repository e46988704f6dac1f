//! A kvsrv, shard groups that join and leave, and a key/value test harness.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kvapi::{Clerk as _, Version};
use labrt::channel::{self, RecvTimeoutError};
use shardkv::group::{Options, ShardServer};
use shardkv::{Change, Connect, Gid, Groups, ShardClerk, ShardConfig, ShardController, ShardId};
use tester::kv::{KvHarness, TestClerk};
use tester::{Client, Cluster, ClusterOptions, Hosted, ServerName, ServerSetup, fatal, hosted};

/// Servers of a group.
pub const SERVERS: usize = 3;
/// Groups that join in the larger tests.
pub const GROUPS: usize = 8;
/// Keys.
pub const KEYS: usize = 5 * shardkv::SHARDS;
/// The pause after a group has joined or left.
pub const BETWEEN_GROUPS: Duration = Duration::from_millis(200);
/// The time in which followers execute what their leader has executed: some heartbeats.
const FOLLOWERS_APPLY: Duration = Duration::from_millis(300);
/// The name of the server on which controllers store their record.
pub const STORE: &str = "server-0-0";

/// The running servers, by group and index.
type Servers = Arc<labrt::Mutex<BTreeMap<(u64, usize), ShardServer>>>;

/// The state that all parts of a test share. Clones are handles to the same state.
#[derive(Clone)]
pub struct Sharded {
    pub kv: KvHarness,
    /// The main controller. It has a client of its own.
    pub sck: ShardController,
    servers: Servers,
    max_raft_state: Option<usize>,
    next_gid: Arc<labrt::Mutex<u64>>,
}

pub fn connect(client: &Client) -> Connect {
    let client = client.clone();
    // A name of a different form belongs to a server that does not exist.
    let nobody = ServerName::new(u64::MAX, 0);
    Arc::new(move |server: &str| client.end_to(server.parse().unwrap_or(nobody)))
}

/// Starts the servers of a solution that has no `ShardServer::start_in_group`. If the solution has
/// this function, Rust prefers it to the trait's.
#[allow(dead_code, reason = "unused if the solution has the function")]
trait StartInGroup {
    fn start_in_group(_gid: Gid, options: Options) -> Result<ShardServer, rsm::Error> {
        ShardServer::start(options)
    }
}

impl StartInGroup for ShardServer {}

/// Starts a server of the group that configurations call `gid`.
fn start(
    setup: ServerSetup,
    gid: Gid,
    max_raft_state: Option<usize>,
    servers: &Servers,
) -> Vec<Box<dyn Hosted>> {
    let ServerSetup { peers, me, persister, tuning, group, .. } = setup;
    let options = Options { peers, me, persister, max_raft_state, tuning };
    let server = ShardServer::start_in_group(gid, options)
        .unwrap_or_else(|error| panic!("server-{group}-{me} cannot start: {error}"));
    servers.lock().insert((group, me), server.clone());
    vec![hosted(server.services(), move || server.kill())]
}

impl Sharded {
    /// A cluster with a kvsrv and no groups. Prints the first line of the test.
    pub fn bare(title: &str, reliable: bool) -> Sharded {
        Sharded::set_up(title, reliable, None, false)
    }

    fn set_up(
        title: &str,
        reliable: bool,
        max_raft_state: Option<usize>,
        random_keys: bool,
    ) -> Sharded {
        let options = ClusterOptions::new(1).reliable(reliable);
        let cluster =
            Cluster::new(options, |_setup| vec![hosted([kvsrv::KvServer::new().service()], || {})]);
        cluster.begin(title);
        let clerk = |client: &Client, _| ShardClerk::new(connect(client), STORE);
        let kv = KvHarness::new(cluster.clone(), clerk, random_keys);
        let sck = ShardController::new(connect(&cluster.make_client()), STORE);
        let (servers, next_gid) = (Servers::default(), Arc::new(labrt::Mutex::new(2)));
        Sharded { kv, sck, servers, max_raft_state, next_gid }
    }

    /// A kvsrv, and group 1 with all shards.
    pub fn new(title: &str, reliable: bool, max_raft_state: Option<usize>) -> Sharded {
        Sharded::set_up(title, reliable, max_raft_state, false).with_first_group()
    }

    /// Like [`Sharded::new`], with clients that use all keys.
    pub fn with_random_keys(title: &str, reliable: bool, max_raft_state: Option<usize>) -> Sharded {
        Sharded::set_up(title, reliable, max_raft_state, true).with_first_group()
    }

    fn with_first_group(self) -> Sharded {
        self.start_group(1);
        let mut config = ShardConfig::new();
        config.join_balance(group(1)).unwrap();
        self.sck.init_config(&config).unwrap();
        self
    }

    // ---- groups ----

    /// A group number that is not in use.
    pub fn new_gid(&self) -> u64 {
        let mut next = self.next_gid.lock();
        *next += 1;
        *next - 1
    }

    pub fn new_gids(&self, n: usize) -> Vec<u64> {
        (0..n).map(|_| self.new_gid()).collect()
    }

    pub fn start_group(&self, gid: u64) {
        self.start_group_as(gid, Gid::new(gid));
    }

    /// Starts the servers `server-<names>-<i>` as the group `gid` of the configurations.
    pub fn start_group_as(&self, names: u64, gid: Gid) {
        let (limit, servers) = (self.max_raft_state, Arc::clone(&self.servers));
        let starter = move |setup| start(setup, gid, limit, &servers);
        self.kv.cluster().make_group_start(names, SERVERS, starter);
    }

    pub fn shutdown(&self, gid: u64) {
        self.kv.cluster().group(gid).shutdown();
    }

    pub fn start_servers(&self, gid: u64) {
        self.kv.cluster().group(gid).start_servers();
    }

    /// The server that leads the group, or the first one that claims to.
    pub fn leader(&self, gid: u64) -> usize {
        match self.leading(gid) {
            Some(leader) => leader,
            None => fatal!("group {gid} has no leader"),
        }
    }

    /// Like [`Sharded::leader`]; `None` if no server claims to lead.
    pub fn leading(&self, gid: u64) -> Option<usize> {
        self.leading_among(gid, |_| true)
    }

    /// Like [`Sharded::leading`], but asks only the servers that `ask` selects.
    pub fn leading_among(&self, gid: u64, ask: impl Fn(usize) -> bool) -> Option<usize> {
        let servers = self.servers.lock().clone();
        let leads = |(at, server): &(&(u64, usize), &ShardServer)| {
            at.0 == gid && ask(at.1) && server.rsm().raft().state().is_leader()
        };
        servers.iter().find(leads).map(|(&(_, leader), _)| leader)
    }

    /// Shuts the server down that leads the group.
    pub fn shutdown_leader(&self, gid: u64) {
        self.kv.cluster().group(gid).shutdown_server(self.leader(gid));
    }

    /// The size of all keys and values on each server of the group, in bytes.
    pub fn data_bytes(&self, gid: u64) -> Vec<usize> {
        let servers = self.servers.lock().clone();
        let of_group = servers.range((gid, 0)..(gid + 1, 0));
        of_group
            .map(|(_, server)| server.rsm().with_machine(|machine| machine.data_bytes()))
            .collect()
    }

    // ---- controllers ----

    /// A new controller with a client of its own.
    pub fn controller(&self) -> (ShardController, Client) {
        let client = self.kv.cluster().make_client();
        (ShardController::new(connect(&client), STORE), client)
    }

    /// Adds a group to the configuration through the controller `sck`. Fails the test if the group
    /// is already a member.
    pub fn join(&self, sck: &ShardController, gid: u64) -> Change {
        let mut config = sck.query().unwrap();
        config.join_balance(group(gid)).unwrap_or_else(|error| panic!("join {gid}: {error}"));
        without_error(sck.change_config_to(&config))
    }

    pub fn leave(&self, sck: &ShardController, gid: u64) -> Change {
        let mut config = sck.query().unwrap();
        let left = config.leave_balance(&[Gid::new(gid)]);
        left.unwrap_or_else(|error| panic!("leave {gid}: {error}"));
        without_error(sck.change_config_to(&config))
    }

    pub fn is_member(&self, sck: &ShardController, gid: u64) -> bool {
        sck.query().unwrap().is_member(Gid::new(gid))
    }

    /// Starts groups and joins them, one after the other. Returns `false` as soon as one of them is
    /// not a member afterwards.
    pub fn join_groups(&self, sck: &ShardController, gids: &[u64]) -> bool {
        gids.iter().all(|&gid| {
            self.start_group(gid);
            let _ = self.join(sck, gid);
            let joined = self.is_member(sck, gid);
            if joined {
                labrt::sleep(BETWEEN_GROUPS);
            }
            joined
        })
    }

    /// Removes groups and shuts them down. Returns `false` as soon as one of them is still a member
    /// afterwards.
    pub fn leave_groups(&self, sck: &ShardController, gids: &[u64]) -> bool {
        gids.iter().all(|&gid| {
            let _ = self.leave(sck, gid);
            let left = !self.is_member(sck, gid);
            if left {
                self.kv.cluster().exit_group(gid);
                labrt::sleep(BETWEEN_GROUPS);
            }
            left
        })
    }

    // ---- keys ----

    pub fn spread_puts(&self, ck: &TestClerk) -> Spread {
        let (keys, values) = self.kv.spread_puts(ck, KEYS);
        Spread { keys, values }
    }

    /// All keys have their values, written once.
    pub fn check_all(&self, ck: &TestClerk, spread: &Spread) {
        for (key, value) in spread.keys.iter().zip(&spread.values) {
            self.kv.check_get(ck, key, value, Version::new(1));
        }
    }

    /// Makes every server of the group take a snapshot, however late its rsm does so: writes more
    /// than the eight times `max_raft_state` that part 4C allows. The group must own a shard. The
    /// writes go to one key, which no other function uses.
    pub fn force_snapshots(&self, ck: &TestClerk, gid: u64) {
        const WRITES: usize = 33;
        let limit = self.max_raft_state.expect("the test allows snapshots");
        let config = self.sck.query().unwrap();
        let is_owned = |key: &String| config.gid_of(ShardId::of_key(key)).get() == gid;
        let key = (0..1000).map(|i| format!("filler{i}")).find(is_owned).expect("it owns a shard");
        let mut version = self.kv.get(ck, &key).map_or(Version::ZERO, |(_, version)| version);
        for _ in 0..WRITES {
            version = self.kv.put_at_least_once(ck, &key, &"x".repeat(limit / 4), version);
        }
        labrt::sleep(FOLLOWERS_APPLY);
    }

    /// With one group down, Gets of its keys must wait, and all other Gets must return correct
    /// values.
    pub fn check_shutdown_sharding(&self, down: u64, spread: &Spread) {
        const QUIET: Duration = Duration::from_secs(2);
        self.shutdown(down);
        let (done, finished) = channel::unbounded();
        for (key, value) in spread.keys.iter().cloned().zip(spread.values.iter().cloned()) {
            let (kv, done) = (self.kv.clone(), done.clone());
            tester::spawn(move || {
                let ck = kv.make_clerk();
                let got = ck.get(&key).map(|(value, _)| value).unwrap_or_default();
                let _ = done.send((got == value).then_some(()).ok_or((key, got)));
                kv.delete_clerk(&ck);
            });
        }
        let mut completed = 0;
        loop {
            match finished.recv_timeout(QUIET) {
                Ok(Ok(())) => completed += 1,
                Ok(Err((key, got))) => {
                    fatal!("Get({key}) gave {got:?} while group {down} was down")
                }
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => break,
            }
        }
        if completed == spread.keys.len() {
            fatal!("all {completed} Gets completed although group {down} was down");
        }
        self.start_servers(down);
    }

    /// Judges the history and ends the test.
    pub fn finish(&self) {
        self.kv.cleanup();
    }
}

/// Keys that were written once, and their values.
#[derive(Clone, Default)]
pub struct Spread {
    pub keys: Vec<String>,
    pub values: Vec<String>,
}

impl Spread {
    /// The keys whose shard is selected by `shards`.
    pub fn in_shards(&self, shards: impl Fn(ShardId) -> bool) -> Spread {
        let all = self.keys.iter().cloned().zip(self.values.iter().cloned());
        let (keys, values) = all.filter(|(key, _)| shards(ShardId::of_key(key))).unzip();
        Spread { keys, values }
    }
}

/// The group's number and the names of its servers, as a join needs them.
pub fn group(gid: u64) -> Groups {
    let name = |i| ServerName::new(gid, i).to_string();
    BTreeMap::from([(Gid::new(gid), (0..SERVERS).map(name).collect())])
}

/// The result of a task, if it arrives within `limit`.
pub fn within<T>(limit: Duration, waits: &labrt::oneshot::Receiver<T>) -> Option<T> {
    waits.recv_timeout(limit).ok()
}

/// Starts a task of the test. Returns a receiver for its result.
pub fn background<T: Send + 'static>(
    body: impl FnOnce() -> T + Send + 'static,
) -> labrt::oneshot::Receiver<T> {
    let (done, waits) = labrt::oneshot::channel();
    tester::spawn(move || {
        let _ = done.send(body());
    });
    waits
}

/// The result of a controller while no group has lost data.
#[track_caller]
pub fn without_error<T>(result: Result<T, impl std::fmt::Debug>) -> T {
    match result {
        Ok(value) => value,
        Err(error) => panic!(
            "a controller fails with {error:?}, though no group has lost data: do two changes have \
             the same number, or does a controller go on with a change that is not its own?"
        ),
    }
}
