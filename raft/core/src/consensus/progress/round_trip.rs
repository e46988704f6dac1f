//! A leader's estimate of the round-trip time to one follower, which decides when requests time out
//! and whether they are pipelined.
//!
//! The estimate is a moving average over the requests that were answered. With a slow link or disk,
//! however, every request may time out before its reply arrives. The leader would then never learn
//! that its timeout is too short, so it remembers one such *overdue* request and measures that too.

use crate::consensus::event::RequestNumber;
use crate::timing::{Time, Timing};

/// A new sample makes up one part in this many of the smoothed round-trip time, as in TCP.
const ROUND_TRIP_SMOOTHING: u64 = 8;

/// The estimate for one follower.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct RoundTrip {
    smoothed_ticks: u64,
    /// The first request with entries that has timed out since the follower last made progress.
    overdue: Option<OverdueRequest>,
}

/// A request that has timed out, but may still be answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct OverdueRequest {
    pub(super) number: RequestNumber,
    pub(super) sent_at: Time,
}

impl RoundTrip {
    /// The smoothed time between a request and its reply, or 0 before the first reply.
    pub(super) fn ticks(&self) -> u64 {
        self.smoothed_ticks
    }

    /// Updates the moving average, which starts at the first sample.
    pub(super) fn add_sample(&mut self, ticks: u64) {
        self.smoothed_ticks = match self.smoothed_ticks {
            0 => ticks,
            average => ((ROUND_TRIP_SMOOTHING - 1) * average + ticks) / ROUND_TRIP_SMOOTHING,
        };
    }

    /// Remembers a request that has timed out, unless an earlier one is still being measured.
    pub(super) fn remember_overdue(&mut self, request: OverdueRequest) {
        self.overdue.get_or_insert(request);
    }

    /// Removes and returns the overdue request, if it has this number.
    pub(super) fn take_overdue(&mut self, number: RequestNumber) -> Option<OverdueRequest> {
        self.overdue.take_if(|overdue| overdue.number == number)
    }

    pub(super) fn forget_overdue(&mut self) {
        self.overdue = None;
    }

    /// Lets the model checker normalize the request's number and time.
    pub(super) fn overdue_mut(&mut self) -> Option<&mut OverdueRequest> {
        self.overdue.as_mut()
    }

    /// Forgets the overdue request after the maximum election timeout. No leader could stay in
    /// office over a link that slow, so a longer delay must be the follower's own.
    pub(super) fn expire_overdue(&mut self, now: Time, timing: &Timing) {
        self.overdue =
            self.overdue.filter(|overdue| now.since(overdue.sent_at) < timing.election_max);
    }
}
