//! What the commands do about a run that takes too much memory, or hangs.
//!
//! They run the tests in [`victims`], none of which takes more than 200 MB if the limit fails.

mod victims;

use std::process::{Command, Output};

use super::{ERROR, FAIL, PASS, assert_result, from_make, misbehaving, text, this_binary};

/// The limit for one run. Each of four workers starts with 11 MB.
const LIMIT_MB: &str = "40";

/// Runs `lab` on the victims with `test` in their names, with a folder of its own for their files.
fn lab_with_limit(limit_mb: &str, subcommand: &str, test: &str, options: &[&str]) -> Output {
    let runs = tempfile::tempdir().unwrap();
    let mut lab = from_make(&[subcommand, "--binary", &this_binary(), "--test", test]);
    lab.env("LAB_MEMORY_MB", limit_mb).env("LAB_RUNS", runs.path());
    lab.env("RUST_TEST_THREADS", if test == "crowd_" { "2" } else { "1" });
    lab.args(options).output().unwrap()
}

fn lab(subcommand: &str, test: &str, options: &[&str]) -> Output {
    lab_with_limit(LIMIT_MB, subcommand, test, options)
}

#[test]
fn a_run_that_eats_the_memory_is_named_with_the_ways_on() {
    let headline = "FAIL out of memory: hoards_once (seed 2) took more than 40 MB; \
                    task #0 test/root (spawned at";
    let output = lab("test", "hoards_once", &["--seed", "2"]);
    for words in [
        headline,
        "put LAB_MEMORY_MB=80 before the command\n",
        "repeat with: make test TEST=hoards_once SEED=2\n",
        "FAIL: 0 tests passed, 1 failed\n",
        "loops or crashes: LAB_SEED=2 LAB_MEMORY_MB=40 ",
    ] {
        assert_result(&output, FAIL, words);
    }
    assert_result(&lab("replay", "hoards_once", &["--seed", "2"]), FAIL, headline);
}

#[test]
fn the_memory_limit_holds_under_plain_cargo() {
    let mut tests = Command::new(this_binary());
    tests.arg("hoards_once").env_clear().env(misbehaving::VARIABLE, "1");
    tests.envs([("LAB_MEMORY_MB", LIMIT_MB), ("LAB_SEED", "2"), ("LAB_SEEDS", "1")]);

    let output = tests.output().unwrap();
    assert_result(&output, 101, "FAIL out of memory: ");
    assert_result(&output, 101, "repeat with: LAB_SEED=2 cargo test -p lab hoards_once\n");
}

#[test]
fn interrupted_tests_are_not_blamed_and_passed_ones_count() {
    let output = lab("test", "crowd_", &[]);
    for words in [
        "out of memory: 2 runs together took more than 42 MB\n",
        "    make test TEST=crowd_2_waits SEED=1\n",
        "    make test TEST=crowd_3_hoards SEED=1\n",
        "FAIL: 1 tests passed, 0 failed, 3 interrupted or not run;",
    ] {
        assert_result(&output, FAIL, words);
    }
}

/// The system reports only the peak of the memory, to which the runs that have ended contributed.
#[test]
fn the_allowance_does_not_shrink_when_fewer_runs_remain() {
    let output = lab("test", "hoards_after_a_crowd", &[]);
    assert_result(&output, FAIL, "hoards_after_a_crowd (seed 1) took more than 42 MB");
}

/// Seed 3 needs more than a worker's first share, but less than the limit.
#[test]
fn a_sweep_fails_only_the_run_that_exceeds_the_limit_alone() {
    let output = lab("sweep", "hoards_once", &["--seeds", "4", "--jobs", "4"]);
    assert_result(&output, FAIL, "1 × out of memory\n");
    assert_result(&output, FAIL, "(seed 2) took more than 40 MB");
    assert_result(&output, FAIL, "FAIL: 3 of 4 runs passed");
}

#[test]
fn small_leaks_of_many_runs_do_not_add_up_to_a_failure() {
    assert_result(&lab("test", "leaks_8_mb", &["--seeds", "12"]), PASS, "12 seeds, 12 passed");
    let sweep = lab("sweep", "leaks_8_mb", &["--seeds", "12", "--jobs", "1"]);
    assert_result(&sweep, PASS, "PASS: 12 of 12 runs passed");
}

#[test]
fn the_memory_limit_is_a_number_and_0_or_the_grader_turns_it_off() {
    for subcommand in ["test", "sweep"] {
        let output = lab_with_limit("1G", subcommand, "leaks_8_mb", &[]);
        assert_result(&output, ERROR, "LAB_MEMORY_MB must be a whole number");
    }
    assert_result(&lab_with_limit("0", "test", "hoards_once", &["--seed", "3"]), PASS, "PASS");

    let graded = runner::Settings::from_lookup(|name| match name {
        "LAB_WORKER" => Ok(Some("graded".to_owned())),
        "LAB_MEMORY_MB" => Ok(Some(LIMIT_MB.to_owned())),
        _ => Ok(None),
    });
    assert_eq!(graded.unwrap().memory_limit, None);
}

#[test]
fn tests_that_are_not_run_after_a_hang_have_not_failed() {
    let output = lab("test", "queue_", &[]);
    assert_result(&output, FAIL, "FAIL: 0 tests passed, 1 failed, 1 interrupted or not run;");
    assert!(!text(&output).contains("--- FAIL queue_2"), "{}", text(&output));
}

#[test]
fn a_replay_does_not_claim_to_have_compared_a_run_that_hangs() {
    let output = lab("replay", "queue_1_blocks", &["--expect", "0000000000000001"]);
    assert_result(&output, FAIL, "seed 1: fail; the run hangs, so it was made only once\n");
    assert!(!text(&output).contains("both runs"), "{}", text(&output));
}

#[test]
fn a_sweep_expects_no_hash_of_a_run_that_hangs() {
    let output = lab("sweep", "queue_1_blocks", &["--seeds", "1"]);
    assert_result(&output, FAIL, "make replay LAB=- TEST=queue_1_blocks SEED=1\n");
}

#[test]
fn the_warning_of_a_hang_reaches_the_user() {
    assert_result(&lab("test", "seems_to_hang", &[]), PASS, "warning: it may hang.\n");

    let sweep = text(&lab("sweep", "seems_to_hang", &["--seeds", "3"]));
    let warning = "warning: it may hang. A sweep also gives up on any run after 120s.\n";
    assert_eq!(sweep.matches(warning).count(), 1, "{sweep}");
}
