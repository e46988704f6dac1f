//! The steps that scenarios are made of: starting a cluster, committing commands, changing links
//! and clocks, and waiting for a condition.
//!
//! They are built on the course's helpers in the parent module. Servers are numbered from 0. A step
//! that may not go as planned returns an `Option`, so that an attempt can give up with `?`.

use std::time::Duration;

use labrpc::LinkFaults;
use raft::Tuning;
use tester::ClusterOptions;

use super::{Fixture, ms, random_command};
use crate::servers::{Cmd, SNAPSHOT_INTERVAL};

/// The rate of a correct clock. All rates are in percent of true time.
pub const NORMAL_CLOCK: u32 = 100;
/// A server with this clock rate usually times out first, and so wins the next election.
pub const FAST_CLOCK: u32 = 250;
/// A server with this clock rate sits out a short outage without starting an election.
pub const SLOW_CLOCK: u32 = 20;

/// The time in which a leader sends `count` heartbeats, at ten a second.
pub const fn heartbeats(count: u64) -> Duration {
    ms(100 * count)
}

/// Returns `true` with this probability. The seed decides, in thousandths as in the course's tests.
pub fn percent_chance(percent: i32) -> bool {
    labrt::random_range(0..1000) < 10 * percent
}

/// The remaining server in a cluster of three.
pub fn third_server(first: usize, second: usize) -> usize {
    3 - first - second
}

/// A link on which messages take `latency` longer.
pub fn slow_link(latency: Duration) -> LinkFaults {
    LinkFaults { latency, ..LinkFaults::default() }
}

/// A link that holds every request back for `delay`.
pub fn delayed_requests(delay: Duration) -> LinkFaults {
    LinkFaults { long_delay: 1.0, held_up: delay..=delay, ..LinkFaults::default() }
}

/// Checks `condition` after each `interval`, until the intervals add up to `timeout`. Returns
/// whether it became true.
pub fn poll(interval: Duration, timeout: Duration, condition: impl Fn() -> bool) -> bool {
    for _ in 0..timeout.as_micros() / interval.as_micros() {
        labrt::sleep(interval);
        if condition() {
            return true;
        }
    }
    false
}

// Starting a cluster.
impl Fixture {
    /// Starts servers on a network that loses nothing.
    pub fn reliable(title: &str, servers: usize) -> Fixture {
        Fixture::new(title, servers, true)
    }

    /// Starts servers on a network that delays and drops messages.
    pub fn unreliable(title: &str, servers: usize) -> Fixture {
        Fixture::new(title, servers, false)
    }

    /// Like [`Fixture::reliable`], with services that take snapshots.
    pub fn reliable_with_snapshots(title: &str, servers: usize) -> Fixture {
        Fixture::with_snapshots(title, servers, true, true)
    }

    /// Like [`Fixture::unreliable`], with services that take snapshots.
    pub fn unreliable_with_snapshots(title: &str, servers: usize) -> Fixture {
        Fixture::with_snapshots(title, servers, false, true)
    }

    /// Starts servers that use no extensions of the paper, such as pre-vote.
    pub fn with_paper_rules(title: &str, servers: usize) -> Fixture {
        let options = ClusterOptions::new(servers).tuning(Tuning::paper());
        Fixture::with_options(title, options, servers, false)
    }
}

// Proposing and committing commands.
impl Fixture {
    /// Commits `command`, waits until `min_servers` have applied it, and returns its index. If a
    /// leader fails, the command is proposed again, so it may end up in the log several times.
    pub fn commit(&self, command: &Cmd, min_servers: usize) -> u64 {
        self.one(command, min_servers, true)
    }

    /// Like [`Fixture::commit`], but the first leader that accepts the command must commit it.
    pub fn commit_without_retry(&self, command: &Cmd, min_servers: usize) -> u64 {
        self.one(command, min_servers, false)
    }

    /// Commits a random command, and returns its index once all servers have applied it.
    pub fn commit_on_all(&self) -> u64 {
        self.commit(&random_command(), self.n)
    }

    /// Commits a random command, and returns its index once a majority has applied it.
    pub fn commit_on_majority(&self) -> u64 {
        self.commit(&random_command(), self.n / 2 + 1)
    }

    /// Commits commands on a majority until one of them causes a snapshot, and returns its index.
    pub fn commit_until_snapshot(&self) -> u64 {
        loop {
            let index = self.commit_on_majority();
            if (index + 1).is_multiple_of(SNAPSHOT_INTERVAL) {
                return index;
            }
        }
    }

    /// Commits commands on all servers until `remaining` further ones will cause a snapshot.
    pub fn approach_snapshot(&self, remaining: u64) {
        // A command that is proposed twice can skip the wanted index, so allow several intervals.
        for _ in 0..10 * SNAPSHOT_INTERVAL {
            let index = self.commit_on_all();
            if (index + remaining + 1).is_multiple_of(SNAPSHOT_INTERVAL) {
                return;
            }
        }
    }

    /// Proposes `count` random commands at a server, without waiting for them to commit. Returns
    /// the highest index that it has given to one, or `None` if it has rejected them all.
    pub fn propose_many(&self, server: usize, count: u64) -> Option<u64> {
        let mut last_index = None;
        for _ in 0..count {
            if let Some((index, _)) = self.start(server, &random_command()) {
                last_index = last_index.max(Some(index));
            }
        }
        last_index
    }

    /// Like [`Fixture::propose_many`], but returns `None` at the first rejection.
    pub fn try_propose_many(&self, server: usize, count: u64) -> Option<()> {
        for _ in 0..count {
            self.start(server, &random_command())?;
        }
        Some(())
    }
}

// Changing links and clocks.
impl Fixture {
    /// Removes all partitions and link faults. It does not undo [`Fixture::cut`].
    pub fn heal(&self) {
        let all: Vec<usize> = (0..self.n).collect();
        self.split(&[&all]);
    }

    /// Puts every server into a partition of its own.
    pub fn isolate_all(&self) {
        let all: Vec<usize> = (0..self.n).collect();
        let sides: Vec<&[usize]> = all.chunks(1).collect();
        self.split(&sides);
    }

    /// Lets `from` call `to` and get its replies. Calls in the other direction are unaffected.
    pub fn allow_requests(&self, from: usize, to: usize) {
        self.set_requests(from, to, true);
    }

    /// Drops new requests of `from` to `to`. Calls in the other direction are unaffected.
    pub fn block_requests(&self, from: usize, to: usize) {
        self.set_requests(from, to, false);
    }

    /// Slows a server's clock to a tenth, so that it starts no election for several seconds.
    pub fn delay_elections(&self, server: usize) {
        self.set_clock_rate(server, NORMAL_CLOCK / 10);
        labrt::sleep(ms(700)); // until sleeps that began at the normal rate have ended
    }

    /// Lets all clocks run at the normal rate again.
    pub fn reset_clocks(&self) {
        for server in 0..self.n {
            self.set_clock_rate(server, NORMAL_CLOCK);
        }
    }
}

// Observing the servers.
impl Fixture {
    /// The `N` servers that follow `server`, wrapping around after the last one.
    pub fn others<const N: usize>(&self, server: usize) -> [usize; N] {
        std::array::from_fn(|offset| (server + 1 + offset) % self.n)
    }

    /// Whether a server is running and believes that it leads.
    pub fn is_leader(&self, server: usize) -> bool {
        self.led_term(server).is_some()
    }

    /// Whether a server believes that it leads a later term than `term`.
    pub fn leads_after(&self, server: usize, term: u64) -> bool {
        self.led_term(server).is_some_and(|led_term| led_term > term)
    }

    /// The term that a server believes it leads, if any.
    pub fn led_term(&self, server: usize) -> Option<u64> {
        let (term, is_leader) = self.peers.state(server % self.n)?;
        is_leader.then_some(term)
    }

    /// A server's current term, or 0 if it is shut down.
    pub fn term_of(&self, server: usize) -> u64 {
        self.peers.state(server % self.n).map_or(0, |(term, _)| term)
    }

    /// The number of servers that have applied the entry at `index`.
    pub fn count_applied(&self, index: u64) -> usize {
        let (count, _command) = self.peers.committed(index);
        count
    }

    /// Waits up to `seconds` for `condition`. Returns `None` if it does not become true.
    pub fn within_secs(&self, seconds: u64, condition: impl Fn() -> bool) -> Option<()> {
        poll(ms(5), Duration::from_secs(seconds), condition).then_some(())
    }
}
