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
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::node::Node;
use crate::sim::{self, Context, TaskReport};
use crate::threads::{Enter, Task, Waiting, now, tasks_of_run};
use crate::wait::Wait;

/// The time limits after which a run counts as hanging.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Limits {
    /// How long a task may wait for one lock. Default: 60 s.
    pub lock: Duration,
    /// How long all tasks may be blocked without a deadline. Default: 60 s.
    pub silence: Duration,
    pub total: Duration,
}

impl Limits {
    /// The defaults, with this limit for the whole run.
    pub fn new(total: Duration) -> Limits {
        let minute = Duration::from_secs(60);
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
    let done = Arc::new((Mutex::new(None), Condvar::new()));
    let done_in_task = Arc::clone(&done);
    static RUNS: AtomicU64 = AtomicU64::new(0);
    let run = RUNS.fetch_add(1, Ordering::Relaxed) + 1;
    let enter = Enter::run(run);
    Node::current().spawn_detached("test", move || {
        let result = catch_unwind(AssertUnwindSafe(body));
        *done_in_task.0.lock() = Some(result);
        done_in_task.1.notify_all();
    });
    drop(enter);
    let mut watch = Watch::new(limits, run);
    let mut result = done.0.lock();
    loop {
        if let Some(result) = result.take() {
            return Ok(result.unwrap_or_else(|panic| resume_unwind(panic)));
        }
        done.1.wait_for(&mut result, POLL_INTERVAL);
        if result.is_none()
            && let Some(hang) = watch.check()
        {
            return Err(Box::new(hang));
        }
    }
}

struct Watch {
    limits: Limits,
    run: u64,
    begin: Duration,
    /// When the tasks last made progress, and their count of steps at that time.
    last_progress: (Duration, u64),
}

impl Watch {
    fn new(limits: Limits, run: u64) -> Watch {
        let now = now();
        Watch { limits, run, begin: now, last_progress: (now, 0) }
    }

    fn check(&mut self) -> Option<Hang> {
        let (tasks, steps) = tasks_of_run(self.run);
        let now = now();
        if steps != self.last_progress.1 {
            self.last_progress = (now, steps);
        }
        let (kind, reason) = self.diagnose(&tasks, now)?;
        let tasks = tasks.into_iter().map(|(task, waiting)| report(&task, waiting)).collect();
        Some(Hang { kind, reason, tasks })
    }

    fn diagnose(
        &self,
        tasks: &[(Task, Option<Waiting>)],
        now: Duration,
    ) -> Option<(HangKind, String)> {
        let for_lock = |waiting: &Waiting| {
            matches!(waiting.wait, Wait::Lock { .. })
                && now.saturating_sub(waiting.since) >= self.limits.lock
        };
        if let Some((task, _)) = tasks.iter().find(|(_, at)| at.as_ref().is_some_and(for_lock)) {
            let seconds = self.limits.lock.as_secs_f64();
            let reason = match cycle(tasks, task.number) {
                Some(lines) => {
                    let (length, lines) = (lines.len(), lines.join(" and "));
                    format!("{length} tasks wait for each other's locks in a cycle, at {lines}")
                }
                None => format!("task #{} has waited for a lock for {seconds} s", task.number),
            };
            return Some((HangKind::Deadlock, reason));
        }
        // A task whose deadline has passed but which has not run yet is not stuck. The machine is
        // just busy.
        let can_proceed = |waiting: &Option<Waiting>| {
            waiting.as_ref().is_none_or(|waiting| waiting.deadline.is_some())
        };
        if now.saturating_sub(self.last_progress.0) >= self.limits.silence
            && !tasks.iter().any(|(_, waiting)| can_proceed(waiting))
        {
            let reason = format!(
                "every task has been blocked for {} s, and none has a timeout",
                self.limits.silence.as_secs_f64()
            );
            return Some((HangKind::Deadlock, reason));
        }
        (now.saturating_sub(self.begin) >= self.limits.total).then(|| {
            let seconds = self.limits.total.as_secs_f64();
            (HangKind::TimeLimit, format!("the run has not ended after {seconds} s"))
        })
    }
}

/// The source lines at which tasks wait for each other's locks in a cycle, if the task `from` is in
/// such a cycle or is waiting for a task that is.
fn cycle(tasks: &[(Task, Option<Waiting>)], from: u64) -> Option<Vec<String>> {
    let (mut seen, mut lines) = (vec![from], Vec::new());
    loop {
        let last = *seen.last()?;
        let (_, waiting) = tasks.iter().find(|(task, _)| task.number == last)?;
        let Waiting { wait: Wait::Lock { .. }, holder, at, .. } = *waiting.as_ref()? else {
            return None;
        };
        lines.push(at.to_string());
        if let Some(first) = seen.iter().position(|number| *number == holder) {
            return Some(lines.split_off(first));
        }
        seen.push(holder);
    }
}

fn report(task: &Task, waiting: Option<Waiting>) -> TaskReport {
    TaskReport {
        number: task.number,
        name: task.name,
        node: task.node.to_string(),
        spawned: task.spawned,
        waits_for: match waiting {
            None => "running".to_owned(),
            Some(Waiting { wait, holder: 0, .. }) => wait.to_string(),
            Some(Waiting { wait, holder, .. }) => format!("{wait} (held by task #{holder})"),
        },
        waits_for_lock: matches!(waiting, Some(Waiting { wait: Wait::Lock { .. }, .. })),
        at: waiting.map(|waiting| waiting.at),
        since: waiting.map_or(Duration::ZERO, |waiting| waiting.since),
        holds: Vec::new(),
        recent_switches: 0,
    }
}

#[cfg(test)]
mod tests {
    use std::panic::Location;

    use super::*;

    /// A busy machine wakes a task long after its deadline.
    #[test]
    fn a_task_whose_deadline_has_passed_is_not_hanging() {
        let second = Duration::from_secs(1);
        let limits = Limits::new(10 * second).patience(second);
        let watch =
            Watch { limits, run: 1, begin: Duration::ZERO, last_progress: (Duration::ZERO, 0) };
        let (name, node, at) = ("test", Arc::from("main"), Location::caller());
        let task = Task { number: 1, name, node, spawned: at, run: 1 };
        let diagnose = |deadline| {
            let (wait, since) = (Wait::Receive, Duration::ZERO);
            let waiting = Waiting { wait, holder: 0, at, since, deadline };
            watch.diagnose(&[(task.clone(), Some(waiting))], 3 * second)
        };
        assert_eq!(diagnose(Some(second)), None);
        assert_eq!(diagnose(None).unwrap().0, HangKind::Deadlock);
    }
}
