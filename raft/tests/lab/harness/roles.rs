//! Questions and checks about the peers' roles and terms.
//!
//! A peer's role is only its own belief. A leader that is cut off may claim to lead long after the
//! others have replaced it, so several peers can lead at once, but never in the same term.

use std::collections::BTreeMap;
use std::time::Duration;

use raft::{Role, Status};
use tester::safety::Findings;
use tester::timeline::run_time;

use super::{Fixture, ms};

// The cluster as a whole.
impl Fixture {
    /// The leader of the newest term among the connected peers. Waits up to 5 s for an election,
    /// and fails the test if there is still no leader.
    pub fn leader(&self) -> usize {
        // Like the course's tests, look ten times, about half a second apart.
        for _ in 0..10 {
            labrt::sleep(ms(450 + labrt::random_range(0..100)));

            let mut leader_by_term = BTreeMap::new();
            for server in (0..self.n).filter(|&server| self.is_connected(server)) {
                let Some(term) = self.led_term(server) else { continue };
                if let Some(other) = leader_by_term.insert(term, server) {
                    tester::safety::violation!("term {term} has two leaders: {other} and {server}");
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

    /// No connected peer may believe that it is the leader.
    pub fn no_leader(&self) {
        self.check_nobody_leads(run_time());
    }

    /// Waits for `time`, and then checks like [`Fixture::no_leader`]. The connected peers must be
    /// too few for a majority.
    pub fn no_leader_after(&self, time: Duration) {
        let without_majority_since = run_time();
        labrt::sleep(time);
        self.check_nobody_leads(without_majority_since);
    }

    fn check_nobody_leads(&self, without_majority_since: Duration) {
        for server in (0..self.n).filter(|&server| self.is_connected(server)) {
            let Some(term) = self.led_term(server) else { continue };
            self.mark_if_elected_since(without_majority_since, server, term);
            panic!("expected no leader among connected servers, but {server} claims to be leader");
        }
    }

    /// Call this before failing a test because `server` leads `term`, although no majority could
    /// vote for it after the time `since`. That violates safety only if the election began later,
    /// because the server may also be slow to count earlier votes, or to step down.
    pub fn mark_if_elected_since(&self, since: Duration, server: usize, term: u64) {
        /// A new role is seen within this time.
        const DELAY: Duration = ms(100);

        let took_role_at = |role| self.group().took_role_at(server, term, role);
        let began_at = took_role_at(Role::Candidate).or_else(|| took_role_at(Role::Leader));
        if began_at.is_some_and(|began_at| began_at > since + DELAY) {
            Findings::of_run().breaks_safety();
        }
    }

    /// The term that all connected peers are in.
    pub fn term(&self) -> u64 {
        let mut term = None;
        for server in (0..self.n).filter(|&server| self.is_connected(server)) {
            if let Some(peer_term) = self.term_if_up(server) {
                let first = *term.get_or_insert(peer_term);
                assert_eq!(first, peer_term, "servers disagree on the term");
            }
        }
        term.expect("no server is connected")
    }

    /// Whether every running peer is in `term`.
    pub fn all_in_term(&self, term: u64) -> bool {
        (0..self.n).all(|server| self.term_if_up(server).is_none_or(|peer_term| peer_term == term))
    }

    /// Whether any running peer is in a later term than `term`.
    pub fn any_in_later_term(&self, term: u64) -> bool {
        (0..self.n).any(|server| self.term_if_up(server).is_some_and(|peer_term| peer_term > term))
    }

    /// Checks that the connected peers have a leader, or elect one within 5 s.
    pub fn expect_leader(&self) {
        self.leader();
    }
}

// A single server.
impl Fixture {
    /// The term and the role of a server that is not shut down.
    pub fn status(&self, server: usize) -> Status {
        self.peers.raft(server).expect("the server is not shut down").state()
    }

    /// A server's current term, or 0 if it is shut down.
    pub fn term_of(&self, server: usize) -> u64 {
        self.term_if_up(server).unwrap_or(0)
    }

    /// A server's current term, or `None` if it is shut down.
    pub fn term_if_up(&self, server: usize) -> Option<u64> {
        let (term, _is_leader) = self.peers.state(server % self.n)?;
        Some(term)
    }

    /// Whether a server is running and believes that it leads.
    pub fn is_leader(&self, server: usize) -> bool {
        self.led_term(server).is_some()
    }

    /// The term that a server believes it leads, if any.
    pub fn led_term(&self, server: usize) -> Option<u64> {
        let (term, is_leader) = self.peers.state(server % self.n)?;
        is_leader.then_some(term)
    }

    /// Whether a server believes that it leads a later term than `term`.
    pub fn leads_after(&self, server: usize, term: u64) -> bool {
        self.led_term(server).is_some_and(|led_term| led_term > term)
    }
}
