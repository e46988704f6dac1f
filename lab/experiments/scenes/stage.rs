//! The simulated cluster on which a scene runs, and what a script can observe of its servers.
//!
//! A *scene* is a script that provokes the failure of a wrong design. It records what happens as a
//! *story* with one sentence for each *step*, which a web page later shows on a timeline. Every
//! scene calls [`play`], and gets a [`Stage`]. The methods that act on the stage are in
//! `elections.rs`, `faults.rs` and `narration.rs`.
//!
//! Nothing is left to chance: every message takes the same time, and no server times out unless the
//! script says so. A scene therefore tells the same story under every seed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kvraft::versioned;
use labrt::events;
use parking_lot::Mutex;
use raft::Raft;
use runner::{Highlight, TestId, TestOptions};
use shardkv::Gid;
use shardkv::group::ShardServer;
use tester::parts::Hosted;
use tester::{Cluster, ClusterOptions, Group, ServerName, ServerSetup, hosted};

use crate::logs::{Command, LossDetector};
use crate::narration::AwaitedStep;
use crate::person::{KEY, Person};
use crate::story::{self, Story};

/// The time that a message takes. It is long enough for the arrows on the page to slope.
pub const LATENCY: Duration = ms(20);

/// The additional time that a delayed request takes.
pub const DELAY: Duration = ms(700);

/// The pause after a step, which keeps the steps apart on the page.
pub const STEP_PAUSE: Duration = ms(60);

/// Long enough for a heartbeat, its rejection, the repair, and the heartbeat with the commit index.
pub const SETTLING: Duration = ms(300);

/// How the story describes a store that does not have the key.
pub const EMPTY_STORE: &str = "nothing";

pub const fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

/// The time of the run, in nanoseconds.
pub fn now() -> u64 {
    tester::timeline::run_time().as_nanos() as u64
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

/// Runs a script with the clients Alice and Bob, and saves its story in the directory of the run.
pub fn play(service: Service, script: fn(&Stage, &Person, &Person)) {
    let options = TestOptions::default().without_pauses();
    runner::run_lab_test(&TestId::new("scene", "scenes"), &options, move || {
        let stage = Stage::new(service);
        let supervisor = tester::spawn({
            let stage = stage.clone();
            move || stage.supervise()
        });

        script(&stage, &Person::new(&stage, "Alice"), &Person::new(&stage, "Bob"));
        labrt::sleep(STEP_PAUSE);
        stage.story.lock().end = now();
        supervisor.join().expect("it ends with the story");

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

/// The latest instance of each server. A restart replaces its entry.
type Servers = Arc<Mutex<BTreeMap<ServerName, Server>>>;

/// The cluster of a scene, and its story so far. Clones are handles to the same stage.
///
/// Servers are numbered from 0, except that with shards, a server has the number of its group.
#[derive(Clone)]
pub struct Stage {
    pub service: Service,
    pub cluster: Cluster,
    servers: Servers,
    /// The steps that will join the story when their events happen.
    pub awaited: Arc<Mutex<Vec<AwaitedStep>>>,
    pub story: Arc<Mutex<Story>>,
}

/// Starts or restarts one server, and registers it in `servers`.
fn start_server(service: Service, setup: ServerSetup, servers: &Servers) -> Vec<Box<dyn Hosted>> {
    let ServerSetup { peers, me, persister, tuning, group, checks, .. } = setup;
    // Every entry exceeds a limit of one byte, and so causes a snapshot.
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

    // A scene must go on after one of Raft's invariants is violated, until a client notices.
    // `checks.watch` would end the run at the violation.
    checks.show(&raft);
    servers.lock().insert(ServerName::new(group, me), Server { raft: raft.clone(), store });
    vec![hosted(services, move || raft.kill())]
}

impl Stage {
    fn new(service: Service) -> Stage {
        tester::timeline::describe_commands::<Command>();
        let servers = Servers::default();
        let registry = Arc::clone(&servers);
        let start = move |setup| start_server(service, setup, &registry);

        // With shards, the cluster begins empty, and its groups are added below.
        let size = if service == Service::Shards { 0 } else { 3 };
        let cluster = Cluster::new(ClusterOptions::new(size), start.clone());
        cluster.network().set_latency(LATENCY..=LATENCY);
        let stage =
            Stage { service, cluster, servers, awaited: Arc::default(), story: Arc::default() };

        if service == Service::Shards {
            for group in stage.all_servers() {
                stage.cluster.make_group_start(group as u64, 1, start.clone());
                let node = stage.node(group);
                let name = stage.name(group);
                events::emit(|| events::Cluster::Named { node, name });
                // The only server of a group elects itself.
                stage.time_out(group);
            }
        }
        labrt::sleep(STEP_PAUSE);
        stage
    }

    /// Runs until the scene ends. Keeps the servers from timing out, and adds the steps that happen
    /// while the script is waiting.
    fn supervise(&self) {
        let mut losses = LossDetector::default();
        while !self.has_script_ended() {
            for server in self.running() {
                self.raft(server).postpone_election();
            }
            self.add_awaited_steps();
            losses.report(self);
            labrt::sleep(ms(1));
        }
    }

    fn has_script_ended(&self) -> bool {
        self.story.lock().end != 0
    }

    /// The numbers of all servers, including those that have crashed.
    pub fn all_servers(&self) -> Vec<usize> {
        if self.service == Service::Shards { vec![1, 2] } else { vec![0, 1, 2] }
    }

    /// The servers that have not crashed.
    pub fn running(&self) -> Vec<usize> {
        let is_running = |&server: &usize| {
            let ServerName { group, index, .. } = self.address(server);
            self.cluster.group(group).is_running(index)
        };
        self.all_servers().into_iter().filter(is_running).collect()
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

    /// What the trace calls a server. This name places a step on the timeline.
    pub fn node(&self, server: usize) -> String {
        self.address(server).to_string()
    }

    /// The three servers of a scene without shards.
    pub fn group(&self) -> Group {
        self.cluster.group(tester::GROUP_0)
    }

    fn server(&self, server: usize) -> Server {
        self.servers.lock()[&self.address(server)].clone()
    }

    pub fn raft(&self, server: usize) -> Raft {
        self.server(server).raft
    }

    /// Whether a server believes that it is the leader.
    pub fn leads(&self, server: usize) -> bool {
        self.raft(server).state().is_leader()
    }

    /// A server's log, and how much of it is compacted, committed and applied.
    pub fn log(&self, server: usize) -> raft::Inside {
        self.raft(server).inside().expect("the model solution shows its log")
    }

    /// What a server has in its store: `x = a`, or `nothing`.
    pub fn store(&self, server: usize) -> String {
        match self.stored(server) {
            Some((value, _)) => format!("{KEY} = {value}"),
            None => EMPTY_STORE.to_owned(),
        }
    }

    /// The same with the version: `x = a at version 1`.
    pub fn store_with_version(&self, server: usize) -> String {
        match self.stored(server) {
            Some((value, version)) => format!("{KEY} = {value} at version {version}"),
            None => EMPTY_STORE.to_owned(),
        }
    }

    /// Reads [`KEY`] directly from a server's state machine, without a request.
    fn stored(&self, server: usize) -> Option<(String, kvapi::Version)> {
        let store = self.server(server).store.expect("the scene has the store of lab 4");
        store.rsm().with_machine(|machine| machine.stored(KEY)).ok()
    }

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
}
