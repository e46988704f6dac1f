//! Splits a history into one timeline of calls and returns for each partition.
//!
//! A history lists operations with timestamps, in any order. The search needs no timestamps, but
//! only the sequence of calls and returns within one partition, such as a key. In this module, an
//! *entry* is an index into the history, and a *number* is an operation's index in its partition.

use std::borrow::Cow;

use crate::hash::Map;
use crate::history::{HistoryError, Operation};
use crate::model::Model;
use crate::timeline::{NONE, Timeline, TimelineEvent, sort_by_times};

/// Checks that `history` is valid and splits it.
///
/// Two rules apply to equal timestamps: the operations of one client keep their order, and
/// intervals of different clients that touch count as overlapping.
///
/// ```text
///   client 1   ├── a ──┤── b ──┤       a before b, c before d; a and d overlap, c and b overlap
///   client 2   ├── c ──┤── d ──┤
/// ```
///
/// No single sequence of calls and returns expresses all four facts. The calls at an instant
/// therefore come before the returns, and [`Timeline::predecessors`] records the order of a
/// client's operations that is lost in this way. If only one client has a return and a call at the
/// same instant, which is the usual case, there is such a sequence (see
/// [`TimelineBuilder::order_touching`]).
pub(crate) fn split<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
) -> Result<Vec<Timeline>, HistoryError> {
    let times_of = |entry: usize| Times::of(&history[entry]);
    let partition_of = |entry: usize| model.partition(&history[entry].input);
    build_timelines(history.len(), &times_of, &partition_of, model.clients_go_on())
}

/// Who called an operation, and when.
#[derive(Clone, Copy)]
pub(crate) struct Times {
    pub(crate) client: i64,
    pub(crate) call: u64,
    pub(crate) returned: Option<u64>,
}

impl Times {
    pub(crate) fn of<I, O>(operation: &Operation<I, O>) -> Times {
        Times { client: operation.client, call: operation.call, returned: operation.return_time() }
    }

    /// The times of the call and the return, by which operations are sorted. Of two calls at the
    /// same time, the one that returns earlier comes first, because a client may make its next call
    /// at the instant at which it received an answer.
    ///
    /// If `clients_go_on` after a call that never returned, they may do so immediately.
    pub(crate) fn interval(self, clients_go_on: bool) -> (u64, u64) {
        (self.call, self.returned.unwrap_or(if clients_go_on { self.call } else { u64::MAX }))
    }

    /// The time of `event`, which is the call or the return of this operation.
    pub(crate) fn time_of(self, event: TimelineEvent) -> u64 {
        match self.returned {
            Some(returned) if event.is_return() => returned,
            _ => self.call,
        }
    }

    /// Whether this operation keeps its client from making another call at `time`.
    fn blocks_client_at(self, time: u64, clients_go_on: bool) -> bool {
        match self.returned {
            Some(returned) => returned > time,
            None => !clients_go_on,
        }
    }
}

/// Returns the times of an entry of a history. Code that needs only the times is compiled once,
/// rather than for each model.
pub(crate) type TimesOf<'h> = &'h dyn Fn(usize) -> Times;

/// The part of [`split`] that does not depend on the model. The timelines are sorted by name.
fn build_timelines<'h>(
    history_len: usize,
    times_of: TimesOf<'_>,
    partition_of: &dyn Fn(usize) -> Cow<'h, str>,
    clients_go_on: bool,
) -> Result<Vec<Timeline>, HistoryError> {
    if history_len > TimelineEvent::MAX_OPERATIONS {
        return Err(HistoryError::TooLong { operations: history_len });
    }
    let interval_of = |entry| times_of(entry).interval(clients_go_on);
    let mut entries: Vec<usize> = (0..history_len).collect();
    if !(0..history_len).is_sorted_by_key(interval_of) {
        sort_by_times(&mut entries, interval_of);
    }

    let mut builders: Vec<TimelineBuilder<'_>> = Vec::new();
    let mut index_by_name: Map<Cow<'_, str>, usize> = Map::default();
    let mut last_entry_by_client: Map<i64, usize> = Map::default();
    // For each client and partition, the number of the last operation that returned.
    let mut last_answered: Map<(i64, usize), u32> = Map::default();
    for entry in entries {
        // Validate the operation.
        let Times { client, call, returned } = times_of(entry);
        if let Some(returned) = returned
            && returned < call
        {
            return Err(HistoryError::ReturnBeforeCall { entry, call, returned });
        }
        if let Some(earlier) = last_entry_by_client.insert(client, entry)
            && times_of(earlier).blocks_client_at(call, clients_go_on)
        {
            return Err(HistoryError::Overlap { entry, earlier, client });
        }

        // Find its partition. Many histories have only one, which is found without hashing.
        let name = partition_of(entry);
        let partition = match &*builders {
            [only] if only.name == name => 0,
            _ => *index_by_name.entry(name).or_insert_with_key(|name| {
                builders.push(TimelineBuilder::new(name.clone(), times_of));
                builders.len() - 1
            }),
        };
        let builder = &mut builders[partition];

        // Add it, and note whether it touches its client's previous operation.
        let number = builder.entries.len() as u32;
        let previous = match returned {
            Some(_) => last_answered.insert((client, partition), number),
            None => last_answered.get(&(client, partition)).copied(),
        };
        if let Some(previous) = previous
            && builder.times(previous).returned == Some(call)
        {
            builder.touching.push(Touching { earlier: previous, later: number });
        }
        builder.entries.push(entry as u32);
        if let Some(time) = returned {
            builder.returns.push((time, number));
        }
    }

    builders.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(builders.into_iter().map(TimelineBuilder::build).collect())
}

/// Two operations of one client, by number. The later is called at the instant of the earlier's
/// return.
struct Touching {
    earlier: u32,
    later: u32,
}

/// A timeline under construction.
struct TimelineBuilder<'a> {
    name: Cow<'a, str>,
    times_of: TimesOf<'a>,
    /// The entries of the partition, in the order of their calls.
    entries: Vec<u32>,
    /// The time of each return, with the number of its operation.
    returns: Vec<(u64, u32)>,
    /// The pairs of touching operations, in chronological order.
    touching: Vec<Touching>,
}

impl<'a> TimelineBuilder<'a> {
    fn new(name: Cow<'a, str>, times_of: TimesOf<'a>) -> Self {
        TimelineBuilder { name, times_of, entries: vec![], returns: vec![], touching: vec![] }
    }

    #[inline]
    fn times(&self, number: u32) -> Times {
        (self.times_of)(self.entries[number as usize] as usize)
    }

    fn build(mut self) -> Timeline {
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

    /// Sorts the events of each instant so that they express the rules of [`split`], if there is
    /// such an order. For all other instants, returns the [`Timeline::predecessors`].
    fn order_touching(&self, events: &mut [TimelineEvent]) -> Vec<u32> {
        let time_of = |event: &TimelineEvent| self.times(event.operation() as u32).time_of(*event);
        let mut predecessors = Vec::new();
        let mut buffer = Vec::new();
        let mut start = 0;

        let by_instant =
            self.touching.chunk_by(|a, b| self.times(a.later).call == self.times(b.later).call);
        for pairs in by_instant {
            let Times { client, call: instant, .. } = self.times(pairs[0].later);
            if pairs.iter().all(|pair| self.times(pair.later).client == client) {
                start += events[start..].partition_point(|event| time_of(event) < instant);
                let len = events[start..].partition_point(|event| time_of(event) == instant);
                self.order_instant(&mut events[start..start + len], client, &mut buffer);
                start += len;
            } else {
                predecessors.resize(self.entries.len(), NONE);
                for pair in pairs {
                    predecessors[pair.later as usize] = pair.earlier;
                }
            }
        }
        predecessors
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
