//! Prints the result of a test, for one of two readers.
//!
//! Under plain `cargo test`, a user reads the output that libtest, Rust's test harness, has
//! captured from `print!`. If the `lab` command has started this process, it reads standard output
//! while the tests run, so everything is written there directly, between the lines of its
//! [protocol](crate::protocol).

use std::io::{self, Write as _};

use crate::judgement::Judgement;
use crate::protocol::Line;
use crate::settings::{Mode, Settings};
use crate::test_id::TestId;

/// Prints the output of a test, and tells the `lab` command that the test has ended.
pub(super) fn print_result(test: &TestId, settings: &Settings, mut judgement: Judgement) {
    // Tests run concurrently, and `lab` attributes to this test all lines that precede its
    // `TestEnded` line. So hold the lock on standard output until that line is sent.
    let _stdout_lock = io::stdout().lock();
    if settings.is_under_lab() && matches!(settings.mode, Mode::Once | Mode::Sweep { .. }) {
        hand_over_warnings(test, settings, &mut judgement);
    }
    print_judgement(test, settings, &judgement);

    let Judgement { passed, rpcs, time, failures, .. } = judgement;
    let time_s = time.as_secs_f64();
    let ended = Line::TestEnded { test: test.name().to_owned(), passed, time_s, rpcs, failures };
    send_to_lab(settings, &ended);
}

/// Moves the warnings from a test's output to the `lab` command, which prints each kind once for
/// all tests.
fn hand_over_warnings(test: &TestId, settings: &Settings, judgement: &mut Judgement) {
    for warning in std::mem::take(&mut judgement.warnings) {
        judgement.text = judgement.text.replace(&format!("{}\n", warning.line), "");
        send_to_lab(settings, &Line::Warned { test: test.name().to_owned(), warning });
    }
}

/// Prints the output of a test, unless it has failures that the `lab` command prints itself.
fn print_judgement(test: &TestId, settings: &Settings, judgement: &Judgement) {
    if !settings.is_under_lab() {
        print!("{}", judgement.text);
    } else if judgement.failures.is_empty() {
        // Print the test's name as `TEST=` accepts it, in the format of the course's `go test -v`.
        let text = match settings.mode {
            Mode::Once if !judgement.text.is_empty() => {
                format!("=== RUN   {}\n{}", test.name(), judgement.text)
            }
            _ => judgement.text.clone(),
        };
        exit_if_lab_is_gone(io::stdout().write_all(text.as_bytes()));
    }
}

/// Prints a line past libtest, which holds back the output of `print!` until all tests have ended.
pub(super) fn print_immediately(settings: &Settings, line: &str) {
    if settings.is_under_lab() {
        // Begin a new line, because libtest may have left one unfinished.
        exit_if_lab_is_gone(io::stdout().write_all(format!("\n{line}\n").as_bytes()));
    } else {
        let _ = io::stderr().write_all(format!("{line}\n").as_bytes());
    }
}

/// Sends a line of the protocol, if the `lab` command has started this process.
pub(super) fn send_to_lab(settings: &Settings, line: &Line) {
    if let Some(key) = &settings.report {
        exit_if_lab_is_gone(line.send(key));
    }
}

/// Exits quietly if a write to `lab` has failed, before libtest complains about the closed pipe.
fn exit_if_lab_is_gone(written: io::Result<()>) {
    if written.is_err() {
        std::process::exit(1);
    }
}
