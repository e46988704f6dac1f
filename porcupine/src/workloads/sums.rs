//! Decides histories of a counter in which many adds have timed out.
//!
//! An add that timed out stays open forever, so the general search tries it at every return. This
//! procedure instead keeps such adds in a *reserve*, where only their amounts matter. It always
//! extends the partial linearization that has got furthest, and charges a penalty (a *setback*) for
//! each add that it takes from the reserve. So it takes such an add only if no other ordering of
//! the recent operations explains a read.
//!
//! Times are *positions* in the sorted list of all calls and returns. A [`Frontier`] records which
//! operations are done, and which are *open*, that is, candidates for the next place in the order.
//!
//! Additions commute, so the sum depends only on which operations are done. Partial linearizations
//! with the same operations are therefore interchangeable, and only one of them is extended.
//!
//! Before that, each read is compared with the least and the greatest sum that is possible at its
//! time. This finds a lost or a doubled add at once, unless the reserve can make up for it.
//!
//! The search gives up on a counter with adds of both signs and about twenty concurrent operations,
//! because a read can then be explained in thousands of ways, and a wrong choice shows only much
//! later.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::rc::Rc;

use porcupine_core::Partition;
use porcupine_core::models::counter::{Input, Output};

use super::decision::NotAccepted::{self, Illegal, Undecided};
use super::frontier::{Frontier, Span};

/// The search gives up after trying this many partial linearizations for each operation, plus
/// [`EXTRA_TRIES`].
const TRIES_PER_OPERATION: usize = 64;
const EXTRA_TRIES: usize = 100_000;
/// The largest total of a reserve that is divided into adds of 1.
const MAX_UNITS: i128 = 100_000;
/// The approximate memory of a [`Prefix`] and its entries in the queue, apart from its frontier.
const BYTES_PER_PREFIX: usize = 150;

/// Succeeds if the partition is linearizable, for a counter that starts at `initial`.
pub(super) fn decide(
    initial: i64,
    partition: &Partition<'_, Input, Output>,
) -> Result<(), NotAccepted> {
    let history = CounterHistory::from_partition(initial.into(), partition)?;
    if !history.is_within_bounds(partition.positions() as usize) {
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
    fn is_legal_at(&self, sum: i128) -> bool {
        self.observed.is_none_or(|observed| observed == sum)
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

/// A partial linearization, which the search extends by one operation at a time.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Prefix {
    /// The updates that are done.
    frontier: Frontier,
    sum: i128,
    /// For each amount in the reserve, the number of its adds that this linearization has used.
    taken: Rc<[usize]>,
}

impl Prefix {
    /// The penalty for an add from the reserve, measured in operations. It is about the number of
    /// operations that can be misordered before a read reveals it.
    fn setback(&self) -> i64 {
        2 * self.frontier.open.len() as i64 + 4
    }
}

/// Where the operation comes from by which a prefix is extended.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Updates,
    Reserve,
}

/// An entry in the queue of the search. The greatest one is extended first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    /// The number of updates that are done, minus the setbacks.
    score: i64,
    /// Counts the prefixes, so that ties go to the newest.
    serial: usize,
    source: Source,
    prefix: Rc<Prefix>,
}

/// The sums of the positive and of the negative amounts among some adds.
#[derive(Clone, Copy, Default)]
struct Totals {
    positive: i128,
    negative: i128,
}

impl Totals {
    fn of_one_add(amount: i128) -> Totals {
        Totals { positive: amount.max(0), negative: amount.min(0) }
    }

    fn plus(self, other: Totals) -> Totals {
        Totals {
            positive: self.positive + other.positive,
            negative: self.negative + other.negative,
        }
    }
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
        // Links count all operations, so they must be translated into indexes of updates.
        let mut update_index = Vec::new();

        for (interval, link) in partition.linked_intervals().ok_or(Undecided)? {
            let amount = match *interval.input {
                Input::Add(amount) | Input::AddAndGet(amount) => i128::from(amount),
                Input::Read => 0,
            };
            max_magnitude += amount.abs();
            history.only_grows &= amount >= 0;

            update_index.push(history.updates.len());
            let link = link.map(|link| update_index[link]);
            history.awaited.extend(link);
            let span = Span { call: interval.call, end: interval.end, link };

            let observed = match (interval.input, interval.output) {
                (_, None) if amount == 0 => continue,
                (_, None) => {
                    reserve.entry(amount).or_default().push(span);
                    continue;
                }
                (Input::Add(_), Some(Output::Done)) => None,
                (Input::AddAndGet(_) | Input::Read, Some(Output::Value(sum))) => {
                    Some(i128::from(*sum) - amount)
                }
                _ => return Err(Illegal),
            };
            history.updates.push(Update { amount, observed });
            history.spans.push(span);
        }

        if max_magnitude > i64::MAX.into() {
            return Err(Undecided);
        }
        history.reserve =
            reserve.into_iter().map(|(amount, spans)| PendingAdds { amount, spans }).collect();
        Ok(history)
    }

    /// Whether every observed sum lies between the least and the greatest possible one.
    fn is_within_bounds(&self, positions: usize) -> bool {
        // Note what is called, returned or shown at each position.
        let mut called = vec![Totals::default(); positions];
        let mut returned = called.clone();
        let mut max_shown = vec![i128::MIN; positions];
        for (update, span) in self.updates.iter().zip(&self.spans) {
            called[span.call as usize] = Totals::of_one_add(update.amount);
            returned[span.end as usize] = Totals::of_one_add(update.amount);
            if let Some(observed) = update.observed {
                max_shown[span.end as usize] = observed + update.amount;
            }
        }
        for adds in &self.reserve {
            for span in &adds.spans {
                called[span.call as usize] = Totals::of_one_add(adds.amount);
            }
        }

        // Accumulate, so that each element covers everything up to its position.
        for position in 1..positions {
            called[position] = called[position].plus(called[position - 1]);
            returned[position] = returned[position].plus(returned[position - 1]);
            max_shown[position] = max_shown[position].max(max_shown[position - 1]);
        }

        self.updates.iter().zip(&self.spans).all(|(update, span)| {
            let Some(observed) = update.observed else { return true };
            let certain = returned[span.call as usize];
            let possible = called[span.end as usize];
            let least = self.initial + certain.positive + possible.negative;
            let greatest = self.initial + possible.positive + certain.negative;
            let goes_back = self.only_grows && observed < max_shown[span.call as usize];
            (least..=greatest).contains(&observed) && !goes_back
        })
    }

    // ---- the search ----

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

    /// Searches best first, and succeeds if it finds a linearization.
    fn search<I, O>(&self, partition: &Partition<'_, I, O>) -> Result<(), NotAccepted> {
        let ceilings = self.ceilings();
        let mut queue = BinaryHeap::new();
        let mut visited = BTreeSet::new();
        let mut bytes = 0;

        // The newest prefixes, and the total of the setbacks on the way to them.
        let taken = vec![0; self.reserve.len()].into();
        let mut reached =
            vec![Prefix { frontier: Frontier::new(&self.spans), sum: self.initial, taken }];
        let mut setbacks = 0;

        loop {
            for mut prefix in reached.into_iter().rev() {
                partition.count(1).ok_or(Undecided)?;
                self.append_legal_reads(&mut prefix);
                if prefix.frontier.open.is_empty() {
                    return Ok(());
                }

                let prefix = Rc::new(prefix);
                if self.has_overshot(&prefix, &ceilings) || !visited.insert(Rc::clone(&prefix)) {
                    continue;
                }
                bytes += prefix.frontier.bytes() + BYTES_PER_PREFIX;
                partition.hold(bytes).ok_or(Undecided)?;

                // Queue the prefix once for each source of its next operation.
                let score = prefix.frontier.done_count() as i64 - setbacks;
                let serial = visited.len();
                if !self.reserve.is_empty() {
                    let score = score - prefix.setback();
                    let prefix = Rc::clone(&prefix);
                    queue.push(Candidate { score, serial, source: Source::Reserve, prefix });
                }
                queue.push(Candidate { score, serial, source: Source::Updates, prefix });
            }
            if visited.len() > EXTRA_TRIES + TRIES_PER_OPERATION * self.updates.len() {
                return Err(Undecided);
            }

            let Some(best) = queue.pop() else {
                return Err(if self.is_search_exhaustive() { Illegal } else { Undecided });
            };
            setbacks = best.prefix.frontier.done_count() as i64 - best.score;
            reached = match best.source {
                Source::Updates => self.extend_by_update(&best.prefix),
                Source::Reserve => self.extend_from_reserve(&best.prefix),
            };
        }
    }

    /// Whether a failed search proves a violation. It does not if an add in the reserve must follow
    /// another operation, because that add may have blocked later ones of the same amount.
    fn is_search_exhaustive(&self) -> bool {
        self.reserve.iter().flat_map(|adds| &adds.spans).all(|span| span.link.is_none())
    }

    /// For each update, the smallest sum that it or any later one observed.
    fn ceilings(&self) -> Vec<i128> {
        let mut ceilings = vec![i128::MAX; self.updates.len() + 1];
        for (index, update) in self.updates.iter().enumerate().rev() {
            ceilings[index] = ceilings[index + 1].min(update.observed.unwrap_or(i128::MAX));
        }
        ceilings
    }

    /// Whether the counter has irrevocably passed a sum that a remaining update observed.
    fn has_overshot(&self, prefix: &Prefix, ceilings: &[i128]) -> bool {
        if !self.only_grows {
            return false;
        }
        ceilings[prefix.frontier.next] < prefix.sum
            || self.open_observations(prefix).any(|observed| observed < prefix.sum)
    }

    /// The sums that were observed by the updates which may come next.
    fn open_observations(&self, prefix: &Prefix) -> impl Iterator<Item = i128> {
        prefix.frontier.open.iter().filter_map(|index| self.updates[*index].observed)
    }

    fn has_open_observation(&self, prefix: &Prefix) -> bool {
        self.open_observations(prefix).next().is_some()
    }

    /// Appends all operations that are legal now and leave the counter unchanged.
    fn append_legal_reads(&self, prefix: &mut Prefix) {
        let is_legal_read = |index: &usize| {
            let update = &self.updates[*index];
            update.amount == 0 && update.is_legal_at(prefix.sum)
        };
        loop {
            let Some(read) = prefix.frontier.ready(&self.spans).find(is_legal_read) else { return };
            prefix.frontier.mark_done(read, &self.spans);
        }
    }

    /// Extends `prefix` by one update, in every possible way, trying the earliest return first.
    fn extend_by_update(&self, prefix: &Prefix) -> Vec<Prefix> {
        let mut tried: Vec<Update> = Vec::new();
        let mut extensions = Vec::new();
        for index in prefix.frontier.ready(&self.spans) {
            // Of two equal operations, the one that returns first may as well come first.
            let update = self.updates[index];
            let is_redundant = tried.contains(&update) && !self.awaited.contains(&index);
            if is_redundant || !update.is_legal_at(prefix.sum) {
                continue;
            }
            tried.push(update);

            let mut extended = Prefix { sum: prefix.sum + update.amount, ..prefix.clone() };
            extended.frontier.mark_done(index, &self.spans);
            extensions.push(extended);

            // While nobody observes the sum, the order of the adds does not matter.
            if index == prefix.frontier.open[0] && !self.has_open_observation(prefix) {
                break;
            }
        }
        extensions
    }

    /// Extends `prefix` by one add from the reserve, in every possible way. Such an add can always
    /// be postponed until an operation observes the sum.
    fn extend_from_reserve(&self, prefix: &Prefix) -> Vec<Prefix> {
        if !self.has_open_observation(prefix) {
            return Vec::new();
        }

        let frontier = &prefix.frontier;
        let horizon = frontier.horizon(&self.spans);
        let mut extensions = Vec::new();
        for (index, adds) in self.reserve.iter().enumerate() {
            let Some(span) = adds.spans.get(prefix.taken[index]) else { continue };
            if span.call < horizon && span.link.is_none_or(|link| frontier.is_done(link)) {
                let mut taken = prefix.taken.to_vec();
                taken[index] += 1;
                let sum = prefix.sum + adds.amount;
                extensions.push(Prefix { frontier: frontier.clone(), sum, taken: taken.into() });
            }
        }
        extensions
    }
}
