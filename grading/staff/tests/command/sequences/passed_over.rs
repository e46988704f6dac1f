//! Checks who is listed for other work, from the reports of all gradings and versions on disk.
//!
//! We do not repeat the grader's arithmetic of late days. Work that is no later than the work that
//! counts has at most its penalty, which says who must be listed. Only work that could win without
//! any penalty may be listed. The examples in [`crate::other_work`] cover what lies between.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::office::{Office, entries};
use crate::other_work::ENTRY;

/// A hundredth of a point, as a share of the lowest maximum.
const ROUNDING: f64 = 1e-4;

pub fn check(office: &Office, folder: &str) -> Result<(), String> {
    for student in entries(&office.files.path(folder)) {
        let Some(counted) = read_report(&student).filter(is_graded) else { continue };
        let name = counted["name"].as_str().unwrap();
        let paragraph = office.paragraph(folder, name);
        let grade = share(&counted, "points");
        let is_adjusted = is_adjusted(office, folder, &counted);

        let history = reports_in_order(&student);
        let mut may_be_listed = false;
        for other in other_work(&history, &counted) {
            let best_case = if is_graded(other) { share(other, "points_before_late") } else { 1.0 };
            may_be_listed |= is_adjusted || best_case > grade;

            let wins =
                best_case * (1.0 - counted["late_cost"].as_f64().unwrap()) > grade + ROUNDING;
            let must_be_listed = wins && !is_adjusted && surely_competes(other, &counted, &history);
            let is_listed = paragraph.contains(other["digest"].as_str().unwrap())
                || (!is_graded(other) && paragraph.contains("an earlier grading counts"));
            if must_be_listed && !is_listed {
                return Err(format!("{name} is not listed for {}", other["state"]));
            }
        }
        if paragraph.contains(ENTRY) && !may_be_listed {
            return Err(format!("{name} is listed without other work that could be better"));
        }
    }
    Ok(())
}

/// Whether `other` cannot have a higher penalty, and has a grade or is newer.
fn surely_competes(other: &Value, counted: &Value, history: &[Value]) -> bool {
    let sent = |report: &Value| report["sent"]["seconds"].as_u64();
    let is_marked = |report: &Value| report["upload"].as_str().unwrap().contains("LATE");
    if sent(other).is_some() != sent(counted).is_some() || is_marked(other) != is_marked(counted) {
        return false;
    }
    if is_graded(other) {
        return sent(other) <= sent(counted);
    }

    let first_seen = |work: &Value| history.iter().position(|old| old["digest"] == work["digest"]);
    if sent(other) == sent(counted) {
        return first_seen(other) > first_seen(counted);
    }
    // For a commit, the student's notes have today's penalty.
    let notes = counted["notes"].to_string();
    let version = notes.split_once(&format!("{} (", other["state"].as_str().unwrap()));
    let lateness = version.and_then(|(_, rest)| rest.split(')').next()).unwrap_or_default();
    sent(other) > sent(counted) && lateness.ends_with("penalty 0 %")
}

/// The newest report on each set of files, except those that count.
fn other_work<'a>(history: &'a [Value], counted: &Value) -> Vec<&'a Value> {
    let mut by_digest = BTreeMap::new();
    for report in history.iter().filter(|report| report["digest"] != counted["digest"]) {
        by_digest.insert(report["digest"].as_str().unwrap(), report);
    }
    by_digest.into_values().collect()
}

/// Whether `by-hand.csv` applies to the result, or names a member of its team.
fn is_adjusted(office: &Office, folder: &str, counted: &Value) -> bool {
    let lines = office.files.read(&format!("{folder}/by-hand.csv"));
    let members = counted["members"].as_array().unwrap();
    counted["by_hand"] != "" || members.iter().any(|name| lines.contains(name.as_str().unwrap()))
}

fn reports_in_order(student: &Path) -> Vec<Value> {
    let mut reports = Vec::new();
    for number in 1..=entries(&student.join("runs")).len() {
        let grading = student.join(format!("runs/{number}"));
        let versions = entries(&grading.join("versions"));
        let folders = if versions.is_empty() { vec![grading] } else { versions };
        reports.extend(folders.iter().filter_map(|folder| read_report(folder)));
    }
    reports
}

fn read_report(folder: &Path) -> Option<Value> {
    serde_json::from_str(&fs::read_to_string(folder.join("report.json")).ok()?).ok()
}

fn is_graded(report: &Value) -> bool {
    report["status"] == "graded"
}

fn share(report: &Value, field: &str) -> f64 {
    report[field].as_f64().unwrap() / report["max_points"].as_f64().unwrap()
}
