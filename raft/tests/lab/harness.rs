//! The course's test fixture: a cluster of Raft peers, and the checks that the tests use.
//!
//! A test starts a [`Fixture`], injects faults, commits commands, and calls [`Fixture::finish`].
//! Peers are numbered from 0, and the numbers wrap around, so `leader + 1` is always another peer.
//! There are three ways to take a peer away:
//!
//! | fault | effect | undone by |
//! |---|---|---|
//! | `cut` | disconnects it, and checks such as `leader` ignore it | `join` |
//! | `split` | drops requests between the sides, but checks still see all peers | `heal` |
//! | `down` | kills it, and keeps its disk | `restart` |
//!
//! The names `one`, `start` and `wait` come from the course's Go tests. [`steps`] has shorthands
//! for their common uses.

mod steps;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use labrpc::LinkFaults;
use tester::{Cluster, ClusterOptions, Group};

pub use self::steps::{
    FAST_CLOCK, NORMAL_CLOCK, SLOW_CLOCK, delayed_requests, heartbeats, percent_chance, poll,
    slow_link, third_server,
};
use crate::servers::{Cmd, Peers};

/// The index of the first entry of a log.
pub const FIRST: u64 = 1;

/// The time within which there should be a leader. Heartbeats and elections are much faster.
pub const ELECTION_TIMEOUT: Duration = Duration::from_millis(1000);

/// A random number, used as a command.
pub fn random_command() -> Cmd {
    Cmd::Int(labrt::random_u64())
}

/// Milliseconds.
pub const fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

/// A cluster of Raft peers with the tests' service on each.
///
/// Dropping it does not clean up; tests end with [`Fixture::finish`].
#[derive(Clone)]
pub struct Fixture {
    /// The network, the disks and the servers' processes.
    pub cluster: Cluster,
    /// Each peer's Raft, and the commands that it has delivered.
    pub peers: Arc<Peers>,
    /// The number of peers, including those that are shut down.
    pub n: usize,
}

impl Fixture {
    /// A cluster of `n` peers, in which calls to unreachable peers take up to 7 s. Prints the first
    /// line of the test.
    pub fn new(title: &str, n: usize, reliable: bool) -> Fixture {
        Fixture::with_snapshots(title, n, reliable, false)
    }

    /// Like [`Fixture::new`]. The service takes snapshots if `snapshots` is set.
    pub fn with_snapshots(title: &str, n: usize, reliable: bool, snapshots: bool) -> Fixture {
        Fixture::with_options(title, ClusterOptions::new(n).reliable(reliable), n, snapshots)
    }

    /// Like [`Fixture::new`], with other options for a cluster of `n` peers.
    pub fn with_options(
        title: &str,
        options: ClusterOptions,
        n: usize,
        snapshots: bool,
    ) -> Fixture {
        Fixture::with_peers(title, options, Peers::new(n, snapshots))
    }

    /// Like [`Fixture::new`], with these peers.
    pub fn with_peers(title: &str, options: ClusterOptions, peers: Arc<Peers>) -> Fixture {
        let n = options.servers;
        let starter = Arc::clone(&peers);
        tester::describe_commands::<Cmd>();
        let cluster = Cluster::new(options, move |setup| starter.start(setup));
        cluster.set_long_delays(true);
        cluster.begin(title);
        Fixture { cluster, peers, n }
    }

    /// Checks for apply errors, checks the history, and shuts the cluster down. Call it at the end
    /// of every test.
    pub fn finish(&self) {
        self.peers.check_error();
        self.peers.history.report();
        self.cluster.end();
        self.cluster.cleanup();
        self.peers.check_error();
    }

    /// The cluster's only Raft group.
    pub fn group(&self) -> Group {
        self.cluster.group(0)
    }

    /// Cuts a peer off from all others.
    pub fn cut(&self, server: usize) {
        self.group().disconnect_all(server % self.n);
    }

    /// Connects a peer with all that are connected.
    pub fn join(&self, server: usize) {
        self.group().connect_one(server % self.n);
    }

    /// Partitions the network: new requests pass only between peers of the same side, and unlisted
    /// peers form one more side. Calls in flight still get their replies, and `is_connected` is
    /// unaffected. To heal the partition, pass a single side that contains all peers.
    pub fn split(&self, sides: &[&[usize]]) {
        let side_of = |server: usize| sides.iter().position(|side| side.contains(&server));
        for from in 0..self.n {
            for to in (0..self.n).filter(|&to| to != from) {
                self.set_requests(from, to, side_of(from) == side_of(to));
            }
        }
    }

    /// Makes `rounds` attempts at a scenario. An attempt returns `None` to give up, which is no
    /// failure: for example, another server than planned may win an election. Each attempt begins
    /// with all servers connected and an entry on all of them.
    pub fn attempts(&self, rounds: usize, round: impl Fn(&Fixture) -> Option<()>) {
        for _ in 0..rounds {
            self.commit_on_all();
            let _ = round(self);
            self.heal();
        }
        self.commit_on_all();
    }

    /// Makes `candidate` the leader of a new term, by speeding up its clock so that it times out
    /// first. The peers in `among` are split from the rest, and stay so. `None` if it does not lead
    /// soon.
    pub fn elect(&self, candidate: usize, among: &[usize]) -> Option<()> {
        let terms = (0..self.n).filter_map(|server| self.peers.state(server)).map(|(term, _)| term);
        let newest = terms.max().unwrap_or(0);

        self.split(&[among]);
        self.set_clock_rate(candidate, FAST_CLOCK);
        let elected = self.soon(|| self.leads_after(candidate, newest));
        self.set_clock_rate(candidate, NORMAL_CLOCK);
        elected
    }

    /// Waits for up to a second. `None` if `done` does not become true.
    pub fn soon(&self, done: impl Fn() -> bool) -> Option<()> {
        self.within_secs(1, done)
    }

    /// Sets whether requests of one peer reach another one. Answers always pass.
    pub fn set_requests(&self, from: usize, to: usize, pass: bool) {
        self.set_link(from, to, LinkFaults { cut_requests: !pass, ..LinkFaults::default() });
    }

    /// Sets the faults of one peer's calls to another one.
    pub fn set_link(&self, from: usize, to: usize, faults: LinkFaults) {
        self.group().set_link(from % self.n, to % self.n, faults);
    }

    /// Delivers the requests of one peer to another one, but drops the replies. The calls time out
    /// quickly, so that a limit on calls in flight blocks no request.
    pub fn lose_answers(&self, from: usize, to: usize) {
        let timeout = Some(ms(50));
        self.set_link(
            from,
            to,
            LinkFaults { cut_replies: true, patience: timeout, ..LinkFaults::default() },
        );
    }

    /// Sets the rate of a peer's clock, in percent of the true rate. Skips the test on threads.
    pub fn set_clock_rate(&self, server: usize, percent: u32) {
        self.group().set_clock_rate(server % self.n, percent);
    }

    /// The disk of a peer.
    pub fn disk(&self, server: usize) -> labrt::Persister {
        self.group().persister(server % self.n)
    }

    /// Shuts a peer down.
    pub fn down(&self, server: usize) {
        self.group().shutdown_server(server % self.n);
    }

    /// Restarts a peer, and connects it to all others (as the course does).
    pub fn restart(&self, server: usize) {
        self.group().start_server(server % self.n);
        self.group().connect_all();
    }

    /// Shuts all peers down and starts them again.
    pub fn restart_all(&self) {
        self.group().shutdown();
        self.group().start_servers();
    }

    /// Whether a peer is on the network. A partition by [`Fixture::split`] does not change this.
    pub fn is_connected(&self, server: usize) -> bool {
        self.group().is_connected(server % self.n)
    }

    /// Whether a peer is up, connected or not.
    pub fn is_up(&self, server: usize) -> bool {
        self.peers.raft(server % self.n).is_some()
    }

    /// Bytes of the largest saved Raft state.
    pub fn log_size(&self) -> usize {
        self.group().log_size()
    }

    /// Requests that have reached any of the peers.
    pub fn rpcs(&self) -> u64 {
        (0..self.n).map(|server| self.group().rpc_count(server)).sum()
    }

    /// Proposes a command at one peer. Returns index and term if that peer leads.
    pub fn start(&self, server: usize, command: &Cmd) -> Option<(u64, u64)> {
        let proposed = self.peers.propose(server % self.n, command)?;
        Some((proposed.index.get(), proposed.term.get()))
    }

    /// The leader of the newest term among the connected peers. Waits up to 5 s for an election.
    pub fn leader(&self) -> usize {
        for _ in 0..10 {
            labrt::sleep(ms(450 + labrt::random_range(0..100)));

            let mut leader_by_term = BTreeMap::new();
            for server in (0..self.n).filter(|&server| self.is_connected(server)) {
                let Some(term) = self.led_term(server) else { continue };
                if let Some(other) = leader_by_term.insert(term, server) {
                    tester::violation!("term {term} has two leaders: {other} and {server}");
                }
            }
            if let Some((_, leader)) = leader_by_term.pop_last() {
                return leader;
            }
        }
        panic!("expected one leader, got none: {}", self.group().situation());
    }

    /// The connected peer that claims to lead in the newest term. Does not wait.
    pub fn leader_now(&self) -> Option<usize> {
        let leads = |server: usize| match self.peers.state(server) {
            Some((term, true)) if self.is_connected(server) => Some((term, server)),
            _ => None,
        };
        (0..self.n).filter_map(leads).max().map(|(_, server)| server)
    }

    /// The term that all connected peers are in.
    pub fn term(&self) -> u64 {
        let mut term = None;
        for server in (0..self.n).filter(|&server| self.is_connected(server)) {
            if let Some((peer_term, _)) = self.peers.state(server) {
                let first = *term.get_or_insert(peer_term);
                assert_eq!(first, peer_term, "servers disagree on the term");
            }
        }
        term.expect("no server is connected")
    }

    /// No connected peer may believe that it is the leader.
    pub fn no_leader(&self) {
        for server in (0..self.n).filter(|&server| self.is_connected(server)) {
            if self.is_leader(server) {
                panic!(
                    "expected no leader among connected servers, but {server} claims to be leader"
                );
            }
        }
    }

    /// Nobody may have applied `index`.
    pub fn no_agreement(&self, index: u64) {
        let (count, _) = self.peers.committed(index);
        if count > 0 {
            tester::violation!(
                "{count} servers committed index {index}, though the test has let only {} commands \
                 reach a majority",
                index - 1
            );
        }
    }

    /// Whether any running peer is in a later term than `term`.
    fn has_moved_on(&self, term: u64) -> bool {
        (0..self.n)
            .any(|server| self.peers.state(server).is_some_and(|(peer_term, _)| peer_term > term))
    }

    /// Whether every running peer is in `term`.
    pub fn all_in_term(&self, term: u64) -> bool {
        (0..self.n)
            .all(|server| self.peers.state(server).is_none_or(|(peer_term, _)| peer_term == term))
    }

    /// Proposes `command`, waits until at least `expected` peers have applied it, and returns its
    /// index. With `retry`, proposes it again if a leader fails; the command may then be in the log
    /// several times.
    pub fn one(&self, command: &Cmd, expected: usize, retry: bool) -> u64 {
        let started_at = labrt::now();
        let mut server = 0;
        // The index and the term of each proposal that was accepted.
        let mut tried = Vec::new();
        while started_at.elapsed() < Duration::from_secs(10) {
            let Some((index, term)) = self.propose_in_turn(&mut server, command) else {
                labrt::sleep(ms(50));
                continue;
            };
            tried.push((index, term));

            // The peer may be a deposed leader, so another command may be applied at this index.
            let proposed_at = labrt::now();
            while proposed_at.elapsed() < Duration::from_secs(2) {
                let (count, applied) = self.peers.committed(index);
                if count > 0 && count >= expected && applied.as_ref() == Some(command) {
                    return index;
                }
                labrt::sleep(ms(20));
            }
            assert!(
                retry,
                "no agreement: {expected} servers have not applied index {index} within 2 s; {}",
                self.why_not_applied(command, &tried)
            );
        }

        let cause = self.why_not_applied(command, &tried);
        panic!("no agreement of {expected} servers within 10 s: {cause}");
    }

    /// Offers `command` to each connected peer after `server`, and leaves `server` at the last one
    /// tried. Returns the index and the term from the first peer that accepts it.
    fn propose_in_turn(&self, server: &mut usize, command: &Cmd) -> Option<(u64, u64)> {
        for _ in 0..self.n {
            *server = (*server + 1) % self.n;
            if self.is_connected(*server)
                && let Some(accepted) = self.start(*server, command)
            {
                return Some(accepted);
            }
        }
        None
    }

    /// Waits until at least `n` peers have applied `index`, and returns the command. `None` if a
    /// peer enters a later term than `start_term`.
    pub fn wait(&self, index: u64, n: usize, start_term: Option<u64>) -> Option<Cmd> {
        // Poll with exponential backoff, for about half a minute in all.
        let mut pause = ms(10);
        for _ in 0..30 {
            let (count, _) = self.peers.committed(index);
            if count >= n {
                break;
            }
            labrt::sleep(pause);
            if pause < Duration::from_secs(1) {
                pause *= 2;
            }
            if let Some(term) = start_term
                && self.has_moved_on(term)
            {
                return None;
            }
        }

        let (count, command) = self.peers.committed(index);
        assert!(
            count >= n,
            "only {count} servers have applied index {index}, not {n}: {}",
            self.progress(index, command.as_ref().map(Cmd::encode).as_deref())
        );
        command
    }
}
