//! Splits a history into one timeline of calls and returns for each partition.

use std::borrow::Cow;

use crate::hash::Map;
use crate::history::{HistoryError, Operation};
use crate::model::Model;
use crate::timeline::{Happening, NONE, Timeline, sort_by_times};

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
/// therefore come before the returns, and [`Timeline::after`] records the order of a client's
/// operations that is lost in this way. If only one client has a return and a call at the same
/// instant, which is the usual case, there is such a sequence (see [`Part::untangle`]).
pub(crate) fn split<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
) -> Result<Vec<Timeline>, HistoryError> {
    let partition = |entry: usize| model.partition(&history[entry].input);
    split_times(
        history.len(),
        &|entry| Times::of(&history[entry]),
        &partition,
        model.clients_go_on(),
    )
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
    /// If clients `go_on` after a call that never returned, they may do so immediately.
    pub(crate) fn interval(self, go_on: bool) -> (u64, u64) {
        (self.call, self.returned.unwrap_or(if go_on { self.call } else { u64::MAX }))
    }
}

/// Returns the times of the operation at a position in a history. Code that needs only the times is
/// compiled once, rather than for each model.
pub(crate) type History<'h> = &'h dyn Fn(usize) -> Times;

fn split_times<'h>(
    operations: usize,
    history: History<'_>,
    partition: &dyn Fn(usize) -> Cow<'h, str>,
    go_on: bool,
) -> Result<Vec<Timeline>, HistoryError> {
    if operations > (u32::MAX >> 1) as usize {
        return Err(HistoryError::TooLong { operations });
    }
    let mut order: Vec<usize> = (0..operations).collect();
    if !(0..operations).is_sorted_by_key(|entry| history(entry).interval(go_on)) {
        sort_by_times(&mut order, |entry| history(entry).interval(go_on));
    }
    let mut parts: Vec<Part<'_>> = Vec::new();
    let mut known: Map<Cow<'_, str>, usize> = Map::default();
    // The last operation of each client, and its last answered one in each part.
    let mut last: Map<i64, usize> = Map::default();
    let mut last_in_part: Map<(i64, usize), u32> = Map::default();
    for entry in order {
        let operation = history(entry);
        let (client, (call, end)) = (operation.client, operation.interval(go_on));
        if end < call {
            return Err(HistoryError::ReturnBeforeCall { entry, call, returned: end });
        }
        if let Some(earlier) = last.insert(client, entry)
            && history(earlier).returned.map_or(!go_on, |free| free > call)
        {
            return Err(HistoryError::Overlap { entry, earlier, client });
        }
        let name = partition(entry);
        let at = match &*parts {
            [only] if only.name == name => 0,
            _ => *known.entry(name).or_insert_with_key(|name| {
                let name = name.clone();
                parts.push(Part { name, operations: vec![], returns: vec![], touching: vec![] });
                parts.len() - 1
            }),
        };
        let part = &mut parts[at];
        let number = part.operations.len() as u32;
        let before = match operation.returned {
            Some(_) => last_in_part.insert((client, at), number),
            None => last_in_part.get(&(client, at)).copied(),
        };
        if let Some(before) = before
            && history(part.operations[before as usize] as usize).returned == Some(call)
        {
            part.touching.push((number, before));
        }
        part.operations.push(entry as u32);
        if operation.returned.is_some() {
            part.returns.push((end, number));
        }
    }
    parts.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(parts.into_iter().map(|part| part.timeline(history)).collect())
}

/// A timeline under construction.
struct Part<'a> {
    name: Cow<'a, str>,
    /// Positions in the history, in the order of the calls.
    operations: Vec<u32>,
    /// The time of each return, with its operation.
    returns: Vec<(u64, u32)>,
    /// Operations that were called at the instant of their client's last return, each with the
    /// operation that returned.
    touching: Vec<(u32, u32)>,
}

impl Part<'_> {
    fn timeline(mut self, history: History<'_>) -> Timeline {
        self.returns.sort_unstable();
        let mut returns = self.returns.iter().peekable();
        let mut events = Vec::with_capacity(self.operations.len() + self.returns.len());
        for (number, entry) in (0..).zip(&self.operations) {
            let call = history(*entry as usize).call;
            while let Some((_, before)) = returns.next_if(|(end, _)| *end < call) {
                events.push(Happening::ret(*before));
            }
            events.push(Happening::call(number));
        }
        events.extend(returns.map(|(_, number)| Happening::ret(*number)));
        let after = self.untangle(&mut events, history);
        let mut linked = vec![false; after.len()];
        for (operation, before) in after.iter().enumerate().filter(|(_, at)| **at != NONE) {
            linked[operation] = true;
            linked[*before as usize] = true;
        }
        let (name, operations) = (self.name.into_owned(), self.operations);
        Timeline { name, operations, events, after, linked }
    }

    /// Sorts the events of each instant so that they express the rules of [`split`], if there is
    /// such an order. For all other instants, returns the entries of [`Timeline::after`].
    ///
    /// If one client has touching operations, the order is: the calls of the other clients, the
    /// returns and calls of this client in their order, the returns of the other clients.
    fn untangle(&self, events: &mut [Happening], history: History<'_>) -> Vec<u32> {
        let mut after = Vec::new();
        let of = |number: u32| history(self.operations[number as usize] as usize);
        let time = |event: Happening| {
            let operation = of(event.operation() as u32);
            match operation.returned {
                Some(end) if event.is_return() => end,
                _ => operation.call,
            }
        };
        let mut sorted: Vec<Happening> = Vec::new();
        let mut at = 0;
        for same in self.touching.chunk_by(|a, b| of(a.0).call == of(b.0).call) {
            let instant = of(same[0].0).call;
            let client = of(same[0].0).client;
            if same.iter().any(|(number, _)| of(*number).client != client) {
                after.resize(self.operations.len(), NONE);
                for (number, before) in same {
                    after[*number as usize] = *before;
                }
                continue;
            }
            at += events[at..].partition_point(|event| time(*event) < instant);
            let end = at + events[at..].partition_point(|event| time(*event) == instant);
            let events = &mut events[at..end];
            let is_its = |event: &Happening| of(event.operation() as u32).client == client;
            let others =
                |returns| move |event: &&Happening| event.is_return() == returns && !is_its(event);
            sorted.clear();
            sorted.extend(events.iter().filter(others(false)));
            let first = sorted.len();
            sorted.extend(events.iter().filter(|event| is_its(event)));
            sorted[first..].sort_unstable();
            sorted.extend(events.iter().filter(others(true)));
            events.copy_from_slice(&sorted);
            at = end;
        }
        after
    }
}
