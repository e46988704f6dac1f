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

/// The servers 0 to 2 are the voters at the beginning.
const FIRST_VOTERS: usize = 3;

/// The time that a change or an entry gets to be committed.
pub const COMMIT_TIMEOUT: Duration = Duration::from_secs(2);

/// The two of the first voters that follow `server`.
pub fn other_voters(server: usize) -> [usize; 2] {
    [1, 2].map(|offset| (server + offset) % FIRST_VOTERS)
}

pub fn id(number: usize) -> ServerId {
    ServerId::new(number as u32)
}

/// The change that adds this server as a learner, at its correct address.
pub fn add_learner(number: usize) -> Change {
    Change::Add { id: id(number), address: number.to_string() }
}

/// The options of a test in which only the test ends a leadership.
pub fn without_pauses() -> TestOptions {
    TestOptions::default().without_pauses()
}

/// The disk of the tester, with a flag that makes it report that it is full.
struct FillableDisk {
    disk: Persister,
    is_full: Arc<AtomicBool>,
}

impl Medium for FillableDisk {
    fn write(&self, write: &Write) -> Result<(), WriteError> {
        self.disk.write(write.clone())
    }

    fn has_room(&self, _: usize) -> bool {
        !self.is_full.load(Ordering::Relaxed)
    }
}

/// A server from one start until the next.
struct Running {
    raft: Raft,
    _applied: Receiver<ApplyMsg>,
    is_full: Arc<AtomicBool>,
}

/// The latest instance of each server, which is `None` only before its first start.
type Servers = Arc<Mutex<Vec<Option<Running>>>>;

/// Starts a server from its disk, and stores it in `servers`.
fn start_server(setup: ServerSetup, servers: &Servers) -> Vec<Box<dyn Hosted>> {
    let ServerSetup { peers, me, persister: disk, tuning, .. } = setup;
    let is_full = Arc::new(AtomicBool::new(false));
    let header = disk.header();
    let snapshot = disk.stored_snapshot();
    let content = Content { header, records: disk.records().into(), snapshot };
    let medium = FillableDisk { disk, is_full: Arc::clone(&is_full) };
    let persister = Persister::on(Box::new(medium), content);

    let member =
        |server| Member { id: id(server), kind: MemberKind::Voter, address: server.to_string() };
    let first =
        if me < FIRST_VOTERS { (0..FIRST_VOTERS).map(member).collect() } else { Vec::new() };
    let nowhere = Network::new().make_end("nowhere").unwrap();
    let end = move |member: &Member| match member.address.parse::<usize>() {
        Ok(server) => peers[server].clone(),
        Err(_) => nowhere.clone(),
    };
    let connect = Arc::new(move |all: &[Member]| all.iter().map(&end).collect());

    let options = Options { peers: Vec::new(), me, persister, tuning };
    let (raft, _applied) = Raft::start_changing(options, Directory { first, connect }, |_| Ok(()))
        .unwrap_or_else(|error| panic!("server {me}: {error}"));
    servers.lock()[me] = Some(Running { raft: raft.clone(), _applied, is_full });
    vec![hosted([raft.service()], move || raft.kill())]
}

/// The members as of a commit index.
#[derive(Default)]
struct CommittedMembers {
    index: Index,
    members: Vec<Member>,
}

/// The cluster of a test. Clones are handles to the same group.
#[derive(Clone)]
pub struct Group {
    pub cluster: Cluster,
    servers: Servers,
    /// The latest result of [`Group::committed_members`]. A server forgets its commit index when
    /// it restarts.
    committed: Arc<Mutex<CommittedMembers>>,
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
        let register_rules = std::sync::Once::new();
        let cluster = Cluster::new(options, move |setup| {
            register_rules.call_once(crate::rules::check_run);
            start_server(setup, &started)
        });
        cluster.begin(title);
        Group { cluster, servers, committed: Arc::default() }
    }

    /// The latest instance of a server, which may have been killed.
    pub fn raft(&self, server: usize) -> Raft {
        self.servers.lock()[server].as_ref().expect("all were started").raft.clone()
    }

    /// Makes a server's disk report that it is full, until it is freed or the server restarts.
    pub fn fill_disk(&self, server: usize) {
        self.set_full(server, true);
    }

    pub fn free_disk(&self, server: usize) {
        self.set_full(server, false);
    }

    pub fn set_full(&self, server: usize, is_full: bool) {
        let servers = self.servers.lock();
        let running = servers[server].as_ref().expect("all were started");
        running.is_full.store(is_full, Ordering::Relaxed);
    }

    /// Connects a server to all others.
    pub fn connect(&self, server: usize) {
        self.cluster.group(0).connect_one(server);
    }

    /// Cuts a server off from all others.
    pub fn disconnect(&self, server: usize) {
        self.cluster.group(0).disconnect_all(server);
    }

    /// Ends a partition.
    pub fn heal(&self) {
        self.partition(&[]);
    }

    /// Cuts these servers off from the others.
    pub fn partition(&self, side: &[usize]) {
        let others: Vec<usize> = (0..SERVERS).filter(|server| !side.contains(server)).collect();
        self.cluster.group(0).partition(side, &others);
    }

    /// Sets the time that a message takes between any server and this one.
    pub fn set_latency(&self, server: usize, latency: Duration) {
        for from in 0..SERVERS {
            let faults = LinkFaults { latency, ..LinkFaults::default() };
            self.cluster.group(0).set_link(from, server, faults);
        }
    }

    /// Kills a server, starts it from its disk, and connects it.
    pub fn restart(&self, server: usize) {
        let group = self.cluster.group(0);
        group.shutdown_server(server);
        self.committed_members(); // records the commit index, which the restart loses
        group.start_server(server);
        group.connect_one(server);
    }

    /// Waits for a leader, and returns the one with the highest term.
    pub fn leader(&self) -> usize {
        self.wait_for_leader(None)
    }

    /// Waits for a leader other than `old_leader`.
    pub fn successor_of(&self, old_leader: usize) -> usize {
        self.wait_for_leader(Some(old_leader))
    }

    fn wait_for_leader(&self, excluded: Option<usize>) -> usize {
        for _ in 0..2000 {
            let states = (0..SERVERS).map(|server| (self.raft(server).state(), server));
            let leaders =
                states.filter(|(state, server)| state.is_leader() && Some(*server) != excluded);
            if let Some((_, leader)) = leaders.max_by_key(|(state, _)| state.term) {
                return leader;
            }
            sleep(Duration::from_millis(10));
        }
        fatal!("no leader for 20 s: {}", self.cluster.group(0).situation())
    }

    /// Proposes an entry, and returns whether this leader commits it in its term.
    pub fn try_commit(&self, leader: usize) -> bool {
        let raft = self.raft(leader);
        let Ok(proposed) = raft.propose(b"x".to_vec()) else { return false };
        let started_at = labrt::now();
        while started_at.elapsed() < COMMIT_TIMEOUT && raft.state().term == proposed.term {
            if raft.inspect(|node| node.commit() >= proposed.index && node.term() == proposed.term)
            {
                return true;
            }
            sleep(Duration::from_millis(10));
        }
        false
    }

    /// Lets a leader that reaches a majority commit an entry.
    #[track_caller]
    pub fn commit(&self, leader: usize) {
        assert!(self.try_commit(leader), "S{leader} reaches a majority, and commits nothing");
    }

    /// Asks the leader for a change, and asks again after errors that end by themselves.
    pub fn change(&self, change: &Change) {
        let deadline = labrt::now() + 5 * COMMIT_TIMEOUT;
        loop {
            use ChangeRejected::{Behind, NoMajority, NotLeader, Unreachable};
            match self.raft(self.leader()).change_members(change, COMMIT_TIMEOUT) {
                Ok(()) => return,
                Err(ChangeError::Rejected(
                    NotLeader | NoMajority | Unreachable(_) | Behind { .. },
                )) if labrt::now() < deadline => sleep(Duration::from_millis(50)),
                Err(error) => fatal!("{change:?} returns the error \"{error}\""),
            }
        }
    }

    /// The members at the highest index that any server has committed. Empty before a change.
    pub fn committed_members(&self) -> Vec<Member> {
        for server in 0..SERVERS {
            let seen = self.raft(server).inspect(|node| {
                let list =
                    node.members_entry(node.commit()).and_then(|entry| Member::decode(entry));
                CommittedMembers { index: node.commit(), members: list.unwrap_or_default() }
            });
            let mut committed = self.committed.lock();
            if seen.index > committed.index {
                *committed = seen;
            }
        }
        self.committed.lock().members.clone()
    }

    /// Waits until a server has a new entry of the leader. `description` describes the server.
    #[track_caller]
    pub fn assert_catches_up(&self, server: usize, description: &str) {
        let leader = self.leader();
        self.commit(leader);
        let commit = |server| self.raft(server).inspect(|node| node.commit());
        let wanted = commit(leader);
        let deadline = labrt::now() + 5 * COMMIT_TIMEOUT;
        while commit(server) < wanted {
            assert!(
                labrt::now() < deadline,
                "S{server}, {description}, does not catch up with S{leader}"
            );
            sleep(Duration::from_millis(20));
        }
    }

    /// Takes a snapshot of all that this server has delivered.
    pub fn take_snapshot(&self, server: usize) {
        let raft = self.raft(server);
        let index = raft.inspect(|node| node.last_delivered(node.applied()));
        raft.snapshot(index, b"state".to_vec());
    }
}
