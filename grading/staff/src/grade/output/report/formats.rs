//! A report as students see it: on Gradescope, as JUnit XML ([`xml`]), and as a web page
//! ([`html`]). All three [`describe`] a test in the same words.
//!
//! None of these may show a secret seed. A submission controls parts of the text, such as the
//! message of a panic, so no format may interpret that text as markup.

mod html;
mod xml;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde_json::json;

use super::Report;
use crate::grade::scoring::points::Scored;

pub use html::page;
pub use xml::junit;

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
    let is_forbidden = |c: char| c.is_control() && c != '\n' && c != '\t';
    html_escape::encode_double_quoted_attribute(&text.replace(is_forbidden, "\u{fffd}"))
        .into_owned()
}
