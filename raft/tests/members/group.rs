//! Five Raft servers on a simulated network. The first three are the members at the beginning.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrpc::{ClientEnd, Network, Server};
use labrt::channel::Receiver;
use labrt::{Content, Medium, Mutex, Persister, Write, WriteError, sim, sleep};
use raft::consensus::{Member, MemberKind};
use raft::{ApplyMsg, Change, Directory, Options, Raft, ServerId, Tuning};

pub const SERVERS: usize = 5;

/// The time that a change or an entry gets to be committed.
pub const COMMIT_TIMEOUT: Duration = Duration::from_secs(2);

pub fn id(number: usize) -> ServerId {
    ServerId::new(number as u32)
}

pub fn add(number: usize) -> Change {
    Change::Add { id: id(number), address: number.to_string() }
}

/// Runs a test with the seeds 1 to `seeds`.
pub fn simulate(seeds: u64, test: fn(Arc<Group>)) {
    for seed in 1..=seeds {
        let run = sim::run(sim::Config::new(seed), move || test(Group::start()));
        run.result.unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
    }
}

/// A disk that reports that it is full while the flag is set.
struct Fillable(Arc<AtomicBool>);

impl Medium for Fillable {
    fn write(&self, _: &Write) -> Result<(), WriteError> {
        Ok(())
    }

    fn has_room(&self, _: usize) -> bool {
        !self.0.load(Ordering::Relaxed)
    }
}

pub struct Group {
    network: Network,
    /// By calling and called server.
    ends: Vec<Vec<ClientEnd>>,
    disks: Vec<(Persister, Arc<AtomicBool>)>,
    running: Mutex<Vec<(Raft, Receiver<ApplyMsg>)>>,
}

impl Group {
    fn start() -> Arc<Group> {
        let network = Network::new();
        let end = |from, to: usize| {
            let name = format!("{from} to {to}");
            let end = network.make_end(&name).unwrap();
            network.connect(&name, to.to_string()).unwrap();
            network.enable(&name, true).unwrap();
            end
        };
        let ends = (0..SERVERS).map(|from| (0..SERVERS).map(|to| end(from, to)).collect());
        let ends = ends.collect();
        let disk = |_| {
            let is_full = Arc::default();
            (Persister::on(Box::new(Fillable(Arc::clone(&is_full))), Content::default()), is_full)
        };
        let disks = (0..SERVERS).map(disk).collect();
        let group = Group { network, ends, disks, running: Mutex::default() };
        *group.running.lock() = (0..SERVERS).map(|me| group.launch(me)).collect();
        Arc::new(group)
    }

    fn launch(&self, me: usize) -> (Raft, Receiver<ApplyMsg>) {
        let persister = self.disks[me].0.clone();
        let options = Options { peers: Vec::new(), me, persister, tuning: Tuning::default() };
        let member = |at| Member { id: id(at), kind: MemberKind::Voter, address: at.to_string() };
        let first = if me < 3 { (0..3).map(member).collect() } else { Vec::new() };
        let ends = self.ends[me].clone();
        let connect = move |all: &[Member]| all.iter().map(|m| ends[m.id.get()].clone()).collect();
        let directory = Directory { first, connect: Arc::new(connect) };
        let (raft, applied) = Raft::start_changing(options, directory, |_| Ok(())).unwrap();
        self.network.add_server(me.to_string(), Server::new().add(raft.service()));
        (raft, applied)
    }

    pub fn raft(&self, server: usize) -> Raft {
        self.running.lock()[server].0.clone()
    }

    pub fn set_full(&self, server: usize, is_full: bool) {
        self.disks[server].1.store(is_full, Ordering::Relaxed);
    }

    /// Connects a server to all others, or cuts it off.
    pub fn connect(&self, server: usize, is_connected: bool) {
        for other in 0..SERVERS {
            for name in [format!("{server} to {other}"), format!("{other} to {server}")] {
                self.network.enable(&name, is_connected).unwrap();
            }
        }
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
        panic!("no server leads for 20 s")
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

    /// Takes a snapshot of all that this server has delivered.
    pub fn snapshot(&self, server: usize) {
        let raft = self.raft(server);
        let index = raft.inspect(|node| node.last_delivered(node.applied()));
        raft.snapshot(index, b"state".to_vec());
    }
}
