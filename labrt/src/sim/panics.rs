//! Adds panics in simulated tasks to the report.
//!
//! The executor catches a panic at the bottom of its task, but the payload has only the message.
//! The source line and the backtrace are visible only to a panic hook. So our hook stores them in a
//! thread-local, from which [`take_panic`] collects them once the task has unwound.

mod library;
mod wording;

use std::any::Any;
use std::backtrace::{Backtrace, BacktraceStatus};
use std::cell::Cell;
use std::io::{self, Write as _};
use std::panic::{self, AssertUnwindSafe, PanicHookInfo};
use std::sync::Once;

use super::context::{Context, context};
use super::failure::{FailureKind, Observation};
use super::world;
pub(super) use library::LibraryPanic;
use wording::{plain_message, user_frames};

/// Stands in for the message of a panic whose payload is not a string.
const NO_MESSAGE: &str = "a panic without a message";

thread_local! {
    /// The last panic on this OS thread. The hook stores it for the report.
    static LAST_PANIC: Cell<Option<RecordedPanic>> = const { Cell::new(None) };
    /// The source line of the last panic on this OS thread, outside of a simulation.
    static LAST_PANIC_PLACE: Cell<Option<String>> = const { Cell::new(None) };
}

/// A panic, for the report.
struct RecordedPanic {
    /// The message as it is in the payload, by which [`take_panic`] recognises the panic.
    raw_message: String,
    observation: Observation,
}

// ---- recording a panic --------------------------------------------------------------------------

/// Installs a hook that stores panics of simulated tasks for the report. Otherwise they would be
/// printed with the name of the wrong thread. Only the first call in a process has an effect.
pub(crate) fn install_hook() {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if context() == Context::Threads {
                previous(info);
                on_panic_on_threads(info);
            } else {
                on_panic(info);
            }
        }));
    });
}

/// Records the source line of a panic outside a simulation, which has already been printed.
fn on_panic_on_threads(info: &PanicHookInfo<'_>) {
    let caller = LibraryPanic::capture(info).and_then(|panic| panic.caller());
    if let Some(caller) = &caller {
        // Unlike `eprintln!`, this cannot panic, which in a hook would abort the process.
        let _ = writeln!(io::stderr(), "note: the library that panicked was called at {caller}");
    }

    let place = caller.or_else(|| info.location().map(ToString::to_string));
    let _ = LAST_PANIC_PLACE.try_with(|cell| cell.set(place));
}

/// Handles a panic on the OS thread of a simulation.
fn on_panic(info: &PanicHookInfo<'_>) {
    // std raises a last panic with one of these messages before it aborts the process.
    const ABORT_MESSAGES: [&str; 2] =
        ["panic in a destructor during cleanup", "panic in a function that cannot unwind"];
    let will_abort = info.payload_as_str().is_some_and(|text| ABORT_MESSAGES.contains(&text));
    if will_abort && context() == Context::Task {
        announce_abort();
        return;
    }

    LAST_PANIC.with(|cell| cell.set(Some(describe_panic(info))));
    world::try_with_world(|world| {
        world.record_panic();
        if world.failure.is_none() {
            *world.progress.library_panic.lock() = LibraryPanic::capture(info);
        }
    });
}

/// Names the task whose destructor has panicked while the task was already unwinding.
///
/// The process aborts when the hook returns, so there will be no report. We cannot prevent that by
/// suspending the task, because std's lock around the hook would then stay taken.
fn announce_abort() {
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
    let raw_message = info.payload_as_str().unwrap_or(NO_MESSAGE).to_owned();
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

// ---- after a panic has been caught --------------------------------------------------------------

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
        _ => plain_message(text.as_deref().unwrap_or(NO_MESSAGE)).into(),
    }
}

/// Drops a panic's payload. Its destructor is user code and may panic, too.
pub(crate) fn drop_payload(payload: Box<dyn Any + Send>) {
    if let Err(second_payload) = panic::catch_unwind(AssertUnwindSafe(move || drop(payload))) {
        std::mem::forget(second_payload);
    }
}

/// Takes the source line of this OS thread's last panic, which the payload does not have. It is
/// recorded on threads, once [`watched`](crate::hang::watched) has been called.
#[doc(hidden)] // for the runner, which groups failures by this line
pub fn take_panic_place() -> Option<String> {
    LAST_PANIC_PLACE.try_with(Cell::take).ok()?
}
