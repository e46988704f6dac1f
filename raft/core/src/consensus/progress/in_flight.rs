//! The requests in flight to one follower, and when the leader may send the next.
//!
//! A request that carries entries, a probe or a snapshot is *in flight* until it is answered, and
//! its reply decides what the leader sends next. Heartbeats do not count as in flight. They refer
//! to the last entry in flight, so their reply can stand in for one that was lost.
//!
//! A fast link has at most one request in flight, and commands that arrive in the meantime are
//! batched into the next. On a slow link, the leader *pipelines* several:
//!
//! ```text
//!   fast   ├── request 1 ──┤├── request 2 ──┤
//!   slow   ├────────────── request 1 ──────────────┤
//!             ├────────────── request 2 ──────────────┤
//! ```
//!
//! Sending a request moves the follower's `next` (the paper's `nextIndex`) past its entries, in the
//! hope that they will arrive. Giving up on the request moves `next` back.

use super::{Progress, SMALL_BYTES};
use crate::consensus::event::RequestNumber;
use crate::timing::{Time, Timing};
use crate::types::{Index, LogPosition};

/// The largest number of requests in flight to one follower.
const MAX_IN_FLIGHT: usize = 32;

/// The slowest link over which a request arrives before it times out: about 8 Mbit/s.
const BYTES_PER_TICK: usize = 1024;

/// A request to a follower whose answer decides the next request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::consensus) struct InFlight {
    /// The sequence number of the request, by which the leader recognizes its reply.
    pub(in crate::consensus) number: RequestNumber,
    pub(in crate::consensus) sent_at: Time,
    /// The value of `next` before the request was sent. Used again if the request is lost.
    pub(in crate::consensus) resume: Index,
    /// The last entry in the request, or the position to which it refers.
    pub(in crate::consensus) last: LogPosition,
    pub(in crate::consensus) is_snapshot: bool,
}

/// An [`InFlight`] together with the measurements from which its timeout is computed. They are
/// separate types because students' code constructs `InFlight`, which therefore cannot gain fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct MeasuredRequest {
    pub(super) request: InFlight,
    /// The bytes of commands in the request.
    bytes: usize,
    /// The ticks that it may need to cross the link, behind the requests that were in flight.
    pub(super) transfer_ticks: u64,
    /// The ticks after which the follower replied that it could not store the request.
    pub(super) dropped_after: Option<u64>,
}

impl MeasuredRequest {
    /// Whether the transport may split the request into chunks, and let short messages pass it.
    pub(super) fn is_large(&self) -> bool {
        self.bytes > SMALL_BYTES
    }
}

impl Progress {
    /// Records that `request` has been sent, and advances `next` past it.
    pub(in crate::consensus) fn send(&mut self, request: InFlight) {
        self.next = request.last.index.next();
        self.in_flight.push_back(MeasuredRequest {
            request,
            bytes: 0,
            transfer_ticks: 0,
            dropped_after: None,
        });
        self.check();
    }

    /// Records that the request which has just been sent has this many bytes of commands.
    pub(in crate::consensus) fn note_size(&mut self, bytes: usize) {
        let transfer_ticks = ((self.bytes() + bytes) / BYTES_PER_TICK) as u64;
        if let Some(latest) = self.in_flight.back_mut() {
            latest.bytes = bytes;
            latest.transfer_ticks = transfer_ticks;
        }
    }

    /// Records that request `number` was not stored, for example because the disk is full.
    pub(super) fn note_dropped(&mut self, number: RequestNumber, now: Time) {
        if let Some(sent) = self.in_flight.iter_mut().find(|sent| sent.request.number == number) {
            sent.dropped_after = Some(now.since(sent.request.sent_at));
        }
    }

    /// Abandons request `number` and all later ones, so that their entries will be resent. Returns
    /// whether the request was in flight.
    pub(in crate::consensus) fn give_up(&mut self, number: RequestNumber) -> bool {
        let Some(slot) = self.in_flight.iter().position(|sent| sent.request.number == number)
        else {
            return false;
        };
        self.next = self.in_flight[slot].request.resume.max(self.matched.next());
        self.in_flight.truncate(slot);
        self.check();
        true
    }

    /// The most recently sent request that is still in flight.
    pub(in crate::consensus) fn latest(&self) -> Option<&InFlight> {
        self.in_flight.back().map(|sent| &sent.request)
    }

    /// The bytes of commands in flight.
    pub(in crate::consensus) fn bytes(&self) -> usize {
        self.in_flight.iter().map(|sent| sent.bytes).sum()
    }

    /// Whether the latest request in flight is large, so that a short one would overtake it.
    pub(in crate::consensus) fn awaits_large(&self) -> bool {
        self.in_flight.back().is_some_and(MeasuredRequest::is_large)
    }

    /// Whether a request of any size can be sent to the follower at `now`.
    pub(in crate::consensus) fn is_ready(&self, now: Time, timing: &Timing) -> bool {
        !self.is_silent() && self.send_at(timing) <= now && !self.awaits_large()
    }

    /// Whether replies take so long that requests are sent without waiting for them.
    pub(in crate::consensus) fn pipelines(&self, timing: &Timing) -> bool {
        self.round_trip.ticks() >= timing.pipeline_above
    }

    /// The earliest time for the next entries, given the requests in flight. `Time::ZERO` means
    /// immediately, and `Time::NEVER` that the leader must wait for a reply first.
    pub(in crate::consensus) fn send_at(&self, timing: &Timing) -> Time {
        let Some(latest) = self.latest() else { return Time::ZERO };
        if !self.pipelines(timing) || latest.is_snapshot || self.in_flight.len() >= MAX_IN_FLIGHT {
            return Time::NEVER;
        }
        // Spread the requests over a round trip, so that a burst does not fill the pipeline.
        latest.sent_at + self.round_trip.ticks() / MAX_IN_FLIGHT as u64
    }
}
