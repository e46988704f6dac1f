//! `lab merge` names the slices that its reports lack, and what their runs differ in.

use std::fs;
use std::process::Output;

use serde_json::{Value, json};

use super::{ERROR, FAIL, PASS, assert_result, from_make, text};

/// The report of slice `number`/`of` of a passing sweep of `test` under the seeds 1 to 12.
fn slice(test: &str, number: u64, of: u64) -> Value {
    let first = 12 * (number - 1) / of + 1;
    let last = 12 * number / of;
    let runs = last + 1 - first;
    json!({
        "format": 1, "code": "abc", "backend": "sim", "profile": "test",
        "scope": { "lab": "3a", "test": test, "first": 1, "seeds": 12 },
        "part": { "number": number, "of": of },
        "complete": true, "wall_s": 1, "failures": [], "marks": {},
        "tests": [{
            "package": "raft", "test": test, "lab": "3a", "seeds": [[first, last]],
            "runs": runs, "passed": runs, "rpcs": 0, "ops": 0, "virtual_s": 1, "cpu_s": 1,
        }],
    })
}

fn with(mut report: Value, field: &str, value: Value) -> Value {
    report[field] = value;
    report
}

/// How the command line names the reports.
enum Named {
    Files,
    Folder,
}

struct Merged {
    output: Output,
    /// Null if the merge was refused.
    report: Value,
}

fn merge(named: Named, reports: &[Value]) -> Merged {
    let folder = tempfile::tempdir().unwrap();
    let mut files = Vec::new();
    for (position, report) in reports.iter().enumerate() {
        let file = folder.path().join(format!("part-{position}.json"));
        fs::write(&file, report.to_string()).unwrap();
        files.push(file);
    }

    let arguments = match named {
        Named::Files => files,
        Named::Folder => vec![folder.path().to_owned()],
    };
    let sum = folder.path().join("sum.json");
    let output = from_make(&["merge", "--json"]).arg(&sum).args(arguments).output().unwrap();
    let report = fs::read_to_string(sum).map_or(Value::Null, |json| json.parse().unwrap());
    Merged { output, report }
}

/// Asserts that these files lack exactly the `expected` parts, and pass only if those are none.
/// Returns the merged report.
#[track_caller]
fn assert_lacks(reports: &[Value], expected: &[&str]) -> Value {
    let Merged { output, report } = merge(Named::Files, reports);
    let text = text(&output);
    let (code, verdict) = if expected.is_empty() { (PASS, "\nPASS: ") } else { (FAIL, "\nFAIL: ") };
    assert_result(&output, code, verdict);

    let lines = text.lines().filter_map(|line| line.strip_prefix("MISSING: part "));
    let missing: Vec<&str> = lines.filter_map(|line| line.split(" (").next()).collect();
    assert_eq!(missing, expected, "{text}");
    assert_eq!(report["complete"], expected.is_empty());
    report
}

#[test]
fn a_slice_stays_missing_until_a_later_merge_adds_it() {
    let partial = assert_lacks(&[slice("a", 1, 3), slice("a", 3, 3)], &["2 of 3"]);
    let with_other_sweep = assert_lacks(&[slice("b", 1, 1), partial], &["2 of 3"]);
    assert_lacks(&[with_other_sweep, slice("a", 2, 3)], &[]);
}

#[test]
fn slices_may_have_different_sizes() {
    assert_lacks(&[slice("a", 3, 7)], &["1, 2, 4 to 7 of 7"]);
    assert_lacks(&[slice("a", 1, 2), slice("a", 4, 4)], &["3 of 4"]);
    assert_lacks(&[slice("a", 4, 4), slice("a", 1, 2), slice("a", 3, 4)], &[]);
}

#[test]
fn a_killed_slice_is_missing() {
    let killed = with(with(slice("a", 2, 2), "tests", json!([])), "complete", json!(false));
    assert_lacks(&[slice("a", 1, 2), killed], &["2 of 2"]);
}

#[test]
fn a_killed_sweep_is_not_merged() {
    let killed = with(with(slice("b", 1, 1), "tests", json!([])), "complete", json!(false));
    let reports = [slice("a", 1, 1), with(killed, "part", Value::Null)];
    assert_result(&merge(Named::Files, &reports).output, ERROR, "part-1.json has no runs");
}

#[test]
fn slices_of_different_sweeps_do_not_complete_each_other() {
    let reports = [slice("a", 1, 2), slice("b", 2, 2)];
    assert_lacks(&reports, &["2 of 2", "1 of 2"]);

    let output = merge(Named::Folder, &reports).output;
    assert_result(&output, FAIL, "MISSING: part 2 of 2 (3a a, seeds 1 to 12)");
}

#[test]
fn a_slice_of_another_lab_fills_no_gap() {
    let mut of_other_lab = slice("a", 2, 2);
    of_other_lab["scope"]["lab"] = json!("3b");
    assert_lacks(&[slice("a", 1, 2), of_other_lab], &["2 of 2", "1 of 2"]);
}

/// A short sweep chooses the profile `test` by itself, and a long one `dev`.
#[test]
fn sweeps_in_the_two_default_profiles_can_be_merged() {
    assert_lacks(&[slice("a", 1, 1), with(slice("b", 1, 1), "profile", json!("dev"))], &[]);
}

#[test]
fn other_sweeps_and_limits_may_differ_but_are_marked() {
    let on_files = with(slice("b", 1, 1), "settings", json!({ "LAB_DISK": "files" }));
    let own_settings = json!({ "--worker-timeout": "500", "LAB_HOST": "b" });
    let patient = with(slice("a", 2, 2), "settings", own_settings);
    let output = merge(Named::Files, &[slice("a", 1, 2), patient, on_files]).output;
    assert_result(
        &output,
        PASS,
        "settings: --worker-timeout=(mixed) LAB_DISK=(mixed) LAB_HOST=(mixed)\n",
    );
}

#[test]
fn a_slice_that_cannot_exist_is_refused() {
    let damaged = with(slice("a", 1, 2), "part", json!({ "number": 0, "of": 0 }));
    assert_result(&merge(Named::Files, &[damaged]).output, ERROR, "is inconsistent");
}
