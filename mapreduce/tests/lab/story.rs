//! The story of a failed job: the tasks that were slow, repeated or never finished.
//!
//! The tests do not know the solution's messages or task numbers. They see only the calls of `map`
//! and `reduce` and the files, so the story is told in those terms. A [`Story`] records these
//! [`Event`]s, and groups them into [`Execution`]s. When a test fails, the most relevant executions
//! become [`Facts`], which the test framework prints as numbered steps. For example, if worker b
//! crashes and worker c takes over:
//!
//! ```text
//! b begins the map task of x; it crashes at 2.0000 s; map has not returned
//! c begins the map task of x (execution 2 of this task); map returns at 3.0000 s
//! ```

use std::cmp::Reverse;
use std::fmt::{self, Display};
use std::ops::Range;
use std::time::Duration;

use labrt::Node;
use tester::{Facts, Journal};

use crate::job::coordinator_name;

/// The maximum number of steps that this module adds to a story. The report adds the workers' last
/// RPCs.
const STEPS_MAX: usize = 4;
/// The minimum number of executions that a story shows, even if nothing is unusual about them.
const STEPS_MIN: usize = 2;

/// Something that a worker does.
#[derive(Clone)]
pub enum Event {
    /// It calls `map` for this file.
    Maps(String),
    MapReturns,
    /// It calls `reduce` for this key.
    Reduces(String),
    /// It begins to write this file.
    Writes(String),
    /// It renames a file to this name.
    Publishes(String),
    Stalls(Duration),
    /// It stalls until another worker has begun to reduce.
    StallsUntilReduce,
    Crashes,
}

impl Event {
    fn is_fault(&self) -> bool {
        matches!(self, Event::Stalls(_) | Event::StallsUntilReduce | Event::Crashes)
    }
}

/// What the workers of a job have done. Clones are handles to the same record.
#[derive(Clone, Default)]
pub struct Story {
    /// The journal adds the time to each entry.
    journal: Journal<Entry>,
}

#[derive(Clone)]
struct Entry {
    /// The name of the worker's node.
    worker: String,
    event: Event,
}

impl Story {
    /// Records an event of the calling worker.
    pub fn record(&self, event: Event) {
        self.journal.record(Entry { worker: Node::current().name().to_owned(), event });
    }

    /// Fails the test with this message, and with the story so far.
    #[track_caller]
    pub fn fatal(&self, message: impl Display) -> ! {
        self.facts(STEPS_MAX).fatal(message)
    }

    /// Like [`fatal`](Story::fatal), for a failure that concerns a file. The story then includes
    /// the last writes to it.
    #[track_caller]
    pub fn fatal_about(&self, file: &str, message: impl Display) -> ! {
        /// Enough to show that two workers have written the same file.
        const WRITES_SHOWN: usize = 2;

        let mut writes = self.journal.entries();
        writes.retain(|(_, entry)| matches!(&entry.event, Event::Writes(name) if name == file));
        let last_writes = &writes[writes.len().saturating_sub(WRITES_SHOWN)..];

        let mut facts = self.facts(STEPS_MAX - last_writes.len());
        for (time, Entry { worker, .. }) in last_writes {
            facts = facts.step(*time, [worker], format!("{worker} begins to write {file}"));
        }
        facts.fatal(message)
    }

    /// Like [`fatal`](Story::fatal), for a worker that has exited too early. The story then
    /// includes the last reply that the coordinator gave it.
    #[track_caller]
    pub fn fatal_after_exit(&self, worker: &str, message: impl Display) -> ! {
        let facts = self.facts(STEPS_MAX - 1); // leaves one step for the reply
        facts.last_call(worker, coordinator_name()).fatal(message)
    }

    /// Describes up to `max_steps` executions that were disturbed, repeated or not finished.
    pub fn facts(&self, max_steps: usize) -> Facts {
        let all = self.executions();
        let shown = most_relevant(&all, max_steps);
        let mut facts = Facts::default();

        // A worker that was replaced still reports its task in the end, which often confuses a
        // coordinator. So show the last such report, too.
        let last_replaced = shown
            .iter()
            .map(|&index| &all[index])
            .filter(|execution| execution.was_replaced(&all))
            .max_by_key(|execution| execution.ended);
        if let Some(Execution { worker, ended: Some(ended), .. }) = last_replaced {
            // Whatever the solution's messages are, a worker's next request reports its task.
            facts = facts.next_call(*ended, worker);
        }

        for index in shown {
            let execution = &all[index];
            let text = execution.describe(&all[..index]);
            facts = facts.step(execution.began, [&execution.worker], text);
        }
        facts
    }

    /// A guess at why the job has ended without an output file, if a worker that was replaced has
    /// finished its task, and so reported it, during the reduce phase.
    pub fn hint_for_missing_output(&self) -> Option<&'static str> {
        let all = self.executions();
        let first_reduce =
            all.iter().find(|execution| matches!(execution.task, Task::Reduce { .. }))?;
        let late = all.iter().rfind(|execution| {
            execution.was_replaced(&all) && execution.ended >= Some(first_reduce.began)
        })?;

        Some(match late.task {
            Task::Map { .. } => "can the late report of a map task finish a reduce task?",
            Task::Reduce { .. } => "does a task that is reported twice count as two tasks?",
        })
    }

    /// Whether this worker has crashed or begun to stall during this time.
    pub fn has_fault(&self, worker: &str, during: Range<Duration>) -> bool {
        self.journal.entries().iter().any(|(time, entry)| {
            entry.event.is_fault() && entry.worker == worker && during.contains(time)
        })
    }

    /// Groups the events so far into executions, in the order in which these began.
    pub fn executions(&self) -> Vec<Execution> {
        let mut all: Vec<Execution> = Vec::new();
        for (time, Entry { worker, event }) in self.journal.entries() {
            let current = all.iter_mut().rfind(|execution| execution.worker == worker);
            match (event, current) {
                // A crashed worker runs on until it next waits, but nobody sees what it does.
                (_, Some(current)) if current.has_crashed => {}
                // A reduce task calls `reduce` for each of its keys.
                (Event::Reduces(_), Some(current)) if current.is_reducing() => {}
                (Event::Reduces(first_key), _) => {
                    all.push(Execution::new(worker, Task::Reduce { first_key }, time));
                }
                (Event::Maps(file), _) => {
                    all.push(Execution::new(worker, Task::Map { file }, time))
                }
                (event, Some(current)) => current.add_event(time, &event),
                (_, None) => {}
            }
        }
        all
    }
}

/// The indexes of the executions to show: the most relevant first, and among equals the latest.
fn most_relevant(all: &[Execution], max_steps: usize) -> Vec<usize> {
    let unusual =
        all.iter().filter(|execution| execution.relevance(all) != Relevance::Ordinary).count();

    let mut indexes: Vec<usize> = (0..all.len()).collect();
    indexes.sort_by_key(|&index| Reverse((all[index].relevance(all), index)));
    indexes.truncate(unusual.clamp(STEPS_MIN, max_steps));
    indexes
}

// ---- Executions ----

/// A task, identified by the input of its first call.
#[derive(PartialEq)]
pub enum Task {
    Map { file: String },
    Reduce { first_key: String },
}

impl Display for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Task::Map { file } => write!(f, "the map task of {file}"),
            Task::Reduce { first_key } => write!(f, "the reduce task with the key {first_key:?}"),
        }
    }
}

/// One worker's attempt at one task. Times count from the start of the test.
pub struct Execution {
    pub worker: String,
    pub task: Task,
    pub began: Duration,
    /// When `map` has returned, or the reduce task has renamed a file.
    ended: Option<Duration>,
    /// Its stalls, its end and its crash, as clauses that each begin with a semicolon.
    pub details: String,
    /// Whether the worker has stalled or crashed.
    has_faults: bool,
    has_crashed: bool,
}

/// How likely an execution is to explain a failure, in ascending order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Relevance {
    Ordinary,
    Unfinished,
    FaultyOrRepeated,
}

impl Execution {
    fn new(worker: String, task: Task, began: Duration) -> Execution {
        Execution {
            worker,
            task,
            began,
            ended: None,
            details: String::new(),
            has_faults: false,
            has_crashed: false,
        }
    }

    /// Whether this is a reduce task that has not published its output yet.
    fn is_reducing(&self) -> bool {
        matches!(self.task, Task::Reduce { .. }) && self.ended.is_none()
    }

    /// Adds an event that the worker has caused at `time`, after this execution began.
    fn add_event(&mut self, time: Duration, event: &Event) {
        self.has_faults |= event.is_fault();

        let when = format!("at {:.4} s", time.as_secs_f64());
        match event {
            Event::MapReturns => {
                self.ended = Some(time);
                self.details += &format!("; map returns {when}");
            }
            Event::Publishes(name) if self.is_reducing() => {
                self.ended = Some(time);
                self.details += &format!("; it renames its output to {name} {when}");
            }
            Event::Stalls(duration) => {
                self.details += &format!("; it stalls for {:.1} s {when}", duration.as_secs_f64());
            }
            Event::StallsUntilReduce => self.details += "; it stalls until the reduce phase",
            Event::Crashes => {
                self.has_crashed = true;
                self.details += &format!("; it crashes {when}");
            }
            Event::Maps(_) | Event::Reduces(_) | Event::Writes(_) | Event::Publishes(_) => {}
        }
    }

    /// How many of the `executions` belong to the same task as this one.
    fn count_same_task(&self, executions: &[Execution]) -> usize {
        executions.iter().filter(|other| other.task == self.task).count()
    }

    fn relevance(&self, all: &[Execution]) -> Relevance {
        if self.has_faults || self.count_same_task(all) > 1 {
            Relevance::FaultyOrRepeated
        } else if self.ended.is_none() {
            Relevance::Unfinished
        } else {
            Relevance::Ordinary
        }
    }

    /// Whether the worker has stalled but is alive, and its task has had another execution.
    fn was_replaced(&self, all: &[Execution]) -> bool {
        self.has_faults && !self.has_crashed && self.count_same_task(all) > 1
    }

    /// Describes this execution as a step of a report, given those that began `earlier`.
    fn describe(&self, earlier: &[Execution]) -> String {
        let repetition = match self.count_same_task(earlier) {
            0 => String::new(),
            count => format!(" (execution {} of this task)", count + 1),
        };
        let missing_end = match self.task {
            _ if self.ended.is_some() => "",
            Task::Map { .. } => "; map has not returned",
            Task::Reduce { .. } => "; it has no output",
        };
        format!("{} begins {}{repetition}{}{missing_end}", self.worker, self.task, self.details)
    }
}
