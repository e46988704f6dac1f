//! Runs `grading/gradescope/run_autograder` in a temporary folder that is laid out as on
//! Gradescope: the grader is in `source`, the student's files in `submission`, and the grade goes
//! to `results`.
//!
//! In the term file of a [`Course`], the deadline is the end of 15 January 2040, and students have
//! 3 late days.

use crate::course::{Course, SERVER};
use crate::environment::isolated;
use crate::text;

const CRATE_ROOT: &str = env!("CARGO_MANIFEST_DIR");
const GRADER: &str = env!("CARGO_BIN_EXE_staff");

/// Fills the folder `source`, with a wrapper that runs the grader without building the submission.
fn install_read_only_grader(course: &Course) {
    course.write("source/grade.toml", course.read("grade.toml"));
    course.write("source/key", "0123456789abcdef");

    let wrapper = format!(
        r#"#!/bin/bash
# The grader must run inside the repository, so relative paths are made absolute first.
words=()
for word in "$@"; do
    case $word in
    ../*) words+=("$PWD/$word") ;;
    @../*) words+=("@$PWD/${{word#@}}") ;;
    *) words+=("$word") ;;
    esac
done
cd '{CRATE_ROOT}'
exec '{GRADER}' "${{words[@]}}" --read-only
"#
    );
    course.write_script("source/labs/target/debug/staff", &wrapper);
}

/// Runs the script, and returns the results that Gradescope would show.
fn run_autograder(course: &Course) -> String {
    let mut script = isolated(&format!("{CRATE_ROOT}/../../grading/gradescope/run_autograder"));
    script.env("AUTOGRADER", course.path("")).env("TMPDIR", course.path(""));
    let output = script.output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
    course.read("results/results.json")
}

#[test]
fn the_autograder_of_gradescope_knows_the_time() {
    let course = Course::new();
    course.write(&format!("submission/{SERVER}"), "work");
    course.write(
        "submission_metadata.json",
        r#"{"created_at": "2040-01-21T04:00:00.365935-08:00", "users": [{"email": "ada@x"}],
            "assignment": {"due_date": "2040-01-15T15:59:00.000000-08:00"}}"#,
    );

    install_read_only_grader(&course);

    // Without a term file, only Gradescope's own due date is known.
    let results = run_autograder(&course);
    assert!(results.contains("Gradescope marks it as late"));
    assert!(results.contains("stubs are graded instead: kvapi/src/clerk.rs"), "{results}");

    // Ada is six days late, of which an extension forgives one.
    course.write_term("extensions = { 'ada@x' = 1 }");
    course.write("source/term.toml", course.read("term.toml"));
    assert!(run_autograder(&course).contains("5 days late, 2 more than the 3 late days"));
}
