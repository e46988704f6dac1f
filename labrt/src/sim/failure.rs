//! The failures of a run, and their reports.
//!
//! A [`Failure`] is a value that outlives its simulation. It displays as one line that says what
//! happened, when and under which seed, followed by a line for each task ([`TaskReport`]).
//!
//! ```text
//! deadlock at 1.500000 s (seed 7): no task can run and no timer is pending
//!   #0 test/root: waits to receive at t.rs:9:5, since 1.500000 s (spawned at t.rs:4:1)
//! ```

use std::fmt;
use std::time::Duration;

use crate::line::Place;

/// The report of a failed run.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Failure {
    pub kind: FailureKind,
    /// The seed that reproduces this run.
    pub seed: u64,
    /// Virtual time of the failure.
    pub at: Duration,
    /// The node and the name of the task that failed, if a single task failed.
    pub task: Option<String>,
    /// The node that failed, if a single node failed.
    pub node: Option<String>,
    /// What went wrong. For a broken invariant, it begins with the invariant's name.
    pub message: String,
    /// The parts of `message`.
    #[doc(hidden)] // for the runner's reports
    pub observation: Box<Observation>,
    /// A more specific cause, for grouping failures: the name of the invariant, or the source line
    /// of the panic. `None` if the kind says enough.
    pub cause: Option<String>,
    /// All other tasks at that moment. For a livelock, the busiest tasks come first.
    pub tasks: Vec<TaskReport>,
}

impl std::error::Error for Failure {}

/// A report lists at most this many tasks, and only counts the rest.
const MAX_LISTED_TASKS: usize = 40;

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {:.6} s (seed {})", self.kind, self.at.as_secs_f64(), self.seed)?;
        if let Some(task) = &self.task {
            write!(f, " in {task}")?;
        }
        write!(f, ": {}", self.message)?;

        for task in self.tasks.iter().take(MAX_LISTED_TASKS) {
            write!(f, "\n  {task}")?;
        }
        if self.tasks.len() > MAX_LISTED_TASKS {
            write!(f, "\n  and {} more tasks", self.tasks.len() - MAX_LISTED_TASKS)?;
        }
        Ok(())
    }
}

/// Why a run was stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum FailureKind {
    /// No task can run and no timer is pending, or tasks wait for each other's locks in a cycle.
    Deadlock,
    /// Virtual time stood still: for [`Config::switches_at_once`](super::Config::switches_at_once)
    /// switches, or for [`Config::standstill`](super::Config::standstill).
    Livelock,
    /// A task ran without a switch for longer than [`Config::runaway`](super::Config::runaway).
    Runaway,
    /// More tasks than [`Config::tasks`](super::Config::tasks) existed at a time, or more than the
    /// system has stacks for.
    TooManyTasks,
    /// A thread that does not belong to the run used one of its objects: a real OS thread, or the
    /// thread of another run.
    ForeignThread,
    /// A task or a timer callback panicked.
    TaskPanic,
    /// Virtual time passed [`Config::time_limit`](super::Config::time_limit).
    TimeLimit,
    /// A watched invariant was broken ([`breach`](super::breach)).
    Breach,
    /// The node of the root task was crashed.
    RootKilled,
    /// The run could not be started, for example because the caller is itself simulated.
    Setup,
}

impl fmt::Display for FailureKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            FailureKind::Deadlock => "deadlock",
            FailureKind::Livelock => "livelock",
            FailureKind::Runaway => "runaway",
            FailureKind::TooManyTasks => "too many tasks",
            FailureKind::ForeignThread => "foreign thread",
            FailureKind::TaskPanic => "task panic",
            FailureKind::TimeLimit => "time limit",
            FailureKind::Breach => "invariant broken",
            FailureKind::RootKilled => "the root task was killed",
            FailureKind::Setup => "the run could not start",
        })
    }
}

/// The state of one task at the time of a failure.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TaskReport {
    /// Number of the task, in order of spawning.
    pub number: u64,
    /// The name of the task, or its kind.
    pub name: &'static str,
    pub node: String,
    /// The line that spawned the task.
    pub spawned: Place,
    /// What the task is waiting for, or that it is running or ready to run.
    pub waits_for: String,
    /// Whether the task is waiting for a lock.
    pub waits_for_lock: bool,
    /// The line at which it waits.
    pub at: Option<Place>,
    /// The virtual time at which the wait began.
    pub since: Duration,
    /// The locks that it holds: the line that created each lock, and the line that took it.
    pub holds: Vec<(Place, Place)>,
    /// The number of times that it was scheduled since virtual time last moved.
    pub recent_switches: u64,
}

impl fmt::Display for TaskReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{} {}/{}: {}", self.number, self.node, self.name, self.waits_for)?;
        if let Some(at) = self.at {
            write!(f, " at {at}, since {:.6} s", self.since.as_secs_f64())?;
        }
        for (created, taken) in &self.holds {
            write!(f, "; holds {}, taken at {taken}", created.lock_name())?;
        }
        if self.recent_switches > 1 {
            write!(f, "; ran {} times since time last moved", self.recent_switches)?;
        }
        write!(f, " (spawned at {})", self.spawned)
    }
}

/// What went wrong, in parts that a report can arrange as it needs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[doc(hidden)] // for the runner's reports
#[non_exhaustive]
pub struct Observation {
    /// What happened, without the name of the invariant and without the place. Further lines may
    /// follow the first. Guesses come last, and each begins with `hint: `.
    pub text: String,
    /// The source line of a panic, such as `src/raft.rs:43:9`.
    pub place: Option<String>,
    /// A fact about the failing node that may explain a panic.
    pub context: Option<String>,
    /// The frames of a panic's backtrace that belong to the code under test, innermost first. It is
    /// empty unless `RUST_BACKTRACE` is set.
    pub backtrace: Vec<String>,
}

impl From<String> for Observation {
    fn from(text: String) -> Observation {
        Observation { text, ..Observation::default() }
    }
}

/// All parts. The place and the context follow the facts, and precede any hints.
impl fmt::Display for Observation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Observation { text, place, context, backtrace } = self;
        let hints_start = text.find("\nhint: ").unwrap_or(text.len());
        let (facts, hints) = text.split_at(hints_start);

        f.write_str(facts)?;
        if let Some(place) = place {
            write!(f, " at {place}")?;
        }
        if let Some(context) = context {
            write!(f, "; {context}")?;
        }
        f.write_str(hints)?;

        for frame in backtrace {
            write!(f, "\n{frame}")?;
        }
        Ok(())
    }
}
