//! Decides when a leader stops waiting for a follower's reply, so that the request is sent again.
//!
//! The leader checks the oldest unanswered request whenever it sends a heartbeat. As in TCP, the
//! timeout is at least two round trips, and doubles with each failed attempt (exponential backoff).
//! Its range comes from these fields of [`Timing`], all in ticks:
//!
//! ```text
//!   request                           first timeout            doubles up to
//!   a snapshot                        resend_snapshot          resend_max
//!   entries, no recent reply at all   resend                   election_max
//!   entries in a large request        resend + transfer time   resend_max
//!   entries in a small request        resend + transfer time   election_max
//! ```
//!
//! After a timeout, the follower counts as *silent*, and gets only heartbeats until it replies.

use super::Progress;
use super::in_flight::{InFlight, MeasuredRequest};
use super::round_trip::OverdueRequest;
use crate::consensus::event::RequestNumber;
use crate::timing::{Time, Timing};

/// A timeout is doubled at most this often, which keeps the shift from overflowing.
const MAX_DOUBLINGS: u32 = 16;

/// Entries that a follower could not store are resent after this multiple of the time that they
/// took, so that futile copies occupy the link for at most half of the time.
const DROPPED_ENTRIES_FACTOR: u64 = 2;

/// The same for a snapshot, which may occupy the link for only a tenth of the time.
const DROPPED_SNAPSHOT_FACTOR: u64 = 10;

impl Progress {
    /// Records that the request with this sequence number was answered at `now`. Any reply shows
    /// that the follower is no longer silent.
    pub(in crate::consensus) fn answered_at(&mut self, number: RequestNumber, now: Time) {
        self.heard = now;
        self.failures = 0;
        self.has_timed_out = false;

        // The round trip can be measured only if the leader still knows when it sent the request.
        let overdue = self.round_trip.take_overdue(number);
        if let Some(sent) = self.in_flight.iter().find(|sent| sent.request.number == number) {
            self.round_trip.add_sample(now.since(sent.request.sent_at));
        } else if let Some(overdue) = overdue {
            self.round_trip.add_sample(now.since(overdue.sent_at));
        }
    }

    /// Abandons all requests in flight if the oldest has timed out by `now`.
    pub(in crate::consensus) fn give_up_overdue(&mut self, now: Time, timing: &Timing) {
        self.round_trip.expire_overdue(now, timing);

        let Some(oldest) = self.in_flight.front() else { return };
        let InFlight { number, sent_at, is_snapshot, .. } = oldest.request;
        if now.since(sent_at) < self.resend_timeout(oldest, now, timing) {
            return;
        }

        self.give_up(number);
        self.has_timed_out = true;
        self.timeouts = self.timeouts.saturating_add(1);

        // The reply may merely be late, in which case it shows how long a round trip really takes.
        if !is_snapshot {
            self.round_trip.remember_overdue(OverdueRequest { number, sent_at });
        }
    }

    /// The retransmission timeout of a request, in ticks.
    fn resend_timeout(&self, sent: &MeasuredRequest, now: Time, timing: &Timing) -> u64 {
        if let Some(ticks_taken) = sent.dropped_after {
            return timeout_after_drop(&sent.request, ticks_taken, timing);
        }
        if sent.request.is_snapshot {
            return self.with_backoff(timing.resend_snapshot, timing.resend_max);
        }

        // Entries get extra time to cross the link only if other replies show that it works.
        let link_works = now.since(self.heard) < timing.election_max;
        if !link_works {
            return self.with_backoff(timing.resend, timing.election_max);
        }
        let limit = if sent.is_large() { timing.resend_max } else { timing.election_max };
        self.with_backoff(timing.resend.saturating_add(sent.transfer_ticks), limit)
    }

    /// Adapts a configured timeout to the round-trip time, and doubles it for each earlier timeout.
    /// `limit` caps the doubling, but never shortens the first attempt.
    fn with_backoff(&self, configured: u64, limit: u64) -> u64 {
        let initial = configured.max(2 * self.round_trip.ticks());
        let doubled = initial << self.timeouts.min(MAX_DOUBLINGS);
        doubled.min(limit.max(initial))
    }
}

/// The timeout of a request that has arrived, but that the follower has dropped, for example
/// because its disk is full. Backing off would only delay the writes once there is space again.
fn timeout_after_drop(request: &InFlight, ticks_taken: u64, timing: &Timing) -> u64 {
    let factor = if request.is_snapshot { DROPPED_SNAPSHOT_FACTOR } else { DROPPED_ENTRIES_FACTOR };
    (factor * ticks_taken).max(timing.election_max).min(timing.resend_max)
}
