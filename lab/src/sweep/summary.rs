//! Formats the report of a sweep for people.
//!
//! A *sweep* runs tests under many seeds. A *mark* is a coverage point: a place in the code that a
//! good set of runs should reach.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};

use runner::some_of;

use super::causes::{Failure, by_cause};
use super::interval::wilson;
use super::report::{Report, TestReport};
use crate::binaries::profile_to_repeat;
use crate::options::{command, typed};

/// How many unreached coverage points a summary lists. Listing all would be noise, because a sweep
/// of one part reaches few of the other parts' points.
const SHOWN_MARKS: usize = 3;

impl Report {
    /// The summary: the failures by cause, each with a command that repeats one of them; one line
    /// for each test; the total.
    pub fn text(&self) -> String {
        let mut text = String::new();
        self.write_summary(&mut text).expect("writing to a string cannot fail");
        text
    }

    fn write_summary(&self, text: &mut String) -> fmt::Result {
        if !self.failures.is_empty() {
            self.write_causes(text)?;
            writeln!(text)?;
        }
        self.write_tests(text)?;
        if !self.marks.is_empty() {
            self.write_marks(text)?;
        }
        self.write_verdict(text)?;
        self.write_cost(text)
    }

    fn write_causes(&self, text: &mut String) -> fmt::Result {
        for (cause, failures) in by_cause(&self.failures) {
            writeln!(text, "\n{} × {cause}", failures.len())?;
            let first = failures[0];
            if !first.what.is_empty() {
                writeln!(text, "    such as: {}", first.what)?;
            }

            let mut by_test: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
            for failure in &failures {
                by_test.entry(&failure.test).or_default().push(failure.seed);
            }
            for (test, seeds) in by_test {
                writeln!(text, "    {test}: {}", some_of(&seeds))?;
            }

            for line in &first.detail {
                writeln!(text, "    | {line}")?;
            }
            writeln!(text, "    {}{}", first.variables, self.replay_command(first))?;
        }
        Ok(())
    }

    fn write_tests(&self, text: &mut String) -> fmt::Result {
        let width = self.tests.iter().map(|test| test.test.len()).max().unwrap_or(0);
        for test in &self.tests {
            write!(text, "{:width$}  {:>6} runs", test.test, test.runs)?;
            if test.passed == test.runs {
                text.push_str(", all passed");
            }
            if test.skipped > 0 {
                write!(text, ", {} skipped", test.skipped)?;
            }
            let failed = test.runs - test.passed - test.skipped;
            if failed > 0 {
                write!(text, ", {failed} FAILED")?;
            }
            writeln!(text, "; {} RPCs, {:.1} s virtual", test.rpcs, test.virtual_s)?;
        }

        let reasons = self.tests.iter().filter_map(|test| test.skip_reason.as_ref());
        for reason in BTreeSet::from_iter(reasons) {
            writeln!(text, "SKIPPED: {reason}")?;
        }
        Ok(())
    }

    /// Writes how many coverage points were reached, and names some of the others.
    fn write_marks(&self, text: &mut String) -> fmt::Result {
        let unreached: Vec<&str> = self
            .marks
            .iter()
            .filter(|(_, count)| **count == 0)
            .map(|(name, _)| name.as_str())
            .collect();
        let all = self.marks.len();
        let reached = all - unreached.len();
        writeln!(
            text,
            "{reached} of {all} coverage points reached{}",
            if unreached.is_empty() { "" } else { "; never reached:" }
        )?;

        for name in unreached.iter().take(SHOWN_MARKS) {
            writeln!(text, "    {name}")?;
        }
        let more = unreached.len().saturating_sub(SHOWN_MARKS);
        if more > 0 {
            writeln!(text, "    and {more} more: {} lists all", typed("json", "FILE"))?;
        }
        Ok(())
    }

    /// Writes `PASS` or `FAIL`, and the pass rate with its confidence interval. A skipped run says
    /// nothing about that rate.
    fn write_verdict(&self, text: &mut String) -> fmt::Result {
        let skipped = self.skipped();
        let runs = self.runs() - skipped;
        if runs == 0 && skipped > 0 {
            return writeln!(text, "FAIL: no run passed, because all {skipped} were skipped");
        }

        let passed = self.passed();
        let (low, high) = wilson(passed, runs);
        let rate = if runs == 0 { 0.0 } else { passed as f64 / runs as f64 };

        write!(
            text,
            "{}: {passed} of {runs} runs passed: {:.3} % (95 % confidence: {:.3} % to {:.3} %)",
            if self.is_pass() { "PASS" } else { "FAIL" },
            rate * 100.0,
            low * 100.0,
            high * 100.0
        )?;
        if skipped > 0 {
            write!(text, "; {skipped} more were skipped")?;
        }
        if !self.complete {
            text.push_str("; ended before all seeds were run");
        }
        writeln!(text)
    }

    /// Writes how much work the runs have done, and how long they took.
    fn write_cost(&self, text: &mut String) -> fmt::Result {
        let sum = |field: fn(&TestReport) -> f64| self.tests.iter().map(field).sum::<f64>();
        let rpcs = sum(|test| test.rpcs as f64);
        let cpu_s = sum(|test| test.cpu_s);
        write!(
            text,
            "{rpcs:.0} RPCs, {:.0} s virtual, {:.1} s wall",
            sum(|test| test.virtual_s),
            self.wall_s
        )?;
        if cpu_s > 0.0 {
            write!(text, "; {:.0} RPCs per CPU second", rpcs / cpu_s)?;
        }
        writeln!(text)
    }

    /// The command that repeats a failure. A run on threads has no seed, so it can only be tried
    /// again.
    fn replay_command(&self, failure: &Failure) -> String {
        let Failure { lab, test, seed, .. } = failure;
        let profile = profile_to_repeat(&self.profile).map(|name| ("profile", name));
        if self.backend == "threads" {
            let mut options = vec![("test", test.as_str()), ("backend", "threads")];
            options.extend(profile);
            return command(&format!("test-{lab}"), &format!("test {lab}"), &options);
        }

        let seed = seed.to_string();
        let mut options = vec![("lab", lab.as_str()), ("test", test), ("seed", &seed)];
        options.extend(failure.trace_hash.as_deref().map(|hash| ("expect", hash)));
        options.extend(profile);
        command("replay", "replay", &options)
    }
}
