//! Splits a history into one timeline of calls and returns for each partition.
//!
//! A history lists operations with timestamps, in any order. The search needs no timestamps, but
//! only the sequence of calls and returns within one partition, such as a key. In this module, an
//! *entry* is an index into the history, and a *number* is an operation's index in its partition.

mod builder;

use std::borrow::Cow;

use crate::hash::Map;
use crate::history::{HistoryError, Operation};
use crate::model::Model;
use crate::timeline::{Timeline, TimelineEvent, sort_by_times};
use builder::TimelineBuilder;

/// Checks that `history` is valid and splits it.
///
/// Two rules apply to equal timestamps: the operations of one client in one partition keep their
/// order, and all other intervals that touch count as overlapping. See [`builder`].
pub(crate) fn split<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
) -> Result<Vec<Timeline>, HistoryError> {
    let times_of = |entry: usize| Times::of(&history[entry]);
    let partition_of = |entry: usize| model.partition(&history[entry].input);
    build_timelines(history.len(), &times_of, &partition_of, model.clients_go_on())
}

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

    let mut validator = Validator { times_of, clients_go_on, last_entries: Map::default() };
    let mut partitions = Partitions::new(times_of);
    for entry in entries {
        let times = times_of(entry);
        validator.check(entry, times)?;
        partitions.add(partition_of(entry), entry, times);
    }
    Ok(partitions.into_timelines())
}

/// Checks the operations of a history, in the order of their calls.
struct Validator<'a> {
    times_of: TimesOf<'a>,
    /// Whether a client may continue after a call that never returned.
    clients_go_on: bool,
    /// The latest entry of each client.
    last_entries: Map<i64, usize>,
}

impl Validator<'_> {
    /// Fails if the operation returns before its call, or overlaps its client's previous one.
    fn check(&mut self, entry: usize, times: Times) -> Result<(), HistoryError> {
        let Times { client, call, returned } = times;
        if let Some(returned) = returned
            && returned < call
        {
            return Err(HistoryError::ReturnBeforeCall { entry, call, returned });
        }

        let Some(earlier) = self.last_entries.insert(client, entry) else { return Ok(()) };
        if (self.times_of)(earlier).blocks_client_at(call, self.clients_go_on) {
            return Err(HistoryError::Overlap { entry, earlier, client });
        }
        Ok(())
    }
}

/// The timelines of all partitions, while they are being built.
struct Partitions<'a> {
    times_of: TimesOf<'a>,
    builders: Vec<TimelineBuilder<'a>>,
    index_by_name: Map<Cow<'a, str>, usize>,
    /// For each client and index of a partition, the number of the last operation that returned.
    last_answered: Map<(i64, usize), u32>,
}

impl<'a> Partitions<'a> {
    fn new(times_of: TimesOf<'a>) -> Self {
        Partitions {
            times_of,
            builders: Vec::new(),
            index_by_name: Map::default(),
            last_answered: Map::default(),
        }
    }

    /// Adds the next operation, in the order of the calls, to the partition with this name.
    fn add(&mut self, name: Cow<'a, str>, entry: usize, times: Times) {
        let index = self.find_or_create(name);
        let builder = &mut self.builders[index];
        let number = builder.push(entry, times);

        // Only an operation that returned has to precede the later ones of its client.
        let previous = match times.returned {
            Some(_) => self.last_answered.insert((times.client, index), number),
            None => self.last_answered.get(&(times.client, index)).copied(),
        };
        if let Some(previous) = previous
            && builder.times(previous).returned == Some(times.call)
        {
            builder.add_touching(previous, number);
        }
    }

    /// Returns the index of the partition with this name.
    fn find_or_create(&mut self, name: Cow<'a, str>) -> usize {
        // Many histories have only one partition, which is found without hashing.
        if let [only] = &*self.builders
            && only.name == name
        {
            return 0;
        }
        if let Some(&index) = self.index_by_name.get(&name) {
            return index;
        }

        let index = self.builders.len();
        self.builders.push(TimelineBuilder::new(name.clone(), self.times_of));
        self.index_by_name.insert(name, index);
        index
    }

    fn into_timelines(mut self) -> Vec<Timeline> {
        self.builders.sort_by(|a, b| a.name.cmp(&b.name));
        self.builders.into_iter().map(TimelineBuilder::build).collect()
    }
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
