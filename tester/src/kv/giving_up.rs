//! Reports a clerk that gives up before its deadline.
//!
//! The harness fails the test for this in a recorded call, and the fixture of each lab in any other
//! call. An operation without an answer contradicts nothing, so a clerk without a retry loop would
//! pass the check of the history.

use std::time::Duration;

use runner::Finding;

use crate::timeline::run_time;

/// A clerk may give up this early, instead of pausing beyond its deadline.
const EARLY_MARGIN: Duration = Duration::from_millis(200);

/// The finding for a `call` that has just returned `TimedOut`, if that is too early. The clerk on
/// `node` made it at the [`run_time`] `began_at`, and still has `time_left` until its deadline.
pub fn early_timeout(
    node: &str,
    call: &str,
    began_at: Duration,
    time_left: Duration,
) -> Option<Finding> {
    if time_left <= EARLY_MARGIN {
        return None;
    }

    let observed = format!(
        "{call} returns ErrTimedOut after {} ms, more than {} ms before its deadline",
        (run_time() - began_at).as_millis(),
        EARLY_MARGIN.as_millis()
    );
    let finding = Finding::new("a clerk retries until its deadline", observed)
        .not_safety()
        .nodes([node])
        .step(began_at, [node], format!("{node} calls {call}"))
        .step(run_time(), [node], "the call returns ErrTimedOut, with time left")
        .hint("does the clerk limit its attempts, or pass on the timeout of a server?");
    Some(finding)
}
