//! The faults that a test can inject into the network, the servers and their clocks.
//!
//! There are three ways to take a server away:
//!
//! | fault | effect | undone by |
//! |---|---|---|
//! | `disconnect` | takes it off the network, and checks such as `leader` ignore it | `reconnect` |
//! | `partition` | drops requests between the sides, but checks still see all servers | `heal` |
//! | `shut_down` | kills it, and keeps its disk | `restart` |
//!
//! A *link* carries the calls of one server to another, together with their replies. Calls in the
//! opposite direction use another link. Each change of a link replaces all its earlier faults.

use std::time::Duration;

use labrpc::LinkFaults;

use super::{Fixture, ms, secs, wait_up_to};

/// The rate of a correct clock. All rates are in percent of true time.
pub const NORMAL_CLOCK: u32 = 100;

/// A server with this clock rate usually times out first, and so wins the next election.
pub const FAST_CLOCK: u32 = 250;

/// A server with this clock rate sits out a short outage without starting an election.
pub const SLOW_CLOCK: u32 = 20;

/// A link on which messages take `latency` longer.
pub fn slow_link(latency: Duration) -> LinkFaults {
    LinkFaults { latency, ..LinkFaults::default() }
}

/// A link that holds every request back for `delay`.
pub fn delayed_requests(delay: Duration) -> LinkFaults {
    LinkFaults { long_delay: 1.0, held_up: delay..=delay, ..LinkFaults::default() }
}

// Whole servers.
impl Fixture {
    /// Cuts a peer off from all others.
    pub fn disconnect(&self, server: usize) {
        self.group().disconnect_all(server % self.n);
    }

    /// Connects a peer with all that are connected.
    pub fn reconnect(&self, server: usize) {
        self.group().connect_one(server % self.n);
    }

    /// Whether a peer is on the network. [`Fixture::partition`] does not change this.
    pub fn is_connected(&self, server: usize) -> bool {
        self.group().is_connected(server % self.n)
    }

    /// Shuts a peer down.
    pub fn shut_down(&self, server: usize) {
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

    /// Whether a peer is up, connected or not.
    pub fn is_up(&self, server: usize) -> bool {
        self.peers.raft(server % self.n).is_some()
    }
}

// The network and its links.
impl Fixture {
    /// Partitions the network: new requests pass only between peers of the same side, and unlisted
    /// peers form one more side. Calls in flight still get their replies, and `is_connected` is
    /// unaffected.
    pub fn partition(&self, sides: &[&[usize]]) {
        let side_of = |server: usize| sides.iter().position(|side| side.contains(&server));
        for from in 0..self.n {
            for to in (0..self.n).filter(|&to| to != from) {
                self.set_requests_allowed(from, to, side_of(from) == side_of(to));
            }
        }
    }

    /// Puts every server into a partition of its own.
    pub fn isolate_all(&self) {
        let all: Vec<usize> = (0..self.n).collect();
        let sides: Vec<&[usize]> = all.chunks(1).collect();
        self.partition(&sides);
    }

    /// Removes all partitions and link faults. It does not undo [`Fixture::disconnect`].
    pub fn heal(&self) {
        let all: Vec<usize> = (0..self.n).collect();
        self.partition(&[&all]);
    }

    /// Lets `from` call `to` and get its replies. Calls in the other direction are unaffected.
    pub fn allow_requests(&self, from: usize, to: usize) {
        self.set_requests_allowed(from, to, true);
    }

    /// Drops new requests of `from` to `to`. Calls in the other direction are unaffected.
    pub fn block_requests(&self, from: usize, to: usize) {
        self.set_requests_allowed(from, to, false);
    }

    /// Sets whether requests of one peer reach another one. Answers always pass.
    pub fn set_requests_allowed(&self, from: usize, to: usize, pass: bool) {
        self.set_link(from, to, LinkFaults { cut_requests: !pass, ..LinkFaults::default() });
    }

    /// Delivers the requests of one peer to another one, but drops the replies. The calls time out
    /// quickly, so that a limit on calls in flight blocks no request.
    pub fn drop_replies(&self, from: usize, to: usize) {
        let timeout = Some(ms(50));
        self.set_link(
            from,
            to,
            LinkFaults { cut_replies: true, patience: timeout, ..LinkFaults::default() },
        );
    }

    /// Sets the faults of one peer's calls to another one.
    pub fn set_link(&self, from: usize, to: usize, faults: LinkFaults) {
        self.group().set_link(from % self.n, to % self.n, faults);
    }

    /// Makes every message on the network take exactly `latency`.
    pub fn set_latency(&self, latency: Duration) {
        self.cluster.network().set_latency(latency..=latency);
    }

    /// Makes calls to unreachable peers fail within 100 ms instead of 7 s. Otherwise a Raft that
    /// limits its calls in flight might send nothing for seconds after a link is restored.
    pub fn fail_lost_calls_quickly(&self) {
        self.cluster.set_long_delays(false);
    }
}

// Clocks, with which a test decides who starts the next election.
impl Fixture {
    /// Sets the rate of a peer's clock, in percent of the true rate. Skips the test on threads.
    pub fn set_clock_rate(&self, server: usize, percent: u32) {
        self.group().set_clock_rate(server % self.n, percent);
    }

    /// Lets all clocks run at the normal rate again.
    pub fn reset_clocks(&self) {
        for server in 0..self.n {
            self.set_clock_rate(server, NORMAL_CLOCK);
        }
    }

    /// Slows a server's clock to a tenth, so that it starts no election for several seconds.
    pub fn delay_elections(&self, server: usize) {
        self.set_clock_rate(server, NORMAL_CLOCK / 10);
        labrt::sleep(ms(700)); // until sleeps that began at the normal rate have ended
    }

    /// Makes `candidate` the leader of a new term, by speeding up its clock so that it times out
    /// first. The peers in `among` are split from the rest, and stay so. `None` if it does not lead
    /// soon.
    pub fn elect(&self, candidate: usize, among: &[usize]) -> Option<()> {
        let terms = (0..self.n).filter_map(|server| self.term_if_up(server));
        let newest = terms.max().unwrap_or(0);

        self.partition(&[among]);
        self.set_clock_rate(candidate, FAST_CLOCK);
        let elected = wait_up_to(secs(1), || self.leads_after(candidate, newest));
        self.set_clock_rate(candidate, NORMAL_CLOCK);
        elected
    }
}
