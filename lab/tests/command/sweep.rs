//! `lab sweep`, which runs tests under many seeds in worker processes, and `lab determinism`, which
//! checks that each seed always gives the same run.
//!
//! The commands run the tests in [`misbehaving`](super::misbehaving), which go wrong as their names
//! say under [`bad_seeds`].

use std::fs;

use serde_json::Value;

use super::{
    FAIL, PASS, assert_result, bad_seeds, first_of_two_good_seeds, lab, on_misbehaving, text,
};

/// The entries about `test` in a list of a sweep's JSON report.
fn entries_about<'a>(list: &'a Value, test: &str) -> Vec<&'a Value> {
    list.as_array().unwrap().iter().filter(|entry| entry["test"] == test).collect()
}

/// The seeds under which `test` has failed. Asserts that each failure is of this `kind`.
#[track_caller]
fn failed_seeds(report: &Value, test: &str, kind: &str) -> Vec<u64> {
    let failures = entries_about(&report["failures"], test);
    for failure in &failures {
        assert_eq!(failure["kind"], kind, "{failure}");
    }
    failures.iter().map(|failure| failure["seed"].as_u64().unwrap()).collect()
}

/// Sweeps the seeds from 1 to `last_seed`, which must fail. Returns the JSON report and the output.
fn sweep_all_misbehaving(last_seed: u64) -> (Value, String) {
    let folder = tempfile::tempdir().unwrap();
    let json = folder.path().join("sweep.json");
    let count = last_seed.to_string();
    let options = ["--seeds", &count, "--worker-timeout", "3", "--json", json.to_str().unwrap()];

    let output = on_misbehaving("sweep", "misbehaving::", &options);
    let text = text(&output);
    assert_eq!(output.status.code(), Some(FAIL), "{text}");
    (serde_json::from_str(&fs::read_to_string(&json).unwrap()).unwrap(), text)
}

/// If a run ends its process, only this run fails. All other seeds are still run.
#[test]
fn a_sweep_continues_after_a_worker_crashes() {
    // Each endless loop takes the whole timeout, so the seeds end with the first good one after a
    // bad one.
    let mut bad = bad_seeds();
    let last_seed = (bad[0]..).find(|seed| !bad.contains(seed)).unwrap();
    bad.retain(|seed| *seed < last_seed);

    let (report, text) = sweep_all_misbehaving(last_seed);

    // Each test has run under all seeds, and has failed under exactly the bad ones.
    for (test, kind) in [
        ("aborts", "aborted (signal 6)"),
        ("overflows_its_stack", "stack overflow"),
        ("never_yields", "no answer"),
        ("panics", "task panic"),
        ("waits_for_ever", "deadlock"),
    ] {
        assert_eq!(failed_seeds(&report, test, kind), bad, "{test}\n{text}");

        let totals = entries_about(&report["tests"], test)[0];
        assert_eq!(totals["runs"], last_seed, "{test}");
        assert_eq!(totals["passed"], last_seed - bad.len() as u64, "{test}");
    }

    // The summary quotes the stderr of a crash, groups the failures, and says how to repeat one.
    assert!(text.contains("misbehaving::is_no_lab_test is not a lab test"), "{text}");
    assert!(text.contains("    | last words\n"), "{text}");
    assert!(
        text.contains(&format!("{} × task panic: lab/tests/command/misbehaving.rs:", bad.len())),
        "{text}"
    );
    assert!(text.contains("make replay LAB=- TEST=panics SEED="), "{text}");
}

#[test]
fn a_sweep_without_failures_is_a_success_and_its_parts_merge() {
    let first = first_of_two_good_seeds().to_string();
    let folder = tempfile::tempdir().unwrap();
    let reports = ["1.json", "2.json"].map(|name| folder.path().join(name));
    let [one, two] = reports.each_ref().map(|path| path.to_str().unwrap());

    // Each half of the sweep runs one of the two seeds.
    for (part, report) in [("1/2", one), ("2/2", two)] {
        let output = on_misbehaving(
            "sweep",
            "misbehaving::panics",
            &["--first", &first, "--seeds", "2", "--part", part, "--json", report],
        );
        assert_eq!(output.status.code(), Some(PASS), "{}", text(&output));
    }

    let output = lab(&["merge", one, two]);
    assert_result(&output, PASS, "PASS: 2 of 2 runs passed");
    let marks = "1 of 2 coverage points reached; never reached:\n    misbehaving: nothing at all\n";
    assert!(text(&output).contains(marks), "{}", text(&output));
}

#[test]
fn runs_that_fail_in_the_same_way_are_deterministic() {
    let output = on_misbehaving("determinism", "misbehaving::panics", &["--seeds", "40"]);
    assert_result(&output, PASS, "PASS: 40 runs, each the same twice");
}

#[test]
fn determinism_is_checked_within_a_process() {
    let output = on_misbehaving("determinism", "counts_its_runs", &["--seeds", "1"]);
    assert_result(&output, FAIL, "counts_its_runs seed 1: seed 1 gave two different runs: event ");
}

#[test]
fn determinism_is_checked_across_processes() {
    let output = on_misbehaving("determinism", "takes_the_process_number", &["--seeds", "1"]);
    assert_result(&output, FAIL, "repeats within one process but differs in another");
}
