//! Adds panics in simulated tasks to the report.
//!
//! The executor catches a panic at the bottom of its task, but the payload has only the message.
//! The source line and the backtrace are visible only to a panic hook. So our hook stores them in a
//! thread-local, from which [`take_panic`] collects them once the task has unwound.

use std::any::Any;
use std::backtrace::{Backtrace, BacktraceStatus};
use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe, PanicHookInfo};
use std::sync::Once;

use super::context::{Context, context};
use super::failure::{FailureKind, Observation};
use super::world::{self, World};

thread_local! {
    /// The last panic on this OS thread. The hook stores it for the report.
    static LAST_PANIC: Cell<Option<RecordedPanic>> = const { Cell::new(None) };
    /// The source line of the last panic on this OS thread, outside of a simulation.
    static LAST_PANIC_PLACE: Cell<Option<String>> = const { Cell::new(None) };
}

/// Takes the source line of this OS thread's last panic, which the payload does not have. It is
/// recorded on threads, once [`watched`](crate::hang::watched) has been called.
#[doc(hidden)] // for the runner, which groups failures by this line
pub fn take_panic_place() -> Option<String> {
    LAST_PANIC_PLACE.try_with(Cell::take).ok()?
}

/// A panic, for the report.
struct RecordedPanic {
    /// The original panic message.
    raw_message: String,
    observation: Observation,
}

/// The message in a panic's payload, if the payload is a text.
pub(crate) fn panic_text(payload: &(dyn Any + Send)) -> Option<String> {
    match (payload.downcast_ref::<&str>(), payload.downcast_ref::<String>()) {
        (Some(text), _) => Some((*text).to_owned()),
        (_, Some(text)) => Some(text.clone()),
        _ => None,
    }
}

/// The message of the panic with this payload. It includes the source line if the hook has recorded
/// the same panic, and not an earlier one that was caught.
pub(super) fn take_panic(payload: &(dyn Any + Send)) -> Observation {
    let recorded = LAST_PANIC.with(Cell::take);
    let text = panic_text(payload);
    match recorded {
        Some(recorded) if text.as_ref().is_none_or(|text| recorded.raw_message == *text) => {
            recorded.observation
        }
        _ => plain_message(text.as_deref().unwrap_or("a panic without a message")).into(),
    }
}

/// The parts of the message of a failed `assert_eq!` or `assert_ne!`.
struct FailedComparison<'a> {
    /// The caller's own message, which may be empty.
    message: &'a str,
    left: &'a str,
    right: &'a str,
}

/// Parses the panic message of the assertion that compares with `operator`.
fn parse_comparison<'a>(raw_message: &'a str, operator: &str) -> Option<FailedComparison<'a>> {
    let text = raw_message.strip_prefix(&format!("assertion `left {operator} right` failed"))?;
    let (message, values) = text.split_once("\n  left: ")?;
    let (left, right) = values.split_once("\n right: ")?;
    Some(FailedComparison { message: message.strip_prefix(": ").unwrap_or_default(), left, right })
}

/// Rewrites the message of a failed `assert_eq!`, `assert_ne!` or `unwrap` as one plain line, such
/// as "got 2, expected 3". Other messages stay as they are.
fn plain_message(raw_message: &str) -> String {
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

/// Drops a panic's payload. Its destructor is user code and may panic, too.
pub(super) fn drop_payload(payload: Box<dyn Any + Send>) {
    if let Err(second_payload) = panic::catch_unwind(AssertUnwindSafe(move || drop(payload))) {
        std::mem::forget(second_payload);
    }
}

/// Installs a hook that stores panics of simulated tasks for the report. Otherwise they would be
/// printed with the name of the wrong thread. Only the first call in a process has an effect.
pub(crate) fn install_hook() {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if context() == Context::Threads {
                let _ = LAST_PANIC_PLACE
                    .try_with(|cell| cell.set(info.location().map(ToString::to_string)));
                previous(info);
            } else {
                on_panic(info);
            }
        }));
    });
}

/// Handles a panic on the OS thread of a simulation.
fn on_panic(info: &PanicHookInfo<'_>) {
    const ABORT_MESSAGES: [&str; 2] =
        ["panic in a destructor during cleanup", "panic in a function that cannot unwind"];
    let will_abort = info.payload_as_str().is_some_and(|text| ABORT_MESSAGES.contains(&text));
    if !will_abort || context() != Context::Task {
        LAST_PANIC.with(|cell| cell.set(Some(describe_panic(info))));
        world::try_with_world(World::record_panic);
        return;
    }

    // A destructor panicked while its task was unwinding, so the process aborts when this hook
    // returns. This cannot be prevented: suspending the task here would leave std's lock around the
    // hook taken. So the hook names the task.
    let message =
        LAST_PANIC.with(Cell::take).map_or_else(String::new, |panic| panic.observation.to_string());
    let message = format!("{message} (in a destructor, while the task was unwinding already)");
    world::try_with_world(|world| {
        let failure = world.new_failure(FailureKind::TaskPanic, message, Vec::new());
        eprintln!(
            "{failure}\naborting the process: a destructor must not panic while its task is \
             being killed"
        );
    });
}

fn describe_panic(info: &PanicHookInfo<'_>) -> RecordedPanic {
    let raw_message = info.payload_as_str().unwrap_or("a panic without a message").to_owned();
    let backtrace = Backtrace::capture();
    let observation = Observation {
        place: info.location().map(ToString::to_string),
        backtrace: match backtrace.status() {
            BacktraceStatus::Captured => user_frames(&backtrace.to_string()),
            _ => Vec::new(),
        },
        ..plain_message(&raw_message).into()
    };
    RecordedPanic { raw_message, observation }
}

/// The frames of a backtrace that belong to the code under test, innermost first:
/// `at ./src/raft.rs:43:9, in raft::raft::Raft::start`.
fn user_frames(backtrace: &str) -> Vec<String> {
    const FRAMEWORK_PATHS: [&str; 4] = ["/rustc/", "/registry/", "labrt/src/", "runner/src/"];

    // Each frame is a line `number: name`, usually followed by a line `at place`.
    let mut frames = Vec::new();
    let mut name = "";
    for line in backtrace.lines().map(str::trim) {
        if let Some(place) = line.strip_prefix("at ") {
            if place.contains("labrt/src/sim/executor.rs") {
                break; // the bottom of the task
            }
            // If the C library has debug symbols, its frames have source locations too.
            if place.contains(".rs:") && !FRAMEWORK_PATHS.iter().any(|part| place.contains(part)) {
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
    use super::{plain_message, user_frames};

    #[test]
    fn only_frames_of_the_tested_code_are_shown() {
        let backtrace = "
            0: rust_begin_unwind
                at /rustc/59/library/std/src/panicking.rs:689:5
            1: raft::Raft::start
                at ./src/raft.rs:43:9
            2: {closure#0}
                at /labs/labrt/src/sim/executor.rs:146:13
            3: start_thread
                at ./nptl/pthread_create.c:442:8";
        assert_eq!(user_frames(backtrace), ["at ./src/raft.rs:43:9, in raft::Raft::start"]);
        assert!(
            user_frames("  3: start_thread\n      at ./nptl/pthread_create.c:442:8").is_empty()
        );
    }

    /// The plain form of the message with which `body` panics.
    fn message_of(body: fn()) -> String {
        let payload = std::panic::catch_unwind(body).unwrap_err();
        plain_message(&super::panic_text(&*payload).expect("a text"))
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
