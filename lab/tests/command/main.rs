//! Tests of the command `lab`, and the helpers that they share.
//!
//! Most of them point `lab --binary` at this very test program, and let it run the tests in
//! [`misbehaving`], which fail on purpose under [`bad_seeds`]. So nothing has to be compiled.

#[cfg(unix)]
mod accidents;
mod chunks;
#[cfg(unix)]
mod clean;
mod course;
mod crates;
mod endurance;
mod exit_status;
mod help;
mod hunt;
mod last_run;
#[cfg(target_os = "linux")]
mod log_width;
#[cfg(unix)]
mod make;
mod merge;
mod milestones;
mod misbehaving;
mod once;
mod outputs;
mod parts;
#[cfg(unix)]
mod play;
#[cfg(unix)]
mod profiles;
mod repeat;
mod replay;
mod same_cause;
mod seed_slices;
mod shapes;
mod skips;
mod sweep;
mod sweep_gaps;
mod sweep_settings;
mod two_crates;
mod usage_errors;
mod warnings;
mod whole_crates;

use std::path::PathBuf;
use std::process::{Command, Output};

use runner::{Backend, TestOptions};

/// The exit code of `lab` if all runs have passed.
const PASS: i32 = 0;
/// The exit code if a run has failed.
const FAIL: i32 = 1;
/// The exit code if the command is invalid or cannot be executed.
const ERROR: i32 = 2;

/// `lab` as a user starts it, so that its messages say `--seed 1`. It has a clean environment, in
/// which the misbehaving tests do misbehave.
fn from_shell(arguments: &[&str]) -> Command {
    let mut command = Command::new(rig::program("lab"));
    command.args(arguments).env(misbehaving::VARIABLE, "1").env_remove("MAKELEVEL");
    command.env_remove("RUST_LOG").env("CARGO_TERM_COLOR", "never");

    // `make test SEEDS=20` exports its variables, of which `lab` would warn.
    command.env_remove("TEST").env_remove("SEED").env_remove("SEEDS").env_remove("BACKEND");

    // `LAB_RUNS` stays, because it keeps deliberate failures out of `target/lab`.
    for (name, _) in std::env::vars() {
        if name.starts_with("LAB_") && name != "LAB_RUNS" {
            command.env_remove(name);
        }
    }
    command
}

/// `lab` as the Makefile starts it, so that its messages say `SEED=1`.
fn from_make(arguments: &[&str]) -> Command {
    let mut command = from_shell(arguments);
    command.env("MAKELEVEL", "1");
    command
}

/// The path of this test program, for `--binary`.
fn this_binary() -> String {
    std::env::current_exe().unwrap().to_str().unwrap().to_owned()
}

/// Runs `lab` as the Makefile does.
fn lab(arguments: &[&str]) -> Output {
    from_make(arguments).output().unwrap()
}

/// Runs `lab <subcommand> --test <test>` on this test program, as the Makefile would.
fn on_misbehaving(subcommand: &str, test: &str, arguments: &[&str]) -> Output {
    let mut lab = from_make(&[subcommand, "--binary", &this_binary(), "--test", test]);
    lab.args(arguments).output().unwrap()
}

/// A command's stdout, followed by its stderr.
fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
}

/// Runs a command, and returns its exit code and its stdout.
fn code_and_stdout(command: &mut Command) -> (Option<i32>, String) {
    let output = command.output().unwrap();
    (output.status.code(), String::from_utf8(output.stdout).unwrap())
}

/// Asserts that a command has exited with `code`, and that its output contains `words`.
#[track_caller]
fn assert_result(output: &Output, code: i32, words: &str) {
    let text = text(output);
    assert_eq!(output.status.code(), Some(code), "{text}");
    assert!(text.contains(words), "{text}");
}

/// A path that is private to this process. The caller creates and removes the file.
fn temporary(name: &str) -> PathBuf {
    std::env::temp_dir().join(format!("lab-command-{}-{name}", std::process::id()))
}

/// The seeds under which the misbehaving tests go wrong, among those that `--seeds 40` tries. The
/// tests rely on there being at least two, and on most seeds being good.
fn bad_seeds() -> Vec<u64> {
    let is_bad = |seed: &u64| {
        let body = || assert!(!misbehaving::is_bad());
        !runner::run(Backend::Sim, *seed, &TestOptions::default(), body).verdict.is_pass()
    };
    let bad: Vec<u64> = (1..=40).filter(is_bad).collect();
    assert!((2..=12).contains(&bad.len()), "{bad:?}");
    bad
}

/// The first seed under which the misbehaving tests pass.
fn good_seed() -> u64 {
    let bad = bad_seeds();
    (1..).find(|seed| !bad.contains(seed)).unwrap()
}

/// The first of two consecutive seeds under which the misbehaving tests pass.
fn first_of_two_good_seeds() -> u64 {
    let bad = bad_seeds();
    (1..40).find(|seed| !bad.contains(seed) && !bad.contains(&(seed + 1))).unwrap()
}
