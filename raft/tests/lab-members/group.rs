//! Five Raft servers. The first three are the members at the beginning. The address of a server is
//! its number, and nobody answers at any other address.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrpc::{LinkFaults, Network};
use labrt::channel::Receiver;
use labrt::{Content, Medium, Mutex, Persister, Write, WriteError, sleep};
use raft::consensus::{ChangeRejected, Member, MemberKind};
use raft::{ApplyMsg, Change, ChangeError, Directory, Index, Options, Raft, ServerId, Tuning};
use tester::{Cluster, ClusterOptions, Hosted, ServerSetup, TestOptions, fatal, hosted};

pub const SERVERS: usize = 5;

/// The time that a change or an entry gets to be committed.
pub const COMMIT_TIMEOUT: Duration = Duration::from_secs(2);

pub fn id(number: usize) -> ServerId {
    ServerId::new(number as u32)
}

pub fn add(number: usize) -> Change {
    Change::Add { id: id(number), address: number.to_string() }
}

/// The options of a test in which only the test ends a leadership.
pub fn calm() -> TestOptions {
    TestOptions::default().without_pauses()
}

/// The disk of the tester, with a flag that makes it report that it is full.
struct Fillable {
    disk: Persister,
    is_full: Arc<AtomicBool>,
}

impl Medium for Fillable {
    fn write(&self, write: &Write) -> Result<(), WriteError> {
        self.disk.write(write.clone())
    }

    fn has_room(&self, _: usize) -> bool {
        !self.is_full.load(Ordering::Relaxed)
    }
}

/// One life of a server.
struct Running {
    raft: Raft,
    _applied: Receiver<ApplyMsg>,
    is_full: Arc<AtomicBool>,
}

type Servers = Arc<Mutex<Vec<Option<Running>>>>;

fn launch(setup: ServerSetup, servers: &Servers) -> Vec<Box<dyn Hosted>> {
    let ServerSetup { peers, me, persister: disk, tuning, .. } = setup;
    let is_full = Arc::new(AtomicBool::new(false));
    let (header, snapshot) = (disk.header(), disk.stored_snapshot());
    let content = Content { header, records: disk.records().into(), snapshot };
    let medium = Fillable { disk, is_full: Arc::clone(&is_full) };
    let persister = Persister::on(Box::new(medium), content);

    let member = |at| Member { id: id(at), kind: MemberKind::Voter, address: at.to_string() };
    let first = if me < 3 { (0..3).map(member).collect() } else { Vec::new() };
    let nowhere = Network::new().make_end("nowhere").unwrap();
    let end =
        move |it: &Member| it.address.parse().map_or(&nowhere, |at: usize| &peers[at]).clone();
    let connect = Arc::new(move |all: &[Member]| all.iter().map(&end).collect());
    let options = Options { peers: Vec::new(), me, persister, tuning };
    let (raft, _applied) = Raft::start_changing(options, Directory { first, connect }, |_| Ok(()))
        .unwrap_or_else(|error| panic!("server {me}: {error}"));
    servers.lock()[me] = Some(Running { raft: raft.clone(), _applied, is_full });
    vec![hosted([raft.service()], move || raft.kill())]
}

/// Clones are handles to the same group.
#[derive(Clone)]
pub struct Group {
    pub cluster: Cluster,
    servers: Servers,
    /// The latest result of [`committed`](Group::committed). A server forgets its commit index when
    /// it restarts.
    committed: Arc<Mutex<(Index, Vec<Member>)>>,
}

impl Group {
    pub fn start(title: &str) -> Group {
        Group::with_tuning(title, Tuning::default())
    }

    pub fn with_tuning(title: &str, tuning: Tuning) -> Group {
        let servers: Servers = Arc::new(Mutex::new((0..SERVERS).map(|_| None).collect()));
        let started = Arc::clone(&servers);
        let options = ClusterOptions::new(SERVERS).tuning(tuning);
        // The cluster's observers must come first, or the trace lacks the step that breaks a rule.
        let rules = std::sync::Once::new();
        let cluster = Cluster::new(options, move |setup| {
            rules.call_once(crate::rules::check_run);
            launch(setup, &started)
        });
        cluster.begin(title);
        Group { cluster, servers, committed: Arc::default() }
    }

    pub fn raft(&self, server: usize) -> Raft {
        self.servers.lock()[server].as_ref().expect("all were started").raft.clone()
    }

    /// The flag is cleared at a restart.
    pub fn set_full(&self, server: usize, is_full: bool) {
        let servers = self.servers.lock();
        let running = servers[server].as_ref().expect("all were started");
        running.is_full.store(is_full, Ordering::Relaxed);
    }

    /// Connects a server to all others, or cuts it off.
    pub fn connect(&self, server: usize, is_connected: bool) {
        if is_connected {
            self.cluster.group(0).connect_one(server)
        } else {
            self.cluster.group(0).disconnect_all(server)
        }
    }

    /// Cuts these servers off from the others. An empty list ends the partition.
    pub fn separate(&self, side: &[usize]) {
        let others: Vec<usize> = (0..SERVERS).filter(|at| !side.contains(at)).collect();
        self.cluster.group(0).partition(side, &others);
    }

    /// Sets the time that a message takes between any server and this one.
    pub fn set_latency(&self, server: usize, latency: Duration) {
        for from in 0..SERVERS {
            let faults = LinkFaults { latency, ..LinkFaults::default() };
            self.cluster.group(0).set_link(from, server, faults);
        }
    }

    pub fn restart(&self, server: usize) {
        let group = self.cluster.group(0);
        group.shutdown_server(server);
        self.committed();
        group.start_server(server);
        group.connect_one(server);
    }

    /// The server that leads in the highest term. Waits for one other than `not`.
    pub fn leader(&self, not: Option<usize>) -> usize {
        for _ in 0..2000 {
            let states = (0..SERVERS).map(|server| (self.raft(server).state(), server));
            let leaders = states.filter(|(state, at)| state.is_leader() && Some(*at) != not);
            if let Some((_, leader)) = leaders.max_by_key(|(state, _)| state.term) {
                return leader;
            }
            sleep(Duration::from_millis(10));
        }
        fatal!("no leader for 20 s: {}", self.cluster.group(0).situation())
    }

    /// Whether this leader commits a new entry.
    pub fn commits(&self, leader: usize) -> bool {
        let raft = self.raft(leader);
        let Ok(at) = raft.propose(b"x".to_vec()) else { return false };
        let began = labrt::now();
        while began.elapsed() < COMMIT_TIMEOUT && raft.state().term == at.term {
            if raft.inspect(|node| node.commit() >= at.index && node.term() == at.term) {
                return true;
            }
            sleep(Duration::from_millis(10));
        }
        false
    }

    /// Lets a leader that reaches a majority commit an entry.
    #[track_caller]
    pub fn commit(&self, leader: usize) {
        assert!(self.commits(leader), "S{leader} reaches a majority, and commits nothing");
    }

    /// Asks the leader for a change, and asks again after errors that end by themselves.
    pub fn change(&self, change: &Change) {
        let until = labrt::now() + 5 * COMMIT_TIMEOUT;
        loop {
            use ChangeRejected::{Behind, NoMajority, NotLeader, Unreachable};
            match self.raft(self.leader(None)).change_members(change, COMMIT_TIMEOUT) {
                Ok(()) => return,
                Err(ChangeError::Rejected(
                    NotLeader | NoMajority | Unreachable(_) | Behind { .. },
                )) if labrt::now() < until => sleep(Duration::from_millis(50)),
                Err(error) => fatal!("{change:?} returns the error \"{error}\""),
            }
        }
    }

    /// The members at the highest index that any server has committed. Empty before a change.
    pub fn committed(&self) -> Vec<Member> {
        for server in 0..SERVERS {
            let seen = self.raft(server).inspect(|node| {
                let list = node.members_entry(node.commit()).and_then(|it| Member::decode(it));
                (node.commit(), list.unwrap_or_default())
            });
            let mut committed = self.committed.lock();
            if seen.0 > committed.0 {
                *committed = seen;
            }
        }
        self.committed.lock().1.clone()
    }

    /// Waits until a server has a new entry of the leader. `who` describes the server.
    #[track_caller]
    pub fn catches_up(&self, server: usize, who: &str) {
        let leader = self.leader(None);
        self.commit(leader);
        let commit = |at| self.raft(at).inspect(|node| node.commit());
        let (wanted, until) = (commit(leader), labrt::now() + 5 * COMMIT_TIMEOUT);
        while commit(server) < wanted {
            assert!(labrt::now() < until, "S{server}, {who}, does not catch up with S{leader}");
            sleep(Duration::from_millis(20));
        }
    }

    /// Takes a snapshot of all that this server has delivered.
    pub fn snapshot(&self, server: usize) {
        let raft = self.raft(server);
        let index = raft.inspect(|node| node.last_delivered(node.applied()));
        raft.snapshot(index, b"state".to_vec());
    }
}
