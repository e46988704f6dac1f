//! Whether a [`Link`] has room for another call on behalf of a client.
//!
//! A follower forwards its clients' calls over the link that also carries Raft's messages. Asking
//! first keeps those calls from crowding Raft out, and from waiting until they time out. The
//! *backlog* is the size of all requests that are still unanswered.

use std::time::Duration;

use super::Link;
use crate::calls::RequestBytes;
use crate::frame::CHUNK_BYTES;
use crate::outbox::Outbox;

/// Limits the unanswered bytes that all followers together forward to what a link carries in this
/// time. The leader replicates each of these bytes to each follower, so this is how long the links
/// delay a request. With more, a request would arrive when its caller's timeout has nearly run out.
const MAX_BACKLOG_TIME: Duration = Duration::from_millis(1500);

/// The slowest supported link, in bytes per second. No link counts as slower, measured or not.
const MIN_RATE: usize = 1_000_000;

impl Link {
    /// Whether a client's call of this size may be forwarded. Half of each limit is kept for Raft's
    /// own calls.
    pub(crate) fn can_forward(&self, bytes: usize) -> bool {
        self.is_connected()
            && self.calls.count() < self.options.limits.calls / 2
            && !self.is_congested(bytes)
    }

    /// Whether a call of this size should wait, because it may fail for lack of room or be late.
    pub(crate) fn is_congested(&self, bytes: usize) -> bool {
        let limits = &self.options.limits;
        let outbox = self.outbox();
        if self.calls.count() >= limits.calls || outbox.bytes() >= limits.queue_bytes / 2 {
            return true;
        }

        let RequestBytes { short, long } = self.calls.bytes();
        let backlog = short + long;
        if backlog < CHUNK_BYTES {
            return false;
        }

        // One large value must not keep all small ones out, so those may always use an eighth.
        let max_backlog = self.measure_max_backlog(&outbox);
        let fits_reserve = bytes <= CHUNK_BYTES && short < max_backlog / 8;
        backlog >= max_backlog && !fits_reserve
    }

    /// This follower's share of the backlog, in bytes. It depends on the link's rate, because the
    /// backlog may be due to slow disks, and a fast link must not wait for those.
    fn measure_max_backlog(&self, outbox: &Outbox) -> usize {
        let rate = outbox.rate_and_remeasure().max(MIN_RATE);
        let followers = self.shared.upgrade().map_or(1, |shared| shared.links.lock().len().max(1));
        (rate as f64 * MAX_BACKLOG_TIME.as_secs_f64()) as usize / followers
    }
}
