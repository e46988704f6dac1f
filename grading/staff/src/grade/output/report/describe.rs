//! Puts a report into words, for the student's page, the tables and the staff's terminal.
//!
//! Three methods explain lost points, at different lengths: [`Report::problems`] in full,
//! [`Report::reasons`] for a cell of a table, and [`Report::summary_line`] for the terminal.

use std::fmt::Write as _;

use super::{POINTS_TOLERANCE, Report, Status};
use crate::grade::scoring::points::Scored;

/// How many lines of a report's problems fit into a cell of a table.
const MAX_REASON_LINES: usize = 3;

impl Report {
    /// The points and the lateness, such as `90.00 of 100.00 points, no penalty`.
    pub fn outcome(&self) -> String {
        let late = if self.late.is_empty() { "no penalty" } else { &self.late };
        if self.status == Status::Graded {
            format!("{}, {late}", self.points_text())
        } else {
            late.into()
        }
    }

    /// The points, such as `90.00 of 100.00 points`.
    pub fn points_text(&self) -> String {
        if self.status == Status::Unreadable && self.points_before_hand.is_none() {
            return "no points yet".to_owned();
        }
        format!("{:.2} of {:.2} points", self.points, self.max_points)
    }

    /// One line for each difference from an earlier grading of the same files. Normally there is
    /// none. Another release or grade file may add tests and runs, so tests are matched by their
    /// names, and runs by their seeds.
    pub fn differences(&self, before: &Report) -> String {
        let mut text = String::new();
        for new in &self.tests {
            let is_same_test = |old: &&Scored| old.package == new.package && old.test == new.test;
            if let Some(old) = before.tests.iter().find(is_same_test) {
                text += &changed_verdicts(old, new);
            }
        }

        if (self.points - before.points).abs() > POINTS_TOLERANCE || self.status != before.status {
            let points = before.points_text();
            let release = &before.release;
            let _ = writeln!(text, "  before: {points}, {}, by {release}", before.status.label());
        }
        text
    }

    /// What a student whose submission has no grade can do.
    pub fn remedy(&self) -> &'static str {
        match self.status {
            // `problem` already says what to change.
            Status::Unreadable => "send it again as described above, or ask the staff.",
            Status::Rejected => {
                "correct these lines, check with `cargo lab check`, and send it again."
            }
            Status::Unbuilt => {
                "correct the error, check with `cargo lab check` that all files you changed are \
                 graded, and send it again."
            }
            Status::Unfinished | Status::Graded => "",
        }
    }

    /// Everything but failed tests that has lowered or prevented a grade, on separate lines.
    pub fn problems(&self) -> String {
        let findings = self.findings.iter().map(|finding| format!("{finding}\n"));
        let mut text: String = findings.collect();
        if !self.problem.is_empty() {
            text = format!("{}\n{text}", self.problem.trim_end());
        }
        if self.costs > 0.0 {
            let _ = writeln!(text, "This costs {} points.", self.costs);
        }
        for reason in [&self.safety, &self.late].into_iter().filter(|reason| !reason.is_empty()) {
            let _ = writeln!(text, "{reason}.");
        }
        text
    }

    /// Why it did not get full points, in one line: its problems, and the tests that lost some.
    pub fn reasons(&self) -> String {
        let problems = self.problems();
        let lines = problems.lines().take(MAX_REASON_LINES).map(|line| line.trim().to_owned());
        let lost = self.tests.iter().filter(|test| test.share < 1.0).map(describe_loss);
        lines.chain(lost).collect::<Vec<_>>().join("; ")
    }

    /// One line for the staff.
    pub fn summary_line(&self) -> String {
        let problem = match self.findings.first() {
            Some(finding) if self.problem.is_empty() => finding.to_string(),
            _ => self.problem.lines().next().unwrap_or_default().to_owned(),
        };
        let colon = if problem.is_empty() { "" } else { ": " };
        let late = if self.late.is_empty() { String::new() } else { format!(" ({})", self.late) };
        let result = match self.status {
            Status::Unfinished if self.tests.is_empty() => "not tested yet".to_owned(),
            status => format!("{}, {}", self.points_text(), status.label()),
        };
        format!("{}: {result}{late}{colon}{problem}", self.name)
    }
}

/// A line for each seed under which a test now has another verdict.
fn changed_verdicts(old: &Scored, new: &Scored) -> String {
    let mut text = String::new();
    for new_run in &new.runs {
        let seed = new_run.spec.seed;
        if let Some(old_run) = old.runs.iter().find(|old_run| old_run.spec.seed == seed)
            && new_run.verdict != old_run.verdict
        {
            let _ = writeln!(
                text,
                "  {} seed {seed}: {} before, and now {}",
                new.test, old_run.verdict, new_run.verdict
            );
        }
    }
    text
}

/// For example, `re_election_3a: 38 of 40 runs passed`.
fn describe_loss(test: &Scored) -> String {
    let Scored { test: name, passed, runs, .. } = test;
    let repeats = if runs.iter().any(|run| run.unrepeatable) { ", not repeatable" } else { "" };
    format!("{name}: {passed} of {} runs passed{repeats}", runs.len())
}
