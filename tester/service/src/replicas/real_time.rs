//! Helps to show that a machine stores the real time in whole seconds.
//!
//! A simulated run takes far less than a real second, so all its servers would store the same time,
//! and agree. Real servers would not, and the next build would be refused. So if a state has a
//! number that looks like the present, one server replays its log in a later second. Only the
//! comparison of the servers decides after that, so a number that merely looks so does no harm.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// How many digits the seconds since 1970 have. Finer units only append more.
const DIGITS: usize = 10;

/// How many real seconds ago a run may have begun.
const MAX_AGE_SECONDS: u64 = 60;

/// Whether a number in `text` may be the real time during this run.
pub(super) fn appears_in(text: &str) -> bool {
    let now = since_1970().as_secs();
    let recent = now.saturating_sub(MAX_AGE_SECONDS)..=now;
    text.split(|letter: char| !letter.is_ascii_digit())
        .filter_map(|number| number.get(..DIGITS)?.parse().ok())
        .any(|seconds| recent.contains(&seconds))
}

/// Blocks the whole run until the next real second has begun.
pub(super) fn await_next_second() {
    let fraction = Duration::from_nanos(since_1970().subsec_nanos().into());
    #[expect(clippy::disallowed_methods, reason = "it is the real clock that must advance")]
    std::thread::sleep(Duration::from_secs(1) - fraction);
}

fn since_1970() -> Duration {
    #[expect(clippy::disallowed_methods, reason = "the machine may have read this clock")]
    let now = SystemTime::now();
    now.duration_since(UNIX_EPOCH).unwrap_or_default()
}
