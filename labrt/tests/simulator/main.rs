//! The guarantees that only the simulator gives: replay, reports, crashes, and a process that
//! survives whatever its tasks do.
//!
//! Some tests would end the process if a guarantee were broken, or measure a whole process. They
//! run themselves again in a child process: [`in_child`] starts this binary with a single test, and
//! a variable tells the test that it runs in the child.

mod aborts;
mod crash;
mod faults;
mod fine;
mod looks;
mod memory;
mod misuse;
mod pauses;
mod pitfalls;
mod replay;
mod reports;
mod run_state;
mod stacks;

use std::mem::DropGuard;
use std::process::{Command, Output};
use std::time::Duration;

use labrt::JoinHandle;
use labrt::sim::{self, Config, Failure};

/// Set in a child process. The test then executes its body and starts no further child.
const CHILD: &str = "LABRT_TEST_CHILD";

/// Whether this process was started by [`in_child`].
fn is_child() -> bool {
    std::env::var_os(CHILD).is_some()
}

/// Runs only the test `name` (with its module) of this binary in another process.
fn in_child(name: &str) -> Output {
    Command::new(std::env::current_exe().expect("this binary has a path"))
        .args([name, "--exact", "--nocapture", "--test-threads=1"])
        .env(CHILD, "1")
        .env("RUST_BACKTRACE", "0")
        .output()
        .expect("this binary starts again")
}

/// The output of the child. Checks that the child has succeeded.
fn output_of(child: Output) -> String {
    let text = [child.stdout, child.stderr].concat();
    let text = String::from_utf8_lossy_owned(text);
    assert!(child.status.success(), "the child failed: {text}");
    text
}

/// Whether the simulator can tell how much its OS thread computes and sleeps, as on Linux. If not,
/// as on macOS, it has only its long limits in wall-clock time.
fn has_thread_times() -> bool {
    std::fs::read_link("/proc/thread-self").is_ok()
}

/// The failure of a run that must fail.
#[track_caller]
fn failure_of(config: Config, body: impl FnOnce() + Send + 'static) -> Failure {
    match sim::run(config, body).result {
        Ok(()) => panic!("the run should have failed"),
        Err(failure) => failure,
    }
}

/// The result of a run, which must not fail.
#[track_caller]
fn value_of<T: Send + 'static>(seed: u64, body: impl FnOnce() -> T + Send + 'static) -> T {
    match sim::run(Config::new(seed), body).result {
        Ok(value) => value,
        Err(failure) => panic!("{failure}"),
    }
}

/// Like [`value_of`], for a test that arranges its faults itself, so that one seed suffices.
#[track_caller]
fn simulate<T: Send + 'static>(body: impl FnOnce() -> T + Send + 'static) -> T {
    value_of(1, body)
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part} is not in: {text}");
}

/// Waits for all tasks, none of which may fail, and returns their results in order.
fn join_all<T>(tasks: Vec<JoinHandle<T>>) -> Vec<T> {
    tasks.into_iter().map(|task| task.join().unwrap()).collect()
}

/// The time since the start of the run, for a caller whose node has no clock of its own.
fn virtual_time() -> Duration {
    Duration::from_nanos(labrt::now().as_nanos())
}

/// The number of the line of `source` that ends with a comment that says `marker`. Tests use it to
/// check that a report names the right line.
fn marked_line(source: &str, marker: &str) -> usize {
    let comment = format!("// {marker}");
    let index = source.lines().position(|line| line.ends_with(&comment));
    index.expect("the marker is in the file") + 1
}

/// A value that calls `action` when it is dropped.
fn on_drop<F: FnOnce()>(action: F) -> DropGuard<F, fn(F)> {
    DropGuard::new(action, |action| action())
}

/// A duration in milliseconds.
const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}
