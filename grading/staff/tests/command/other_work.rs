//! A grade that may be too low because the wrong work counts is listed, and stays as it is.
//!
//! Assignment A is due on 15 January 2040, and each late day costs 10 %.

use crate::course::{Course, shipped_grade_file};
use crate::environment::has_git;
use crate::office::Office;
use crate::outdated::{RESULTS, grade, office};
use crate::repository::History;

/// Begins each line on other work.
pub const ENTRY: &str = "The grade is ";

/// The name under which the uploads of [`send`] are graded.
const KIM: &str = "kim_1";

/// Grades work from Canvas, which gives no times.
fn send(office: &Office, folder: &str, work: &str) {
    office.files.write(&format!("{folder}/kim_1_5_server.rs"), work);
    grade(office, "A", &format!("{folder}/* --new"));
}

fn adjust(office: &Office, line: &str) {
    office.files.write("results/A/by-hand.csv", format!("name,add,set,reason\n{line}\n"));
    office.table(RESULTS);
}

/// Checks how the lines on a student's other work begin.
#[track_caller]
fn assert_entries(office: &Office, name: &str, expected: &[&str]) {
    let paragraph = office.paragraph(RESULTS, name);
    let entries = paragraph.split(ENTRY).skip(1).filter_map(|entry| entry.split(':').next());
    assert_eq!(Vec::from_iter(entries), expected, "{paragraph}");
}

/// Adds the line that a student's entry suggests, which must remove it and keep her points.
#[track_caller]
fn settle(office: &Office, name: &str) {
    let points = office.rows("results/A/term.csv");
    adjust(office, office.paragraph(RESULTS, name).lines().last().unwrap());
    assert_eq!(office.paragraph(RESULTS, name), "");
    assert_eq!(office.rows("results/A/term.csv"), points);
}

#[test]
fn an_undone_correction_is_listed_until_the_staff_has_seen_it() {
    let office = office("");
    send(&office, "canvas", "60");
    send(&office, "mailed", "90");
    adjust(&office, "kim_1,-50,,copied");
    assert_entries(&office, KIM, &[]);

    send(&office, "canvas", "60");
    assert_entries(&office, KIM, &["10.00, but other work has scored 90.00"]);
    adjust(&office, "kim_1,,90,mailed");
    assert_entries(&office, KIM, &[]);
    adjust(&office, "");
    settle(&office, KIM);

    // That has settled nothing about further work.
    send(&office, "canvas", "50");
    assert_entries(&office, KIM, &["50.00, but other work has scored 60.00"]);
}

/// Checks the points of the work for which Kim is listed because it exceeds a `set`.
#[track_caller]
fn assert_hidden_scores(office: &Office, expected: &[&str]) {
    let paragraph = office.paragraph(RESULTS, KIM);
    let entries = paragraph.split("points, but work has scored ").skip(1);
    let scores = entries.filter_map(|entry| entry.split(' ').next());
    assert_eq!(Vec::from_iter(scores), expected, "{paragraph}");
}

#[test]
fn work_that_scores_more_than_an_earlier_set_is_listed() {
    let office = office("");
    send(&office, "canvas", "broken");
    let set = "kim_1,,80,graded by reading";
    adjust(&office, set);
    send(&office, "canvas", "70");
    assert_hidden_scores(&office, &[]);

    send(&office, "canvas", "100");
    assert_hidden_scores(&office, &["100.00"]);
    let paragraph = office.paragraph(RESULTS, KIM);

    // Another reason is no decision about the new work, but the suggested line or other points are.
    adjust(&office, "kim_1,,80,graded by eye");
    assert_hidden_scores(&office, &["100.00"]);
    adjust(&office, &format!("{set}\n{}", paragraph.lines().last().unwrap()));
    assert_hidden_scores(&office, &[]);
    adjust(&office, "kim_1,,90,resent after the deadline");
    assert_hidden_scores(&office, &[]);
}

#[test]
fn a_first_upload_after_a_set_is_listed() {
    let office = office("");
    office.files.write("results/A/by-hand.csv", "name,add,set,reason\nkim_1,,40,was ill\n");
    send(&office, "canvas", "95");
    assert_hidden_scores(&office, &["95.00"]);
}

#[test]
fn in_results_of_an_earlier_release_a_better_resubmission_is_listed() {
    let office = office("");
    send(&office, "canvas", "85");
    adjust(&office, "kim_1,,80,graded by reading");
    send(&office, "canvas", "95");
    for grading in [1, 2] {
        let record = format!("results/A/kim_1/runs/{grading}/earlier-sets.txt");
        std::fs::remove_file(office.files.path(&record)).unwrap();
    }

    adjust(&office, "kim_1,,80,graded by reading");
    assert_hidden_scores(&office, &["95.00"]);
}

#[test]
fn a_set_that_follows_the_grade_is_not_listed_even_after_regrading() {
    let office = office("");
    send(&office, "canvas", "60");
    send(&office, "canvas", "95");
    adjust(&office, "kim_1,,0,copied");
    assert_hidden_scores(&office, &[]);

    grade(&office, "A", "canvas/*");
    assert!(office.files.path("results/A/kim_1/runs/3").exists());
    assert_hidden_scores(&office, &[]);
}

#[test]
fn an_upload_without_a_grade_is_listed_only_if_it_is_newer() {
    let office = office("");
    send(&office, "canvas", "a broken draft");
    send(&office, "canvas", "60");
    send(&office, "mailed", "");
    send(&office, "mailed", "broken");
    let unreadable = "60.00, but newer work got none (unreadable)";
    assert_entries(&office, KIM, &[unreadable]);

    // The failed grading had an entry of its own only as long as it was the newest.
    send(&office, "canvas", "60");
    assert_entries(&office, KIM, &[unreadable, "60.00, but newer work got none (does not build)"]);
    settle(&office, KIM);
}

#[test]
fn other_work_is_compared_under_the_present_title_deadline_and_maximum() {
    let office = office("");
    office.files.write("late/kim_LATE_1_6_server.rs", "100");
    office.write_grade_file("old.toml", "A", 400);
    office.grade(
        "cargo lab grade --points old.toml --secret @key --out results/A --submission late/*",
    );
    office.files.write("canvas/kim_1_5_server.rs", "95");
    office.write_grade_file("old.toml", "another assignment", 100);
    office.grade(
        "cargo lab grade --points old.toml --secret @key --out results/A --submission canvas/*",
    );
    send(&office, "canvas", "90");
    assert_entries(&office, KIM, &[]);

    office.shell("echo extensions.kim_1 = 1 >>term.toml");
    office.table(RESULTS);
    assert_entries(&office, KIM, &["90.00, but other work has scored 100.00"]);
}

#[test]
fn a_failed_commit_is_listed_if_it_is_newer_and_could_have_won() {
    if !has_git() {
        return;
    }
    let office = office("teams.red = ['ada', 'bob']");
    // On day 19, even full points would be worth only 60.
    let history = History::new(&office.files, "red");
    history.work(14, "draft").work(16, "70").work(17, "broken").work(18, "unsafe").work(19, "x");
    grade(&office, "A", "in/*");

    let failures = [
        "63.00, but newer work got none (does not build)",
        "63.00, but newer work got none (rejected)",
    ];
    assert_entries(&office, "red", &failures);
    assert!(office.paragraph(RESULTS, "red").contains("red/runs/1/versions/3).\n    error: x"));
    settle(&office, "red");
}

#[test]
fn losing_points_with_an_own_version_of_a_solved_lab_is_listed() {
    let course = Course::with_our_labs();
    course.write("grade.toml", shipped_grade_file("kvraft.toml"));
    let solved = include_str!("../../../../solutions/raft/src/raft.rs").replace("    ", "\t");
    let students = [
        ("full", "raft/src/raft.rs", "// mine", 100.0),
        ("moved", "raft/src/raft/mod.rs", "// mine", 70.0),
        ("optional", "kvraft/src/lib.rs", "// mine", 70.0),
        ("own", "raft/src/raft.rs", "// mine", 70.0),
        ("tabs", "raft/src/raft.rs", &solved, 70.0),
    ];
    for (name, file, text, _) in students {
        course.write(&format!("in/{name}/{file}"), text);
    }
    course.grade("");
    for (name, _, _, points) in students {
        course.pretend_graded(name, points);
    }
    let printed = course.update_tables();
    assert!(printed.contains("in the handout (raft/src/raft.rs): moved, own."), "{printed}");

    let line = printed.split('`').nth(1).unwrap().replace("NAME", "own");
    course.write("out/by-hand.csv", format!("name,add,set,reason\n{line}\n"));
    course.update_tables();
    assert!(course.needs_a_look().contains("(raft/src/raft.rs): moved."));
}
