//! Decides histories of a counter in which many adds have timed out.
//!
//! An add that timed out stays open forever, so the general search tries it at every return. This
//! procedure instead keeps such adds in a *reserve*, where only their amounts matter. It has up to
//! three stages:
//!
//! 1. [`bounds`] compares each read with the least and the greatest sum that is possible at its
//!    time. This finds a lost or a doubled add at once, unless the reserve can make up for it.
//! 2. [`search`] looks for a linearization, and uses the reserve only where it has to.
//! 3. If that search gives up, it runs again on a relaxed history, in which a violation is easier
//!    to prove.
//!
//! Times are *positions* in the sorted list of all calls and returns.
//!
//! The search gives up on a counter with adds of both signs and about twenty concurrent operations,
//! because a read can then be explained in thousands of ways, and a wrong choice shows only much
//! later.

mod bounds;
mod search;

use std::collections::{BTreeMap, BTreeSet};

use porcupine_core::modelling::Partition;
use porcupine_core::models::counter::{Input, Output};

use super::decision::NotAccepted::{self, Illegal, Undecided};
use super::frontier::Span;

/// The largest total of a reserve that is divided into adds of 1.
const MAX_UNITS: i128 = 100_000;

/// Succeeds if the partition is linearizable, for a counter that starts at `initial`.
pub(super) fn decide(
    initial: i64,
    partition: &Partition<'_, Input, Output>,
) -> Result<(), NotAccepted> {
    let history = CounterHistory::from_partition(initial.into(), partition)?;
    if !bounds::hold(&history, partition.positions() as usize) {
        return Err(Illegal);
    }

    // The search with a divisible reserve can only prove a violation, never that the history is
    // linearizable. So the exact search gets the budget first.
    let result = history.search(partition);
    if result == Err(Undecided)
        && let Some(relaxed) = history.with_divisible_reserve()
        && relaxed.search(partition) == Err(Illegal)
    {
        return Err(Illegal);
    }
    result
}

/// An operation that returned. A read has the amount 0.
#[derive(Clone, Copy, PartialEq)]
struct Update {
    amount: i128,
    /// The counter's value before the operation, if its answer reveals it.
    observed: Option<i128>,
}

impl Update {
    /// Fails if the answer is of the wrong kind for the request.
    fn new(input: &Input, output: &Output) -> Result<Update, NotAccepted> {
        let amount = amount_of(input);
        let observed = match (input, output) {
            (Input::Add(_), Output::Done) => None,
            (Input::AddAndGet(_) | Input::Read, Output::Value(sum)) => {
                Some(i128::from(*sum) - amount)
            }
            _ => return Err(Illegal),
        };
        Ok(Update { amount, observed })
    }

    fn is_legal_at(&self, sum: i128) -> bool {
        self.observed.is_none_or(|observed| observed == sum)
    }
}

fn amount_of(input: &Input) -> i128 {
    match *input {
        Input::Add(amount) | Input::AddAndGet(amount) => i128::from(amount),
        Input::Read => 0,
    }
}

/// The adds of one amount that never returned.
#[derive(Clone)]
struct PendingAdds {
    amount: i128,
    /// Their intervals, in the order of their calls, which is also the order in which they are
    /// used.
    spans: Vec<Span>,
}

/// The operations of a partition.
#[derive(Clone, Default)]
struct CounterHistory {
    initial: i128,
    /// The operations that returned, in the order of their calls.
    updates: Vec<Update>,
    /// The interval of each update.
    spans: Vec<Span>,
    /// The adds that never returned, by amount.
    reserve: Vec<PendingAdds>,
    /// Whether no amount is negative, so that the counter never decreases.
    only_grows: bool,
    /// The indexes of the updates that some overlapping operation must follow ([`Span::link`]).
    awaited: BTreeSet<usize>,
}

impl CounterHistory {
    /// Fails if an answer is of the wrong kind, and gives up if the sum may wrap around.
    fn from_partition(
        initial: i128,
        partition: &Partition<'_, Input, Output>,
    ) -> Result<Self, NotAccepted> {
        let mut history = CounterHistory { initial, only_grows: true, ..CounterHistory::default() };
        let mut reserve: BTreeMap<i128, Vec<Span>> = BTreeMap::new();
        let mut max_magnitude = initial.abs();
        // A link names an operation that must come first although the intervals overlap. It is an
        // index among all operations, which this list translates into an index of `updates`.
        let mut update_index = Vec::new();

        for (interval, link) in partition.linked_intervals().ok_or(Undecided)? {
            let amount = amount_of(interval.input);
            max_magnitude += amount.abs();
            history.only_grows &= amount >= 0;

            update_index.push(history.updates.len());
            let link = link.map(|link| update_index[link]);
            history.awaited.extend(link);
            let span = Span { call: interval.call, end: interval.end, link };

            match interval.output {
                Some(output) => {
                    history.updates.push(Update::new(interval.input, output)?);
                    history.spans.push(span);
                }
                None if amount == 0 => {} // It has neither an effect nor an answer.
                None => reserve.entry(amount).or_default().push(span),
            }
        }

        if max_magnitude > i64::MAX.into() {
            return Err(Undecided);
        }
        history.reserve =
            reserve.into_iter().map(|(amount, spans)| PendingAdds { amount, spans }).collect();
        Ok(history)
    }

    /// The same history, except that any fraction of an add in the reserve may take effect. That
    /// allows more linearizations, so a violation here is also a violation of the real history. It
    /// is found much sooner, because the many ways to take the same total from the reserve collapse
    /// into one. Returns `None` if the counter can decrease, or if there is nothing to gain.
    fn with_divisible_reserve(&self) -> Option<Self> {
        let total: i128 =
            self.reserve.iter().map(|adds| adds.amount * adds.spans.len() as i128).sum();
        if !self.only_grows || self.reserve.len() < 2 || total > MAX_UNITS {
            return None;
        }

        let mut units = PendingAdds { amount: 1, spans: Vec::new() };
        for adds in &self.reserve {
            for _ in 0..adds.amount {
                units.spans.extend(&adds.spans);
            }
        }
        units.spans.sort_by_key(|span| span.call);
        Some(CounterHistory { reserve: vec![units], ..self.clone() })
    }
}
