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
use crate::kv::wrong_results::is_answer;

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

impl Outcome {
    /// The rule that a write of `letter` has broken, if any. It should have left `expected`.
    fn broken_rule(
        &self,
        letter: char,
        expected: &str,
        is_versioned: bool,
    ) -> Option<&'static str> {
        let executions = self.found.matches(letter).count();
        // Only a versioned clerk may return `ErrMaybe`. Its write then need not have taken effect.
        let is_uncertain = is_versioned && self.result == Err(Error::Maybe);
        let is_result_allowed = self.result.is_ok() || is_uncertain;
        let is_value_right = self.found == expected || (is_uncertain && executions == 0);
        if is_result_allowed && is_value_right {
            return None;
        }

        // Name the most specific rule that applies.
        let lacks_a_letter = expected.chars().any(|written| !self.found.contains(written));
        Some(if self.result == Err(Error::Version) && executions > 0 {
            "a Put that returns ErrVersion has no effect"
        } else if executions > 1 {
            "a write is executed only once"
        } else if self.result.is_ok() && lacks_a_letter {
            "an acknowledged write is not lost"
        } else if is_result_allowed {
            RIGHT_VALUE
        } else {
            SUCCEEDS
        })
    }

    /// The first write in `expected` that the value lacks, apart from the one of `letter`. It is
    /// given as the value that it had to find, and its own letter.
    fn other_missing_write<'a>(&self, letter: char, expected: &'a str) -> Option<(&'a str, char)> {
        let (position, missing) = expected
            .char_indices()
            .find(|&(_, written)| written != letter && !self.found.contains(written))?;
        Some((&expected[..position], missing))
    }
}

/// A guess at why a write has gone wrong.
#[derive(Clone, Copy)]
pub(super) enum Hint {
    /// The clerk has mishandled a retry. With versioned Puts, that explains only an `ErrVersion`.
    Clerk(&'static str),
    /// The servers have mishandled the write, which can explain any wrong outcome.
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
        let key = write.key.clone();
        let is_versioned = self.is_versioned();
        let outcome = self.finish(write);
        let Some(rule) = outcome.broken_rule(letter, expected, is_versioned) else { return };

        // The call and the Get may agree with each other, while another write is missing.
        let mut observed = outcome.observed.clone();
        if let Some((before, missing)) = outcome.other_missing_write(letter, expected) {
            let missing_write = self.observer().describe_write(&key, before, missing);
            observed += &format!(", which does not reflect {missing_write}");
        }

        // After an error that claims nothing, the write may or may not have taken effect.
        let is_value_possible = outcome.found == expected || !outcome.found.contains(letter);
        let mut finding = Finding::new(rule, observed);
        if !self.is_answer(outcome.result) && is_value_possible {
            finding = finding.not_safety();
        }
        self.fail(match hint {
            Hint::Clerk(_) if is_versioned && outcome.result != Err(Error::Version) => finding,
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
            let finding = Finding::new(rule, observed);
            let is_wrong = self.is_answer(result) || found != expected;
            self.fail(if is_wrong { finding } else { finding.not_safety() });
        }
        if found != expected {
            self.fail(Finding::new(RIGHT_VALUE, format!("{observed}; expected {expected:?}")));
        }
        self.story.clear();
    }

    fn is_versioned(&self) -> bool {
        matches!(self.clerks[0], Clerk::Versioned(_))
    }

    /// Whether a result claims something about the data. Without versions, no error does.
    fn is_answer(&self, result: Result<(), Error>) -> bool {
        result.is_ok() || (self.is_versioned() && is_answer(&result))
    }

    /// Waits for a write, reads its key, and adds both to the story.
    fn finish(&mut self, write: Write) -> Outcome {
        let Write { caller, key, call, task, .. } = write;
        let (result, time) = KvHarness::join(task);
        if result == Err(Error::TimedOut) {
            self.fail_for_timeout(&caller, &call, time);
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
            format!("S{leader}'s side has no majority, but Get({key}) returned {result:?}");
        if result.is_err() {
            self.fail(Finding::new("a clerk retries until its deadline", observed).not_safety());
        }
        let finding = Finding::new("a server without a majority answers no Get", observed);
        self.fail(finding.hint("does each Get go through the log?"))
    }

    /// Fails the test because a call that had to succeed has returned `error`. `time` runs from the
    /// call to its return.
    pub(super) fn fail_for_error(
        &mut self,
        caller: &str,
        call: &str,
        error: Error,
        time: Range<Duration>,
    ) -> ! {
        if error == Error::TimedOut {
            self.fail_for_timeout(caller, call, time);
        }

        self.note_at(time.end, caller.to_owned(), format!("{call} returns {error}"));
        let rule = match error {
            Error::Version | Error::NoKey => SUCCEEDS,
            _ => "a call returns the answer of the state machine",
        };
        let observed = format!("{call} returned {error}, although nothing competes with it");
        let finding = Finding::new(rule, observed);
        self.fail(if self.is_answer(Err(error)) { finding } else { finding.not_safety() })
    }

    /// Fails the test because a call has had no answer during `time`.
    fn fail_for_timeout(&mut self, caller: &str, call: &str, time: Range<Duration>) -> ! {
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
        if self.has_uncertain_write {
            finding = finding.not_safety();
        }
        for Step { at, node, text } in &self.story {
            finding = finding.step(*at, [node], text);
        }
        Findings::of_run().fail(finding)
    }
}

/// Describes the result of [`Clerk::read`], which is the same for an absent key and an empty value.
fn outcome_of_get(found: &str) -> String {
    if found.is_empty() { "finds nothing".to_owned() } else { format!("returns {found:?}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_write_is_named_unless_it_is_the_one_that_was_checked() {
        let missing_from = |found: &str| {
            let found = found.to_owned();
            let outcome = Outcome { result: Ok(()), found, observed: String::new() };
            outcome.other_missing_write('b', "abc")
        };

        assert_eq!(missing_from("ab"), Some(("ab", 'c')));
        assert_eq!(missing_from(""), Some(("", 'a')));
        assert_eq!(missing_from("ac"), None);
        assert_eq!(missing_from("abcb"), None);
    }
}
