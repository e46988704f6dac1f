//! The wording of a failure report. [`Stopped::first_line`] writes the line with which every report
//! begins, and [`Stopped::lines`] adds the rest.
//!
//! A first line states what was observed. A rule is named after the observation, because at the
//! start of a line "a shard arrives whole" reads like good news. For the same reason, the message
//! of a panic in the code under test comes after the words that say that it is a panic.
//!
//! | failure | first line |
//! |---|---|
//! | a check of the test | `the count is 1 at tests/lab.rs:9:5` |
//! | any other panic | `server-0-1 panics at src/raft.rs:80:9: the log is never empty` |
//! | a broken invariant | `S1 has lost the key k; this breaks the rule "a shard arrives whole"` |
//! | anything else | the kind and the simulator's diagnosis, such as `deadlock: task #0 …` |
//!
//! A *clue* may follow after a semicolon. It is a further fact from the trace of the run, such as
//! the servers that a waiting client has asked.

use std::path::Path;

use labrt::sim::{Failure, FailureKind, Observation, TaskReport};
use view::explain::Topic;

use crate::finding::Notes;

/// The most tasks that a report lists for the `lab` command, which may show several reports.
pub(crate) const FEW_TASKS: usize = 6;
/// The most tasks that any other report lists.
pub(crate) const MANY_TASKS: usize = 40;

/// A failure that has stopped a simulated run, and what the runner has concluded about it.
#[derive(Clone, Copy)]
pub(crate) struct Stopped<'a> {
    pub(crate) failure: &'a Failure,
    /// Whether it is a panic whose message speaks for itself: a check of the test, or a `todo!`.
    pub(crate) is_check: bool,
    /// The task that blocks others while it holds a lock, in words.
    pub(crate) held_lock: Option<&'a str>,
}

/// The statement with which a first line begins, and the supporting fact with which it ends.
struct Summary<'a> {
    statement: String,
    detail: Option<&'a str>,
}

impl Stopped<'_> {
    /// The lines of the report: findings, the failure, its time and task, `tasks`, and hints.
    pub(crate) fn lines(
        &self,
        notes: &Notes,
        clue: Option<&str>,
        tasks: Vec<String>,
    ) -> Vec<String> {
        let Observation { text, backtrace, .. } = &*self.failure.observation;
        let time = format!("at {:.6} s in {}", self.failure.at.as_secs_f64(), self.task());
        let rest = text.lines().skip(1).map(str::to_owned).chain(backtrace.iter().cloned());
        notes.report([self.first_line(clue), time].into_iter().chain(rest).chain(tasks))
    }

    /// The first line of the report: the main statement, the source line if a check has failed, and
    /// further facts after semicolons.
    fn first_line(&self, clue: Option<&str>) -> String {
        let Summary { statement: mut line, detail } = self.summary(clue);
        let Observation { place, context, .. } = &*self.failure.observation;
        if self.is_check
            && let Some(place) = place
        {
            line += &format!(" at {place}");
        }
        for fact in context.as_deref().into_iter().chain(detail) {
            line += &format!("; {fact}");
        }
        line
    }

    /// Chooses which of the observation, the held lock and the clue leads the first line.
    fn summary<'a>(&'a self, clue: Option<&'a str>) -> Summary<'a> {
        let kind = self.failure.kind;
        let message = self.message();
        match kind {
            // That time has run out says little, so the clue leads. But if a lock is held, the
            // simulator's message names it, which explains more than the clue does.
            FailureKind::TimeLimit => match clue {
                Some(clue) if self.held_lock.is_none() => {
                    Summary { statement: format!("{kind}: {clue}"), detail: Some(message) }
                }
                _ => Summary { statement: self.observed(), detail: clue },
            },
            // A task that never yields is the whole explanation.
            FailureKind::Runaway => {
                Summary { statement: format!("{kind} in {}: {message}", self.task()), detail: None }
            }
            // The observation comes first, because it names the operation that the clue is about.
            _ => Summary { statement: self.observed(), detail: self.held_lock.or(clue) },
        }
    }

    /// What has happened, without the source line of a check or any further facts.
    pub(crate) fn observed(&self) -> String {
        match (self.failure.kind, &self.failure.cause) {
            (FailureKind::TaskPanic, _) => self.describe_panic(),
            (FailureKind::Breach, Some(rule)) => broken_rule(self.message(), rule),
            (kind, _) => format!("{kind}: {}", self.message()),
        }
    }

    /// The message of a panic. Unless it comes from a check, it also says who panics, and where.
    fn describe_panic(&self) -> String {
        match &self.failure.observation.place {
            Some(place) if !self.is_check => {
                let node = self.failure.node.as_deref().filter(|node| *node != "test");
                format!("{} panics at {place}: {}", node.unwrap_or("a task"), self.message())
            }
            _ => self.message().to_owned(),
        }
    }

    /// The first line of the panic's message, or of the simulator's diagnosis.
    fn message(&self) -> &str {
        self.failure.observation.text.lines().next().unwrap_or_default()
    }

    /// The name of the task in which the run has failed.
    fn task(&self) -> &str {
        self.failure.task.as_deref().unwrap_or("no task")
    }

    /// The tasks that help to understand this failure: all of them if the run is stuck, and
    /// otherwise those that a finding has asked for.
    pub(crate) fn relevant_tasks(&self, notes: &Notes) -> Vec<&TaskReport> {
        let mut tasks: Vec<&TaskReport> = self.failure.tasks.iter().collect();
        let facts = notes.facts();
        if facts.topics.contains(&Topic::Tasks) {
            tasks.retain(|task| facts.nodes.contains(&task.node));
            tasks.sort_by_key(|task| task.since);
            return tasks;
        }

        let is_stuck = !matches!(self.failure.kind, FailureKind::TaskPanic | FailureKind::Breach);
        if is_stuck { tasks } else { Vec::new() }
    }
}

/// A line for each of the first `limit` tasks, and one that counts the others.
pub(crate) fn task_lines<'a>(
    tasks: impl IntoIterator<Item = &'a TaskReport>,
    limit: usize,
) -> Vec<String> {
    let mut tasks = tasks.into_iter();
    let mut lines: Vec<String> = tasks.by_ref().take(limit).map(ToString::to_string).collect();
    match tasks.count() {
        0 => {}
        more => lines.push(format!("and {more} more tasks")),
    }
    lines
}

/// Words a finding: `S1 has lost the key k; this breaks the rule "a shard arrives whole"`.
pub(crate) fn broken_rule(observed: &str, rule: &str) -> String {
    format!("{observed}; this breaks the rule \"{rule}\"")
}

/// Whether a source line belongs to a test or to the test framework, and not to the code under
/// test. The code under test is in any `src` directory except the framework's.
pub(crate) fn is_in_test(place: &str) -> bool {
    let path = Path::new(place);
    let source = path.ancestors().find(|folder| folder.ends_with("src"));
    source.is_none_or(|source| source.ends_with("tester/src"))
}

#[cfg(test)]
mod tests {
    use super::is_in_test;

    #[test]
    fn checks_are_told_from_the_code_under_test() {
        for place in ["raft/tests/lab/harness.rs:1:1", "/home/src/labs/tester/src/kv/mod.rs:1:1"] {
            assert!(is_in_test(place), "{place}");
        }
        for place in ["src/lib.rs:1:1", "raft/src/raft.rs:1:1", "my_tester/src/lib.rs:1:1"] {
            assert!(!is_in_test(place), "{place}");
        }
    }

    #[test]
    fn the_message_of_an_expect_is_not_stated_as_a_fact() {
        let body = || {
            let node = labrt::Node::new("server-0-1");
            let _ = node.spawn("applier", || panic!("the log is never empty")).join();
        };
        let outcome = crate::run(crate::Backend::Sim, 1, &Default::default(), body);
        let line = outcome.verdict.first_line().unwrap();
        assert!(line.starts_with("server-0-1 panics at tester/runner/src/wording.rs:"), "{line}");
        assert!(line.ends_with(": the log is never empty"), "{line}");
    }
}
