//! What a failed run knows about its failure. [`view`] turns this evidence into a *story*: a few
//! numbered steps that lead up to the failure.

use std::panic::Location;
use std::time::Duration;

use labrt::sim::{Failure, FailureKind, TaskReport};
use view::explain::{Evidence, Step, Topic};

use crate::cause::{Cause, Specificity};
use crate::facts::Facts;
use crate::finding::{HINT, nanos};
use crate::record::Outcome;

/// A task counts as blocked if it has waited this long when the run fails.
const BLOCKED: Duration = Duration::from_secs(1);
/// The maximum number of blocked tasks that a story shows.
const TASKS: usize = 2;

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
    if let Some(finding) = record.notes.first() {
        evidence.rule = Some(finding.rule.to_owned());
        evidence.observed.clone_from(&finding.observed);
    } else if let Some(stopped) = outcome.stopped() {
        let failure = stopped.failure;
        evidence.rule = failure.cause.clone().filter(|_| failure.kind == FailureKind::Breach);
        evidence.observed = stopped.observed();
    }
    let listed = if topics.contains(&Topic::Tasks) { &nodes[..] } else { &[] };
    evidence.tasks = failure.map(|it| blocked_tasks(it, listed)).unwrap_or_default();
    (evidence.steps, evidence.topics) = (steps, topics);
    evidence.is_over_time = outcome.kind == Some(FailureKind::TimeLimit);
    // A test may call the servers of a service directly.
    evidence.has_service =
        failure.is_some_and(|it| it.tasks.iter().any(|task| task.name.starts_with("rsm-")));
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
    let blocked = || failure.tasks.iter().filter(|task| task.since + BLOCKED <= failure.at);
    let has_waiter = |holder: &&TaskReport| {
        blocked().any(|task| task.waits_for_lock && task.number != holder.number)
    };
    let holders = blocked().filter(|task| !task.holds.is_empty()).filter(has_waiter);
    let holder = holders.min_by_key(|task| task.since)?;
    let (wait, since, taken_at) = (wait_of(holder), holder.since, holder.holds.first()?.1);
    let since = since.as_secs_f64();
    let text = format!("{wait} since {since:.3} s, and holds the lock taken at {taken_at}");
    Some(HeldLock { text, taken_at })
}

fn is_check_of_test(failure: &Failure) -> bool {
    failure.kind == FailureKind::TaskPanic && failure.node.as_ref().is_none_or(|it| it == "test")
}

/// The cause under which `lab test` groups a failed run. All runs that are stuck on a held lock are
/// grouped together, whichever check or time limit noticed the problem.
pub(crate) fn cause(outcome: &Outcome) -> Cause {
    match &outcome.held_lock {
        Some(lock) => Cause { kind: "held lock".to_owned(), at: Some(lock.taken_at.to_string()) },
        None => outcome.cause.clone().unwrap_or_default(),
    }
}

/// `server-0-1's task applier sleeps at src/raft.rs:80:9`
fn wait_of(task: &TaskReport) -> String {
    let TaskReport { node, name, waits_for, .. } = task;
    let mut text = match node.as_str() {
        "test" => format!("the task {name} {waits_for}"),
        _ => format!("{node}'s task {name} {waits_for}"),
    };
    text.extend(task.at.map(|at| format!(" at {at}")));
    text
}

/// Steps for the tasks that may be blocking the others: those that have long held a lock or waited
/// for one, and those that have long been waiting on one of the `listed` nodes.
fn blocked_tasks(failure: &Failure, listed: &[String]) -> Vec<Step> {
    let is_long = |task: &&TaskReport| {
        failure.kind == FailureKind::Deadlock || task.since + BLOCKED <= failure.at
    };
    let mut tasks = Vec::from_iter(failure.tasks.iter().filter(is_long));
    tasks.sort_by_key(|task| task.since);
    // One task that holds a lock and one that waits for a lock are enough, because the others
    // mostly wait for the same reason.
    let holder = tasks.iter().find(|task| !task.holds.is_empty());
    let others = || tasks.iter().filter(|task| holder.is_none_or(|it| it.number != task.number));
    let waiter = others().find(|task| task.waits_for_lock);
    let is_listed =
        |task: &TaskReport| listed.contains(&task.node) && !task.name.ends_with("-of-test");
    let rest = others().filter(|task| is_listed(task) && !task.waits_for_lock);
    let step = |task: &TaskReport| {
        let mut text = wait_of(task) + ", until the run ends";
        text.extend(task.holds.first().map(|(_, at)| format!("; it holds the lock taken at {at}")));
        Step::new(nanos(task.since), vec![task.node.clone()], text)
    };
    holder.into_iter().chain(waiter).chain(rest).take(TASKS).map(|task| step(task)).collect()
}

/// How closely the report of a failed run locates its bug.
pub(crate) fn specificity(outcome: &Outcome) -> Specificity {
    if outcome.is_unwritten {
        return Specificity::Unwritten;
    }
    let failure = outcome.failure.as_deref();
    let is_deadlock_of_locks = failure.is_some_and(|it| {
        it.kind == FailureKind::Deadlock && it.tasks.iter().any(|task| task.waits_for_lock)
    });
    if is_deadlock_of_locks || outcome.held_lock.is_some() {
        return Specificity::Lock;
    }
    let record = outcome.run.record.lock();
    let facts = record.notes.facts();
    if let Some(finding) = record.notes.first() {
        // Without an earlier event, a finding only shows a broken rule, perhaps long after the bug.
        let has_cause = finding.caused_at.is_some() || !facts.steps.is_empty();
        return if has_cause { Specificity::Cause } else { Specificity::Rule };
    }
    // These checks name a rule, although they record no finding.
    let has_hint = |it: &Failure| it.observation.text.lines().any(|it| it.starts_with(HINT));
    let names_a_rule =
        facts.topics.contains(&Topic::Contradiction) || failure.is_some_and(has_hint);
    match outcome.kind {
        Some(FailureKind::TimeLimit) => Specificity::Timeout,
        Some(_) if !failure.is_some_and(is_check_of_test) => Specificity::Cause,
        Some(_) if names_a_rule => Specificity::Rule,
        _ if facts.topics.contains(&Topic::LongestWait) => Specificity::Timeout,
        _ => Specificity::Symptom,
    }
}
