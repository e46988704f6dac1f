//! The failure reports for the tests of saved state in `saved_3c.rs`.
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
use tester::timeline::run_time;

use super::RevealedTerm;
use crate::extra::evidence::{ServerEvidence, took_role_at};
use crate::harness::Fixture;

/// Fails the test because a server has restarted in an earlier term than it had revealed.
pub(super) fn report_lost_term(
    fixture: &Fixture,
    revealed: RevealedTerm,
    restored_term: u64,
    answered_at: Duration,
    message: &str,
) {
    let RevealedTerm { server, leader, term, adopted_at } = revealed;
    let adopted_at = took_role_at(fixture, server, term, Role::Follower).min(adopted_at);
    let observed =
        format!("S{server} has answered requests in T{term}, and restarts in T{restored_term}");

    let finding = Finding::new("a term is saved before a message reveals it", observed)
        .servers([server, leader])
        .caused_at(adopted_at)
        .event(adopted_at, server, format!("S{server} has entered T{term}"))
        .event(answered_at, server, format!("S{server} has had requests of S{leader}"))
        .event(run_time(), server, format!("S{server} is in T{restored_term} after its restart"))
        .hint(format!("is the term also saved when {message} changes it?"));
    Findings::of_run().fail(finding);
}

/// A candidate has won with a vote that did not change the voter's disk.
pub(super) struct UnsavedVote {
    pub candidate: usize,
    pub voter: usize,
    /// The term of the election.
    pub next_term: u64,
    /// When the test saw the candidate enter that term.
    pub asked_at: Duration,
    /// When it saw the voter, which had led until then, enter it.
    pub deposed_at: Duration,
}

impl UnsavedVote {
    pub fn report(self, fixture: &Fixture) {
        let Self { candidate, voter, next_term, asked_at, deposed_at } = self;
        let observed = format!(
            "S{candidate} was elected in T{next_term}, although it reaches only S{voter}, whose \
             saved state has not changed since before it was asked"
        );
        let asked_at = took_role_at(fixture, candidate, next_term, Role::Candidate).min(asked_at);
        let deposed_at = took_role_at(fixture, voter, next_term, Role::Follower).min(deposed_at);
        let elected_at = took_role_at(fixture, candidate, next_term, Role::Leader);

        let rule = "a leader needs a majority, and a vote is saved before a message reveals it";
        let finding = Finding::new(rule, observed)
            .servers([voter, candidate])
            .event(asked_at, candidate, format!("S{candidate} is in T{next_term}"))
            .event(deposed_at, voter, format!("S{voter} is in T{next_term}"))
            .event(elected_at, candidate, format!("S{candidate} leads T{next_term}"))
            .hint("is a vote also saved when the request does not change the term?");
        Findings::of_run().fail(finding);
    }
}

/// Fails the test because a leader has restarted in its own term, but not as a follower.
pub(super) fn report_restored_role(
    leader: usize,
    after: Status,
    led_at: Duration,
    restarted_at: Duration,
) {
    let role = after.role;
    let term = after.term.get();
    let observed = format!("S{leader} has led T{term}, and restarts as a {role:?} in it");

    let finding = Finding::new("a server starts as a follower", observed)
        .not_safety()
        .servers([leader])
        .event(led_at, leader, format!("S{leader} leads T{term}"))
        .event(restarted_at, leader, format!("S{leader} is killed, and starts from its disk"))
        .event(run_time(), leader, format!("S{leader} is a {role:?} in T{term}"));
    Findings::of_run().fail(finding);
}
