//! Questions whose answer may be "none", or a count, and which therefore need a complete trace.
//!
//! The trace of a long run loses its beginning. What remains is true, but that something is absent
//! from it proves nothing: a follower seems never to have heard from its leader, and the first
//! state of a server looks like a change. So these questions have a third answer besides "this" and
//! "none", which is [`NotRecorded`].

use std::ops::RangeInclusive;

use super::queries::Received;
use super::{Call, State, Timeline};

/// The trace lacks events that would decide the question.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct NotRecorded;

/// An answer that holds for the run, and not only for the part of it that the trace has.
pub(crate) type Recorded<T> = Result<T, NotRecorded>;

impl Timeline {
    /// The time from which the trace has every event.
    pub(crate) fn horizon(&self) -> u64 {
        // The cut may fall between two events of the same instant.
        if self.missing == 0 { 0 } else { self.begin.map_or(u64::MAX, |begin| begin + 1) }
    }

    /// Succeeds if the trace has every event from time `t` on.
    pub(crate) fn covers(&self, t: u64) -> Recorded<()> {
        if t >= self.horizon() { Ok(()) } else { Err(NotRecorded) }
    }

    /// All requests that were sent in this span of time.
    pub(crate) fn sent_during(&self, span: RangeInclusive<u64>) -> Recorded<&[Call]> {
        self.covers(*span.start())?;
        let calls = self.calls_until(*span.end());
        Ok(&calls[calls.partition_point(|call| call.sent < *span.start())..])
    }

    /// All messages that a node has received in this span of time. That needs more than the events
    /// of the span, because only the sending of a request says who its receiver is.
    pub(crate) fn received_during(
        &self,
        lane: usize,
        span: RangeInclusive<u64>,
    ) -> Recorded<impl Iterator<Item = Received<'_>>> {
        self.covers(*span.start())?;
        if self.strays.iter().any(|t| span.contains(t)) {
            return Err(NotRecorded);
        }
        Ok(self.received(lane).filter(move |it| span.contains(&it.t)))
    }

    /// The state that a server had before this one; `None` for the first of the run.
    pub(crate) fn before(&self, state: &State) -> Recorded<Option<&State>> {
        match state.previous {
            Some(at) => Ok(Some(&self.states[at])),
            None => self.covers(0).map(|()| None),
        }
    }

    /// The state in which `part` took the value that it has in `state`.
    pub(crate) fn onset<'a, P: PartialEq>(
        &'a self,
        mut state: &'a State,
        part: impl Fn(&events::raft::State) -> P,
    ) -> Recorded<&'a State> {
        while let Some(before) =
            self.before(state)?.filter(|it| part(&it.state) == part(&state.state))
        {
            state = before;
        }
        Ok(state)
    }
}
