//! Turns a panic in a query into the rejection of that call.
//!
//! A query must not change the state, so its server can go on. If the server stopped, the clerk
//! would repeat the query at each new leader, until no majority was left.

use std::cell::Cell;

use labrt::panics::contain;

thread_local! {
    static IS_IN_QUERY: Cell<bool> = const { Cell::new(false) };
}

/// Whether the calling thread is running a query, so that a panic hook need not end the process.
pub fn is_in_query() -> bool {
    IS_IN_QUERY.get()
}

/// Runs the user's code for a query. After a panic, returns the reason to give to the client. In a
/// simulation, the panic fails the run instead.
pub(super) fn run_query<R>(query: impl FnOnce() -> R) -> Result<R, String> {
    if labrt::is_simulated() {
        return Ok(query());
    }

    IS_IN_QUERY.set(true);
    let outcome = contain(&"a query", query);
    IS_IN_QUERY.set(false);
    outcome.map_err(|message| format!("the query panicked: {message}"))
}
