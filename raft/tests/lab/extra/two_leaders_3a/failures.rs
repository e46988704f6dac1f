//! The failure reports for the tests of leaders that get each other's heartbeats in
//! `two_leaders_3a.rs`.
//!
//! A test decides that a rule is broken, and passes in what it has seen. Reporting it fails the
//! test with a [`Finding`]: the rule, a line of facts, and the timed events that led there. The
//! texts write S1 for server 1 and T2 for term 2, and times count from the start of the run.

use std::time::Duration;

use raft::Role;
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;

use crate::extra::evidence::{ServerEvidence, took_role_at};
use crate::harness::Fixture;

/// A leader has stepped down within its own `term`, after heartbeats of an earlier one.
pub(super) struct NeedlessStepDown {
    pub old_leader: usize,
    pub new_leader: usize,
    pub term: u64,
    pub elected_at: Duration,
    /// When the test let the old leader's heartbeats through.
    pub connected_at: Duration,
}

impl NeedlessStepDown {
    pub fn report(self, fixture: &Fixture) {
        let Self { old_leader, new_leader, term, .. } = self;
        let earlier_term = fixture.status(old_leader).term.get();
        let observed = format!(
            "S{new_leader} has stepped down as leader of T{term}, and is still in that term, after \
             the test let S{old_leader}, which is in T{earlier_term}, reach it"
        );
        let deposed_at = took_role_at(fixture, new_leader, term, Role::Follower);

        let rule = "only a later term deposes a leader, not a request from a lower term";
        let finding = Finding::new(rule, observed)
            .not_safety()
            .servers([new_leader, old_leader])
            .event(self.elected_at, new_leader, format!("S{new_leader} leads T{term}"))
            .event(
                self.connected_at,
                old_leader,
                format!("S{old_leader} can reach S{new_leader} again"),
            )
            .event(deposed_at, new_leader, format!("S{new_leader} is a follower in T{term}"));
        Findings::of_run().fail(finding);
    }
}

/// A deposed leader has stayed in its term, in spite of heartbeats of a later one.
pub(super) struct IgnoredTerm {
    pub old_leader: usize,
    pub new_leader: usize,
    pub later_term: u64,
    pub elected_at: Duration,
    /// When the test let the new leader's heartbeats through.
    pub connected_at: Duration,
}

impl IgnoredTerm {
    pub fn report(self, fixture: &Fixture) {
        let Self { old_leader, new_leader, later_term, .. } = self;
        let term = fixture.status(old_leader).term.get();
        let observed = format!(
            "S{old_leader} gets requests from S{new_leader}, which has won T{later_term}, and \
             stays in T{term} (Figure 2, All Servers)"
        );

        let finding = Finding::new("a higher term in any request is adopted", observed)
            .not_safety()
            .servers([old_leader, new_leader])
            .event(
                self.elected_at,
                new_leader,
                format!("S{new_leader} leads T{later_term}; S{old_leader} is cut off"),
            )
            .event(self.connected_at, new_leader, format!("its requests reach S{old_leader} again"))
            .event(run_time(), old_leader, format!("S{old_leader} is still in T{term}"));
        Findings::of_run().fail(finding);
    }
}
