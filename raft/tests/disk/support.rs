//! What the disk tests share: a simulation to run in, and three ways to start servers.
//!
//! * [`start_alone`] starts a group of one, which commits without a network.
//! * [`Follower`] is one server of three, whose leader is played by the test.
//! * [`start_group`] starts a whole group on slow disks.

use std::time::Duration;

use labrpc::{ClientEnd, Network, Server};
use labrt::channel::Receiver;
use labrt::sim::{self, Config};
use labrt::{Persister, sleep};
use raft::messages::{AppendEntriesArgs, AppendOutcome, InstallSnapshotArgs};
use raft::{
    ApplyMsg, Command, Entry, Error, Index, LogPosition, Options, Raft, ServerId, Snapshot, Term,
    Tuning,
};

/// The seed of the tests that do not depend on a particular schedule.
pub const ANY_SEED: u64 = 1;

// Short names for terms, so that they cannot be mistaken for indexes.
pub const T1: Term = Term::new(1);
pub const T2: Term = Term::new(2);
pub const T3: Term = Term::new(3);
pub const T4: Term = Term::new(4);

/// Runs `test` in a simulation with this seed, and returns its result. Panics if the run fails.
pub fn simulate<T: Send + 'static>(seed: u64, test: impl FnOnce() -> T + Send + 'static) -> T {
    let mut config = Config::new(seed);
    config.fine = runner::fine_folders_from_env();
    let run = sim::run(config, test);
    run.result.unwrap_or_else(|failure| panic!("seed {seed}: {failure}"))
}

/// The position of the entry with this index and term.
pub fn position(index: u64, term: Term) -> LogPosition {
    LogPosition { index: Index::new(index), term }
}

/// A request from server 1 as the leader of `term`, which commits nothing. It has an entry for each
/// of `entry_terms`, to be appended after `prev`.
pub fn append_args(term: Term, prev: LogPosition, entry_terms: &[Term]) -> AppendEntriesArgs {
    let entries =
        entry_terms.iter().map(|&term| Entry { term, command: Command::from("x") }).collect();
    AppendEntriesArgs {
        term,
        leader: ServerId::new(1),
        prev,
        entries,
        leader_commit: Index::ZERO,
        refill: None,
    }
}

/// Makes a client end with this `name`, whose calls reach `server`.
pub fn connect(network: &Network, name: &str, server: &str) -> ClientEnd {
    let end = network.make_end(name).unwrap();
    network.connect(name, server).unwrap();
    network.enable(name, true).unwrap();
    end
}

/// The ends with which server `me` calls the servers of its group, which are named by number.
pub fn connect_to_peers(network: &Network, me: usize, servers: usize) -> Vec<ClientEnd> {
    (0..servers).map(|to| connect(network, &format!("{me} to {to}"), &to.to_string())).collect()
}

/// An empty disk that is declared new.
pub fn new_disk() -> Persister {
    let disk = Persister::new();
    disk.declare_new().unwrap();
    disk
}

/// Starts the only server of a group.
pub fn start_alone(persister: &Persister) -> Result<(Raft, Receiver<ApplyMsg>), Error> {
    let network = Network::new();
    let end = network.make_end("self").unwrap();
    let peers = vec![end];
    let tuning = Tuning::default();
    Raft::start(Options { peers, me: 0, persister: persister.clone(), tuning })
}

/// Waits until the only voter of a group has elected itself.
pub fn wait_to_lead(raft: &Raft) {
    while !raft.state().is_leader() {
        sleep(Duration::from_millis(10));
    }
}

/// Commits this number of entries, waits until they are applied, and returns the last index.
pub fn commit(raft: &Raft, applied: &Receiver<ApplyMsg>, entries: u64) -> u64 {
    wait_to_lead(raft);
    let mut last = 0;
    for number in 0..entries {
        last = raft.propose(format!("command {number}").into_bytes()).unwrap().index.get();
    }

    let mut last_applied = 0;
    while last_applied < last {
        last_applied = applied.recv().unwrap().index().get();
    }
    last
}

/// The index at which the snapshot on [`used_disk`] ends.
pub const USED_SNAPSHOT_INDEX: u64 = 10;

/// The index at which its log ends.
pub const USED_LAST_INDEX: u64 = 20;

/// The number of its log records: one for each entry after the snapshot.
pub const USED_RECORDS: usize = (USED_LAST_INDEX - USED_SNAPSHOT_INDEX) as usize;

/// The disk of a group of one that has committed entries, taken the snapshot `b"ten"`, and stopped.
pub fn used_disk() -> Persister {
    simulate(ANY_SEED, || {
        let persister = new_disk();
        let (raft, applied) = start_alone(&persister).unwrap();
        commit(&raft, &applied, USED_LAST_INDEX);
        raft.snapshot(Index::new(USED_SNAPSHOT_INDEX), b"ten".to_vec());
        raft.kill();
        persister
    })
}

/// Server 0 of three. The test plays the role of server 1, its leader.
pub struct Follower {
    pub raft: Raft,
    pub applied: Receiver<ApplyMsg>,
    /// The end through which the test sends the leader's requests.
    pub end: ClientEnd,
    /// Keeps the network running.
    _network: Network,
}

impl Follower {
    pub fn start(persister: &Persister) -> Follower {
        let network = Network::new();
        let peers =
            (0..3).map(|number| network.make_end(format!("peer {number}")).unwrap()).collect();
        let tuning = Tuning::default();
        let options = Options { peers, me: 0, persister: persister.clone(), tuning };
        let (raft, applied) = Raft::start(options).unwrap();
        network.add_server("server", Server::new().add(raft.service()));
        let end = connect(&network, "leader", "server");
        Follower { raft, applied, end, _network: network }
    }

    /// As the leader of `term`, sends entries of these `terms` after `prev`. They must be accepted.
    pub fn append(&self, term: Term, prev: LogPosition, terms: &[Term]) {
        let args = append_args(term, prev, terms);
        let reply = self.end.call::<raft::rpc::AppendEntries>(&args).unwrap();
        assert_eq!(reply.outcome, AppendOutcome::Matched, "{args:?}");
    }

    /// As the leader of term 1, sends a snapshot up to index 5. Returns the term of the reply.
    pub fn install(&self, data: &[u8], checksum: u32) -> Term {
        let last = position(5, T1);
        let snapshot = Snapshot::new(last, data.to_vec().into(), checksum);
        let args = InstallSnapshotArgs { term: T1, leader: ServerId::new(1), snapshot };
        self.end.call::<raft::rpc::InstallSnapshot>(&args).unwrap().term
    }
}

/// The time in which a group must have a leader that commits entries.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(15);

/// A running server, with the receiver that keeps its apply channel open.
pub struct RunningServer {
    pub raft: Raft,
    pub applied: Receiver<ApplyMsg>,
}

impl RunningServer {
    /// Starts server `me` of a group of `servers`, and makes it reachable for the others.
    pub fn start(network: &Network, me: usize, servers: usize, persister: Persister) -> Self {
        let peers = connect_to_peers(network, me, servers);
        let options = Options { peers, me, persister, tuning: Tuning::default() };
        let (raft, applied) = Raft::start(options).unwrap();
        network.add_server(me.to_string(), Server::new().add(raft.service()));
        RunningServer { raft, applied }
    }
}

/// Starts a new group, with a server for each of these write times.
pub fn start_group(network: &Network, write_times_ms: &[u64]) -> Vec<RunningServer> {
    let mut group = Vec::new();
    for (me, &write_time_ms) in write_times_ms.iter().enumerate() {
        let persister = new_disk();
        persister.set_write_time(Duration::from_millis(write_time_ms));

        let server = RunningServer::start(network, me, write_times_ms.len(), persister);
        server.raft.tolerate_slow_disks();
        group.push(server);
    }
    group
}

/// Proposes until a leader has committed an entry of its term. Returns that leader.
pub fn await_commit(group: &[RunningServer]) -> &Raft {
    let started_at = labrt::now();
    loop {
        for RunningServer { raft, .. } in group {
            if raft.propose("x").is_ok()
                && raft.inspect(|node| node.term_at(node.commit()) == Some(node.term()))
            {
                return raft;
            }
        }
        assert!(
            started_at.elapsed() < COMMIT_TIMEOUT,
            "no leader has committed an entry within {COMMIT_TIMEOUT:?}"
        );
        sleep(Duration::from_millis(20));
    }
}
