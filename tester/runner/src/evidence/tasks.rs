//! Finds the blocked tasks that may explain a failure.
//!
//! When the simulator stops a run, its [`Failure`] lists what each task is waiting for, since when,
//! and which locks it holds. Most of these waits are harmless. The typical culprit sleeps or sends
//! an RPC while it holds a lock that others need. [`held_lock`] finds it for the first line of the
//! report, and [`blocked_tasks`] for the *story*, the numbered steps that lead up to the failure.

use std::time::Duration;

use labrt::sim::{Failure, FailureKind, Place, TaskReport};
use view::explain::Step;

use crate::finding::nanos;

/// A task counts as blocked if it has waited this long when the run fails.
const BLOCKED_AFTER: Duration = Duration::from_secs(1);
/// The maximum number of blocked tasks that a story shows.
const MAX_TASKS: usize = 2;
/// The simulator's name for the node on which the body of the test runs.
const TEST_NODE: &str = "test";
/// Marks a task that runs on a server's node but belongs to the test, such as `applier-of-test`.
const TEST_TASK_SUFFIX: &str = "-of-test";

/// A task that has been blocked for a long time while holding a lock, at a time when other tasks
/// are waiting for a lock.
#[derive(Clone)]
pub(crate) struct HeldLock {
    /// The task, what it waits for, and the lock.
    pub(crate) text: String,
    /// The line that took the lock.
    pub(super) taken_at: Place,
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
pub(super) fn is_check_of_test(failure: &Failure) -> bool {
    failure.kind == FailureKind::TaskPanic
        && failure.node.as_ref().is_none_or(|node| node == TEST_NODE)
}

/// Whether no task can run any more, and at least one of them waits for a lock.
pub(super) fn is_deadlock_of_locks(failure: &Failure) -> bool {
    failure.kind == FailureKind::Deadlock && failure.tasks.iter().any(|task| task.waits_for_lock)
}

/// Says what a task waits for: `server-0-1's task applier sleeps at src/raft.rs:80:9`.
fn describe_wait(task: &TaskReport) -> String {
    let TaskReport { node, name, waits_for, .. } = task;
    let mut text = match node.as_str() {
        TEST_NODE => format!("the task {name} {waits_for}"),
        _ => format!("{node}'s task {name} {waits_for}"),
    };
    if let Some(place) = task.at {
        text += &format!(" at {place}");
    }
    text
}

/// Steps for the tasks that may be blocking the others: those that have long held a lock or waited
/// for one, and those that have long been waiting on one of the `suspect_nodes`.
pub(super) fn blocked_tasks(failure: &Failure, suspect_nodes: &[String]) -> Vec<Step> {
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
        let belongs_to_test = task.name.ends_with(TEST_TASK_SUFFIX);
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
