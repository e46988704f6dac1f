//! The failure reports for the tests of `propose` and `ApplyMsg` in `interface_3b.rs`.
//!
//! A test decides that a rule is broken, and passes in what it has seen. Reporting it fails the
//! test with a [`Finding`]: the rule, a line of facts, and the timed events that led there. The
//! texts write S1 for server 1 and T2 for term 2, and times count from the start of the run.

use std::time::Duration;

use raft::{ProposeError, Proposed, Role};
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;

use crate::extra::evidence::ServerEvidence;
use crate::harness::{FIRST_INDEX, Fixture};

/// A follower has delivered the first entry with another term than `propose` returned.
pub(super) struct WrongTerm {
    pub leader: usize,
    pub follower: usize,
    /// The term that `propose` returned.
    pub proposed_term: u64,
    /// The term in the follower's `ApplyMsg`.
    pub delivered_term: u64,
    /// The follower's own term at the end.
    pub current_term: u64,
    pub proposed_at: Duration,
    /// When the follower was reconnected, and the leader cut off.
    pub joined_at: Duration,
}

impl WrongTerm {
    pub fn finding(self, fixture: &Fixture) -> Finding {
        let Self { leader, follower, proposed_term, delivered_term, current_term, .. } = self;
        let observed = format!(
            "S{follower} delivers entry 1 with T{delivered_term}, but `propose` gave \
             T{proposed_term}"
        );

        Finding::new("an `ApplyMsg` has the term of its entry", observed)
            .not_safety()
            .servers([follower, leader])
            .event(
                self.proposed_at,
                leader,
                format!("S{leader} appends entry 1 in T{proposed_term}"),
            )
            .event(
                self.joined_at,
                follower,
                format!("S{follower} returns, and S{leader} is cut off"),
            )
            .event(
                fixture.peers.delivered_at(follower, FIRST_INDEX),
                follower,
                format!("S{follower} delivers entry 1"),
            )
            .event(run_time(), follower, format!("S{follower} is in T{current_term}"))
    }
}

/// `propose` has returned something other than `ShutDown` at a killed server.
pub(super) struct ProposalAfterKill {
    pub server: usize,
    /// The role that the server had at `seen_at`, just before the kill.
    pub role: Role,
    pub result: Result<Proposed, ProposeError>,
    pub seen_at: Duration,
    pub killed_at: Duration,
}

impl ProposalAfterKill {
    pub fn report(self) {
        let Self { server, role, result, .. } = self;
        let observed = format!("S{server} has been killed, and `propose` returns {result:?}");

        let finding = Finding::new("`propose` returns `ShutDown` after `kill`", observed)
            .not_safety()
            .servers([server])
            .event(self.seen_at, server, format!("S{server} is a {role:?}"))
            .event(self.killed_at, server, "`kill` has returned")
            .event(run_time(), server, format!("`propose` returns {result:?}"));
        Findings::of_run().fail(finding);
    }
}

/// Fails the test because `propose` has returned something other than `NotLeader` at a follower.
pub(super) fn report_wrong_rejection(
    follower: usize,
    role: Role,
    result: Result<Proposed, ProposeError>,
    called_at: Duration,
) {
    let observed = format!("S{follower} is a {role:?}, and `propose` returns {result:?}");

    let mut finding = Finding::new("`propose` returns `NotLeader` unless it leads", observed)
        .servers([follower])
        .event(called_at, follower, format!("S{follower} is a {role:?}"))
        .event(called_at, follower, "`propose` is called")
        .event(run_time(), follower, format!("`propose` returns {result:?}"));
    // A follower that accepts a command acts as a leader, whereas a wrong error promises nothing.
    if result.is_err() {
        finding = finding.not_safety();
    }
    Findings::of_run().fail(finding);
}
