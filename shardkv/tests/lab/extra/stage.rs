//! The *stage* is the setup that most of these tests share: three groups, one shard that moves
//! among them, and clerks and controllers that can be stopped.
//!
//! Each solution chooses its own steps for a move. So a test first counts the controller's calls in
//! an undisturbed move. It then makes one more move for each of these calls, and stops the
//! controller just before that call. Only calls to the store and to leaders count, because the
//! others have no effect.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kvapi::{Error, Version};
use labrpc::Answer;
use labrt::JoinHandle;
use shardkv::{Change, Gid, ShardConfig, ShardId};
use tester::kv::{KvHarness, TestClerk};
use tester::{Client, ServerName, TestOptions, run_time};

use crate::harness::{SERVERS, Setup, Sharded, group};
use crate::line::{Call, Line, STORE_SERVER};
use crate::witness::Controller;

/// The shard that moves. It begins in group 1.
pub const MOVING: usize = 1;
/// A second shard that a test may move. It begins in group 2. It has the lower number, so that the
/// first shard of a change is not always the one that clerks use.
pub const SECOND: usize = 0;
/// A shard without keys. It begins in group 1.
pub const EMPTY: usize = shardkv::SHARDS - 1;
/// The groups. Shard `gid + 1` stays in group `gid`.
pub const GIDS: [u64; 3] = [1, 2, 3];

/// The time within which a call must return once nothing is blocking it.
const CALL_LIMIT: Duration = Duration::from_secs(10);
/// How long a test waits for a call that a stopped controller may be blocking, before it moves on.
pub const A_WHILE: Duration = Duration::from_millis(300);
/// The interval at which a task is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// These tests make many moves. They limit the time of each call rather than the total time.
const TEST_LIMIT: Duration = Duration::from_secs(3600);
/// Small, so that a few writes cause a snapshot.
pub const MAX_RAFT_STATE: usize = 2000;

/// The options of a test on a stage.
pub fn options() -> TestOptions {
    TestOptions::default().time_limit(TEST_LIMIT)
}

/// Key number `nth` of a shard.
pub fn key(shard: usize, nth: usize) -> String {
    let keys = (0..).map(|i| format!("k{i}"));
    keys.filter(|key| ShardId::of_key(key).get() == shard).nth(nth).expect("keys have no end")
}

/// The shard that stays in a group.
pub fn staying(gid: u64) -> usize {
    gid as usize + 1
}

/// Drops random items if there are too many for one run, and keeps the order of the rest. The seed
/// decides which remain. Fewer remain on threads, where waiting takes real time.
pub fn some_of<T>(mut items: Vec<T>) -> Vec<T> {
    let most = if labrt::is_simulated() { 24 } else { 2 };
    while items.len() > most {
        items.remove(labrt::random_range(0..items.len()));
    }
    items
}

/// A call of a clerk or a controller, on a task of its own.
pub struct Running<T> {
    pub line: Line,
    task: JoinHandle<T>,
}

impl<T> Running<T> {
    /// Waits until the call returns or its gate closes, for at most `limit`.
    pub fn run_for(&self, limit: Duration) {
        let begin = labrt::now();
        while !self.has_returned() && !self.line.is_closed() && begin.elapsed() < limit {
            labrt::sleep(POLL_INTERVAL);
        }
    }

    pub fn has_returned(&self) -> bool {
        self.task.is_finished()
    }

    /// Waits until the gate closes. If the call returns or hangs first, closes the gate itself.
    pub fn run_to_stop(self) -> Running<T> {
        self.run_for(CALL_LIMIT);
        if !self.line.is_closed() {
            self.line.count(Vec::new(), None);
            self.line.close();
        }
        self
    }

    /// Where the call was stopped, such as `before its call 3 (FreezeShard to G1)`.
    pub fn place(&self) -> String {
        let calls = self.line.calls();
        match calls.last() {
            Some(call) => format!("before its call {} ({call})", calls.len()),
            None => format!("after it had returned or run for {CALL_LIMIT:?}"),
        }
    }
}

/// Clones are handles to the same stage.
#[derive(Clone)]
pub struct Stage {
    pub s: Sharded,
    /// The controller that the tests of part 5A use. Unlike `s.sck`, a test may stop it at a call.
    pub sck: Controller,
    /// The client of this controller.
    pub client: Client,
    /// The client through which [`Stage::repeat`] sends copies of earlier requests.
    repeater: Client,
    /// A counter that makes every value unique.
    values: Arc<AtomicU64>,
}

impl Stage {
    pub fn new(title: &str) -> Stage {
        Stage::starting(title, false)
    }

    /// With `loses_reply`, the store's first reply to `init_config` is lost.
    pub fn starting(title: &str, loses_reply: bool) -> Stage {
        let setup = Setup {
            max_raft_state: Some(MAX_RAFT_STATE),
            is_strict: true,
            time_limit: TEST_LIMIT,
            ..Setup::default()
        };
        let s = Sharded::set_up(title, setup);
        s.start_group(1);
        s.new_gids(2).into_iter().for_each(|gid| s.start_group(gid));
        let repeater = s.kv.cluster().make_client();
        repeater.set_role("duplicator");
        let (sck, client) = s.controller();
        let stage = Stage { s, sck, client, repeater, values: Arc::default() };

        let (sck, mut first) = (&stage.sck, ShardConfig::new());
        first.join_balance(group(1)).unwrap();
        sck.line.count(vec![STORE_SERVER], loses_reply.then_some(0));
        let init = stage.call(sck, "init_config", move |sck| sck.init_config(&first));
        if loses_reply {
            stage.situation("the test drops the store's first reply to init_config".to_owned());
            init.run_for(CALL_LIMIT);
            init.line.lose_replies();
            labrt::sleep(A_WHILE);
            init.line.open();
        }
        stage.wait(init);
        let clerk = stage.s.kv.make_clerk();
        for key in stage.keys() {
            stage.write(&clerk, &key);
            stage.write(&clerk, &key);
        }
        let moves = [(SECOND, 2), (staying(2), 2), (staying(3), 3)];
        stage.change(sck, &stage.next_config(&moves, &[2, 3], &[]));
        stage.check();
        stage
    }

    /// Waits for a call. The test fails if the solution needs more than [`CALL_LIMIT`] for it.
    pub fn wait<T>(&self, running: Running<T>) -> T {
        let (from, number) = (run_time(), running.line.number());
        let mut pause = Duration::from_millis(1);
        while !running.has_returned() {
            labrt::sleep(pause);
            pause = (2 * pause).min(10 * POLL_INTERVAL);
            self.s.witness.check_waits(CALL_LIMIT, from, |line| line.number() == number);
        }
        KvHarness::join(running.task)
    }

    /// Describes what the test is doing from now on, for the report of a failure.
    pub fn situation(&self, what: String) {
        self.s.witness.situation(what);
    }

    // ---- configurations and groups ----

    pub fn config(&self) -> ShardConfig {
        self.s.sck.query().unwrap()
    }

    pub fn owner(&self, shard: usize) -> u64 {
        self.config().shards()[shard].get()
    }

    /// The configuration after the current one, in which each `(shard, gid)` of `moves` has given a
    /// shard to a group, the groups `joins` have joined, and the groups `leaves` have left.
    pub fn next_config(
        &self,
        moves: &[(usize, u64)],
        joins: &[u64],
        leaves: &[u64],
    ) -> ShardConfig {
        let now = self.config();
        let (mut shards, mut groups) = (*now.shards(), now.groups().clone());
        moves.iter().for_each(|&(shard, gid)| shards[shard] = Gid::new(gid));
        groups.extend(joins.iter().flat_map(|&gid| group(gid)));
        groups.retain(|gid, _| !leaves.contains(&gid.get()));
        let json =
            serde_json::json!({ "Num": now.num().next(), "Shards": shards, "Groups": groups });
        json.to_string().parse().expect("the text of a configuration")
    }

    /// The next configuration, in which [`MOVING`] has gone from group 1 to group 2, or back.
    pub fn back_or_forth(&self) -> ShardConfig {
        self.next_config(&[(MOVING, 3 - self.owner(MOVING))], &[], &[])
    }

    /// The next configuration, in which [`MOVING`] and [`SECOND`] have swapped owners.
    pub fn swapped(&self) -> ShardConfig {
        self.next_config(&[(MOVING, self.owner(SECOND)), (SECOND, self.owner(MOVING))], &[], &[])
    }

    /// Waits until exactly one running server of the group claims to lead it.
    pub fn leader(&self, gid: u64) -> ServerName {
        let (group, begin) = (self.s.kv.cluster().group(gid), labrt::now());
        let leads = |i: &usize| {
            self.s.leading_among(gid, |other| other == *i && group.is_running(other)).is_some()
        };
        loop {
            if let [leader] = (0..SERVERS).filter(leads).collect::<Vec<_>>()[..] {
                return ServerName::new(gid, leader);
            }
            if begin.elapsed() > CALL_LIMIT {
                tester::fatal!(
                    "in 10 s, the test never found exactly one leader in G{gid}: {}",
                    group.situation()
                );
            }
            labrt::sleep(4 * POLL_INTERVAL);
        }
    }

    pub fn leaders(&self) -> Vec<ServerName> {
        GIDS.iter().map(|&gid| self.leader(gid)).collect()
    }

    /// The leaders and the store. Only calls to these servers count as steps of a controller.
    pub fn leaders_and_store(&self) -> Vec<ServerName> {
        self.leaders().into_iter().chain([STORE_SERVER]).collect()
    }

    // ---- controllers ----

    /// Starts a function of a controller. The test fails if it returns an error.
    fn call<T: Send + 'static, E: Debug>(
        &self,
        sck: &Controller,
        name: &'static str,
        function: impl FnOnce(&Controller) -> Result<T, E> + Send + 'static,
    ) -> Running<T> {
        let (line, sck, witness) = (sck.line.clone(), sck.clone(), self.s.witness.clone());
        let task = tester::spawn(move || {
            function(&sck).unwrap_or_else(|error| {
                witness.fail_not_safety(
                    "a controller returns no error",
                    format!("{name} returned {error:?}"),
                )
            })
        });
        Running { line, task }
    }

    pub fn start_change(&self, sck: &Controller, new: &ShardConfig) -> Running<Change> {
        let new = new.clone();
        self.call(sck, "change_config_to", move |sck| sck.change_config_to(&new))
    }

    pub fn start_takeover(&self, sck: &Controller) -> Running<()> {
        self.call(sck, "init_controller", Controller::init_controller)
    }

    /// A new controller whose `init_controller` has returned.
    pub fn take_over(&self) -> Controller {
        let (sck, _) = self.s.controller();
        self.wait(self.start_takeover(&sck));
        sck
    }

    /// Begins a change, and stops its controller before the call with the index `stop`.
    pub fn stop_change(&self, sck: &Controller, new: &ShardConfig, stop: usize) -> Running<Change> {
        sck.line.count(self.leaders_and_store(), Some(stop));
        self.start_change(sck, new).run_to_stop()
    }

    /// Waits for a change that has no competitor.
    pub fn done(&self, change: Running<Change>) {
        if self.wait(change) != Change::Done {
            let observed =
                "change_config_to returned Superseded, although no other controller is running";
            self.s.witness.fail_not_safety(
                "a change succeeds unless another one competes with it",
                observed.to_owned(),
            );
        }
    }

    /// Makes a change that has no competitor. Returns its calls.
    pub fn change(&self, sck: &Controller, new: &ShardConfig) -> Vec<Call> {
        sck.line.count(self.leaders_and_store(), None);
        self.done(self.start_change(sck, new));
        sck.line.calls()
    }

    /// Makes an undisturbed change, to find the points at which a test can stop later ones. Returns
    /// the indexes of the calls that `chosen` selects, or a sample of them if there are many.
    pub fn stops(&self, new: &ShardConfig, chosen: fn(&Call) -> bool) -> Vec<usize> {
        let calls = self.change(&self.sck, new);
        self.check();
        some_of((0..calls.len()).filter(|&at| chosen(&calls[at])).collect())
    }

    /// Delivers a request again, to the present leader of its group, and waits for the reply.
    pub fn repeat(&self, call: &Call) {
        self.repeat_at(self.leader(call.server.group), call, A_WHILE);
    }

    /// Delivers a copy of a request to `server`. Waits at most `limit` for the reply, because a
    /// group may ignore such a request.
    pub fn repeat_at(&self, server: ServerName, call: &Call, limit: Duration) {
        let (replied, reply) = labrt::oneshot::channel();
        let end = self.repeater.end_to(server);
        end.forward(call.request.clone(), Answer::from_fn(move |_| _ = replied.send(())));
        let _ = reply.recv_timeout(limit);
    }

    // ---- clerks ----

    /// Four keys of the moving shard, and one of each other shard that the stage uses.
    fn keys(&self) -> Vec<String> {
        let others = [SECOND].into_iter().chain(GIDS.map(staying)).map(|shard| key(shard, 0));
        (0..4).map(|nth| key(MOVING, nth)).chain(others).collect()
    }

    fn operate<T: Send + 'static>(
        &self,
        clerk: &TestClerk,
        body: impl FnOnce(&Stage, &TestClerk) -> T + Send + 'static,
    ) -> Running<T> {
        let (line, stage, clerk) = (self.s.line_of(clerk), self.clone(), clerk.clone());
        Running { line, task: tester::spawn(move || body(&stage, &clerk)) }
    }

    /// The version of a key. The witness checks the answer.
    fn version(&self, clerk: &TestClerk, key: &str) -> Version {
        match self.s.kv.get(clerk, key) {
            Ok((_, version)) => version,
            Err(Error::NoKey) => Version::ZERO,
            Err(error) => self.refused(&format!("Get({key})"), error),
        }
    }

    fn refused(&self, operation: &str, error: Error) -> ! {
        self.s.witness.fail_not_safety(
            "a clerk asks until it has an answer",
            format!("{operation} returned {error}"),
        )
    }

    /// Writes a new value to a key that is at `version`, and retries until the Put has taken
    /// effect. No other clerk may write the key meanwhile.
    fn replace(&self, clerk: &TestClerk, key: &str, version: Version) {
        let put = format!("Put({key}, version {version})");
        loop {
            let value = format!("v{}", self.values.fetch_add(1, Ordering::Relaxed));
            match self.s.kv.put(clerk, key, &value, version) {
                Ok(()) => return,
                Err(Error::Maybe) if self.version(clerk, key) > version => return,
                Err(Error::Maybe) => {}
                Err(error @ (Error::Version | Error::NoKey)) => {
                    // The witness names the rule if this Get shows another version.
                    let now = self.version(clerk, key);
                    let observed = format!("{put} returned {error}, and the key has version {now}");
                    self.s.witness.fail("a Put of the present version is accepted", observed)
                }
                Err(error) => self.refused(&put, error),
            }
        }
    }

    pub fn start_read(&self, clerk: &TestClerk, key: &str) -> Running<Version> {
        let key = key.to_owned();
        self.operate(clerk, move |stage, clerk| stage.version(clerk, &key))
    }

    pub fn start_write(&self, clerk: &TestClerk, key: &str) -> Running<()> {
        let key = key.to_owned();
        self.operate(clerk, move |stage, clerk| {
            stage.replace(clerk, &key, stage.version(clerk, &key))
        })
    }

    pub fn write(&self, clerk: &TestClerk, key: &str) {
        self.wait(self.start_write(clerk, key));
    }

    /// A new clerk that has found the present owner of the moving shard.
    pub fn informed_clerk(&self) -> TestClerk {
        let clerk = self.s.kv.make_clerk();
        self.wait(self.start_read(&clerk, &key(MOVING, 0)));
        clerk
    }

    /// Starts a Put of key number `nth` of the moving shard, and holds it at its clerk's gate on
    /// its way to the owner's leader.
    pub fn held_put(&self, nth: usize) -> Running<()> {
        let (clerk, key) = (self.s.kv.make_clerk(), key(MOVING, nth));
        let version = self.wait(self.start_read(&clerk, &key));
        self.s.line_of(&clerk).count(self.leaders(), Some(0));
        self.operate(&clerk, move |stage, clerk| stage.replace(clerk, &key, version)).run_to_stop()
    }

    /// Writes to the shard that stays in each of these groups.
    pub fn write_staying(&self, gids: &[u64]) {
        let clerk = self.s.kv.make_clerk();
        gids.iter().for_each(|&gid| self.write(&clerk, &key(staying(gid), 0)));
    }

    /// Reads all keys with a new clerk, and writes to the moving shard. No change may be in
    /// progress.
    pub fn check(&self) {
        self.wait(self.operate(&self.s.kv.make_clerk(), |stage, clerk| {
            let keys = stage.keys();
            let versions: Vec<_> = keys.iter().map(|key| stage.version(clerk, key)).collect();
            stage.replace(clerk, &keys[0], versions[0]);
        }));
    }

    /// Like [`check`](Stage::check). Then `outdated`, a clerk that may know only an earlier owner
    /// of the shard, must read the new value. Finally the Put `held` is released, and reaches the
    /// group that owned the shard when the Put was sent.
    pub fn check_with(&self, outdated: &TestClerk, held: Running<()>) {
        self.check();
        self.wait(self.start_read(outdated, &key(MOVING, 0)));
        held.line.open();
        self.wait(held);
        self.check();
    }
}
