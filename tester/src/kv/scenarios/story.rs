//! Judges the calls of a scenario, and reports a wrong one with the steps that led to it.
//!
//! Those steps are the scenario's *story*. Each write adds its own letter to a value, so the value
//! shows how often the write was executed. A failure is a [`Finding`]: the rule that was broken,
//! and what was observed instead.

use std::ops::Range;
use std::time::Duration;

use kvapi::Error;
use runner::{Finding, run_time};

use super::Scenarios;
use super::calls::{Clerk, Write};
use crate::findings::Findings;
use crate::kv::harness::KvHarness;

/// The rule for a wrong value that does not show which write is at fault.
pub(super) const RIGHT_VALUE: &str = "a Get returns what the writes before it have left";

/// The rule for a write that fails without a reason.
const SUCCEEDS: &str = "a write without a competitor succeeds";

/// Something that has happened on a node, for the report.
pub(super) struct Step {
    at: Duration,
    node: String,
    text: String,
}

/// What has become of a write.
struct Outcome {
    result: Result<(), Error>,
    /// The value of its key afterwards.
    found: String,
    /// A description of both, for the report.
    observed: String,
}

/// A guess at why a write has gone wrong.
#[derive(Clone, Copy)]
pub(super) enum Hint {
    /// The clerk has mishandled a retry. With versioned Puts, that explains only an `ErrVersion`.
    Clerk(&'static str),
    Server(&'static str),
}

impl Scenarios {
    // ---- the story ----

    /// Adds a step to the story.
    pub(super) fn note_at(&mut self, at: Duration, node: String, text: String) {
        self.story.push(Step { at, node, text });
    }

    /// Adds a step that happens now.
    pub(super) fn note(&mut self, node: &str, text: String) {
        self.note_at(run_time(), node.to_owned(), text);
    }

    pub(super) fn note_on_server(&mut self, server: usize, text: String) {
        self.note(&self.group.server_name(server).to_string(), text);
    }

    // ---- checks ----

    /// Checks a write that has no competitor, after which its key must hold `expected`.
    pub(super) fn check_write(&mut self, write: Write, expected: &str, hint: Hint) {
        let letter = write.letter;
        let is_versioned = matches!(self.clerks[0], Clerk::Versioned(_));
        let Outcome { result, found, observed } = self.finish(write);

        let executions = found.matches(letter).count();
        let rule = match result {
            Ok(()) if found == expected => return,
            Err(Error::Maybe) if is_versioned && (found == expected || executions == 0) => return,
            Err(Error::Version) if executions > 0 => "a Put that returns ErrVersion has no effect",
            _ if executions > 1 => "a write is executed only once",
            Ok(()) if expected.chars().any(|written| !found.contains(written)) => {
                "an acknowledged write is not lost"
            }
            Ok(()) => RIGHT_VALUE,
            Err(Error::Maybe) if is_versioned => RIGHT_VALUE,
            Err(_) => SUCCEEDS,
        };

        let finding = Finding::new(rule, observed);
        self.fail(match hint {
            Hint::Clerk(_) if is_versioned && !matches!(result, Err(Error::Version)) => finding,
            Hint::Clerk(text) | Hint::Server(text) => finding.hint(text),
        })
    }

    /// Checks a Put that must fail with `error`, and leave its key at `expected`.
    pub(super) fn check_rejected(&mut self, write: Write, error: Error, expected: &str) {
        let Outcome { result, found, observed } = self.finish(write);
        if ![Err(error), Err(Error::Maybe)].contains(&result) {
            let rule = match result {
                Ok(()) => "a Put succeeds only if it names the present version",
                Err(_) => "a rejected Put returns the reason",
            };
            let observed = format!("{observed}; the Put had to return {error} or ErrMaybe");
            self.fail(Finding::new(rule, observed));
        }
        if found != expected {
            self.fail(Finding::new(RIGHT_VALUE, format!("{observed}; expected {expected:?}")));
        }
        self.story.clear();
    }

    /// Waits for a write, reads its key, and adds both to the story.
    fn finish(&mut self, write: Write) -> Outcome {
        let Write { caller, key, call, task, .. } = write;
        let (result, time) = KvHarness::join(task);
        if result == Err(Error::TimedOut) {
            self.fail_without_answer(&caller, &call, Error::TimedOut, time);
        }
        let returns = format!("{call} returns {}", result.err().map_or("OK", Error::as_str));
        self.note_at(time.end, caller, returns.clone());

        let found = self.read(&key);
        let get = format!("Get({key}) {}", outcome_of_get(&found));
        self.note(&self.observer().client().node(), get.clone());
        Outcome { result, found, observed: format!("{returns}, and then {get}") }
    }

    // ---- failures ----

    /// Fails the test because a Get has returned on the side of the leader that is cut off.
    pub(super) fn fail_for_answer_in_minority(
        &self,
        leader: usize,
        key: &str,
        result: &Result<String, Error>,
    ) -> ! {
        let observed =
            format!("S{leader}'s side has no majority, but Get({key}) returns {result:?}");
        if result.is_err() {
            self.fail(Finding::new("a clerk retries until its deadline", observed));
        }
        let finding = Finding::new("a server without a majority answers no Get", observed);
        self.fail(finding.hint("does each Get go through the log?"))
    }

    /// Fails the test because a call that had to succeed has returned `error`. `time` runs from the
    /// call to its return.
    pub(super) fn fail_without_answer(
        &mut self,
        caller: &str,
        call: &str,
        error: Error,
        time: Range<Duration>,
    ) -> ! {
        if error != Error::TimedOut {
            self.note_at(time.end, caller.to_owned(), format!("{call} returns {error}"));
            let rule = match error {
                Error::Version | Error::NoKey => SUCCEEDS,
                _ => "a call returns the answer of the state machine",
            };
            let observed = format!("{call} returns {error}, although nothing competes with it");
            self.fail(Finding::new(rule, observed));
        }

        self.note_at(
            time.end,
            caller.to_owned(),
            format!("{caller} still has no answer to {call}"),
        );
        let seconds = (time.end - time.start).as_secs_f64();
        let situation = self.group.situation();
        let observed = format!("{call} has had no answer for {seconds:.1} s: {situation}");
        self.fail(
            Finding::new("a clerk that reaches a majority is answered", observed).not_safety(),
        )
    }

    /// Fails the test with this finding, and the story as its steps.
    pub(super) fn fail(&self, mut finding: Finding) -> ! {
        for Step { at, node, text } in &self.story {
            finding = finding.step(*at, [node], text);
        }
        Findings::of_run().fail(finding)
    }
}

/// [`Clerk::read`] gives the same result for an absent key and an empty value.
pub(super) fn outcome_of_get(found: &str) -> String {
    if found.is_empty() { "finds nothing".to_owned() } else { format!("returns {found:?}") }
}
