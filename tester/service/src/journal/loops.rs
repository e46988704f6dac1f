//! Finds the tasks that go round in circles when a run ends.
//!
//! A task is in a [`Loop`] if it has made only a few different requests in the last seconds, and
//! one of them has had the same answer all that time. The calls that have had a request's present
//! answer are its [`Streak`]. For a task that polls once a second:
//!
//! ```text
//! second    0   1   2         3   4   5   6   7   8
//! outcome   a   b   timeout   b   b   b   b   b   b
//!
//!   ──▶  1.0000 s  the test to G0: poll → b, 7 times from then on
//! ```
//!
//! Calls are identified by their indexes in the [`Recording`], where they are sorted by time.

use std::collections::BTreeMap;

use super::Recording;
use super::call::{Call, Seconds, TaskId};

/// The period at the end of the run that is examined.
const WINDOW: Seconds = 5.0;
/// A task with more different requests than this in the window is probably making progress.
const MAX_DISTINCT_REQUESTS: usize = 8;
/// The number of loops that a report shows.
const MAX_LOOPS: usize = 4;

/// A task that keeps repeating a few requests.
pub(super) struct Loop {
    /// One for each request in the window, in the order of their first calls. At least one spans
    /// the window.
    streaks: Vec<Streak>,
}

/// The calls with which a task has got a request's present answer, since it last got another one.
struct Streak {
    first_call: usize,
    last_call: usize,
    count: usize,
    /// Whether the streak began before the window, and continues in it.
    spans_window: bool,
}

/// The loops of a run that has failed at `end`, with the most important one first.
pub(super) fn find(recording: &Recording, end: Seconds) -> Vec<Loop> {
    let calls = &recording.calls;
    let mut calls_by_task: BTreeMap<TaskId, Vec<usize>> = BTreeMap::new();
    for (index, call) in calls.iter().enumerate().filter(|(_, call)| call.outcome.is_some()) {
        calls_by_task.entry(call.task).or_default().push(index);
    }
    let mut loops: Vec<Loop> =
        calls_by_task.values().filter_map(|own| Loop::detect(calls, own, end)).collect();

    // Tasks in an operation come first, by its age, and the others by the age of their loops.
    loops.sort_by_key(|task| {
        let operation = recording.pending_operations.get(&calls[task.first_call()].task);
        (operation.is_none(), operation, task.first_call())
    });

    // One client stands for all. It is the one that the first line of the report names.
    let (clients, others): (Vec<Loop>, Vec<Loop>) =
        loops.into_iter().partition(|task| calls[task.first_call()].is_from_client());
    clients.into_iter().take(1).chain(others).take(MAX_LOOPS).collect()
}

impl Loop {
    /// The loop of the task whose finished calls have the indexes `own`, if it is in one.
    fn detect(calls: &[Call], own: &[usize], end: Seconds) -> Option<Loop> {
        let mut repeats_by_request: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for &index in own {
            repeats_by_request.entry(calls[index].repeat_key()).or_default().push(index);
        }

        let mut streaks: Vec<Streak> = repeats_by_request
            .into_values()
            .filter(|repeats| repeats.iter().any(|&index| is_in_window(&calls[index], end)))
            .filter_map(|repeats| Streak::at_end_of(calls, repeats, end))
            .collect();
        streaks.sort_by_key(|streak| streak.first_call);

        let is_stuck = streaks.iter().any(|streak| streak.spans_window);
        (is_stuck && streaks.len() <= MAX_DISTINCT_REQUESTS).then_some(Loop { streaks })
    }

    fn first_call(&self) -> usize {
        self.streaks[0].first_call
    }

    /// The last call of each request whose answer has not changed in the whole window.
    pub(super) fn unchanging_calls(&self) -> impl Iterator<Item = usize> {
        self.streaks.iter().filter(|streak| streak.spans_window).map(|streak| streak.last_call)
    }

    /// A heading, and a line for each request.
    pub(super) fn describe(&self, calls: &[Call]) -> Vec<String> {
        let mut lines = vec![format!(
            "in the last {WINDOW} s, {} has called only these, each shown when it first got its \
             present answer:",
            calls[self.first_call()].caller
        )];
        for streak in &self.streaks {
            let mut line = format!("  {}", calls[streak.first_call]);
            if streak.spans_window {
                line += &format!(", {} times from then on", streak.count);
            }
            lines.push(line);
        }
        lines
    }
}

impl Streak {
    /// The streak with which the `repeats` of one request end; `None` if there are no calls.
    fn at_end_of(calls: &[Call], mut repeats: Vec<usize>, end: Seconds) -> Option<Streak> {
        // An injected timeout says nothing about the service, so it counts only if there is no
        // other outcome.
        let is_genuine = |&index: &usize| !calls[index].has_injected_timeout;
        if repeats.iter().any(is_genuine) {
            repeats.retain(is_genuine);
        }

        // Go back to the last different answer. A failed call in between is none.
        let last_call = *repeats.last()?;
        let mut first_call = last_call;
        let mut count = 0;
        for &index in repeats.iter().rev() {
            if calls[index].outcome == calls[last_call].outcome {
                first_call = index;
                count += 1;
            } else if calls[index].answer().is_some() {
                break;
            }
        }

        let spans_window =
            !is_in_window(&calls[first_call], end) && is_in_window(&calls[last_call], end);
        Some(Streak { first_call, last_call, count, spans_window })
    }
}

fn is_in_window(call: &Call, end: Seconds) -> bool {
    call.time + WINDOW >= end
}

#[cfg(test)]
mod tests {
    use rsm::exactly_once::CallError;
    use rsm::internal::witness::{Question, Value};

    use super::*;
    use crate::journal::call::Caller;

    fn value(text: &str) -> Value {
        Value { bytes: Vec::new(), text: text.to_owned() }
    }

    /// The line about a task that polls once a second, from second 0 on. Each word of `outcomes` is
    /// an answer, a real `timeout`, or an `injected` one.
    fn line_of_loop(outcomes: &str) -> String {
        let mut recording = Recording::default();
        for (second, word) in outcomes.split(' ').enumerate() {
            let poll = Question { value: value("poll"), ask: |_, _, _| None };
            let outcome = match word {
                "injected" | "timeout" => Err(CallError::TimedOut),
                answer => Ok(value(answer)),
            };
            recording.calls.push(Call {
                outcome: Some(outcome),
                has_injected_timeout: word == "injected",
                ..Call::new(second as Seconds, 0, Caller::Test, 0, poll)
            });
        }

        let end = recording.calls.len() as Seconds;
        find(&recording, end)[0].describe(&recording.calls).pop().unwrap()
    }

    #[test]
    fn a_timeout_between_equal_answers_does_not_restart_their_count() {
        let expected = "  1.0000 s  the test to G0: poll → b, 7 times from then on";
        assert_eq!(line_of_loop("a b injected b b b b b b"), expected);
        assert_eq!(line_of_loop("a b timeout b b b b b b"), expected);
        assert_eq!(line_of_loop("a b b b b b b b injected"), expected);
    }

    #[test]
    fn real_timeouts_that_last_are_a_loop_of_their_own() {
        let line = line_of_loop(&format!("timeout a{}", " timeout".repeat(6)));
        assert_eq!(line, "  2.0000 s  the test to G0: poll → TimedOut, 6 times from then on");
    }
}
