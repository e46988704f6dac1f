//! Shortens the message and the backtrace of a panic for a failure report.
//!
//! std offers both only as text, so this module parses that text. A message that it does not
//! recognise is left as it is.

use crate::line::is_in_std;

/// Rewrites the message of a failed `assert_eq!`, `assert_ne!` or `unwrap` as one plain line, such
/// as "got 2, expected 3". Other messages stay as they are.
pub(super) fn plain_message(raw_message: &str) -> String {
    if let Some(FailedComparison { message, left, right }) = parse_comparison(raw_message, "==") {
        return match message {
            "" => format!("got {left}, expected {right}"),
            _ if message.contains(left) && message.contains(right) => message.to_owned(),
            _ => format!("{message}: got {left}, expected {right}"),
        };
    }
    if let Some(FailedComparison { message, left, .. }) = parse_comparison(raw_message, "!=") {
        let colon = if message.is_empty() { "" } else { ": " };
        return format!("{message}{colon}both values are {left}");
    }

    if let Some(error) = raw_message.strip_prefix("called `Result::unwrap()` on an `Err` value: ") {
        return format!("unexpected error: {error}");
    }
    match raw_message {
        "called `Option::unwrap()` on a `None` value" => "a value is missing (`None`)".to_owned(),
        _ => raw_message.to_owned(),
    }
}

/// The parts of the message of a failed `assert_eq!` or `assert_ne!`.
struct FailedComparison<'a> {
    /// The caller's own message, which may be empty.
    message: &'a str,
    left: &'a str,
    right: &'a str,
}

/// Parses the panic message of the assertion that compares with `operator`, such as:
///
/// ```text
/// assertion `left == right` failed: the term
///   left: 2
///  right: 3
/// ```
fn parse_comparison<'a>(raw_message: &'a str, operator: &str) -> Option<FailedComparison<'a>> {
    let text = raw_message.strip_prefix(&format!("assertion `left {operator} right` failed"))?;
    let (message, values) = text.split_once("\n  left: ")?;
    let (left, right) = values.split_once("\n right: ")?;
    Some(FailedComparison { message: message.strip_prefix(": ").unwrap_or_default(), left, right })
}

/// Whether a source file belongs to the standard library, or to a crate from a registry.
pub(super) fn is_in_library(path: &str) -> bool {
    // Cargo's folder is `registry/src/HOST-HASH`. A user's crate may be called `registry` too.
    let in_registry = path.split_once("/registry/src/").and_then(|(_, rest)| rest.split_once('/'));
    in_registry.is_some_and(|(folder, _)| folder.contains('-')) || is_in_std(path)
}

/// The frames of a backtrace that belong to the code under test, innermost first:
/// `at ./src/raft.rs:43:9, in raft::raft::Raft::start`.
pub(super) fn user_frames(backtrace: &str) -> Vec<String> {
    const FRAMEWORK_PATHS: [&str; 2] = ["labrt/src/", "runner/src/"];

    // Each frame is a line `number: name`, usually followed by a line `at place`.
    let mut frames = Vec::new();
    let mut name = "";
    for line in backtrace.lines().map(str::trim) {
        if let Some(place) = line.strip_prefix("at ") {
            if place.contains("labrt/src/sim/executor") {
                break; // the bottom of the task
            }
            let is_framework = FRAMEWORK_PATHS.iter().any(|part| place.contains(part));
            // If the C library has debug symbols, its frames have source locations too.
            if place.contains(".rs:") && !is_framework && !is_in_library(place) {
                frames.push(format!("at {place}, in {name}"));
            }
        } else if let Some((_, frame)) = line.split_once(": ") {
            name = frame;
        }
    }
    frames
}

#[cfg(test)]
mod tests {
    use super::{is_in_library, plain_message, user_frames};

    #[test]
    fn only_frames_of_the_tested_code_are_shown() {
        let backtrace = "
            0: rust_begin_unwind
                at /rustc/59/library/std/src/panicking.rs:689:5
            1: core::time::Duration::sub
                at /home/a/.rustup/lib/rustlib/src/rust/library/core/src/time.rs:1201:31
            2: raft::Raft::start
                at ./src/raft.rs:43:9
            3: {closure#0}
                at /labs/labrt/src/sim/executor.rs:146:13
            4: start_thread
                at ./nptl/pthread_create.c:442:8";
        assert_eq!(user_frames(backtrace), ["at ./src/raft.rs:43:9, in raft::Raft::start"]);
        assert!(
            user_frames("  3: start_thread\n      at ./nptl/pthread_create.c:442:8").is_empty()
        );
    }

    #[test]
    fn a_crate_called_registry_is_no_library() {
        assert!(is_in_library("/cargo/registry/src/index.crates.io-1949/rand-0.9.0/src/rng.rs"));
        assert!(!is_in_library("services/registry/src/machine/names.rs"));
    }

    /// The plain form of the message with which `body` panics.
    fn message_of(body: fn()) -> String {
        let payload = std::panic::catch_unwind(body).unwrap_err();
        plain_message(&crate::sim::panic_text(&*payload).expect("a text"))
    }

    #[test]
    fn failed_comparisons_name_the_values() {
        assert_eq!(message_of(|| assert_eq!(2, 3)), "got 2, expected 3");
        assert_eq!(message_of(|| assert_eq!(2, 3, "the term")), "the term: got 2, expected 3");
        assert_eq!(message_of(|| assert_eq!(2, 3, "term 2, not 3")), "term 2, not 3");
        assert_eq!(message_of(|| assert_ne!(2, 2, "leaders")), "leaders: both values are 2");
    }

    #[test]
    fn a_failed_unwrap_names_the_error() {
        let message = message_of(|| {
            "late".parse::<u8>().unwrap();
        });
        assert_eq!(message, "unexpected error: ParseIntError { kind: InvalidDigit }");
    }

    #[test]
    fn other_messages_stay_as_they_are() {
        assert_eq!(plain_message("anything else"), "anything else");
    }
}
