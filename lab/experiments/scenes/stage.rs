//! The servers of a scene, and the faults and elections that a script can order. Each of these
//! becomes a step of the story.
//!
//! Nothing is left to chance: every message takes the same time, and no server times out unless the
//! script says so. A scene therefore tells the same story under every seed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kvraft::versioned;
use labrpc::LinkFaults;
use labrt::{Instant, events};
use parking_lot::Mutex;
use raft::Raft;
use runner::{Highlight, TestId, TestOptions};
use shardkv::Gid;
use shardkv::group::ShardServer;
use tester::{Cluster, ClusterOptions, Group, Hosted, ServerName, ServerSetup, hosted};

use crate::logs::{Command, Losses};
use crate::person::{KEY, Person};
use crate::story::{self, Cut, Step, Story};

/// The time that a message takes. It is long enough for the arrows on the page to slope.
pub const LATENCY: Duration = ms(20);

/// The additional time that a delayed request takes.
pub const DELAY: Duration = ms(700);

/// The pause after a step, which keeps the steps apart on the page.
const STEP_PAUSE: Duration = ms(60);

/// Long enough for a heartbeat, its rejection, the repair, and the heartbeat with the commit index.
pub const SETTLING: Duration = ms(300);

pub const fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

/// The time of the run, in nanoseconds.
pub fn now() -> u64 {
    tester::run_time().as_nanos() as u64
}

/// What the servers of a scene run.
#[derive(Clone, Copy, PartialEq)]
pub enum Service {
    /// Three servers with the store of lab 4.
    Store,
    /// The same, but they take a snapshot after every entry.
    Snapshots,
    /// Three servers with the store of the classic lab.
    Append,
    /// Two shard groups. Each has a single server, because their Raft is not the subject.
    Shards,
}

/// Runs a scene, and writes its story into the directory of the run.
pub fn play(service: Service, script: fn(&Stage, &Person, &Person)) {
    let options = TestOptions::default().without_pauses();
    runner::run_lab_test(&TestId::new("scene", "scenes"), &options, move || {
        let stage = Stage::new(service);
        let director = tester::spawn({
            let stage = stage.clone();
            move || stage.direct()
        });

        script(&stage, &Person::new(&stage, "Alice"), &Person::new(&stage, "Bob"));
        labrt::sleep(STEP_PAUSE);
        stage.story.lock().end = now();
        director.join().expect("it ends with the story");

        let text = serde_json::to_string(&*stage.story.lock()).expect("a story is plain data");
        runner::current().artifact("story", story::FILE, move |path, _| {
            std::fs::write(path, &text).map(|()| Some(Highlight::default()))
        });
    });
}

/// A running server.
#[derive(Clone)]
struct Server {
    raft: Raft,
    /// `None` in the services that have another store.
    store: Option<versioned::KvServer>,
}

type Servers = Arc<Mutex<BTreeMap<ServerName, Server>>>;

/// A step that waits for its event: the server on whose lane it belongs, and a function that
/// returns its text once the event has happened.
type Awaited = (usize, Box<dyn Fn(&Stage) -> Option<String> + Send>);

/// Clones are handles to the same stage. Servers are numbered from 0; with shards, a server has the
/// number of its group.
#[derive(Clone)]
pub struct Stage {
    pub service: Service,
    pub cluster: Cluster,
    servers: Servers,
    awaited: Arc<Mutex<Vec<Awaited>>>,
    pub story: Arc<Mutex<Story>>,
}

/// Starts or restarts one server, and registers it in `servers`.
fn start(service: Service, setup: ServerSetup, servers: &Servers) -> Vec<Box<dyn Hosted>> {
    let ServerSetup { peers, me, persister, tuning, group, checks, .. } = setup;
    let max_raft_state = (service == Service::Snapshots).then_some(1);
    let options = rsm::Options { peers, me, persister, max_raft_state, tuning };
    let (services, raft, store) = match service {
        Service::Store | Service::Snapshots => {
            let server = versioned::KvServer::start(options).expect("the disk is intact");
            (server.services(), server.rsm().raft().clone(), Some(server))
        }
        Service::Append => {
            let server = kvraft::append::KvServer::start(options).expect("the disk is intact");
            (server.services(), server.rsm().raft().clone(), None)
        }
        Service::Shards => {
            let server = ShardServer::start_in_group(Gid::new(group), options);
            let server = server.expect("the disk is intact");
            (server.services(), server.rsm().raft().clone(), None)
        }
    };

    // Unlike `watch`, this does not end the run when one of Raft's invariants is violated.
    checks.show(&raft);
    servers.lock().insert(ServerName::new(group, me), Server { raft: raft.clone(), store });
    vec![hosted(services, move || raft.kill())]
}

impl Stage {
    fn new(service: Service) -> Stage {
        tester::describe_commands::<Command>();
        let servers = Servers::default();
        let started = Arc::clone(&servers);
        let start = move |setup| start(service, setup, &started);
        let size = if service == Service::Shards { 0 } else { 3 };
        let cluster = Cluster::new(ClusterOptions::new(size), start.clone());
        cluster.network().set_latency(LATENCY..=LATENCY);
        let (awaited, story) = Default::default();
        let stage = Stage { service, cluster, servers, awaited, story };

        if service == Service::Shards {
            for group in stage.all() {
                stage.cluster.make_group_start(group as u64, 1, start.clone());
                let node = stage.address(group).to_string();
                let name = stage.name(group);
                events::emit(|| events::Cluster::Named { node, name });
                stage.time_out(group);
            }
        }
        labrt::sleep(STEP_PAUSE);
        stage
    }

    /// Runs until the scene ends. Keeps the servers from timing out, and adds the steps that happen
    /// while the script is waiting.
    fn direct(&self) {
        let mut losses = Losses::default();
        while self.story.lock().end == 0 {
            for server in self.running() {
                self.raft(server).postpone_election();
            }
            self.note_awaited_steps();
            losses.report(self);
            labrt::sleep(ms(1));
        }
    }

    /// Adds the steps of [`say_when`](Stage::say_when) whose events have happened.
    fn note_awaited_steps(&self) {
        // A step's function may yield to the script, so the lock must not be held meanwhile.
        let awaited = std::mem::take(&mut *self.awaited.lock());
        let mut still_awaited: Vec<Awaited> = Vec::new();
        for (server, describe) in awaited {
            match describe(self) {
                Some(text) => self.note(self.address(server).to_string(), text),
                None => still_awaited.push((server, describe)),
            }
        }
        self.awaited.lock().append(&mut still_awaited);
    }

    /// The numbers of all servers.
    pub fn all(&self) -> Vec<usize> {
        if self.service == Service::Shards { vec![1, 2] } else { vec![0, 1, 2] }
    }

    /// The servers that have not crashed.
    pub fn running(&self) -> Vec<usize> {
        let is_running = |&server: &usize| {
            let ServerName { group, index, .. } = self.address(server);
            self.cluster.group(group).is_running(index)
        };
        self.all().into_iter().filter(is_running).collect()
    }

    /// What the story calls a server: `S0`, or with shards `G1`.
    pub fn name(&self, server: usize) -> String {
        format!("{}{server}", if self.service == Service::Shards { "G" } else { "S" })
    }

    /// `S0`, `S0 and S1`, or `S0, S1 and S2`.
    pub fn names(&self, servers: &[usize]) -> String {
        let names = Vec::from_iter(servers.iter().map(|&server| self.name(server)));
        match names.split_last() {
            Some((last, [])) => last.clone(),
            Some((last, others)) => format!("{} and {last}", others.join(", ")),
            None => "nobody".to_owned(),
        }
    }

    /// What the test framework calls a server.
    pub fn address(&self, server: usize) -> ServerName {
        match self.service {
            Service::Shards => ServerName::new(server as u64, 0),
            _ => ServerName::new(0, server),
        }
    }

    pub fn group(&self) -> Group {
        self.cluster.group(tester::GROUP_0)
    }

    fn server(&self, server: usize) -> Server {
        self.servers.lock()[&self.address(server)].clone()
    }

    pub fn raft(&self, server: usize) -> Raft {
        self.server(server).raft
    }

    pub fn leads(&self, server: usize) -> bool {
        self.raft(server).state().is_leader()
    }

    pub fn log(&self, server: usize) -> raft::Inside {
        self.raft(server).inside().expect("the model solution shows its log")
    }

    /// What a server has in its store: `x = a`, or `nothing`.
    pub fn store(&self, server: usize) -> String {
        self.describe_store(server, false)
    }

    /// The same with the version: `x = a at version 1`.
    pub fn store_with_version(&self, server: usize) -> String {
        self.describe_store(server, true)
    }

    fn describe_store(&self, server: usize, with_version: bool) -> String {
        let store = self.server(server).store.expect("the scene has the store of lab 4");
        match store.rsm().with_machine(|machine| machine.stored(KEY)) {
            Ok((value, version)) if with_version => format!("{KEY} = {value} at version {version}"),
            Ok((value, _)) => format!("{KEY} = {value}"),
            Err(_) => "nothing".to_owned(),
        }
    }

    // ---- the story ----

    /// Adds a step on the lane of a node. The page marks it at the present time, so call this at
    /// the moment of the event.
    pub fn note(&self, node: String, text: String) {
        self.story.lock().steps.push(Step { t: now(), node, text });
    }

    /// Like [`note`](Stage::note), with a pause after it.
    pub fn step(&self, node: String, text: String) {
        self.note(node, text);
        labrt::sleep(STEP_PAUSE);
    }

    /// Adds a step on the lane of a server.
    pub fn say(&self, server: usize, text: impl Into<String>) {
        self.step(self.address(server).to_string(), text.into());
    }

    /// Lets the script go on, and adds a step as soon as `text` returns one. This is for an event
    /// in the middle of something else, such as a call.
    pub fn say_when(
        &self,
        server: usize,
        text: impl Fn(&Stage) -> Option<String> + Send + 'static,
    ) {
        self.awaited.lock().push((server, Box::new(text)));
    }

    /// Ends a script: if `is_harmed`, the scene has shown this harm.
    pub fn harm_if(&self, is_harmed: bool, harm: impl Into<String>) {
        self.story.lock().harm = is_harmed.then(|| harm.into());
    }

    /// Shades the lane of a node from now on, with this label. `None` ends the shading.
    pub fn shade(&self, node: String, label: Option<&str>) {
        let cuts = &mut self.story.lock().cuts;
        for cut in cuts.iter_mut().filter(|cut| cut.node == node) {
            cut.to.get_or_insert(now());
        }
        if let Some(label) = label {
            cuts.push(Cut { node, label: label.to_owned(), from: now(), to: None });
        }
    }

    // ---- time and elections ----

    /// Waits until the leader has brought the followers that it can reach up to date.
    pub fn settle(&self) {
        labrt::sleep(SETTLING);
    }

    /// Waits until `is_done`, but at most for `limit`. Returns whether it is done.
    pub fn wait_until(&self, limit: Duration, is_done: impl Fn() -> bool) -> bool {
        let deadline = labrt::now() + limit;
        while !is_done() && labrt::now() < deadline {
            labrt::sleep(ms(1));
        }
        is_done()
    }

    /// Waits after an election, so that the next call falls between two heartbeats. Otherwise one
    /// of them would repeat its entry, and the page would show twice as many arrows.
    pub fn pass_heartbeat(&self) {
        labrt::sleep(STEP_PAUSE);
    }

    /// The usual opening: S0 leads term 1.
    pub fn begin(&self) {
        self.campaign(0);
        self.say(0, "S0 is the leader of term 1");
        self.pass_heartbeat();
    }

    /// Starts an election in a task of the server, so that its crash ends the election's tasks.
    fn time_out(&self, server: usize) {
        let ServerName { group, index, .. } = self.address(server);
        let raft = self.raft(server);
        let node = self.cluster.group(group).node(index);
        node.enter(|| labrt::spawn(move || raft.time_out())).join().expect("it does not block");
    }

    /// Lets a server time out. Returns whether it has won when the votes are in.
    pub fn campaign(&self, candidate: usize) -> bool {
        self.time_out(candidate);
        self.wait_until(2 * LATENCY + ms(1), || self.leads(candidate))
    }

    /// A [`campaign`](Stage::campaign) with a step.
    pub fn elect(&self, candidate: usize) -> bool {
        let has_won = self.campaign(candidate);
        let term = self.raft(candidate).state().term;

        let mut voters = self.running();
        voters.retain(|&voter| {
            let raft = self.raft(voter);
            voter != candidate && raft.state().term == term && raft.voted_for() == Some(candidate)
        });

        let votes = if voters.len() > 1 { "votes" } else { "vote" };
        let name = self.name(candidate);
        let term = term.get();
        let voters = self.names(&voters);
        let result = if has_won { "wins" } else { "loses" };
        self.say(candidate, format!("{name} {result} term {term}, with the {votes} of {voters}"));
        has_won
    }

    /// Lets `first` time out, and then `second` if `first` has lost. Returns the new leader.
    pub fn elect_either(&self, first: usize, second: usize) -> usize {
        if self.elect(first) {
            return first;
        }
        self.elect(second);
        second
    }

    // ---- faults ----

    /// Cuts a server off from the other servers. Clients still reach it.
    pub fn cut_off(&self, server: usize) {
        self.group().disconnect_all(server);
        self.shade(self.address(server).to_string(), Some("cut off"));
        self.say(server, format!("S{server} is cut off from the other servers"));
    }

    pub fn reconnect(&self, server: usize) {
        self.reconnect_and_say(server, &format!("S{server} is back"));
    }

    pub fn reconnect_and_say(&self, server: usize, text: &str) {
        self.group().connect_one(server);
        self.shade(self.address(server).to_string(), None);
        self.say(server, text);
    }

    /// Drops the requests from one server to another, but not those in the other direction.
    pub fn drop_requests(&self, from: usize, to: usize) {
        self.group().set_link(from, to, LinkFaults { cut_requests: true, ..LinkFaults::default() });
    }

    /// Brings back a leader that was cut off, but drops its own requests. So it learns from its
    /// successor's heartbeat that it is deposed, and not from a reply to its own.
    pub fn reconnect_to_successor(&self, server: usize) {
        let others = self.all().into_iter().filter(|&other| other != server);
        for other in others {
            self.drop_requests(server, other);
        }
        self.reconnect(server);
    }

    pub fn repair_link(&self, from: usize, to: usize) {
        self.group().set_link(from, to, LinkFaults::default());
    }

    /// Delays the requests that `from` sends to `to` during `action`, so that later ones overtake
    /// them. Returns the earliest time at which one of them can arrive.
    pub fn delay_requests(&self, from: usize, to: usize, action: impl FnOnce()) -> Instant {
        let arrival = labrt::now() + DELAY + LATENCY;
        self.group().set_link(from, to, delayed());
        action();
        self.repair_link(from, to);
        arrival
    }

    fn stop(&self, server: usize) {
        self.group().crash_server(server).expect("scenes are simulated");
        self.shade(self.address(server).to_string(), None);
    }

    pub fn crash(&self, server: usize) {
        self.stop(server);
        self.say(server, format!("S{server} crashes"));
    }

    /// One step in which a server crashes, and another one that was cut off returns.
    pub fn crash_and_reconnect(&self, crashes: usize, returns: usize) {
        self.stop(crashes);
        self.reconnect_and_say(returns, &format!("S{crashes} crashes, and S{returns} is back"));
    }

    /// Crashes a server and starts it again. The script says what it finds on its disk.
    pub fn restart(&self, server: usize) {
        self.stop(server);
        labrt::sleep(STEP_PAUSE);
        self.group().start_server(server);
        self.group().connect_one(server);
    }

    /// Replaces a leader in a way that keeps all servers in the scene: it restarts as a follower,
    /// and `next` times out first.
    pub fn replace_leader(&self, leader: usize, next: usize) {
        self.restart(leader);
        self.say(leader, format!("S{leader} crashes and restarts, so it no longer leads"));
        self.elect(next);
    }
}

/// A link on which every request takes [`DELAY`] longer.
pub fn delayed() -> LinkFaults {
    LinkFaults { long_delay: 1.0, held_up: DELAY..=DELAY, ..LinkFaults::default() }
}
