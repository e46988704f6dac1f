//! Runs a type's code on values that labgob has made up, to learn its structure or to check it.
//!
//! A type may panic at a value that its own program would never build, as a map of ranges does at
//! an empty range. That counts as a rejection of the value.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

thread_local! {
    static IS_TRYING: Cell<bool> = const { Cell::new(false) };
}

/// Whether labgob is giving made-up values to a type on this thread. It then catches any panic, so
/// a panic hook should neither report that nor end the process.
pub fn is_trying_made_up_values() -> bool {
    IS_TRYING.get()
}

/// Runs `trial`, and returns `None` if it panics.
pub(crate) fn try_made_up<R>(trial: impl FnOnce() -> R) -> Option<R> {
    // A `Deserialize` may itself use labgob, so trials can be nested.
    let was_trying = IS_TRYING.replace(true);
    let outcome = catch_unwind(AssertUnwindSafe(trial));
    IS_TRYING.set(was_trying);
    outcome.ok()
}
