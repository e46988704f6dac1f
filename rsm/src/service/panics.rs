//! Lets a real server survive a panic in a query, or in the `Serialize` of a reply.
//!
//! Neither can have changed the state, so only the call fails. If they ended the process, as other
//! panics do, one such call would keep the whole cluster down: a clerk repeats a query at each new
//! leader, and every server serializes every reply in order to hash it, also in each replay.
//!
//! In a simulation, these panics fail the run, like any other.

use std::cell::Cell;

use labrt::panics::contain;

thread_local! {
    static ORIGIN: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// What the calling thread is running, if a panic in it fails only one call. A panic hook then need
/// not end the process.
pub fn harmless_panic_origin() -> Option<&'static str> {
    ORIGIN.get()
}

/// Runs the user's code for a query. After a panic, returns the reason to give to the client.
pub(super) fn run_query<R>(query: impl FnOnce() -> R) -> Result<R, String> {
    survive("a query", query).map_err(|message| format!("the query panicked: {message}"))
}

/// Runs code that calls the `Serialize` of a reply. Returns `None` after a panic.
pub(crate) fn serialize_reply<R>(serialize: impl FnOnce() -> R) -> Option<R> {
    survive("the `Serialize` of a reply", serialize).ok()
}

/// Runs `body`. If it panics, logs that as a panic of `origin`, and returns the message.
fn survive<R>(origin: &'static str, body: impl FnOnce() -> R) -> Result<R, String> {
    // The tasks of a simulation share a thread, and so would share `ORIGIN`.
    if labrt::is_simulated() {
        return Ok(body());
    }

    let outer = ORIGIN.replace(Some(origin));
    let outcome = contain(&origin, body);
    ORIGIN.set(outer);
    outcome
}
