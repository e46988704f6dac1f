//! The elections that a script can order.
//!
//! The [`Stage`] keeps resetting all election timers, so a server becomes a candidate only through
//! these methods. The script does not choose the winner: the servers vote as their code says, and
//! the result becomes a *step*, which is one sentence of the scene's story.

use tester::ServerName;

use crate::stage::{LATENCY, SETTLING, STEP_PAUSE, Stage, ms};

impl Stage {
    /// Waits after an election, so that the next call falls between two heartbeats. Otherwise one
    /// of them would repeat its entry, and the page would show twice as many arrows.
    pub fn pass_heartbeat(&self) {
        labrt::sleep(STEP_PAUSE);
    }

    /// The usual opening: S0 leads term 1.
    pub fn make_s0_leader(&self) {
        self.campaign(0);
        self.say(0, "S0 is the leader of term 1");
        self.pass_heartbeat();
    }

    /// Starts an election in a task of the server, so that its crash ends the election's tasks.
    pub fn time_out(&self, server: usize) {
        let ServerName { group, index, .. } = self.address(server);
        let raft = self.raft(server);
        let node = self.cluster.group(group).node(index);
        node.enter(|| labrt::spawn(move || raft.time_out())).join().expect("it does not block");
    }

    /// Lets a server time out, and waits one round trip for the votes. Returns whether it has won.
    pub fn campaign(&self, candidate: usize) -> bool {
        self.time_out(candidate);
        self.wait_until(2 * LATENCY + ms(1), || self.leads(candidate))
    }

    /// Like [`campaign`](Stage::campaign), but adds a step with the result and the voters.
    pub fn elect(&self, candidate: usize) -> bool {
        let has_won = self.campaign(candidate);
        let term = self.raft(candidate).state().term;

        let mut voters = self.running();
        voters.retain(|&voter| {
            let raft = self.raft(voter);
            voter != candidate && raft.state().term == term && raft.voted_for() == Some(candidate)
        });

        let votes = if voters.len() > 1 { "votes" } else { "vote" };
        let name = self.name(candidate);
        let term = term.get();
        let voters = self.names(&voters);
        let result = if has_won { "wins" } else { "loses" };
        self.say(candidate, format!("{name} {result} term {term}, with the {votes} of {voters}"));
        has_won
    }

    /// Lets `first` time out, and then `second` if `first` has lost. Returns the new leader.
    pub fn elect_either(&self, first: usize, second: usize) -> usize {
        if self.elect(first) {
            return first;
        }
        self.elect(second);
        second
    }

    /// Gives a leader that was cut off the time to learn of a later term and step down.
    pub fn wait_until_deposed(&self, leader: usize) {
        self.wait_until(SETTLING, || !self.leads(leader));
    }
}
