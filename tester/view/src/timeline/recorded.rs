//! Questions whose answer may be "none", or a count, and which therefore need a complete trace.
//!
//! The trace of a long run loses its beginning. What remains is true, but that something is absent
//! from it proves nothing: a follower seems never to have heard from its leader, and the first
//! state of a server looks like a change. So these questions have a third answer besides "this" and
//! "none", which is [`NotRecorded`]. For a trace that begins at 5 s:
//!
//! ```text
//! sent_during(6 s..=7 s)  ──▶  Ok([])             nothing was sent
//! sent_during(4 s..=7 s)  ──▶  Err(NotRecorded)   nobody knows
//! ```

use std::ops::RangeInclusive;

use super::{Call, Lane, Message, ServerState, Timeline};
use crate::time::Nanos;

/// The trace lacks events that would decide the question.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct NotRecorded;

/// An answer that holds for the run, and not only for the part of it that the trace has.
pub(crate) type Recorded<T> = Result<T, NotRecorded>;

impl Timeline {
    /// Whether the trace has every event from the start of the run.
    pub(crate) fn is_complete(&self) -> bool {
        self.missing_events == 0
    }

    /// The time from which the trace has every event.
    pub(crate) fn complete_from(&self) -> Nanos {
        if self.is_complete() {
            return 0;
        }
        // The cut may fall between two events of the same instant.
        self.begin.map_or(Nanos::MAX, |begin| begin + 1)
    }

    /// All requests that were sent in this span of time.
    pub(crate) fn sent_during(&self, span: RangeInclusive<Nanos>) -> Recorded<&[Call]> {
        if *span.start() < self.complete_from() {
            return Err(NotRecorded);
        }
        let calls = self.calls_until(*span.end());
        Ok(&calls[calls.partition_point(|call| call.sent < *span.start())..])
    }

    /// All messages that a node has received in this span of time. That needs more than the events
    /// of the span, because only the sending of a request says who its receiver is.
    pub(crate) fn received_during(
        &self,
        lane: Lane,
        span: RangeInclusive<Nanos>,
    ) -> Recorded<impl Iterator<Item = Message<'_>>> {
        let has_unknown_receiver =
            self.unattributed_arrivals.iter().any(|time| span.contains(time));
        if *span.start() < self.complete_from() || has_unknown_receiver {
            return Err(NotRecorded);
        }
        Ok(self.messages_to(lane).filter(move |message| span.contains(&message.arrived)))
    }

    /// The state that a server had before this one; `None` for its first of the run.
    pub(crate) fn previous_state(&self, state: &ServerState) -> Recorded<Option<&ServerState>> {
        match state.previous {
            Some(position) => Ok(Some(&self.states[position])),
            None if self.is_complete() => Ok(None),
            None => Err(NotRecorded),
        }
    }

    /// The state in which a server's `field` took the value that it has in `state`.
    pub(crate) fn last_change<'a, T: PartialEq>(
        &'a self,
        state: &'a ServerState,
        field: impl Fn(&ServerState) -> T,
    ) -> Recorded<&'a ServerState> {
        let mut earliest = state;
        while let Some(previous) = self.previous_state(earliest)?
            && field(previous) == field(state)
        {
            earliest = previous;
        }
        Ok(earliest)
    }

    /// The state in which a server entered the role and the term that it has in `state`.
    pub(crate) fn start_of_role<'a>(&'a self, state: &'a ServerState) -> Recorded<&'a ServerState> {
        self.last_change(state, |state| (state.role, state.term))
    }
}
