//! Formats the report of a sweep for people.
//!
//! Writing to a string cannot fail, so the results of `write!` are ignored throughout.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use runner::some_of;

use super::causes::{Failure, by_cause};
use super::interval::wilson;
use super::report::{Report, TestReport};
use crate::options::{command, typed};

/// How many unreached coverage points a summary lists. Listing all would be noise, because a sweep
/// of one part reaches few of the other parts' points.
const SHOWN_MARKS: usize = 3;

impl Report {
    /// The summary: the failures by cause, each with a command that repeats one of them; one line
    /// for each test; the total.
    pub fn text(&self) -> String {
        let mut text = String::new();
        self.write_causes(&mut text);
        if !text.is_empty() {
            text.push('\n');
        }
        self.write_tests(&mut text);
        if !self.marks.is_empty() {
            self.write_marks(&mut text);
        }
        self.write_verdict(&mut text);
        self.write_cost(&mut text);
        text
    }

    fn write_causes(&self, text: &mut String) {
        for (cause, failures) in by_cause(&self.failures) {
            let _ = writeln!(text, "\n{} × {cause}", failures.len());
            let first = failures[0];
            if !first.what.is_empty() {
                let _ = writeln!(text, "    such as: {}", first.what);
            }

            let mut by_test: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
            for failure in &failures {
                by_test.entry(&failure.test).or_default().push(failure.seed);
            }
            for (test, seeds) in by_test {
                let _ = writeln!(text, "    {test}: {}", some_of(&seeds));
            }

            for line in &first.detail {
                let _ = writeln!(text, "    | {line}");
            }
            let _ = writeln!(text, "    {}", self.replay_command(first));
        }
    }

    fn write_tests(&self, text: &mut String) {
        let width = self.tests.iter().map(|test| test.test.len()).max().unwrap_or(0);
        for test in &self.tests {
            let _ = write!(text, "{:width$}  {:>6} runs", test.test, test.runs);
            match test.runs - test.passed {
                0 => text.push_str(", all passed"),
                failed => {
                    let _ = write!(text, ", {failed} FAILED");
                }
            }
            let _ = writeln!(text, "; {} RPCs, {:.1} s virtual", test.rpcs, test.virtual_s);
        }
    }

    /// Writes how many coverage points were reached, and names some of the others.
    fn write_marks(&self, text: &mut String) {
        let unreached: Vec<&str> = self
            .marks
            .iter()
            .filter(|(_, count)| **count == 0)
            .map(|(name, _)| name.as_str())
            .collect();
        let all = self.marks.len();
        let reached = all - unreached.len();
        let _ = writeln!(
            text,
            "{reached} of {all} coverage points reached{}",
            if unreached.is_empty() { "" } else { "; never reached:" }
        );

        for name in unreached.iter().take(SHOWN_MARKS) {
            let _ = writeln!(text, "    {name}");
        }
        if let Some(more @ 1..) = unreached.len().checked_sub(SHOWN_MARKS) {
            let _ = writeln!(text, "    and {more} more: {} lists all", typed("json", "FILE"));
        }
    }

    /// Writes `PASS` or `FAIL`, and the pass rate with its confidence interval.
    fn write_verdict(&self, text: &mut String) {
        let runs = self.runs();
        let passed = self.passed();
        let (low, high) = wilson(passed, runs);
        let rate = if runs == 0 { 0.0 } else { passed as f64 / runs as f64 };

        let _ = write!(
            text,
            "{}: {passed} of {runs} runs passed: {:.3} % (95 % confidence: {:.3} % to {:.3} %)",
            if self.is_pass() { "PASS" } else { "FAIL" },
            rate * 100.0,
            low * 100.0,
            high * 100.0
        );
        if !self.complete {
            text.push_str("; ended before all seeds were run");
        }
        text.push('\n');
    }

    /// Writes how much work the runs have done, and how long they took.
    fn write_cost(&self, text: &mut String) {
        let sum = |field: fn(&TestReport) -> f64| self.tests.iter().map(field).sum::<f64>();
        let rpcs = sum(|test| test.rpcs as f64);
        let cpu_s = sum(|test| test.cpu_s);
        let _ = write!(
            text,
            "{rpcs:.0} RPCs, {:.0} s virtual, {:.1} s wall",
            sum(|test| test.virtual_s),
            self.wall_s
        );
        if cpu_s > 0.0 {
            let _ = write!(text, "; {:.0} RPCs per CPU second", rpcs / cpu_s);
        }
        text.push('\n');
    }

    /// The command that repeats a failure. A run on threads has no seed, so it can only be tried
    /// again.
    fn replay_command(&self, failure: &Failure) -> String {
        let Failure { lab, test, seed, .. } = failure;
        if self.backend == "threads" {
            let options = [("test", test.as_str()), ("backend", "threads")];
            return command(&format!("test-{lab}"), &format!("test {lab}"), &options);
        }

        let seed = seed.to_string();
        let mut options = vec![("lab", lab.as_str()), ("test", test), ("seed", &seed)];
        options.extend(failure.trace_hash.as_deref().map(|hash| ("expect", hash)));
        command("replay", "replay", &options)
    }
}
