//! Durations, and waiting for a condition. In the simulator, all of this is virtual time.

use std::time::Duration;

/// The time within which there should be a leader. Heartbeats and elections are much faster.
pub const ELECTION_TIMEOUT: Duration = secs(1);

/// Milliseconds.
pub const fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

/// Seconds.
pub const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// The time in which a leader sends `count` heartbeats, at ten a second.
pub const fn heartbeats(count: u64) -> Duration {
    ms(100 * count)
}

/// Whether a long test may begin another round of a few seconds. A slower Raft plays fewer rounds,
/// and so ends within three quarters of the time limit.
pub fn has_time_for_a_round() -> bool {
    const LATEST_START: Duration = secs(75);
    !labrt::is_simulated() || tester::timeline::run_time() < LATEST_START
}

/// Checks `condition` after each `interval`, until the intervals add up to `timeout`. Returns
/// whether it became true.
pub fn poll(interval: Duration, timeout: Duration, condition: impl Fn() -> bool) -> bool {
    for _ in 0..timeout.as_micros() / interval.as_micros() {
        labrt::sleep(interval);
        if condition() {
            return true;
        }
    }
    false
}

/// Waits up to `timeout` for `condition`, and returns whether it became true.
pub fn holds_within(timeout: Duration, condition: impl Fn() -> bool) -> bool {
    poll(ms(5), timeout, condition)
}

/// Like [`holds_within`], but returns `None` after the timeout, so a scenario can give up with `?`.
pub fn wait_up_to(timeout: Duration, condition: impl Fn() -> bool) -> Option<()> {
    holds_within(timeout, condition).then_some(())
}
