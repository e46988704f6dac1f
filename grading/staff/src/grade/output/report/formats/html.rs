//! A report as a web page: the grade, any problems and notes, and a table of the tests.
//!
//! Each function returns finished HTML, in which it has escaped all text from the submission.

use super::{describe, escape};
use crate::grade::output::report::Report;
use crate::grade::scoring::points::Scored;

/// The style of a student's page.
const STYLE: &str = "
body { font: 16px/1.5 system-ui, sans-serif; max-width: 60em; margin: 2em auto; padding: 0 1em }
table { border-collapse: collapse }
tr { border-top: 1px solid #ccc }
td, th { text-align: left; vertical-align: top; padding: .3em 1em .3em 0 }
pre { white-space: pre-wrap; margin: 0; font-size: 14px }
";

/// The student's page, `index.html`.
pub fn page(report: &Report) -> String {
    let title = escape(&report.title);
    let name = escape(&report.name);
    let mut text = format!(
        "<!doctype html>\n<html lang=\"en\"><meta charset=\"utf-8\">\n\
         <title>{title}: {name}</title>\n<style>{STYLE}</style>\n<h1>{title}</h1>\n\
         <p>{name}: <strong>{}</strong> ({})</p>\n",
        report.points_text(),
        report.status.label()
    );

    if let Some(state) = escape_nonempty(&report.state) {
        text += &format!("<p>Graded: {state}, files {}</p>\n", report.digest);
    }
    if let Some(problems) = escape_nonempty(&report.problems()) {
        text += &format!("<h2>Problems</h2>\n<pre>{problems}</pre>\n");
    }
    if let Some(notes) = escape_nonempty(&report.notes_for_student()) {
        text += &format!("<h2>Notes</h2>\n<pre>\n{notes}</pre>\n");
    }
    if let Some(remedy) = escape_nonempty(report.remedy()) {
        text += &format!("<p>What you can do: {remedy}</p>\n");
    }
    if !report.tests.is_empty() {
        text += &test_table(report);
    }
    if let Some(files) = escape_nonempty(&report.ignored.join("\n")) {
        text += &format!("<h2>Files that do not count</h2>\n<pre>{files}</pre>\n");
    }
    text + "</html>\n"
}

/// The content of a section as HTML, or `None` if the section would be empty.
fn escape_nonempty(content: &str) -> Option<String> {
    (!content.is_empty()).then(|| escape(content))
}

fn test_table(report: &Report) -> String {
    let rows: String = report.tests.iter().map(|test| test_row(test, report)).collect();
    format!(
        "<h2>Tests</h2>\n<table>\n<tr><th>test<th>points<th>runs\n{rows}</table>\n\
         <p>Secret seeds are derived from a key that the staff publishes after the deadline. Then \
         <code>cargo lab seeds</code> prints them.</p>\n"
    )
}

/// A row of the table, with a link to the timeline of a failed run if the report has one.
fn test_row(test: &Scored, report: &Report) -> String {
    let name = format!("{} {}", test.part.to_uppercase(), escape(&test.test));
    let points = format!("{:.2} of {:.2}", test.points, test.max_points);
    let runs = escape(&describe(test));
    let link = match report.pictures.get(&test.test) {
        Some(page) => format!("<a href=\"{}\">the first failing run</a>", escape(page)),
        None => String::new(),
    };
    format!("<tr><td>{name}<td>{points}<td><pre>{runs}</pre>{link}\n")
}
