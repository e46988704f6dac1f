//! Tests of stories on hand-made traces, and the helpers that they share.
//!
//! Each test builds a [`Trace`], has it explained as a run that fails at [`END`], and examines the
//! [`Report`]. The `explain_` functions differ in what the failed check knows. Many tests also
//! change one detail of their trace, to show that the step disappears without its proof.
//!
//! The audit tests the same code on correct runs. These runs are faulty, or too rare for it.

mod clients;
mod clues;
mod contradictions;
mod controllers;
mod elections;
mod faults;
mod logs;
mod replication;
mod routes;
mod violations;

use std::ops::Range;

use events::raft::What;

use super::{Evidence, Explanation, Step, Story, Topic};
use crate::history::Op;
use crate::synthetic::{Node, S1, SECOND, Trace, leader};
use crate::{Failure, Run, Timeline};

/// The time at which every run fails.
const END: u64 = 10 * SECOND;

/// Explains a run in which a check of the test fails at [`END`], unless `run` says otherwise.
fn explain(trace: &Trace, mut run: Run, evidence: Evidence) -> Report {
    run.failure.get_or_insert(Failure { t: END, node: "test".to_owned(), what: String::new() });
    let mut timeline = Timeline::read(trace.records.clone());
    timeline.add_histories(&run);

    let Explanation { story, lines, .. } = timeline.explain(&run, &evidence);
    Report { story: story.unwrap_or_default(), lines }
}

/// Explains a failure of which nothing is known.
fn explain_failure(trace: &Trace) -> Report {
    explain_assertion(trace, "")
}

/// Explains a plain assertion that has failed with this message.
fn explain_assertion(trace: &Trace, message: &str) -> Report {
    explain(trace, Run::default(), Evidence { observed: message.to_owned(), ..Evidence::default() })
}

/// Explains an assertion that has asked for a topic to be covered.
fn explain_topic(trace: &Trace, message: &str, topic: Topic) -> Report {
    let observed = message.to_owned();
    explain(
        trace,
        Run::default(),
        Evidence { observed, topics: vec![topic], ..Evidence::default() },
    )
}

/// Explains a finding about these nodes, whose only step is "it begins" at second 1.
fn explain_finding(trace: &Trace, subjects: &[Node]) -> Report {
    let nodes: Vec<String> = subjects.iter().map(|&node| trace.name(node)).collect();
    let evidence = one_step(SECOND, nodes.clone(), "it begins");
    explain(trace, Run { nodes, ..Run::default() }, evidence)
}

/// Explains a rule of Raft that breaks on `server` at [`END`], perhaps at a log index.
fn explain_violation(mut trace: Trace, server: Node, rule: &str, index: Option<u64>) -> Report {
    trace.add_raft(END, server, What::Violation { rule: rule.to_owned(), index });
    explain(&trace, Run::default(), Evidence { rule: Some(rule.to_owned()), ..Evidence::default() })
}

/// The evidence of a check that has one step of its own.
fn one_step(time: u64, nodes: Vec<String>, text: &str) -> Evidence {
    Evidence { steps: vec![Step::new(time, nodes, text.to_owned())], ..Evidence::default() }
}

/// A `get` or a `put` of clerk 0 on the key `k`, which lasts for these `seconds`.
fn operation(name: &str, seconds: Range<u64>) -> Op {
    Op {
        op: name.to_owned(),
        key: "k".to_owned(),
        call: seconds.start * SECOND,
        returned: Some(seconds.end * SECOND),
        ..Op::default()
    }
}

/// The explanation of a failure.
struct Report {
    /// It has no steps if there is nothing to tell.
    story: Story,
    /// As a terminal shows them.
    lines: Vec<String>,
}

impl Report {
    fn texts(&self) -> Vec<&str> {
        self.story.steps.iter().map(|step| step.text.as_str()).collect()
    }

    /// The time of each step, in whole seconds.
    fn seconds(&self) -> Vec<u64> {
        self.story.steps.iter().map(|step| step.t / SECOND).collect()
    }

    /// The second and the text of each step.
    fn timed_texts(&self) -> Vec<(u64, &str)> {
        self.seconds().into_iter().zip(self.texts()).collect()
    }

    /// The text of the step that the story names as its cause.
    fn cause(&self) -> Option<&str> {
        self.story.cause.map(|position| self.texts()[position])
    }

    /// The number of lines that contain these words.
    fn count(&self, words: &str) -> usize {
        self.lines.iter().filter(|line| line.contains(words)).count()
    }

    /// Asserts that a step has exactly this text.
    #[track_caller]
    fn assert_step(&self, text: &str) {
        assert!(self.texts().contains(&text), "no step {text:?} in {:#?}", self.lines);
    }

    /// Asserts how the text of the step at `position`, counted from 0, ends.
    #[track_caller]
    fn assert_step_ends_with(&self, position: usize, ending: &str) {
        let text = self.texts()[position];
        assert!(text.ends_with(ending), "{text:?} does not end with {ending:?}");
    }

    #[track_caller]
    fn assert_line_starts_with(&self, prefix: &str) {
        let is_found = self.lines.iter().any(|line| line.starts_with(prefix));
        assert!(is_found, "no line starts with {prefix:?} in {:#?}", self.lines);
    }

    #[track_caller]
    fn assert_mentions(&self, words: &str) {
        assert!(self.count(words) > 0, "no {words:?} in {:#?}", self.lines);
    }

    /// Asserts that there is a story, and that it lacks these words.
    #[track_caller]
    fn assert_omits(&self, words: &str) {
        assert!(!self.lines.is_empty(), "there is no story");
        assert_eq!(self.count(words), 0, "{words:?} in {:#?}", self.lines);
    }
}

#[test]
fn a_story_has_at_most_six_steps_and_cannot_forge_lines() {
    let step = |second| Step::new(second * SECOND, Vec::new(), "a\nhint: b".to_owned());
    let evidence = Evidence { steps: (1..=10).map(step).collect(), ..Evidence::default() };

    let report = explain(&Trace::with_servers(1), Run::default(), evidence);
    assert_eq!(report.seconds(), [5, 6, 7, 8, 9, 10]);
    assert_eq!(report.lines[1], "  1.  5.0000 s  a hint: b");
}

#[test]
fn a_run_without_events_has_no_story() {
    let timeline = Timeline::read(Trace::with_servers(2).records);
    assert_eq!(timeline.explain(&Run::default(), &Evidence::default()).story, None);
}

/// `S11` must not be taken for `S1`.
#[test]
fn the_last_step_is_the_observation_at_the_server_that_it_names_last() {
    const S11: Node = 11;
    let mut trace = Trace::with_servers(12);
    trace.show(9 * SECOND, S1, leader(1));
    trace.show(9 * SECOND, S11, leader(1));

    let last = explain_assertion(&trace, "S1 and S11 lead").story.steps.pop().unwrap();
    assert_eq!(last.text, "S1 and S11 lead");
    assert_eq!(last.nodes, ["server-0-11"]);
}

#[test]
fn a_line_that_is_logged_right_before_a_panic_is_a_step() {
    let logged_at = |time| {
        let mut trace = Trace::with_servers(2);
        trace.log_line(time, S1, "service", "snapshot(9)");
        let panic = Failure { t: END, node: trace.name(S1), what: String::new() };
        explain(&trace, Run { failure: Some(panic), ..Run::default() }, Evidence::default())
    };

    logged_at(END).assert_step("S1 logs: snapshot(9)");
    assert!(logged_at(END - SECOND).lines.is_empty());
}
