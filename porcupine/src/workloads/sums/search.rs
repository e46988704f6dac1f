//! A best-first search for a linearization of the history of a counter.
//!
//! The history consists of *updates*, which are the adds and reads that returned, and a *reserve*
//! of adds that timed out. The search always extends the partial linearization that has got
//! furthest, and charges a penalty (a *setback*) for each add that it takes from the reserve. So it
//! takes such an add only if no other ordering of the recent operations explains a read.
//!
//! A [`Frontier`] records which updates are done, and which are *open*, that is, candidates for the
//! next place in the order. Additions commute, so the sum depends only on which operations are
//! done. Partial linearizations with the same operations are therefore interchangeable, and only
//! one of them is extended.
//!
//! The procedure charges its steps and its memory to the budget of the check, with
//! [`Partition::count`] and [`Partition::hold`]. If that runs out, the result is [`Undecided`].

use std::collections::{BTreeSet, BinaryHeap};
use std::rc::Rc;

use porcupine_core::modelling::Partition;

use super::{CounterHistory, Update};
use crate::workloads::decision::NotAccepted::{self, Illegal, Undecided};
use crate::workloads::frontier::Frontier;

/// The search gives up after trying this many partial linearizations for each operation, plus
/// [`EXTRA_TRIES`].
const TRIES_PER_OPERATION: usize = 64;
const EXTRA_TRIES: usize = 100_000;
/// The approximate memory of a [`Prefix`] and its entries in the queue, apart from its frontier.
const BYTES_PER_PREFIX: usize = 150;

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

/// The prefixes that one step of the search has produced, the most promising one first.
struct Extensions {
    prefixes: Vec<Prefix>,
    /// The total of the setbacks on the way to them.
    setbacks: i64,
}

/// The prefixes that the search has reached.
#[derive(Default)]
struct Agenda {
    queue: BinaryHeap<Candidate>,
    visited: BTreeSet<Rc<Prefix>>,
    /// The approximate memory of both collections.
    bytes: usize,
}

impl Agenda {
    /// Queues a prefix once for each source of its next operation, unless it was reached before.
    fn add<I, O>(
        &mut self,
        prefix: Prefix,
        setbacks: i64,
        partition: &Partition<'_, I, O>,
    ) -> Result<(), NotAccepted> {
        let prefix = Rc::new(prefix);
        if !self.visited.insert(Rc::clone(&prefix)) {
            return Ok(());
        }
        self.bytes += prefix.frontier.bytes() + BYTES_PER_PREFIX;
        partition.hold(self.bytes).ok_or(Undecided)?;

        let score = prefix.frontier.done_count() as i64 - setbacks;
        let serial = self.visited.len();
        let has_reserve = !prefix.taken.is_empty();
        if has_reserve {
            self.queue.push(Candidate {
                score: score - prefix.setback(),
                serial,
                source: Source::Reserve,
                prefix: Rc::clone(&prefix),
            });
        }
        self.queue.push(Candidate { score, serial, source: Source::Updates, prefix });
        Ok(())
    }
}

impl CounterHistory {
    /// Succeeds if it finds a linearization.
    pub(super) fn search<I, O>(&self, partition: &Partition<'_, I, O>) -> Result<(), NotAccepted> {
        let max_tries = EXTRA_TRIES + TRIES_PER_OPERATION * self.updates.len();
        let ceilings = self.ceilings();
        let mut agenda = Agenda::default();

        let mut next = Some(Extensions { prefixes: vec![self.empty_prefix()], setbacks: 0 });
        while let Some(Extensions { prefixes, setbacks }) = next {
            // Ties go to the newest prefix, so the most promising one is added last.
            for mut prefix in prefixes.into_iter().rev() {
                partition.count(1).ok_or(Undecided)?;
                self.append_legal_reads(&mut prefix);
                if prefix.frontier.open.is_empty() {
                    return Ok(());
                }
                if !self.has_overshot(&prefix, &ceilings) {
                    agenda.add(prefix, setbacks, partition)?;
                }
            }

            if agenda.visited.len() > max_tries {
                return Err(Undecided);
            }
            next = agenda.queue.pop().map(|best| self.extend(&best));
        }
        Err(if self.is_search_exhaustive() { Illegal } else { Undecided })
    }

    fn empty_prefix(&self) -> Prefix {
        let taken = vec![0; self.reserve.len()].into();
        Prefix { frontier: Frontier::new(&self.spans), sum: self.initial, taken }
    }

    fn extend(&self, candidate: &Candidate) -> Extensions {
        let Candidate { score, source, prefix, .. } = candidate;
        let prefixes = match source {
            Source::Updates => self.extend_by_update(prefix),
            Source::Reserve => self.extend_from_reserve(prefix),
        };
        Extensions { prefixes, setbacks: prefix.frontier.done_count() as i64 - score }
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
            // Of two equal updates, the one that returns first may as well come first, unless a
            // third operation is waiting for the other one.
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
