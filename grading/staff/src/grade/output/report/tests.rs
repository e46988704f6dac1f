//! Tests of a report's points, and of what its files show to the student.

use super::formats::{gradescope, junit, page};
use super::{Report, Status};
use crate::grade::scoring::points::Scored;
use crate::grade::scoring::session::{Graded, RunSpec};

const SECRET: u64 = 9_573_572_580_411_467_792;

/// A report with one test, which has failed under a secret and a public seed.
fn report() -> Report {
    let run = |seed: u64, public| Graded {
        spec: RunSpec { seed, public, twice: false },
        verdict: "fail".to_owned(),
        cause: "deadlock".to_owned(),
        what: format!("deadlock (seed {seed}): Vec<u8> & \"all\" \u{1b}[31m"),
        unrepeatable: false,
        broke_safety: false,
        skipped: vec!["it needs our RPCs".to_owned()],
        cpu_s: 0.5,
    };
    let test = Scored {
        package: "raft".to_owned(),
        part: "3a".to_owned(),
        test: "re_election_3a".to_owned(),
        points: 0.0,
        max_points: 5.0,
        runs: vec![run(SECRET, false), run(2, true)],
        ..Scored::default()
    };
    let tests = vec![test];
    let name = "=HYPERLINK(\"x\")".to_owned();
    let mut report = Report { name, status: Status::Graded, tests, ..Report::default() };
    report.add_up();
    report
}

#[test]
fn students_do_not_see_secret_seeds() {
    let report = report();
    for text in [page(&report), junit(&report), gradescope(&report).to_string()] {
        assert!(!text.contains(&SECRET.to_string()), "{text}");
        let repeat = "repeat with: cargo lab test 3a --test re_election_3a --seed 2";
        assert!(text.contains(repeat), "{text}");
    }
    assert_eq!(report.cpu_s, 1.0);
}

#[test]
fn a_skipped_check_is_named_once() {
    assert_eq!(page(&report()).matches("not checked: it needs our RPCs").count(), 1);
}

#[test]
fn broken_rules_are_deducted_before_the_late_penalty_and_stop_at_zero() {
    let mut report = Report { costs: 1.0, late_cost: 0.25, ..report() };
    report.tests[0].points = 5.0;
    report.add_up();
    assert_eq!((report.earned(), report.points), (4.0, 3.0));

    report.costs = 6.0;
    report.add_up();
    assert_eq!(report.points, 0.0);
}

#[test]
fn a_second_grading_names_what_differs() {
    let before = report();
    assert_eq!(before.differences(&before), "");
    let mut after = before.clone();
    after.points = 2.5;
    after.tests[0].runs[1].verdict = "pass".to_owned();
    let expected = "  re_election_3a seed 2: fail before, and now pass\n  before: 0.00 of 0.00 \
                    points, graded, by \n";
    assert_eq!(after.differences(&before), expected);
}

#[test]
fn gradings_are_compared_by_the_names_of_tests_and_the_seeds_of_runs() {
    let before = report();
    let old_test = &before.tests[0];
    let mut passing = old_test.clone();
    for run in &mut passing.runs {
        run.verdict = "pass".to_owned();
    }

    let added = Scored { test: "added_3a".to_owned(), ..passing.clone() };
    let namesake = Scored { package: "rsm".to_owned(), ..passing.clone() };
    let after = Report { tests: vec![added, namesake, old_test.clone()], ..before.clone() };
    assert_eq!(after.differences(&before), "");

    passing.runs.remove(0);
    let after = Report { tests: vec![passing], ..before.clone() };
    assert_eq!(after.differences(&before), "  re_election_3a seed 2: fail before, and now pass\n");
}

#[test]
fn names_and_reports_are_only_text() {
    let report = report();
    for text in [page(&report), junit(&report)] {
        assert!(text.contains("Vec&lt;u8&gt; &amp; &quot;all&quot; \u{fffd}[31m"), "{text}");
    }
    let results = gradescope(&report);
    for format in ["output_format", "test_output_format", "test_name_format"] {
        assert_eq!(results[format], "text");
    }
}
