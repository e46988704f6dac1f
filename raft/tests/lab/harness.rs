//! The course's test fixture: a cluster of Raft peers, and the checks that the tests use.

use std::sync::Arc;
use std::time::Duration;

use labrpc::LinkFaults;
use tester::{Cluster, ClusterOptions, Group};

use crate::servers::{Cmd, Peers};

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
    pub cluster: Cluster,
    pub peers: Arc<Peers>,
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

    pub fn group(&self) -> Group {
        self.cluster.group(0)
    }

    /// Cuts a peer off from all others.
    pub fn cut(&self, i: usize) {
        self.group().disconnect_all(i % self.n);
    }

    /// Connects a peer with all that are connected.
    pub fn join(&self, i: usize) {
        self.group().connect_one(i % self.n);
    }

    /// Partitions the network: new requests pass only between peers of the same side, and unlisted
    /// peers form one more side. Calls in flight still get their replies, and `is_connected` is
    /// unaffected. To heal the partition, pass a single side that contains all peers.
    pub fn split(&self, sides: &[&[usize]]) {
        let side_of = |i: usize| sides.iter().position(|side| side.contains(&i));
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
            self.one(&random_command(), self.n, true);
            let _ = round(self);
            let all: Vec<usize> = (0..self.n).collect();
            self.split(&[&all]);
        }
        self.one(&random_command(), self.n, true);
    }

    /// Makes `who` the leader of a new term, by speeding up its clock so that it times out first.
    /// The peers in `among` are split from the rest, and stay so. `None` if it does not lead soon.
    pub fn elect(&self, who: usize, among: &[usize]) -> Option<()> {
        let terms = (0..self.n).filter_map(|i| self.peers.state(i)).map(|(term, _)| term);
        let newest = terms.max().unwrap_or(0);
        self.split(&[among]);
        self.set_clock_rate(who, 250);
        let state = || self.peers.state(who);
        let elected = self.soon(|| state().is_some_and(|(term, leads)| leads && term > newest));
        self.set_clock_rate(who, 100);
        elected
    }

    /// Waits for up to a second. `None` if `done` does not become true.
    pub fn soon(&self, done: impl Fn() -> bool) -> Option<()> {
        let done = (0..200).any(|_| {
            labrt::sleep(ms(5));
            done()
        });
        done.then_some(())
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
    pub fn set_clock_rate(&self, i: usize, percent: u32) {
        self.group().set_clock_rate(i % self.n, percent);
    }

    /// The disk of a peer.
    pub fn disk(&self, i: usize) -> labrt::Persister {
        self.group().persister(i % self.n)
    }

    /// Shuts a peer down.
    pub fn down(&self, i: usize) {
        self.group().shutdown_server(i % self.n);
    }

    /// Restarts a peer, and connects it to all others (as the course does).
    pub fn restart(&self, i: usize) {
        self.group().start_server(i % self.n);
        self.group().connect_all();
    }

    /// Shuts all peers down and starts them again.
    pub fn restart_all(&self) {
        self.group().shutdown();
        self.group().start_servers();
    }

    pub fn is_connected(&self, i: usize) -> bool {
        self.group().is_connected(i % self.n)
    }

    /// Whether a peer is up, connected or not.
    pub fn is_up(&self, i: usize) -> bool {
        self.peers.raft(i % self.n).is_some()
    }

    /// Bytes of the largest saved Raft state.
    pub fn log_size(&self) -> usize {
        self.group().log_size()
    }

    /// Requests that have reached any of the peers.
    pub fn rpcs(&self) -> u64 {
        (0..self.n).map(|i| self.group().rpc_count(i)).sum()
    }

    /// Proposes a command at one peer. Returns index and term if that peer leads.
    pub fn start(&self, i: usize, command: &Cmd) -> Option<(u64, u64)> {
        let proposed = self.peers.propose(i % self.n, command)?;
        Some((proposed.index.get(), proposed.term.get()))
    }

    /// The leader of the newest term among the connected peers. Waits up to 5 s for an election.
    pub fn leader(&self) -> usize {
        for _ in 0..10 {
            labrt::sleep(ms(450 + labrt::random_range(0..100)));
            let mut newest: Option<(u64, usize)> = None;
            let mut leaders: Vec<(u64, usize)> = Vec::new();
            for i in (0..self.n).filter(|&i| self.is_connected(i)) {
                if let Some((term, true)) = self.peers.state(i) {
                    if let Some((_, other)) = leaders.iter().find(|(other, _)| *other == term) {
                        tester::violation!("term {term} has two leaders: {other} and {i}");
                    }
                    leaders.push((term, i));
                    newest = newest.max(Some((term, i)));
                }
            }
            if let Some((_, leader)) = newest {
                return leader;
            }
        }
        panic!("expected one leader, got none: {}", self.group().situation());
    }

    /// The connected peer that claims to lead in the newest term. Does not wait.
    pub fn leader_now(&self) -> Option<usize> {
        let leads = |i: usize| match self.peers.state(i) {
            Some((term, true)) if self.is_connected(i) => Some((term, i)),
            _ => None,
        };
        (0..self.n).filter_map(leads).max().map(|(_, i)| i)
    }

    /// The term that all connected peers are in.
    pub fn term(&self) -> u64 {
        let mut term = None;
        for i in (0..self.n).filter(|&i| self.is_connected(i)) {
            if let Some((theirs, _)) = self.peers.state(i) {
                let first = *term.get_or_insert(theirs);
                assert_eq!(first, theirs, "servers disagree on the term");
            }
        }
        term.expect("no server is connected")
    }

    /// No connected peer may believe that it is the leader.
    pub fn no_leader(&self) {
        for i in (0..self.n).filter(|&i| self.is_connected(i)) {
            if let Some((_, true)) = self.peers.state(i) {
                panic!("expected no leader among connected servers, but {i} claims to be leader");
            }
        }
    }

    /// Nobody may have applied `index`.
    pub fn no_agreement(&self, index: u64) {
        let (count, _) = self.peers.committed(index);
        if count > 0 {
            tester::violation!(
                "{count} servers committed index {index}, though the test has let only {} \
                 commands reach a majority",
                index - 1
            );
        }
    }

    /// Whether any running peer is in a later term than `term`.
    fn has_moved_on(&self, term: u64) -> bool {
        (0..self.n).any(|i| self.peers.state(i).is_some_and(|(theirs, _)| theirs > term))
    }

    /// Whether every running peer is in `term`.
    pub fn all_in_term(&self, term: u64) -> bool {
        (0..self.n).all(|i| self.peers.state(i).is_none_or(|(theirs, _)| theirs == term))
    }

    /// Proposes `command`, waits until at least `expected` peers have applied it, and returns its
    /// index. With `retry`, proposes it again if a leader fails; the command may then be in the log
    /// several times.
    pub fn one(&self, command: &Cmd, expected: usize, retry: bool) -> u64 {
        let started = labrt::now();
        let mut starts = 0;
        // The index and the term of each proposal that was accepted.
        let mut tried = Vec::new();
        while started.elapsed() < Duration::from_secs(10) {
            let accepted = (0..self.n).find_map(|_| {
                starts = (starts + 1) % self.n;
                self.is_connected(starts).then(|| self.start(starts, command))?
            });
            let Some((index, _)) = accepted else {
                labrt::sleep(ms(50));
                continue;
            };
            tried.extend(accepted);
            let proposed = labrt::now();
            while proposed.elapsed() < Duration::from_secs(2) {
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

    /// Waits until at least `n` peers have applied `index`, and returns the command. `None` if a
    /// peer enters a later term than `start_term`.
    pub fn wait(&self, index: u64, n: usize, start_term: Option<u64>) -> Option<Cmd> {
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

/// The index of the first command ever.
pub const FIRST: u64 = 1;
