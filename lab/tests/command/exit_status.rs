//! How the crash of a worker process is described: by its kind, and by one line of its stderr.
#![cfg(unix)]

use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;

use lab::worker::describe_end;

// A raw wait status has the signal in its low byte, and the exit code in the byte above.
const SIGABRT: i32 = 6;
const SIGKILL: i32 = 9;
const EXIT_CODE_1: i32 = 1 << 8;

fn describe(raw_status: i32, stderr: &[&str]) -> (String, String) {
    let stderr: Vec<String> = stderr.iter().copied().map(str::to_owned).collect();
    describe_end(ExitStatus::from_raw(raw_status), &stderr)
}

#[test]
fn an_abort_quotes_the_panic_before_it() {
    let stderr = ["", "thread 'x' panicked at a.rs:1:2:", "in a drop", "aborting", ""];
    let (kind, message) = describe(SIGABRT, &stderr);

    assert_eq!(kind, "aborted (signal 6)");
    assert_eq!(message, "thread 'x' panicked at a.rs:1:2: in a drop");
}

#[test]
fn a_full_stack_is_told_apart_from_other_crashes() {
    let (kind, message) = describe(SIGABRT, &["stack overflow: task root of node test", "x"]);

    assert_eq!(kind, "stack overflow");
    assert_eq!(message, "stack overflow: task root of node test");
}

#[test]
fn another_signal_is_reported_by_number() {
    let (kind, _) = describe(SIGKILL, &[]);
    assert_eq!(kind, "killed (signal 9)");
}

#[test]
fn without_a_panic_the_last_line_with_text_is_quoted() {
    let (_, message) = describe(EXIT_CODE_1, &["last words", " "]);
    assert_eq!(message, "last words");
}
