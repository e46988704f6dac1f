//! The fixture of the membership tests: five Raft servers, the faults that a test can inject, and
//! the requests of clients and operators.
//!
//! The servers 0 to 2 begin as voters. The two spares run from the start as well, but they are not
//! members until a test adds them. A server's address is its number, and nobody answers at any
//! other address.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use labrpc::LinkFaults;
use labrt::{Mutex, sleep};
use raft::consensus::{ChangeRejected, Member};
use raft::membership::{Change, ChangeError};
use raft::{Index, Raft, ServerId, Tuning};
use tester::{Cluster, ClusterOptions, GROUP_0, TestOptions, fatal, hosted};

use crate::server::{self, Instance};

/// The number of servers, including the spares.
pub const SERVERS: usize = 5;

/// The servers 0 to 2 are the voters at the beginning.
pub const FIRST_VOTERS: usize = 3;

/// The server that tests add to the group first.
pub const SPARE: usize = 3;
pub const SECOND_SPARE: usize = 4;
pub const SPARES: [usize; 2] = [SPARE, SECOND_SPARE];

/// The time that a change or an entry gets to be committed.
pub const COMMIT_TIMEOUT: Duration = Duration::from_secs(2);

/// The time allowed for something that may take several attempts, such as catching up.
pub const RETRY_TIMEOUT: Duration = COMMIT_TIMEOUT.saturating_mul(5);

/// Long enough for a server to catch up, and to complete the recovery with which every server on an
/// empty disk begins. Until then, it counts towards no majority.
pub const CATCH_UP_TIME: Duration = Duration::from_secs(2);

/// Several election timeouts, after which any leader that is going to be elected or deposed has
/// been.
pub const ELECTION_TIME: Duration = Duration::from_secs(3);

/// The two initial voters other than `server`, which is usually the leader.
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

/// Options under which the simulator pauses no server, so that a leader stays in office until the
/// test deposes it.
pub fn without_pauses() -> TestOptions {
    TestOptions::default().without_pauses()
}

/// The latest instance of each server, which is `None` only before its first start.
type Instances = Arc<Mutex<Vec<Option<Instance>>>>;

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
    instances: Instances,
    /// The latest result of [`Group::committed_members`]. A server forgets its commit index when
    /// it restarts.
    committed: Arc<Mutex<CommittedMembers>>,
}

impl Group {
    /// Starts all five servers. `title` heads the test's output.
    pub fn start(title: &str) -> Group {
        Group::with_tuning(title, Tuning::default())
    }

    pub fn with_tuning(title: &str, tuning: Tuning) -> Group {
        let instances: Instances = Arc::new(Mutex::new((0..SERVERS).map(|_| None).collect()));
        let started = Arc::clone(&instances);
        let options = ClusterOptions::new(SERVERS).tuning(tuning);

        // Register the rule checks only when the first server starts, so that they run after the
        // cluster's own observers. Otherwise the trace would lack the step that breaks a rule.
        let register_rules = std::sync::Once::new();
        let cluster = Cluster::new(options, move |setup| {
            register_rules.call_once(crate::rules::register_observers);
            let me = setup.me;
            let instance = server::start(setup);
            let raft = instance.raft.clone();
            started.lock()[me] = Some(instance);
            vec![hosted([raft.service()], move || raft.kill())]
        });
        cluster.begin(title);
        Group { cluster, instances, committed: Arc::default() }
    }

    /// The test framework's controls for the servers, their disks and their links.
    pub fn servers(&self) -> tester::Group {
        self.cluster.group(GROUP_0)
    }

    /// The latest instance of a server, which may have been killed.
    pub fn raft(&self, server: usize) -> Raft {
        self.instances.lock()[server].as_ref().expect("all were started").raft.clone()
    }
}

/// Faults.
impl Group {
    /// Makes a server's disk report that it is full, until it is freed or the server restarts.
    pub fn fill_disk(&self, server: usize) {
        self.set_full(server, true);
    }

    pub fn free_disk(&self, server: usize) {
        self.set_full(server, false);
    }

    pub fn set_full(&self, server: usize, is_full: bool) {
        let instances = self.instances.lock();
        let instance = instances[server].as_ref().expect("all were started");
        instance.is_full.store(is_full, Ordering::Relaxed);
    }

    /// Connects a server to all others.
    pub fn connect(&self, server: usize) {
        self.servers().connect_one(server);
    }

    /// Cuts a server off from all others.
    pub fn disconnect(&self, server: usize) {
        self.servers().disconnect_all(server);
    }

    /// Ends a partition.
    pub fn heal(&self) {
        self.partition(&[]);
    }

    /// Cuts these servers off from the others.
    pub fn partition(&self, side: &[usize]) {
        let others: Vec<usize> = (0..SERVERS).filter(|server| !side.contains(server)).collect();
        self.servers().partition(side, &others);
    }

    /// Sets the time that a message takes between any server and this one.
    pub fn set_latency(&self, server: usize, latency: Duration) {
        for from in 0..SERVERS {
            let faults = LinkFaults { latency, ..LinkFaults::default() };
            self.servers().set_link(from, server, faults);
        }
    }

    /// Kills a server, starts it from its disk, and connects it.
    pub fn restart(&self, server: usize) {
        let servers = self.servers();
        servers.shutdown_server(server);
        self.committed_members(); // records the commit index, which the restart loses
        servers.start_server(server);
        servers.connect_one(server);
    }

    /// Restarts the servers one after the other.
    pub fn restart_all(&self) {
        for server in 0..SERVERS {
            self.restart(server);
        }
    }
}

/// Requests, and waiting for their results.
impl Group {
    /// Waits for a leader, and returns the one with the highest term.
    pub fn leader(&self) -> usize {
        self.wait_for_leader(None)
    }

    /// Waits for a leader other than `old_leader`.
    pub fn successor_of(&self, old_leader: usize) -> usize {
        self.wait_for_leader(Some(old_leader))
    }

    fn wait_for_leader(&self, excluded: Option<usize>) -> usize {
        const TIMEOUT_SECS: u64 = 20;
        const POLL_MS: u64 = 10;

        for _ in 0..TIMEOUT_SECS * 1000 / POLL_MS {
            let latest_leader = (0..SERVERS)
                .map(|server| (server, self.raft(server).state()))
                .filter(|(server, state)| state.is_leader() && Some(*server) != excluded)
                .max_by_key(|(_, state)| state.term);
            if let Some((leader, _)) = latest_leader {
                return leader;
            }
            sleep(Duration::from_millis(POLL_MS));
        }
        fatal!("no leader for {TIMEOUT_SECS} s: {}", self.servers().situation())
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

    /// Commits an entry, or fails the test. The leader must be able to reach a majority.
    #[track_caller]
    pub fn commit(&self, leader: usize) {
        assert!(self.try_commit(leader), "S{leader} reaches a majority, and commits nothing");
    }

    /// Makes a change as an operator would: asks the leader, and retries after transient errors.
    pub fn change(&self, change: &Change) {
        let deadline = labrt::now() + RETRY_TIMEOUT;
        loop {
            match self.raft(self.leader()).change_members(change, COMMIT_TIMEOUT) {
                Ok(()) => return,
                Err(error) if is_transient(&error) && labrt::now() < deadline => {
                    sleep(Duration::from_millis(50));
                }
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

    /// Commits a new entry, and waits until `server` has committed it too. In the failure message,
    /// `description` follows the server's name, as in "S3, a new learner, does not catch up".
    #[track_caller]
    pub fn assert_catches_up(&self, server: usize, description: &str) {
        let leader = self.leader();
        self.commit(leader);

        let commit_index = |server| self.raft(server).inspect(|node| node.commit());
        let wanted = commit_index(leader);
        let deadline = labrt::now() + RETRY_TIMEOUT;
        while commit_index(server) < wanted {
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

/// Whether a change may succeed later, once a leader is elected or a server has caught up.
fn is_transient(error: &ChangeError) -> bool {
    use ChangeRejected::{Behind, NoMajority, NotLeader, Unreachable};
    matches!(error, ChangeError::Rejected(NotLeader | NoMajority | Unreachable(_) | Behind { .. }))
}
