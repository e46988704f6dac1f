//! The command that repeats a failure must select its test, and name all that has changed its run.
//!
//! These tests only read the commands. `.ci/round-trip` runs them, which needs builds.

use std::process::Command;

use super::{from_shell, misbehaving, text, this_binary};

/// The output of this program's own tests, as plain cargo runs them.
fn run_directly(arguments: &[&str], variables: &[(&str, &str)]) -> String {
    let runs = tempfile::tempdir().unwrap();
    let mut program = Command::new(this_binary());
    program.env_clear().env(misbehaving::VARIABLE, "1").env("LAB_RUNS", runs.path());
    text(&program.envs(variables.iter().copied()).args(arguments).output().unwrap())
}

fn filters_in(output: &str) -> Vec<&str> {
    let start = "repeat with: LAB_SEED=1 cargo test -p lab ";
    let mut filters: Vec<_> = output.lines().filter_map(|line| line.strip_prefix(start)).collect();
    filters.sort_unstable();
    filters
}

#[test]
fn the_command_names_the_test_and_not_its_helper() {
    // A helper on a spawned thread cannot know which of several tests it serves, and selects all.
    for threads in ["--test-threads=1", "--test-threads=2"] {
        let output = run_directly(&["shapes::", threads], &[]);
        let expected = ["''", "shape_direct_2", "shape_helper_2", "shape_thread_2"];
        assert_eq!(filters_in(&output), expected, "{output}");
    }

    // Sweeps, the grader and nextest start a process for each test.
    for name in ["shape_helper_2", "shape_thread_and_helper_2"] {
        let output = run_directly(&["--exact", &format!("shapes::{name}")], &[]);
        assert_eq!(filters_in(&output), [name], "{output}");
    }
}

#[test]
fn a_schedule_that_was_saved_under_the_name_of_a_helper_still_applies() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, r#"{"test": "shared_body", "seed": 9}"#).unwrap();
    let path = file.path().to_str().unwrap();
    let output = run_directly(&["shape_helper_2"], &[("LAB_SCHEDULE", path)]);
    assert!(output.contains("FAIL shape_helper_2 (seed 9)"), "{output}");
}

#[test]
fn the_command_has_the_settings_of_the_run() {
    let runs = tempfile::tempdir().unwrap();
    let lab = |arguments: &[&str], variables: &[(&str, &str)]| {
        let mut lab = from_shell(arguments);
        lab.args(["--binary", &this_binary(), "--test", "shape_helper_2"]);
        text(&lab.env("LAB_RUNS", runs.path()).envs(variables.iter().copied()).output().unwrap())
    };

    let test = lab(&["test", "--profile", "soak"], &[("LAB_BACKEND", "threads")]);
    assert!(test.contains("--test shape_helper_2 --backend threads --profile soak\n"), "{test}");

    let sweep = lab(&["sweep", "--seeds", "1"], &[("LAB_DISK", "files")]);
    assert!(sweep.contains(" LAB_DISK=files cargo lab replay "), "{sweep}");

    // A sweep writes no log, so this repeats its run, although the variable is no longer set.
    let log = lab(&["log"], &[]);
    assert!(log.contains(" files,,>"), "{log}");
}
