//! What a failed run knows about its failure. [`view`] turns this evidence into a story.

use std::time::Duration;

use labrt::sim::{Failure, FailureKind, TaskReport};
use view::explain::{Check, Evidence, Step};

use crate::cause::Specificity;
use crate::finding::{HINT, nanos};
use crate::record::Outcome;

/// A task counts as blocked if it has waited this long when the run fails.
const BLOCKED: Duration = Duration::from_secs(1);
/// The blocked tasks that become steps.
const TASKS: usize = 2;

/// The evidence of a run; `None` if there is nothing to explain, because it has passed or has
/// reached a `todo!`.
pub(crate) fn evidence(outcome: &Outcome) -> Option<Evidence> {
    let failure = outcome.failure.as_deref();
    let is_unwritten = failure.is_some_and(|it| it.message.starts_with("not yet implemented"));
    if outcome.verdict.is_pass() || is_unwritten {
        return None;
    }
    let record = outcome.run.record.lock();
    let breach = failure.filter(|failure| failure.kind == FailureKind::Breach);
    let mut evidence = Evidence::default();
    evidence.rule = breach.and_then(|breach| breach.cause.clone());
    evidence.observed = failure.map(observation).unwrap_or_default();
    let listed = record.notes.first().filter(|it| it.lists_tasks).map_or(&[][..], |it| &it.nodes);
    evidence.tasks = failure.map(|it| blocked_tasks(it, listed)).unwrap_or_default();
    if let Some(finding) = record.notes.first() {
        evidence.observed.clone_from(&finding.observed);
        (evidence.rule, evidence.steps) = (Some(finding.rule.to_owned()), finding.steps.clone());
        evidence.argument.clone_from(&finding.argument);
        evidence.receivers.clone_from(&finding.receivers);
    }
    evidence.check = record.failed_in;
    evidence.has_waited = record.has_waited;
    evidence.is_over_time = outcome.kind == Some(FailureKind::TimeLimit);
    Some(evidence)
}

/// The first line of a failure's message, as the last step of its story.
fn observation(failure: &Failure) -> String {
    let line = failure.message.lines().next().unwrap_or_default();
    // A panic appends ` at file:line:column`, and a further fact may follow.
    let place = line.rsplit_once(" at ").filter(|(_, place)| place.contains(".rs:"));
    let place = place.map(|(text, rest)| (text, rest.split("; ").next().unwrap_or(rest)));
    let is_in_service = |place: &str| place.contains("src/") && !place.contains("tester/src/");
    match (failure.kind, place, failure.node.as_deref()) {
        // A check of the test says what it has seen, but a service's message may be an `expect`.
        (FailureKind::TaskPanic, Some((text, place)), node) if is_in_service(place) => {
            let who = node.filter(|node| *node != "test").unwrap_or("a task");
            format!("{who} panics at {place} with the message \"{text}\"")
        }
        (FailureKind::TaskPanic, Some((text, _)), _) => text.to_owned(),
        (FailureKind::TaskPanic | FailureKind::Breach, ..) => line.to_owned(),
        (kind, ..) => format!("{kind}: {line}"),
    }
}

/// The tasks that may hold up the others, as steps: those that have long held a lock or waited for
/// one, and those that have long been waiting on one of the `listed` nodes.
fn blocked_tasks(failure: &Failure, listed: &[String]) -> Vec<Step> {
    let is_long = |task: &&TaskReport| {
        failure.kind == FailureKind::Deadlock || task.since + BLOCKED <= failure.at
    };
    let mut tasks = Vec::from_iter(failure.tasks.iter().filter(is_long));
    tasks.sort_by_key(|task| task.since);
    // One of each kind is enough, because the others mostly wait for the same reason.
    let holder = tasks.iter().find(|task| !task.holds.is_empty());
    let others = || tasks.iter().filter(|task| holder.is_none_or(|it| it.number != task.number));
    let waiter = others().find(|task| task.waits_for_lock);
    let is_listed =
        |task: &TaskReport| listed.contains(&task.node) && !task.name.ends_with("-of-test");
    let rest = others().filter(|task| is_listed(task) && !task.waits_for_lock);
    let step = |task: &TaskReport| {
        let TaskReport { node, name, waits_for, .. } = task;
        let mut text = match node.as_str() {
            "test" => format!("the task {name} {waits_for}"),
            _ => format!("{node}'s task {name} {waits_for}"),
        };
        text.extend(task.at.map(|at| format!(" at {at}")));
        text += ", until the run ends";
        text.extend(task.holds.first().map(|(_, at)| format!("; it holds the lock taken at {at}")));
        Step::new(nanos(task.since), vec![node.clone()], text)
    };
    holder.into_iter().chain(waiter).chain(rest).take(TASKS).map(|task| step(task)).collect()
}

/// How closely the report of a failed run locates its bug.
pub(crate) fn specificity(outcome: &Outcome) -> Specificity {
    let record = outcome.run.record.lock();
    if let Some(finding) = record.notes.first() {
        // A finding without a cause says that a rule is broken, perhaps long after the mistake.
        let has_cause = finding.caused_at.is_some() || !finding.steps.is_empty();
        return if has_cause { Specificity::Cause } else { Specificity::Rule };
    }
    let node = outcome.failure.as_ref().and_then(|failure| failure.node.as_deref());
    // These checks name a rule, although they record no finding.
    let has_hint = |it: &Failure| it.message.lines().any(|line| line.starts_with(HINT));
    let names_a_rule = record.failed_in == Some(Check::Linearizability)
        || outcome.failure.as_deref().is_some_and(has_hint);
    match outcome.kind {
        Some(FailureKind::TimeLimit) => Specificity::Timeout,
        Some(FailureKind::TaskPanic) if node.is_none_or(|node| node == "test") => {
            if names_a_rule {
                Specificity::Rule
            } else {
                Specificity::Symptom
            }
        }
        Some(_) => Specificity::Cause,
        None => Specificity::Symptom,
    }
}
