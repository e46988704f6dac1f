//! Checks requirement 5 of the lab's guide in every job: a task is handed out again only if it is
//! not finished 10 s after it was handed out.
//!
//! The tests do not see the solution's messages, only when a worker begins to execute a task. That
//! is right after it got the task, unless the worker has stalled in between.

use std::time::Duration;

use tester::Facts;

use crate::story::{Execution, Story};

/// The shortest time between two executions of a task. It is less than 10 s, because the first
/// worker may have been slower to begin than the second.
const MIN_INTERVAL: Duration = Duration::from_secs(9);

/// The guide's limits for a stall, and for the time that a healthy worker needs for a task.
const MAX_STALL: Duration = Duration::from_secs(16);
const MAX_TASK_TIME: Duration = Duration::from_secs(5);

/// A worker begins a task at most this long after it got it.
const MAX_START_DELAY: Duration = MAX_STALL.saturating_add(MAX_TASK_TIME);

/// Fails the test at the first task that was executed again without a reason.
pub fn check(story: &Story) {
    let executions = story.executions();
    for (index, execution) in executions.iter().enumerate() {
        let previous = executions[..index].iter().rfind(|earlier| earlier.task == execution.task);
        if let Some(previous) = previous
            && let Some(objection) = find_objection(story, previous, execution)
        {
            report(&executions[..index], previous, execution, objection);
        }
    }
}

/// Says why `repeat` should not have followed the `previous` execution of its task, as the end of a
/// sentence. Returns `None` if the coordinator was right, or if we cannot tell.
fn find_objection(story: &Story, previous: &Execution, repeat: &Execution) -> Option<&'static str> {
    let worker_has_failed = story.has_fault(&previous.worker, previous.began..repeat.began);
    if may_have_begun_late(story, previous) || may_have_begun_late(story, repeat) {
        return None;
    }

    // A repeat needs both: a worker that has crashed or stalled, and a timeout that has passed.
    let has_timed_out = repeat.began - previous.began >= MIN_INTERVAL;
    match (worker_has_failed, has_timed_out) {
        (true, true) => None,
        (true, false) => Some(
            "but a worker has 10 s for a task\n\
             hint: is the timeout 10 s, and does the timer start again each time that a task is \
             handed out?",
        ),
        (false, true) => Some(
            "though no worker has failed at it\nhint: does the timer free a finished task too?",
        ),
        (false, false) => Some("though no worker has failed at it"),
    }
}

/// Whether the worker has stalled so recently that it may have got the task long before it began.
fn may_have_begun_late(story: &Story, execution: &Execution) -> bool {
    let earliest_assignment = execution.began.saturating_sub(MAX_START_DELAY);
    story.has_fault(&execution.worker, earliest_assignment..execution.began)
}

/// Fails the test with a report that shows `repeat`, and the `earlier` executions of its task.
fn report(earlier: &[Execution], previous: &Execution, repeat: &Execution, objection: &str) -> ! {
    let mut facts = Facts::default();
    let same_task = earlier.iter().filter(|execution| execution.task == repeat.task);
    for Execution { worker, task, began, details, .. } in same_task.chain([repeat]) {
        facts = facts.step(*began, [worker], format!("{worker} begins {task}{details}"));
    }

    let seconds = (repeat.began - previous.began).as_secs_f64();
    facts.fatal(format!("{} was handed out again after {seconds:.1} s, {objection}", repeat.task))
}
