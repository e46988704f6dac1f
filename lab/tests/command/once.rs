//! What `lab test` prints, and how it exits.
//!
//! The command runs tests of this same binary. Those in [`misbehaving`] go wrong as their names
//! say, most of them only under [`bad_seeds`].

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use super::{
    ERROR, FAIL, PASS, bad_seeds, from_make, from_shell, misbehaving, on_misbehaving, temporary,
    text, this_binary,
};

/// Runs `lab test --test filter` on this binary, checks its exit code, and returns its output.
#[track_caller]
fn run_tests(filter: &str, arguments: &[&str], expected_code: i32) -> String {
    let output = on_misbehaving("test", filter, arguments);
    let text = text(&output);
    assert_eq!(output.status.code(), Some(expected_code), "{text}");
    text
}

#[test]
fn a_pass_prints_one_line() {
    let text = run_tests("misbehaving::counts_its_runs", &["--seed", "3"], PASS);
    assert_eq!(text, "PASS: 1 tests passed, 0 failed; 0.0 s of cluster time, 0 RPCs\n");
}

#[test]
fn a_failure_ends_with_the_command_that_repeats_it() {
    let seed = bad_seeds()[0].to_string();
    let text = run_tests("misbehaving::panics", &["--seed", &seed], FAIL);

    let first = format!("FAIL panics (seed {seed}): bad luck after 1 draws at lab/tests/command/");
    // The verdict is printed before the work on the report begins.
    assert!(text.starts_with(&format!("--- FAIL panics (seed {seed})\n{first}")), "{text}");
    assert!(text.contains("FAIL: 0 tests passed, 1 failed"), "{text}");

    let last = format!("\nrepeat with: make test TEST=panics SEED={seed}\n");
    assert!(text.ends_with(&last), "{text}");
}

#[test]
fn a_run_under_the_default_seed_says_how_to_try_more() {
    let text = run_tests("misbehaving::counts_its_runs", &[], PASS);
    assert!(
        text.starts_with("Each test ran under one seed only. To try more, add SEEDS=20.\nPASS")
    );

    let text = run_tests("misbehaving::counts_its_runs", &["--seeds", "2"], PASS);
    assert!(!text.contains("one seed"), "{text}");
}

#[test]
fn tests_are_named_and_listed_as_with_cargo() {
    for selection in [&["exits_with"][..], &["TEST=exits_with"], &["--run", "-run=TestExitsWith"]] {
        let mut lab = from_shell(&["test", "--binary", &this_binary(), "--list"]);
        let listed = text(&lab.args(selection).output().unwrap());
        assert_eq!(listed, "misbehaving::exits_with_0\nmisbehaving::is_plain_and_exits_with_0\n");
    }
}

/// The tests in `same_cause` fail at the same line. The one with a random workload comes first by
/// name, but the report should prefer a staged test, whose fixed scenario is easier to follow.
#[test]
fn each_failure_is_announced_and_the_staged_test_is_explained() {
    let mut lab = from_make(&["test", "--binary", &this_binary(), "same_cause::"]);
    let text = text(&lab.env("RUST_TEST_THREADS", "1").output().unwrap());

    for test in ["any_workload_fails", "staged_fails", "staged_fails_too"] {
        assert_eq!(text.matches(&format!("--- FAIL {test} (seed 1)\n")).count(), 1, "{text}");
    }
    assert!(text.ends_with("repeat with: make test TEST=staged_fails SEED=1\n"), "{text}");
}

/// The reader may go away early, as in `lab test | head -1`.
#[test]
fn a_closed_pipe_is_not_reported_as_an_error() {
    for test in ["misbehaving::panics", "misbehaving::counts_its_runs"] {
        let mut lab =
            from_make(&["test", "--binary", &this_binary(), "--test", test, "--seeds", "3"]);
        let mut lab = lab.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        drop(lab.stdout.take());
        let output = lab.wait_with_output().unwrap();

        assert_eq!(output.status.code(), Some(141), "a shell reports SIGPIPE with this code");
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(!text.contains("panicked") && !text.contains("io error"), "{text}");
    }
}

/// All seeds that fail for the same cause are reported as one failure.
#[test]
fn equal_failures_are_printed_once() {
    let text = run_tests("misbehaving::panics", &["--seeds", "40"], FAIL);

    let bad = bad_seeds();
    let others = runner::some_of(&bad[1..]);
    assert!(text.contains(&format!("  the same under {others}\n")), "{text}");
    assert_eq!(text.matches("bad luck").count(), 1, "{text}");
    assert!(text.lines().count() < 12, "{text}");
}

/// If the tested code ends its process, the test has not passed, whatever the exit code.
#[test]
fn a_process_that_exits_early_fails() {
    // The name selects this test alone, and not `is_plain_and_exits_with_0`.
    let text = run_tests("exits_with_0", &[], FAIL);
    assert!(
        text.contains("before all of its tests had finished (1 selected): exits_with_0"),
        "{text}"
    );
    assert!(text.contains("FAIL: 0 tests passed, 1 failed"), "{text}");
}

/// The only sign that a plain test has begun is the output of the test runner.
#[test]
fn a_plain_test_that_exits_early_fails() {
    let text = run_tests("misbehaving::is_plain_and_exits_with_0", &[], FAIL);
    let expected = "(exit code 0) before all of its tests had finished (1 selected): \
                    misbehaving::is_plain_and_exits_with_0";
    assert!(text.contains(expected), "{text}");
}

/// The test prints what the test runner would print after a success, and then exits.
#[test]
fn a_forged_result_is_not_a_pass() {
    let text = run_tests("misbehaving::forges_a_result", &[], FAIL);
    assert!(text.contains("FAIL: 0 tests passed, 1 failed"), "{text}");
}

/// A test ends even if nobody reads its output yet, as with `lab test 2>&1 | less`.
#[test]
fn a_test_never_waits_for_the_reader() {
    let done = temporary("printed");
    let arguments = ["test", "--binary", &this_binary(), "--test", "prints_a_megabyte"];
    let mut lab = from_make(&arguments);
    lab.env(misbehaving::VARIABLE, &done).stdout(Stdio::piped()).stderr(Stdio::piped());
    let lab = lab.spawn().unwrap();

    // The test creates the file after printing. Until then, nobody reads the pipes.
    wait_for_file(&done, Duration::from_secs(30));
    let has_ended = std::fs::remove_file(&done).is_ok();

    let output = lab.wait_with_output().unwrap();
    assert!(has_ended && output.status.success());
    assert!(output.stdout.len() > 1_000_000 && output.stderr.len() > 1_000_000);
}

fn wait_for_file(path: &Path, timeout: Duration) {
    let start = labrt::now();
    while !path.exists() && start.elapsed() < timeout {
        labrt::sleep(Duration::from_millis(10));
    }
}

/// The usual advice to read the log is useless here, because `lab log` would loop or crash again.
#[test]
fn a_loop_or_an_overflow_leads_to_a_debugger() {
    let seed = bad_seeds()[0].to_string();
    for path in ["accidents::victims::spins_for_ever", "misbehaving::overflows_its_stack"] {
        let text = run_tests(path, &["--seed", &seed], FAIL);
        let advice = "see where the code loops or crashes: ";
        let command = text.lines().find_map(|line| line.strip_prefix(advice)).expect(&text);
        assert!(command.starts_with(&format!("LAB_SEED={seed} ")), "{text}");
        assert!(command.ends_with(&format!(" --exact {path}")), "{text}");
        assert!(!text.contains("make log"), "{text}");
    }
}

#[test]
fn a_test_that_is_left_out_does_not_run() {
    let text = run_tests("queue_", &["--leave-out", "queue_1_blocks"], PASS);
    assert!(text.contains("PASS: 1 tests passed, 0 failed"), "{text}");
}

#[test]
fn a_filter_without_a_test_names_similar_ones() {
    let text = run_tests("overflow_its_stack", &[], ERROR);
    let expected = "TEST=overflow_its_stack: no test name contains this text; \
                    similar: overflows_its_stack";
    assert!(text.starts_with(expected), "{text}");

    // A text that resembles no name gets some examples instead.
    let text = run_tests("$(exit 0) '\"", &[], ERROR);
    assert!(text.contains("no test name contains this text; there are "), "{text}");
}

/// The options for the back end and the seeds are passed on as environment variables.
#[test]
fn the_variables_reach_the_tests() {
    let text = run_tests("misbehaving::prints_its_back_end", &["--backend", "threads"], PASS);
    assert!(text.contains("the seed is None\n"), "{text}");

    let text = run_tests("misbehaving::prints_its_back_end", &["--seed", "77"], PASS);
    assert!(text.contains("the seed is Some(77)\n"), "{text}");

    let text = run_tests("misbehaving::prints_its_back_end", &["--seeds", "5"], PASS);
    assert!(text.contains("prints_its_back_end: 5 seeds, 5 passed; 0 RPCs"), "{text}");
}
