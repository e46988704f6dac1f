//! The window of admission control: how much unexecuted work may be in the log.
//!
//! The log must hold enough to keep the machine, the disks and the links busy, but no more than
//! they finish in time. A leader asks [`Window::has_room`] before it proposes a client's request,
//! and calls [`Window::record`] once the request has been executed. There are three limits:
//!
//! | limit on | value | protects from |
//! |---|---|---|
//! | requests | twice the recent peak | a burst of requests whose cost is not known yet |
//! | bytes | what the group has committed in time | a backlog on slow links and disks |
//! | work | 0.4 to 0.75 timeouts of the machine's time | a backlog in the machine |
//!
//! A request's *wait* lasts from its admission until its execution begins. With a slow disk or a
//! long link, even a lone request waits long. That is no sign of overload, so this *idle wait*
//! widens the limits. `timeout` is always the server's timeout for a client's request.
//!
//! The work is estimated from the mean cost of entries, so a few costly requests and reads can
//! delay an answer until its clerk has left. Its retry would meet the same delay again and again.
//! The limit on work therefore drops to a quarter of the timeout until an answer is in time again.
//! Retries are then refused as overloaded, which makes their clerks wait longer.

use std::time::Duration;

use labrt::Instant;

/// The lowest limit on requests, which applies after a quiet period.
const MIN_REQUESTS: u64 = 64;

/// The lowest limit on bytes, even if commits are slow, because any link carries this much quickly.
const MIN_BYTES: u64 = 64 << 10;

/// The limit in bytes before anything is known. A link of 10 Mbit/s needs 0.4 s for it.
const INITIAL_BYTES: u64 = 512 << 10;

/// The factor by which one request can raise the limit in bytes at most, because a short wait says
/// little about the link.
const MAX_GROWTH: f64 = 3.0;

/// The unexecuted requests of clients at one time.
#[derive(Clone, Copy)]
pub(super) struct Load {
    pub(super) measured_at: Instant,
    pub(super) requests: u64,
    pub(super) bytes: u64,
    /// The limit for `bytes` at that time.
    pub(super) max_bytes: u64,
    /// How long the oldest request had waited.
    pub(super) longest_wait: Duration,
}

/// The largest value of a measurement in the recent past.
struct Peak<T> {
    value: T,
    seen_at: Instant,
}

/// The limits on the load, which adapt to how quickly requests are executed.
pub(super) struct Window {
    /// How long a request waits for its execution if nothing is ahead of it.
    idle_wait: Duration,
    /// The bytes that the group commits in time. At least [`MIN_BYTES`].
    pub(super) max_bytes: u64,
    /// The most requests that were unexecuted together.
    peak_requests: Peak<u64>,
    /// The longest that a request was in the log while others waited.
    peak_wait: Peak<Duration>,
    /// Whether the latest answer came after its clerk must have left.
    is_answering_late: bool,
    /// The service's own limit for the number of requests. At least 1.
    pub(super) max_requests: u64,
}

impl Window {
    pub(super) fn new(max_requests: usize) -> Window {
        let long_ago = Instant::from_nanos(0);
        Window {
            idle_wait: Duration::ZERO,
            max_bytes: INITIAL_BYTES,
            peak_requests: Peak { value: 0, seen_at: long_ago },
            peak_wait: Peak { value: Duration::ZERO, seen_at: long_ago },
            is_answering_late: false,
            max_requests: max_requests.max(1) as u64,
        }
    }

    /// Remembers the longest wait in the log, for four timeouts.
    pub(super) fn record_longest_wait(&mut self, timeout: Duration, load: Load) {
        let is_peak_outdated = load.measured_at - self.peak_wait.seen_at > 4 * timeout;
        if load.longest_wait > self.peak_wait.value || is_peak_outdated {
            self.peak_wait = Peak { value: load.longest_wait, seen_at: load.measured_at };
        }
    }

    /// How long a request may wait for room: half the timeout, or less if the log is slow.
    ///
    /// Under overload, a request waits that long in the queue, and then in the log. The two waits
    /// together should not exceed 1.2 timeouts, so that the reply still has time to reach a clerk
    /// that waits for two.
    pub(super) fn max_time_in_queue(&self, timeout: Duration) -> Duration {
        let max_total_wait = timeout * 6 / 5;
        max_total_wait.saturating_sub(self.peak_wait.value).clamp(timeout / 10, timeout / 2)
    }

    /// Whether another request may follow `load`, for which the machine will need `work`.
    pub(super) fn has_room(&self, timeout: Duration, load: Load, work: Duration) -> bool {
        // The size of the next request does not count. Otherwise small ones would take every bit of
        // room, and large ones would starve.
        load.requests < self.request_limit(timeout, load.measured_at)
            && load.bytes < self.max_bytes
            && work < self.work_limit(timeout)
    }

    /// The number of requests that may be unexecuted: twice the peak of the last two timeouts.
    ///
    /// New requests may cost far more than those that were measured, and an entry cannot be taken
    /// back. So the window closes when it is not used, as TCP's does (RFC 7661).
    fn request_limit(&self, timeout: Duration, now: Instant) -> u64 {
        let is_peak_recent = now - self.peak_requests.seen_at < 2 * timeout;
        let recent_peak = if is_peak_recent { self.peak_requests.value } else { 0 };
        (2 * recent_peak).max(MIN_REQUESTS).min(self.max_requests)
    }

    /// The time that the machine may need for the unexecuted requests.
    fn work_limit(&self, timeout: Duration) -> Duration {
        if self.is_answering_late {
            return timeout / 4;
        }

        // This much is still done in time if the requests cost twice their estimate.
        let safe_work = timeout * 2 / 5;
        // The machine should not run out of work while the next batch commits.
        let commit_time = 2 * self.idle_wait;
        // A quarter of the timeout always remains as a margin.
        (safe_work + commit_time).min(timeout * 3 / 4)
    }

    /// Learns from a request of `bytes` whose execution began `now`. `ahead` was the load when the
    /// request was admitted.
    pub(super) fn record(&mut self, timeout: Duration, ahead: Load, bytes: u64, now: Instant) {
        let wait = now - ahead.measured_at;
        if ahead.requests == 0 || wait < self.idle_wait {
            self.idle_wait = wait;
        }

        let requests = ahead.requests + 1;
        if requests >= self.peak_requests.value || now - self.peak_requests.seen_at > timeout {
            self.peak_requests = Peak { value: requests, seen_at: now };
        }

        self.adjust_max_bytes(timeout, ahead, bytes, wait);
    }

    /// Learns from a request that is answered `now`, and was admitted behind the load `ahead`.
    pub(super) fn record_answer(&mut self, timeout: Duration, ahead: Load, now: Instant) {
        // A clerk waits for two timeouts.
        self.is_answering_late = now - ahead.measured_at > 2 * timeout;
    }

    /// Scales the limit in bytes so that later requests wait for about as long as they should.
    fn adjust_max_bytes(&mut self, timeout: Duration, ahead: Load, bytes: u64, wait: Duration) {
        // The goal for a wait is 0.6 timeouts, or more if a link needs several commits in progress
        // to stay busy.
        let goal = (4 * self.idle_wait).clamp(timeout * 3 / 5, timeout);

        // A busy disk needs two syncs where an idle one needs one, and large entries commit in
        // steps. So waits vary, and the limit shrinks only if one exceeds the goal by a quarter.
        let tolerated_wait = goal * 5 / 4;
        if wait > tolerated_wait {
            // Later requests in the same batch may have caused the delay, so assume that the window
            // was full, rather than counting only the bytes ahead of this request.
            let wait_without_tolerance = wait * 4 / 5;
            let capacity = bytes_within(goal, ahead.max_bytes, wait_without_tolerance);
            self.max_bytes = self.max_bytes.min(capacity).max(MIN_BYTES);
        } else {
            // The requests ahead may have been almost done when this one came, so its own wait
            // alone would overestimate the throughput.
            let elapsed = wait.max(ahead.longest_wait);
            let capacity = bytes_within(goal, ahead.bytes + bytes, elapsed);
            self.max_bytes = self.max_bytes.max(capacity);
        }
    }
}

/// Estimates how many bytes the group commits within `goal`, given that `bytes` took `elapsed`.
fn bytes_within(goal: Duration, bytes: u64, elapsed: Duration) -> u64 {
    let factor = goal.div_duration_f64(elapsed).min(MAX_GROWTH);
    (bytes as f64 * factor) as u64
}
