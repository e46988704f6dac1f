//! The wording of a failure report. [`Stopped::first_line`] writes the line with which every report
//! begins, and [`Stopped::lines`] adds the rest.
//!
//! A first line states what was observed. A rule is named after the observation, because at the
//! start of a line "a shard arrives whole" reads like good news. For the same reason, the message
//! of a panic in the code under test comes after the words that say that it is a panic.

use std::path::Path;

use labrt::sim::{Failure, FailureKind, Observation, TaskReport};
use view::explain::Topic;

use crate::finding::Notes;

/// Words a finding: `S1 has lost the key k; this breaks the rule "a shard arrives whole"`.
pub(crate) fn broken_rule(observed: &str, rule: &str) -> String {
    format!("{observed}; this breaks the rule \"{rule}\"")
}

/// A failure that has stopped a simulated run, and what the runner has concluded about it.
#[derive(Clone, Copy)]
pub(crate) struct Stopped<'a> {
    pub(crate) failure: &'a Failure,
    /// Whether it is a panic whose message speaks for itself: a check of the test, or a `todo!`.
    pub(crate) is_check: bool,
    /// The task that blocks others while it holds a lock, in words.
    pub(crate) held_lock: Option<&'a str>,
}

/// Whether a source line belongs to a test or to the test framework, and not to the code under
/// test. The code under test is in any `src` directory except the framework's.
pub(crate) fn is_in_test(place: &str) -> bool {
    let path = Path::new(place);
    let source = path.ancestors().find(|folder| folder.ends_with("src"));
    source.is_none_or(|source| source.ends_with("tester/src"))
}

impl Stopped<'_> {
    /// The first line of the panic's message, or of the simulator's diagnosis.
    fn message(&self) -> &str {
        self.failure.observation.text.lines().next().unwrap_or_default()
    }

    /// What has happened, without the place of a check. This is the last step of a story.
    pub(crate) fn observed(&self) -> String {
        let Failure { kind, node, cause, observation, .. } = self.failure;
        let text = self.message();
        match (kind, &observation.place, cause) {
            (FailureKind::TaskPanic, Some(place), _) if !self.is_check => {
                let who = node.as_deref().filter(|node| *node != "test").unwrap_or("a task");
                format!("{who} panics at {place}: {text}")
            }
            (FailureKind::TaskPanic, ..) => text.to_owned(),
            (FailureKind::Breach, _, Some(rule)) => broken_rule(text, rule),
            _ => format!("{kind}: {text}"),
        }
    }

    fn task(&self) -> &str {
        self.failure.task.as_deref().unwrap_or("no task")
    }

    /// The first line of the report. `clue` is a further fact from the trace.
    fn first_line(&self, clue: Option<&str>) -> String {
        let kind = self.failure.kind;
        let text = self.message();
        let (mut line, detail) = match (kind, self.held_lock, clue) {
            // The simulator's text names the lock, which explains more than the calls of a clerk.
            (FailureKind::TimeLimit, Some(_), _) => (self.observed(), clue),
            (FailureKind::TimeLimit, None, Some(clue)) => (format!("{kind}: {clue}"), Some(text)),
            (FailureKind::Runaway, ..) => (format!("{kind} in {}: {text}", self.task()), None),
            // The observation comes first, because it names the operation that the clue is about.
            (_, lock, _) => (self.observed(), lock.or(clue)),
        };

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

/// A report lists at most `FEW_TASKS` tasks for the `lab` command, and `MANY_TASKS` otherwise.
pub(crate) const FEW_TASKS: usize = 6;
pub(crate) const MANY_TASKS: usize = 40;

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
