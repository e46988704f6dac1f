//! Detects hangs on threads. A run without progress is abandoned, with a report.
//!
//! Unlike the simulator, OS threads give us no proof of a hang. So each of these three conditions
//! counts as one, once it has lasted longer than any correct run needs:
//!
//! ```text
//!   condition                            why it indicates a hang
//!   a task is waiting for one lock       locks are held only briefly
//!   every task is blocked without a      no task is left that could wake another
//!     deadline, and none has woken up
//!   the run has not ended                this catches everything else
//! ```
//! Stuck threads cannot be stopped, so they are left running, with their locks held. Each task
//! belongs to the run of the task that spawned it, so such threads are not blamed on the next run.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::line::Place;
use crate::node::Node;
use crate::sim::{self, Context, TaskReport};
use crate::threads::{
    NO_TASK, RunScope, RunStatus, TaskStatus, Waiting, WatchedRun, new_run, now, run_status,
};
use crate::wait::Wait;

/// The time limits after which a run counts as hanging.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Limits {
    /// How long a task may wait for one lock. Default: 60 s.
    pub lock: Duration,
    /// How long all tasks may be blocked without a deadline. Default: 60 s.
    pub silence: Duration,
    /// How long the whole run may take.
    pub total: Duration,
}

impl Limits {
    /// The defaults, with this limit for the whole run.
    pub fn new(total: Duration) -> Limits {
        let minute = Duration::from_mins(1);
        Limits { lock: minute, silence: minute, total }
    }

    /// Sets the limit for waiting for a lock, and for the time in which no task makes progress.
    #[must_use]
    pub fn patience(mut self, timeout: Duration) -> Limits {
        self.lock = timeout;
        self.silence = timeout;
        self
    }
}

/// The reason why a run counts as hanging.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum HangKind {
    /// Tasks wait for each other, or for an action that no task is left to perform.
    Deadlock,
    /// The run has exceeded its time limit.
    TimeLimit,
}

/// A run that appears to hang: why we think so, and what each task is waiting for.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Hang {
    pub kind: HangKind,
    pub reason: String,
    /// The tasks of the run, in order of spawning. Times are since the start of the process.
    pub tasks: Vec<TaskReport>,
}

impl std::error::Error for Hang {}

impl fmt::Display for Hang {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            HangKind::Deadlock => "deadlock",
            HangKind::TimeLimit => "time limit",
        };
        write!(f, "{kind} at {:.3} s: {}", now().as_secs_f64(), self.reason)?;
        for task in &self.tasks {
            write!(f, "\n  {task}")?;
        }
        Ok(())
    }
}

/// The interval between two checks.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Runs `body` in a task of its own and waits for its result. If the run hangs, it is abandoned.
///
/// A simulation detects hangs itself, so there `body` is simply called.
///
/// # Errors
/// [`Hang`]. The stuck threads are left behind.
///
/// # Panics
/// If `body` panics, or if no thread can be started.
#[track_caller]
pub fn watched<T: Send + 'static>(
    limits: Limits,
    body: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Box<Hang>> {
    if sim::context() != Context::Threads {
        return Ok(body());
    }
    sim::install_hook();

    let run = new_run();
    let completion = spawn_in_run(run, body);
    completion.wait(HangDetector::new(limits, run, now()))
}

/// Starts `body` as the first task of `run`.
#[track_caller]
fn spawn_in_run<T: Send + 'static>(
    run: WatchedRun,
    body: impl FnOnce() -> T + Send + 'static,
) -> Arc<Completion<T>> {
    let completion = Arc::new(Completion { result: Mutex::new(None), ended: Condvar::new() });
    let for_task = Arc::clone(&completion);

    // The task inherits the run from this thread.
    let _in_run = RunScope::enter(run);
    Node::current().spawn_detached("test", move || {
        let result = catch_unwind(AssertUnwindSafe(body));
        *for_task.result.lock() = Some(result);
        for_task.ended.notify_all();
    });
    completion
}

/// Passes the result of a watched body, or its panic, to the thread that watches it.
struct Completion<T> {
    result: Mutex<Option<std::thread::Result<T>>>,
    ended: Condvar,
}

impl<T> Completion<T> {
    /// Waits until the body has ended, or until `detector` finds a hang. Passes on a panic.
    fn wait(&self, mut detector: HangDetector) -> Result<T, Box<Hang>> {
        let mut result = self.result.lock();
        loop {
            if let Some(outcome) = result.take() {
                return Ok(outcome.unwrap_or_else(|panic| resume_unwind(panic)));
            }
            self.ended.wait_for(&mut result, POLL_INTERVAL);
            if result.is_none()
                && let Some(hang) = detector.check()
            {
                return Err(Box::new(hang));
            }
        }
    }
}

// ---- detecting a hang ---------------------------------------------------------------------------

/// Checks one run for the three conditions. All times are since the start of the process.
struct HangDetector {
    limits: Limits,
    run: WatchedRun,
    started_at: Duration,
    /// The latest value of [`RunStatus::progress`].
    progress: u64,
    /// When that value was first seen.
    progressed_at: Duration,
}

impl HangDetector {
    fn new(limits: Limits, run: WatchedRun, now: Duration) -> HangDetector {
        HangDetector { limits, run, started_at: now, progress: 0, progressed_at: now }
    }

    /// Samples the tasks of the run, and returns a report if they hang.
    fn check(&mut self) -> Option<Hang> {
        let RunStatus { tasks, progress } = run_status(self.run);
        let now = now();
        if progress != self.progress {
            self.progress = progress;
            self.progressed_at = now;
        }

        let (kind, reason) = self.diagnose(&tasks, now)?;
        Some(Hang { kind, reason, tasks: tasks.into_iter().map(task_report).collect() })
    }

    /// The first of the three conditions that holds, with its description.
    fn diagnose(&self, tasks: &[TaskStatus], now: Duration) -> Option<(HangKind, String)> {
        let deadlock =
            self.describe_lock_wait(tasks, now).or_else(|| self.describe_silence(tasks, now));
        if let Some(reason) = deadlock {
            return Some((HangKind::Deadlock, reason));
        }

        if now.saturating_sub(self.started_at) < self.limits.total {
            return None;
        }
        let seconds = self.limits.total.as_secs_f64();
        Some((HangKind::TimeLimit, format!("the run has not ended after {seconds} s")))
    }

    /// Describes the first task that has waited too long for a lock, if there is one.
    fn describe_lock_wait(&self, tasks: &[TaskStatus], now: Duration) -> Option<String> {
        let is_long_lock_wait = |waiting: Waiting| {
            matches!(waiting.wait, Wait::Lock { .. })
                && now.saturating_sub(waiting.since) >= self.limits.lock
        };
        let stuck = tasks.iter().find(|status| status.waiting.is_some_and(is_long_lock_wait))?;

        if let Some(lines) = find_lock_cycle(tasks, stuck.task.number) {
            return Some(format!(
                "{} tasks wait for each other's locks in a cycle, at {}",
                lines.len(),
                lines.join(" and ")
            ));
        }
        let seconds = self.limits.lock.as_secs_f64();
        Some(format!("task #{} has waited for a lock for {seconds} s", stuck.task.number))
    }

    /// Describes the run if all of its tasks have been blocked without a deadline for too long.
    fn describe_silence(&self, tasks: &[TaskStatus], now: Duration) -> Option<String> {
        // A task whose deadline has passed but which has not run yet is not stuck. The machine is
        // just busy.
        let can_proceed =
            |status: &TaskStatus| status.waiting.is_none_or(|waiting| waiting.deadline.is_some());
        let silence = now.saturating_sub(self.progressed_at);
        if silence < self.limits.silence || tasks.iter().any(can_proceed) {
            return None;
        }

        let seconds = self.limits.silence.as_secs_f64();
        Some(format!("every task has been blocked for {seconds} s, and none has a timeout"))
    }
}

/// The source lines at which tasks wait for each other's locks in a cycle, if `first_task` is in
/// such a cycle or is waiting for a task that is.
fn find_lock_cycle(tasks: &[TaskStatus], first_task: u64) -> Option<Vec<String>> {
    // Go from each task to the holder of the lock that it waits for, until a task repeats.
    let mut visited = Vec::new();
    let mut lines = Vec::new();
    let mut current = first_task;
    loop {
        let waiting = tasks.iter().find(|status| status.task.number == current)?.waiting?;
        if !matches!(waiting.wait, Wait::Lock { .. }) {
            return None;
        }
        visited.push(current);
        lines.push(Place(waiting.at).to_string());

        current = waiting.holder;
        if let Some(cycle_start) = visited.iter().position(|&task| task == current) {
            return Some(lines.split_off(cycle_start));
        }
    }
}

/// Describes a task in the simulator's format. On threads, its locks and switches are not known.
fn task_report(TaskStatus { task, waiting }: TaskStatus) -> TaskReport {
    TaskReport {
        number: task.number,
        name: task.name,
        node: task.node.to_string(),
        spawned: Place(task.spawned),
        waits_for: match waiting {
            None => "running".to_owned(),
            Some(Waiting { wait, holder: NO_TASK, .. }) => wait.to_string(),
            Some(Waiting { wait, holder, .. }) => format!("{wait} (held by task #{holder})"),
        },
        waits_for_lock: matches!(waiting, Some(Waiting { wait: Wait::Lock { .. }, .. })),
        at: waiting.map(|waiting| Place(waiting.at)),
        since: waiting.map_or(Duration::ZERO, |waiting| waiting.since),
        holds: Vec::new(),
        recent_switches: 0,
    }
}

#[cfg(test)]
mod tests {
    use std::panic::Location;

    use super::*;
    use crate::threads::Task;

    /// A busy machine wakes a task long after its deadline.
    #[test]
    fn a_task_whose_deadline_has_passed_is_not_hanging() {
        let second = Duration::from_secs(1);
        let limits = Limits::new(10 * second).patience(second);
        let detector = HangDetector::new(limits, 1, Duration::ZERO);
        let at = Location::caller();
        let verdict_after_3_s = |deadline| {
            let task = Task { number: 1, name: "test", node: "main".into(), spawned: at, run: 1 };
            let since = Duration::ZERO;
            let waiting =
                Some(Waiting { wait: Wait::Receive, holder: NO_TASK, at, since, deadline });
            detector.diagnose(&[TaskStatus { task, waiting }], 3 * second).map(|(kind, _)| kind)
        };

        assert_eq!(verdict_after_3_s(Some(second)), None);
        assert_eq!(verdict_after_3_s(None), Some(HangKind::Deadlock));
    }
}
