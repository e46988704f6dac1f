//! The failure reports for the tests of votes in `votes_3a.rs`.
//!
//! A test decides that a rule is broken, and passes in what it has seen. Reporting it fails the
//! test with a [`Finding`]: the rule, a line of facts, and the timed events that led there. The
//! texts write S1 for server 1 and T2 for term 2, and times count from the start of the run.
//!
//! A test sees a new role only when it polls, so `took_role_at` supplies the earlier, exact time
//! where the simulator has recorded it.

use std::time::Duration;

use raft::{Role, Status};
use tester::safety::{Finding, Findings};

use super::RIVAL_LATENCY;
use crate::extra::evidence::{ServerEvidence, server_name, took_role_at};
use crate::harness::Fixture;

/// The `second` of two candidates has won with the vote of the `first`.
pub(super) struct DoubleVote {
    pub first: usize,
    pub second: usize,
    /// The term for which both ran.
    pub next_term: u64,
    /// When the test cut all links.
    pub split_at: Duration,
    /// When the test saw `first` enter that term.
    pub ran_at: Duration,
    /// When it saw `second` enter it.
    pub asked_at: Duration,
}

impl DoubleVote {
    pub fn report(self, fixture: &Fixture) {
        let Self { first, second, next_term, ran_at, asked_at, .. } = self;
        let observed = format!(
            "S{second} was elected in T{next_term}, although it reaches only S{first}, which was \
             itself a candidate in that term (§5.2)"
        );
        let ran_at = took_role_at(fixture, first, next_term, Role::Candidate).min(ran_at);
        let asked_at = took_role_at(fixture, second, next_term, Role::Candidate).min(asked_at);
        let elected_at = took_role_at(fixture, second, next_term, Role::Leader);

        let rule = "a leader needs a majority, and a server votes at most once per term";
        let finding = Finding::new(rule, observed)
            .servers([first, second])
            .caused_at(ran_at)
            .step(self.split_at, [0, 1, 2].map(server_name), "all links are cut")
            .event(ran_at, first, format!("S{first} is a candidate in T{next_term}"))
            .event(asked_at, second, format!("S{second} runs too, and reaches only S{first}"))
            .event(elected_at, second, format!("S{second} leads T{next_term}"))
            .hint(
                "does a candidate record its vote for itself, and keep it for the whole term? Does \
                 it count only the votes that are granted?",
            );
        Findings::of_run().fail(finding);
    }
}

/// Fails the test because the winner of a term has stepped down for its rival's request.
pub(super) fn report_step_down(
    fixture: &Fixture,
    winner: usize,
    rival: usize,
    state: Status,
    asked_at: Duration,
) {
    let term = state.term.get();
    let observed =
        format!("S{winner} has stepped down as leader of T{term}, and is still in that term");
    let asked_at = took_role_at(fixture, rival, term, Role::Candidate).min(asked_at);
    let deposed_at = took_role_at(fixture, winner, term, state.role);

    let finding = Finding::new("while nothing fails, the leader stays in office", observed)
        .not_safety()
        .servers([winner, rival])
        .event(asked_at, rival, format!("S{rival} is a candidate in T{term}"))
        .event(asked_at + RIVAL_LATENCY, winner, format!("the delay of S{rival}'s requests ends"))
        .event(deposed_at, winner, format!("S{winner} is a {:?} in T{term}", state.role));
    Findings::of_run().fail(finding);
}
