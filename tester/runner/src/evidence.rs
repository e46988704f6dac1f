//! What a failed run knows about its failure. [`view`] turns this evidence into a *story*: a few
//! numbered steps that lead up to the failure.
//!
//! The evidence has two sources: the [findings](crate::finding) and facts that the test has
//! recorded, and the simulator's list of what each task was waiting for at the end. The same
//! sources decide how failures are grouped ([`cause`]) and which is shown first ([`specificity`]).

use std::panic::Location;
use std::time::Duration;

use labrt::sim::{Failure, FailureKind, TaskReport};
use view::explain::{Evidence, Step, Topic};

use crate::cause::{Cause, Specificity};
use crate::facts::Facts;
use crate::finding::{contains_hint, nanos};
use crate::outcome::Outcome;

/// A task counts as blocked if it has waited this long when the run fails.
const BLOCKED_AFTER: Duration = Duration::from_secs(1);
/// The maximum number of blocked tasks that a story shows.
const MAX_TASKS: usize = 2;
/// The simulator's name for the node on which the body of the test runs.
const TEST_NODE: &str = "test";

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
        // A test may call the servers of a service directly, so look for rsm's tasks.
        evidence.has_service = failure.tasks.iter().any(|task| task.name.starts_with("rsm-"));
    }
    evidence.steps = steps;
    evidence.topics = topics;
    evidence.is_over_time = outcome.kind == Some(FailureKind::TimeLimit);
    Some(evidence)
}

/// A task that has been blocked for a long time while holding a lock, at a time when other tasks
/// are waiting for a lock.
#[derive(Clone)]
pub(crate) struct HeldLock {
    /// The task, what it waits for, and the lock.
    pub(crate) text: String,
    /// The line that took the lock.
    taken_at: &'static Location<'static>,
}

/// The lock that may explain why a run has exceeded its time limit, or why a check of the test has
/// failed.
pub(crate) fn held_lock(failure: &Failure) -> Option<HeldLock> {
    if failure.kind != FailureKind::TimeLimit && !is_check_of_test(failure) {
        return None;
    }

    let blocked: Vec<&TaskReport> =
        failure.tasks.iter().filter(|task| has_waited_long(task, failure)).collect();
    let has_waiter = |holder: &TaskReport| {
        blocked.iter().any(|task| task.waits_for_lock && task.number != holder.number)
    };
    let holders = blocked.iter().filter(|task| !task.holds.is_empty() && has_waiter(task));
    let holder = holders.min_by_key(|task| task.since)?;

    let &(_, taken_at) = holder.holds.first()?;
    let wait = describe_wait(holder);
    let since = holder.since.as_secs_f64();
    let text = format!("{wait} since {since:.3} s, and holds the lock taken at {taken_at}");
    Some(HeldLock { text, taken_at })
}

fn has_waited_long(task: &TaskReport, failure: &Failure) -> bool {
    task.since + BLOCKED_AFTER <= failure.at
}

/// Whether the test itself has panicked, as opposed to a server or a client.
fn is_check_of_test(failure: &Failure) -> bool {
    failure.kind == FailureKind::TaskPanic
        && failure.node.as_ref().is_none_or(|node| node == TEST_NODE)
}

/// The cause under which `lab test` groups a failed run. All runs that are stuck on a held lock are
/// grouped together, whichever check or time limit noticed the problem.
pub(crate) fn cause(outcome: &Outcome) -> Cause {
    match &outcome.held_lock {
        Some(lock) => Cause { kind: "held lock".to_owned(), at: Some(lock.taken_at.to_string()) },
        None => outcome.cause.clone().unwrap_or_default(),
    }
}

/// Says what a task waits for: `server-0-1's task applier sleeps at src/raft.rs:80:9`.
fn describe_wait(task: &TaskReport) -> String {
    let TaskReport { node, name, waits_for, .. } = task;
    let mut text = match node.as_str() {
        TEST_NODE => format!("the task {name} {waits_for}"),
        _ => format!("{node}'s task {name} {waits_for}"),
    };
    if let Some(location) = task.at {
        text += &format!(" at {location}");
    }
    text
}

/// Steps for the tasks that may be blocking the others: those that have long held a lock or waited
/// for one, and those that have long been waiting on one of the `suspect_nodes`.
fn blocked_tasks(failure: &Failure, suspect_nodes: &[String]) -> Vec<Step> {
    let is_deadlock = failure.kind == FailureKind::Deadlock;
    let mut blocked: Vec<&TaskReport> =
        failure.tasks.iter().filter(|task| is_deadlock || has_waited_long(task, failure)).collect();
    blocked.sort_by_key(|task| task.since);

    // One task that holds a lock and one that waits for a lock are enough, because the others
    // mostly wait for the same reason.
    let holder = blocked.iter().copied().find(|task| !task.holds.is_empty());
    if let Some(holder) = holder {
        blocked.retain(|task| task.number != holder.number);
    }
    let waiter = blocked.iter().copied().find(|task| task.waits_for_lock);

    let suspects = blocked.into_iter().filter(|task| {
        let belongs_to_test = task.name.ends_with("-of-test");
        suspect_nodes.contains(&task.node) && !belongs_to_test && !task.waits_for_lock
    });
    holder.into_iter().chain(waiter).chain(suspects).take(MAX_TASKS).map(blocked_step).collect()
}

/// The step of a story at which this task begins its last wait.
fn blocked_step(task: &TaskReport) -> Step {
    let mut text = describe_wait(task) + ", until the run ends";
    if let Some((_, taken_at)) = task.holds.first() {
        text += &format!("; it holds the lock taken at {taken_at}");
    }
    Step::new(nanos(task.since), vec![task.node.clone()], text)
}

/// How closely the report of a failed run locates its bug.
pub(crate) fn specificity(outcome: &Outcome) -> Specificity {
    if outcome.is_unwritten {
        return Specificity::Unwritten;
    }

    let failure = outcome.failure.as_deref();
    let is_deadlock_of_locks = failure.is_some_and(|failure| {
        failure.kind == FailureKind::Deadlock
            && failure.tasks.iter().any(|task| task.waits_for_lock)
    });
    if is_deadlock_of_locks || outcome.held_lock.is_some() {
        return Specificity::Lock;
    }

    let record = outcome.run.record.lock();
    let facts = record.notes.facts();
    if let Some(finding) = record.notes.first_finding() {
        // Without an earlier event, a finding only shows a broken rule, perhaps long after the bug.
        let has_cause = finding.caused_at.is_some() || !facts.steps.is_empty();
        return if has_cause { Specificity::Cause } else { Specificity::Rule };
    }

    // A check that shows a contradiction or gives a hint names a rule, even without a finding.
    let has_hint = failure.is_some_and(|failure| contains_hint(&failure.observation.text));
    let names_a_rule = facts.topics.contains(&Topic::Contradiction) || has_hint;
    match outcome.kind {
        Some(FailureKind::TimeLimit) => Specificity::Timeout,
        Some(_) if !failure.is_some_and(is_check_of_test) => Specificity::Cause,
        Some(_) if names_a_rule => Specificity::Rule,
        _ if facts.topics.contains(&Topic::LongestWait) => Specificity::Timeout,
        _ => Specificity::Symptom,
    }
}
