//! Polls for a condition, with a timeout. `what` names the condition in the message of a failure.

use std::fmt::Display;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Repeats `attempt` every 20 ms until it succeeds. Panics with its last error after `timeout`.
#[track_caller]
pub fn wait_for_ok<T, E: Display>(
    what: &str,
    timeout: Duration,
    mut attempt: impl FnMut() -> Result<T, E>,
) -> T {
    let began = Instant::now();
    loop {
        match attempt() {
            Ok(found) => return found,
            Err(last) => assert!(began.elapsed() < timeout, "{what}: after {timeout:?}, {last}"),
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Like `wait_for_ok`, until `poll` returns a value.
#[track_caller]
pub fn wait_for<T>(what: &str, timeout: Duration, mut poll: impl FnMut() -> Option<T>) -> T {
    wait_for_ok(what, timeout, || poll().ok_or("the wait timed out"))
}

/// Like `wait_for_ok`, until `holds` returns true.
#[track_caller]
pub fn wait_until(what: &str, timeout: Duration, mut holds: impl FnMut() -> bool) {
    wait_for(what, timeout, || holds().then_some(()));
}
