//! An option that names an output replaces no file of another kind.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use super::{ERROR, PASS, assert_result, from_shell, this_binary};

/// Sweeps a test that passes under this one seed, and writes the report to `json`.
fn sweep(seed: &str, json: &Path) -> Output {
    let mut lab = from_shell(&["sweep", "--binary", &this_binary(), "--seeds", "1"]);
    lab.args(["--test", "misbehaving::panics", "--first", seed, "--json"]).arg(json);
    lab.env_remove(super::misbehaving::VARIABLE).output().unwrap()
}

fn merge(json: &Path, reports: &[&Path]) -> Output {
    from_shell(&["merge", "--json"]).arg(json).args(reports).output().unwrap()
}

/// Asserts that `command` refuses to run, and leaves the file at `path` as it is.
#[track_caller]
fn assert_is_kept(path: &Path, command: impl FnOnce() -> Output) {
    let before = fs::read(path).unwrap();
    assert_result(&command(), ERROR, "would overwrite a file that is not");
    assert_eq!(fs::read(path).unwrap(), before);
}

#[test]
fn no_output_replaces_a_file_of_the_user() {
    let folder = tempfile::tempdir().unwrap();
    let report = folder.path().join("report.json");
    assert_result(&sweep("1", &report), PASS, "PASS");
    let schedule = folder.path().join("schedule.json");
    fs::write(&schedule, r#"{"seed":1}"#).unwrap();

    assert_is_kept(&schedule, || sweep("1", &schedule));
    assert_is_kept(&schedule, || merge(&schedule, &[&report]));
    assert_is_kept(&schedule, || {
        from_shell(&["figure", "--file", "trace.jsonl", "--out"]).arg(&schedule).output().unwrap()
    });

    // A sweep may replace an earlier report.
    assert_result(&sweep("2", &report), PASS, "PASS");
}

#[test]
fn a_merge_replaces_only_an_earlier_merge_of_its_runs() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second, sum] = ["1", "2", "sum"].map(|name| folder.path().join(name));
    assert_result(&sweep("1", &first), PASS, "PASS");
    assert_result(&sweep("2", &second), PASS, "PASS");

    // This is what the shell makes of `merge --json *`.
    assert_is_kept(&first, || merge(&first, &[&second]));
    assert_is_kept(&first, || merge(&first, &[&first, &second]));

    // The sum may grow, but not shrink.
    assert_result(&merge(&sum, &[&first]), PASS, "1 of 1 runs");
    assert_result(&merge(&sum, &[&sum, &second]), PASS, "2 of 2 runs");
    assert_result(&merge(&sum, &[&first, &second]), PASS, "2 of 2 runs");
    assert_is_kept(&sum, || merge(&sum, &[&second]));
}

#[cfg(unix)]
#[test]
fn a_hunt_does_not_replace_a_pipe() {
    let folder = tempfile::tempdir().unwrap();
    let pipe = folder.path().join("pipe");
    rig::succeeds(Command::new("mkfifo").arg(&pipe));

    let mut hunt = from_shell(&["hunt", "--binary", &this_binary(), "--canary", "no", "--file"]);
    assert_result(&hunt.arg(&pipe).output().unwrap(), ERROR, "is not a regular file");
}
