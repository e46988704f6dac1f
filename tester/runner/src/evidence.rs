//! Answers three questions about a failed run, for its report:
//!
//! - What is known about the failure ([`evidence`])? The crate [`view`] turns that into a *story*,
//!   a few numbered steps that lead up to the failure.
//! - Which other failures are probably the same bug ([`cause`])?
//! - How useful is its report ([`specificity`])? The most useful one is shown first.
//!
//! The answers have two sources. The test has recorded *findings*, which are broken rules, and
//! [`Facts`], which name the nodes involved and the topics to look for in the trace. The simulator
//! has listed what each of the [`tasks`] was waiting for at the end.

mod tasks;

use labrt::sim::FailureKind;
use view::explain::{Evidence, Topic};

pub(crate) use self::tasks::{HeldLock, held_lock};
use self::tasks::{blocked_tasks, is_check_of_test, is_deadlock_of_locks};
use crate::cause::{Cause, Specificity};
use crate::facts::Facts;
use crate::finding::contains_hint;
use crate::outcome::Outcome;

/// How the names of the tasks of `rsm`, the library for replicated services, begin.
const RSM_TASK_PREFIX: &str = "rsm-";

/// The evidence of a run; `None` if there is nothing to explain, because it has passed or has
/// reached a `todo!`.
pub(crate) fn evidence(outcome: &Outcome) -> Option<Evidence> {
    if outcome.verdict.is_pass() || outcome.is_unwritten {
        return None;
    }
    let failure = outcome.failure.as_deref();
    let record = outcome.run.record.lock();
    let Facts { nodes, steps, topics } = record.notes.facts();

    let mut evidence = Evidence::default();
    if let Some(finding) = record.notes.first_finding() {
        evidence.rule = Some(finding.rule.to_owned());
        evidence.observed.clone_from(&finding.observed);
    } else if let Some(stopped) = outcome.stopped() {
        let failure = stopped.failure;
        evidence.rule = failure.cause.clone().filter(|_| failure.kind == FailureKind::Breach);
        evidence.observed = stopped.observed();
    }

    if let Some(failure) = failure {
        let suspect_nodes = if topics.contains(&Topic::Tasks) { &nodes[..] } else { &[] };
        evidence.tasks = blocked_tasks(failure, suspect_nodes);
        // A test may call the servers of a service directly, without any RPC in the trace. So a
        // service is recognised by its tasks.
        evidence.has_service =
            failure.tasks.iter().any(|task| task.name.starts_with(RSM_TASK_PREFIX));
    }
    evidence.steps = steps;
    evidence.topics = topics;
    evidence.is_over_time = outcome.kind == Some(FailureKind::TimeLimit);
    Some(evidence)
}

/// The cause under which `lab test` groups a failed run. All runs that are stuck on a held lock are
/// grouped together, whichever check or time limit noticed the problem.
pub(crate) fn cause(outcome: &Outcome) -> Cause {
    match &outcome.held_lock {
        Some(lock) => Cause { kind: "held lock".to_owned(), at: Some(lock.taken_at.to_string()) },
        None => outcome.cause.clone().unwrap_or_default(),
    }
}

/// How closely the report of a failed run locates its bug.
pub(crate) fn specificity(outcome: &Outcome) -> Specificity {
    if outcome.is_unwritten {
        return Specificity::Unwritten;
    }

    let failure = outcome.failure.as_deref();
    if failure.is_some_and(is_deadlock_of_locks) || outcome.held_lock.is_some() {
        return Specificity::Lock;
    }

    let record = outcome.run.record.lock();
    let facts = record.notes.facts();
    if let Some(finding) = record.notes.first_finding() {
        // Without an earlier event, a finding only shows a broken rule, perhaps long after the bug.
        let has_cause = finding.caused_at.is_some() || !facts.steps.is_empty();
        return if has_cause { Specificity::Cause } else { Specificity::Rule };
    }

    specificity_without_finding(outcome, &facts.topics)
}

/// The specificity of a run in which the test has noticed no broken rule before the failure.
fn specificity_without_finding(outcome: &Outcome, topics: &[Topic]) -> Specificity {
    if let Some(kind) = outcome.kind {
        if kind == FailureKind::TimeLimit {
            return Specificity::Timeout;
        }

        // Anything but a check of the test, such as a server's panic, points at the mistake itself.
        let failure = outcome.failure.as_deref();
        let Some(check) = failure.filter(|failure| is_check_of_test(failure)) else {
            return Specificity::Cause;
        };

        // A check that shows a contradiction or gives a hint names a rule in its own words.
        if topics.contains(&Topic::Contradiction) || contains_hint(&check.observation.text) {
            return Specificity::Rule;
        }
    }

    let has_unanswered_client = topics.contains(&Topic::LongestWait);
    if has_unanswered_client { Specificity::Timeout } else { Specificity::Symptom }
}
