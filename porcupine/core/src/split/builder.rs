//! Arranges the calls and returns of one partition into a [`Timeline`].
//!
//! The only difficulty is equal timestamps. Two operations *touch* if one is called at the instant
//! at which the other returns. Those of one client keep their order, whereas those of different
//! clients count as overlapping:
//!
//! ```text
//!   client 1   ├── a ──┤── b ──┤       a before b, c before d; a and d overlap, c and b overlap
//!   client 2   ├── c ──┤── d ──┤
//! ```
//!
//! No single sequence of calls and returns expresses all four facts. The calls at an instant
//! therefore come before the returns, and [`Timeline::predecessors`] records the order of a
//! client's operations that is lost in this way. If only one client has a return and a call at the
//! same instant, which is the usual case, there is such a sequence, and it is used instead.
//!
//! An *entry* is an index into the history, and a *number* is an index within the partition.

use std::borrow::Cow;

use super::{Times, TimesOf};
use crate::timeline::{NONE, Timeline, TimelineEvent};

/// Two operations of one client, by number. The later is called at the instant of the earlier's
/// return.
struct Touching {
    earlier: u32,
    later: u32,
}

/// A timeline under construction.
pub(super) struct TimelineBuilder<'a> {
    pub(super) name: Cow<'a, str>,
    times_of: TimesOf<'a>,
    /// The entries of the partition, in the order of their calls.
    entries: Vec<u32>,
    /// The time of each return, with the number of its operation.
    returns: Vec<(u64, u32)>,
    /// The pairs of touching operations, in chronological order.
    touching: Vec<Touching>,
}

impl<'a> TimelineBuilder<'a> {
    pub(super) fn new(name: Cow<'a, str>, times_of: TimesOf<'a>) -> Self {
        TimelineBuilder { name, times_of, entries: vec![], returns: vec![], touching: vec![] }
    }

    #[inline]
    pub(super) fn times(&self, number: u32) -> Times {
        (self.times_of)(self.entries[number as usize] as usize)
    }

    /// Adds the operation that was called next, and returns its number.
    #[inline]
    pub(super) fn push(&mut self, entry: usize, times: Times) -> u32 {
        let number = self.entries.len() as u32;
        self.entries.push(entry as u32);
        if let Some(time) = times.returned {
            self.returns.push((time, number));
        }
        number
    }

    /// Notes that a client called `later` at the instant at which its `earlier` returned.
    pub(super) fn add_touching(&mut self, earlier: u32, later: u32) {
        self.touching.push(Touching { earlier, later });
    }

    pub(super) fn build(mut self) -> Timeline {
        let mut events = self.merge_calls_and_returns();
        let predecessors = self.order_touching(&mut events);

        let mut linked = vec![false; predecessors.len()];
        for (number, &predecessor) in predecessors.iter().enumerate() {
            if predecessor != NONE {
                linked[number] = true;
                linked[predecessor as usize] = true;
            }
        }
        let name = self.name.into_owned();
        Timeline { name, operations: self.entries, events, predecessors, linked }
    }

    /// Returns all events in chronological order. At each instant, the calls come first.
    fn merge_calls_and_returns(&mut self) -> Vec<TimelineEvent> {
        self.returns.sort_unstable();
        let mut returns = self.returns.iter().peekable();
        let mut events = Vec::with_capacity(self.entries.len() + self.returns.len());
        for (number, entry) in (0..).zip(&self.entries) {
            let call = (self.times_of)(*entry as usize).call;
            while let Some((_, returning)) = returns.next_if(|(time, _)| *time < call) {
                events.push(TimelineEvent::return_of(*returning));
            }
            events.push(TimelineEvent::call_of(number));
        }
        events.extend(returns.map(|(_, number)| TimelineEvent::return_of(*number)));
        events
    }

    /// Preserves the order of all touching operations. Where only one client is concerned, this
    /// rearranges `events`. For the other instants, it returns the [`Timeline::predecessors`].
    fn order_touching(&self, events: &mut [TimelineEvent]) -> Vec<u32> {
        let mut predecessors = Vec::new();
        let mut buffer = Vec::new();
        let mut remaining = events;

        let by_instant =
            self.touching.chunk_by(|a, b| self.times(a.later).call == self.times(b.later).call);
        for pairs in by_instant {
            let Times { client, call: instant, .. } = self.times(pairs[0].later);
            let is_one_client = pairs.iter().all(|pair| self.times(pair.later).client == client);
            if is_one_client {
                let (at_instant, later) = self.split_off_instant(remaining, instant);
                self.order_instant(at_instant, client, &mut buffer);
                remaining = later;
            } else {
                predecessors.resize(self.entries.len(), NONE);
                for pair in pairs {
                    predecessors[pair.later as usize] = pair.earlier;
                }
            }
        }
        predecessors
    }

    /// Returns the events at `instant`, and those after it.
    fn split_off_instant<'e>(
        &self,
        events: &'e mut [TimelineEvent],
        instant: u64,
    ) -> (&'e mut [TimelineEvent], &'e mut [TimelineEvent]) {
        let time_of = |event: &TimelineEvent| self.times(event.operation() as u32).time_of(*event);
        let start = events.partition_point(|event| time_of(event) < instant);
        let len = events[start..].partition_point(|event| time_of(event) == instant);
        events[start..].split_at_mut(len)
    }

    /// Sorts the events of an instant at which only `client` has touching operations: first the
    /// calls of the others, then its own events in their order, and then the returns of the others.
    fn order_instant(
        &self,
        events: &mut [TimelineEvent],
        client: i64,
        buffer: &mut Vec<TimelineEvent>,
    ) {
        let is_own = |event: &TimelineEvent| self.times(event.operation() as u32).client == client;
        buffer.clear();
        buffer.extend(events.iter().filter(|event| !event.is_return() && !is_own(event)));

        let first_own = buffer.len();
        buffer.extend(events.iter().filter(|event| is_own(event)));
        buffer[first_own..].sort_unstable();

        buffer.extend(events.iter().filter(|event| event.is_return() && !is_own(event)));
        events.copy_from_slice(buffer);
    }
}
