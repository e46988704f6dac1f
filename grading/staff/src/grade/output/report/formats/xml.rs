//! A report as JUnit XML, which CI systems display: one suite, with a case for each test.
//!
//! [`Case`] and [`Problem`] hold plain text, which is escaped only when they are turned into XML.

use super::{describe, escape, pass_count};
use crate::grade::output::report::{Report, Status};
use crate::grade::scoring::points::Scored;

/// The text of `junit.xml`. A submission without a grade has an additional case with an error.
pub fn junit(report: &Report) -> String {
    let mut cases = Vec::new();
    if report.status != Status::Graded {
        cases.push(Case::of_ungraded_submission(report));
    }
    cases.extend(report.tests.iter().map(Case::of_test));

    let errors = usize::from(report.status != Status::Graded);
    let failures = report.tests.iter().filter(|test| has_failed(test)).count();
    let title = escape(&report.title);
    let tests = cases.len();
    let time = format!("{:.3}", report.cpu_s);
    let cases: String = cases.iter().map(Case::to_xml).collect();
    format!(
        r#"<?xml version="1.0" encoding="UTF-8"?>
<testsuites>
  <testsuite name="{title}" tests="{tests}" failures="{failures}" errors="{errors}" time="{time}">
{cases}  </testsuite>
</testsuites>
"#
    )
}

fn has_failed(test: &Scored) -> bool {
    test.passed < test.runs.len()
}

/// A `<testcase>` element.
struct Case<'a> {
    package: &'a str,
    name: &'a str,
    cpu_s: f64,
    problem: Option<Problem>,
}

impl<'a> Case<'a> {
    fn of_test(test: &'a Scored) -> Self {
        let problem = has_failed(test).then(|| Problem {
            tag: "failure",
            message: pass_count(test),
            details: describe(test),
        });
        let cpu_s = test.runs.iter().map(|run| run.cpu_s).sum();
        Case { package: &test.package, name: &test.test, cpu_s, problem }
    }

    fn of_ungraded_submission(report: &Report) -> Self {
        let message = report.status.label().to_owned();
        let problem = Problem { tag: "error", message, details: report.problems() };
        Case { package: "lab", name: "submission", cpu_s: 0.0, problem: Some(problem) }
    }

    fn to_xml(&self) -> String {
        let problem = self.problem.as_ref().map(Problem::to_xml).unwrap_or_default();
        format!(
            "    <testcase classname=\"{}\" name=\"{}\" time=\"{:.3}\">{problem}</testcase>\n",
            escape(self.package),
            escape(self.name),
            self.cpu_s
        )
    }
}

/// The element that says why a case has not passed.
struct Problem {
    /// JUnit has `failure` for a test that has failed, and `error` for one that could not run.
    tag: &'static str,
    message: String,
    details: String,
}

impl Problem {
    fn to_xml(&self) -> String {
        let Problem { tag, message, details } = self;
        format!("<{tag} message=\"{}\">{}</{tag}>", escape(message), escape(details))
    }
}
