//! A grade that changes because the same work is graded again is listed.
//!
//! Assignment A is due on 15 January 2040, and each late day costs 10 %. The text of a submission
//! is the percentage that it earns, so these tests change its points by changing the maximum.

use std::fs;

use crate::course::SERVER;
use crate::environment::has_git;
use crate::office::Office;
use crate::outdated::{RESULTS, office};
use crate::repository::History;

/// Begins the remark on changed grades.
const REGRADED: &str = "Grading the same work again has changed these points: ";

fn grade_out_of(office: &Office, max_points: u64, uploads: &str) {
    office.write_grade_file("grade.toml", "A", max_points);
    office.grade(&format!(
        "cargo lab grade --points grade.toml --secret @key --term term.toml --out {RESULTS} \
         --submission {uploads}"
    ));
}

/// The changes that `needs-a-look.txt` lists.
fn changes(office: &Office) -> String {
    let list = office.needs_a_look(RESULTS);
    let remark = list.lines().find_map(|line| line.strip_prefix(REGRADED)).unwrap_or_default();
    remark.split(". ").next().unwrap().to_owned()
}

/// The grade file has changed, so `--new` grades everybody again.
#[test]
fn a_latecomer_changes_no_other_grade_in_silence() {
    let office = office("");
    grade_out_of(&office, 100, "inbox/*");
    grade_out_of(&office, 100, "inbox/*");
    assert_eq!(changes(&office), "");

    office.files.write(&format!("inbox/kim/{SERVER}"), "90");
    grade_out_of(&office, 80, "inbox/* --new");
    let expected = "ada from 100.00 to 80.00, bob from 100.00 to 80.00";
    assert_eq!(changes(&office), expected);

    // The staff may not have read the list yet.
    grade_out_of(&office, 80, "inbox/*");
    assert_eq!(changes(&office), expected);

    grade_out_of(&office, 120, "inbox/ada");
    assert_eq!(changes(&office), "ada from 80.00 to 120.00, bob from 100.00 to 80.00");
}

#[test]
fn a_trial_new_work_and_an_extension_are_no_regrading() {
    let office = office("arrived.bob = 2040-01-16T12:00:00Z\n");
    grade_out_of(&office, 100, "inbox/* --read-only");
    grade_out_of(&office, 100, "inbox/*");
    assert_eq!(changes(&office), "");

    office.files.write(&format!("inbox/ada/{SERVER}"), "70");
    office.shell("echo extensions.bob = 1 >>term.toml");
    grade_out_of(&office, 100, "inbox/*");
    assert_eq!(changes(&office), "");
}

#[test]
fn a_changed_grade_is_listed_if_another_commit_wins_now() {
    if !has_git() {
        return;
    }
    let office = office("");
    History::new(&office.files, "eve").work(14, "60").work(16, "90");
    grade_out_of(&office, 100, "in/*");
    grade_out_of(&office, 100, "in/*");
    assert_eq!(changes(&office), "");

    // Pretend that the first grading had capped the later commit, so that the earlier one won.
    let gradings = office.files.path(&format!("{RESULTS}/eve/runs"));
    let read = |name: &str| -> serde_json::Value {
        serde_json::from_slice(&fs::read(gradings.join(name)).unwrap()).unwrap()
    };
    let mut first = read("1/versions/1/report.json");
    first["versions"] = read("1/report.json")["versions"].take();
    first["versions"][1]["earned"] = 45.into();
    fs::write(gradings.join("1/report.json"), first.to_string()).unwrap();

    office.table(RESULTS);
    assert_eq!(changes(&office), "eve from 60.00 to 81.00");
}
