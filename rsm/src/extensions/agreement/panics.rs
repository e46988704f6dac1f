//! Lets a real server survive a reply whose `Serialize` panics.
//!
//! Every server serializes every reply in order to hash it, and does so again in each replay. If
//! that ended the process, as other panics do, one such reply would keep the whole cluster down.
//! Serializing cannot have changed the state, so only the call fails.

use std::cell::Cell;

use labrt::panics::contain;

thread_local! {
    static IS_SERIALIZING_REPLY: Cell<bool> = const { Cell::new(false) };
}

/// Whether the calling thread is serializing a reply, so that a panic hook need not end the
/// process.
pub fn is_serializing_reply() -> bool {
    IS_SERIALIZING_REPLY.get()
}

/// Runs code that calls the `Serialize` of a reply. Returns `None` after a panic, which is logged.
/// In a simulation, the panic fails the run instead.
pub(crate) fn serialize_reply<R>(serialize: impl FnOnce() -> R) -> Option<R> {
    if labrt::is_simulated() {
        return Some(serialize());
    }

    IS_SERIALIZING_REPLY.set(true);
    let outcome = contain(&"the `Serialize` of a reply", serialize);
    IS_SERIALIZING_REPLY.set(false);
    outcome.ok()
}
