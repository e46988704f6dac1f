//! `class.csv`: each student's points, in all and by part of the lab, and what explains them.
//!
//! Programs read this file, so its columns keep their order, and it has no byte-order mark.

use anyhow::Result;

use super::{Lists, Row};
use crate::grade::output::report::{Report, Status};
use crate::grade::sheet::{self, decimal};

const COLUMNS_BEFORE_PARTS: &[&str] = &["name", "status", "points", "max_points"];
const COLUMNS_AFTER_PARTS: &[&str] =
    &["cpu_s", "problem", "state", "grading", "later", "notes", "student"];

impl Lists<'_> {
    /// The text of the file. It has a column for each part of the lab that occurs in a report.
    pub(super) fn class_table(&self, rows: &[Row]) -> Result<String> {
        let tests = rows.iter().filter_map(Row::report).flat_map(|report| &report.tests);
        let mut parts: Vec<&str> = Vec::new();
        for test in tests {
            if !parts.contains(&test.part.as_str()) {
                parts.push(&test.part);
            }
        }

        let header = [COLUMNS_BEFORE_PARTS, &parts, COLUMNS_AFTER_PARTS].concat();
        let mut lines = vec![header.into_iter().map(str::to_owned).collect()];
        lines.extend(rows.iter().map(|row| self.class_line(row, &parts)));
        sheet::write_without_mark(&lines)
    }

    /// A student's line in `class.csv`, with a cell for each of the lab's `parts`.
    fn class_line(&self, row: &Row, parts: &[&str]) -> Vec<String> {
        let missing = Report { max_points: self.max_points, ..Report::default() };
        let report = row.report().unwrap_or(&missing);

        let mut cells = cells_before_parts(row, report);
        cells.extend(parts.iter().map(|part| points_in_part(report, part)));
        cells.extend(cells_after_parts(row, report, self.full_name(row.member)));
        cells
    }
}

/// The cells under [`COLUMNS_BEFORE_PARTS`].
fn cells_before_parts(row: &Row, report: &Report) -> Vec<String> {
    let status = if row.counted.is_some() { report.status.label() } else { "missing" };
    // An unreadable upload has no grade yet, rather than 0 points.
    let unadjusted = (report.status != Status::Unreadable).then_some(report.points);
    let points = decimal(row.adjusted.points.or(unadjusted));
    vec![row.member.name.clone(), status.to_owned(), points, decimal(Some(report.max_points))]
}

fn points_in_part(report: &Report, part: &str) -> String {
    let tests = report.tests.iter().filter(|test| test.part == part);
    decimal(Some(tests.map(|test| test.points).sum()))
}

/// The cells under [`COLUMNS_AFTER_PARTS`].
fn cells_after_parts(row: &Row, report: &Report, student: &str) -> Vec<String> {
    // An empty sum is -0.0, and adding 0.0 removes the sign.
    let cpu_s = format!("{:.1}", 0.0 + report.cpu_s);
    let problem = report.reasons();

    // Which files were graded, which grading counts, and why a later one does not.
    let state = row.counted.map(|_| format!("{}, files {}", report.state, report.digest));
    let grading =
        row.counted.map(|counted| format!("{} of {}", counted.number, counted.newest_number));
    let later = row
        .counted
        .and_then(|counted| counted.later_failure.as_ref())
        .map(|failure| format!("{}: {}", failure.status.label(), failure.reasons()));

    let notes = report.all_notes().chain([&row.adjusted.explanation]);
    let notes: Vec<&str> = notes.map(String::as_str).filter(|note| !note.is_empty()).collect();

    vec![
        cpu_s,
        problem,
        state.unwrap_or_default(),
        grading.unwrap_or_default(),
        later.unwrap_or_default(),
        notes.join(" "),
        student.to_owned(),
    ]
}
