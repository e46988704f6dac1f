//! A report as students see it: on Gradescope, as JUnit XML, and as a web page.
//!
//! None of these may show a secret seed. A submission controls parts of the text, such as the
//! message of a panic, so no format may interpret that text as markup.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde_json::json;

use super::{Report, Status};
use crate::grade::scoring::points::Scored;

/// The style of a student's page.
const STYLE: &str = "
body { font: 16px/1.5 system-ui, sans-serif; max-width: 60em; margin: 2em auto; padding: 0 1em }
table { border-collapse: collapse }
tr { border-top: 1px solid #ccc }
td, th { text-align: left; vertical-align: top; padding: .3em 1em .3em 0 }
pre { white-space: pre-wrap; margin: 0; font-size: 14px }
";

/// The contents of `results.json`, as specified in
/// <https://gradescope-autograders.readthedocs.io/en/latest/specs/>
pub fn gradescope(report: &Report) -> serde_json::Value {
    let tests = report.tests.iter().map(|test| {
        json!({
            "name": format!("{} {}", test.part.to_uppercase(), test.test),
            "score": test.points,
            "max_score": test.max_points,
            "status": if test.passed == test.runs.len() { "passed" } else { "failed" },
            "output": describe(test),
            "visibility": "visible",
        })
    });

    let details = report.problems() + &report.notes_for_student() + report.remedy();
    json!({
        "score": report.points,
        "execution_time": report.build_s + report.cpu_s,
        "output": format!("{}: {}\n{details}", report.title, report.status.label()),
        // By default, Gradescope renders some HTML, and a submission controls parts of these
        // texts.
        "output_format": "text",
        "test_output_format": "text",
        "test_name_format": "text",
        "visibility": "visible",
        "tests": tests.collect::<Vec<_>>(),
    })
}

/// The text of `junit.xml`. A submission without a grade has an additional case with an error.
pub fn junit(report: &Report) -> String {
    let mut cases = Vec::new();
    if report.status != Status::Graded {
        let error = junit_problem("error", report.status.label(), &report.problems());
        cases.push(junit_case("lab", "submission", 0.0, &error));
    }
    let errors = cases.len();

    let mut failures = 0;
    for test in &report.tests {
        let mut failure = String::new();
        if test.passed < test.runs.len() {
            failures += 1;
            failure = junit_problem("failure", &pass_count(test), &describe(test));
        }
        let time: f64 = test.runs.iter().map(|run| run.cpu_s).sum();
        cases.push(junit_case(&test.package, &test.test, time, &failure));
    }

    let title = escape(&report.title);
    let tests = cases.len();
    let time = format!("{:.3}", report.cpu_s);
    let cases = cases.concat();
    format!(
        r#"<?xml version="1.0" encoding="UTF-8"?>
<testsuites>
  <testsuite name="{title}" tests="{tests}" failures="{failures}" errors="{errors}" time="{time}">
{cases}  </testsuite>
</testsuites>
"#
    )
}

/// A line with a test case. `body` is XML, and empty if the test has passed.
fn junit_case(package: &str, name: &str, time: f64, body: &str) -> String {
    format!(
        "    <testcase classname=\"{}\" name=\"{}\" time=\"{time:.3}\">{body}</testcase>\n",
        escape(package),
        escape(name)
    )
}

fn junit_problem(tag: &str, message: &str, details: &str) -> String {
    format!("<{tag} message=\"{message}\">{}</{tag}>", escape(details))
}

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

    text += &section("<p>Graded: ", &report.state, &format!(", files {}</p>", report.digest));
    text += &section("<h2>Problems</h2>\n<pre>", &report.problems(), "</pre>");
    text += &section("<h2>Notes</h2>\n<pre>\n", &report.notes_for_student(), "</pre>");
    text += &section("<p>What you can do: ", report.remedy(), "</p>");
    if !report.tests.is_empty() {
        text += &test_table(report);
    }
    text +=
        &section("<h2>Files that do not count</h2>\n<pre>", &report.ignored.join("\n"), "</pre>");
    text + "</html>\n"
}

/// Escapes `content` and puts it between two pieces of HTML. An empty section is left out.
fn section(before: &str, content: &str, after: &str) -> String {
    if content.is_empty() { String::new() } else { format!("{before}{}{after}\n", escape(content)) }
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

/// The runs of a test that have failed for the same reason.
struct Cause<'a> {
    name: &'a str,
    /// The message of the first such run.
    message: String,
    count: usize,
    /// The first seed among them that students know.
    public_seed: Option<u64>,
}

/// The reasons for which runs have lost points, the most frequent first.
fn causes(test: &Scored) -> Vec<Cause<'_>> {
    let mut causes: Vec<Cause> = Vec::new();
    for run in test.runs.iter().filter(|run| !run.is_pass() || run.unrepeatable) {
        let name = if run.unrepeatable { "not repeatable" } else { run.cause.as_str() };
        let public_seed = run.spec.public.then_some(run.spec.seed);
        match causes.iter_mut().find(|cause| cause.name == name) {
            Some(cause) => {
                cause.count += 1;
                cause.public_seed = cause.public_seed.or(public_seed);
            }
            None => causes.push(Cause {
                name,
                message: run.message_for_student(),
                count: 1,
                public_seed,
            }),
        }
    }
    causes.sort_by_key(|cause| Reverse(cause.count));
    causes
}

fn pass_count(test: &Scored) -> String {
    format!("{} of {} runs passed", test.passed, test.runs.len())
}

/// Says how many runs of a test have passed, why the others have not, and how to repeat them.
fn describe(test: &Scored) -> String {
    let mut text = pass_count(test);
    for Cause { name, message, count, public_seed } in causes(test) {
        let repeat = match public_seed {
            Some(seed) => {
                format!(
                    "repeat with: cargo lab test {} --test {} --seed {seed}",
                    test.part, test.test
                )
            }
            None => "under secret seeds only".to_owned(),
        };
        text += &format!("\n{count} × {name}\n    {message}\n    {repeat}");
    }
    for reason in BTreeSet::from_iter(test.runs.iter().flat_map(|run| &run.skipped)) {
        text += &format!("\nnot checked: {reason}");
    }
    text
}

/// Text for HTML and XML, without the control characters that XML forbids.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for c in text.chars() {
        match c {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            '\n' | '\t' => escaped.push(c),
            c if c.is_control() => escaped.push('\u{fffd}'),
            c => escaped.push(c),
        }
    }
    escaped
}
