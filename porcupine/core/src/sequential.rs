//! Weaker conditions than linearizability: sequential consistency and session guarantees.
//!
//! | condition | one order of all operations | that keeps |
//! |---|---|---|
//! | linearizable | yes | real time |
//! | sequentially consistent (Lamport 1979) | yes | each client's own order |
//! | read your writes (Terry et al. 1994) | no: one for each read | the client's writes before it |
//! | monotonic reads (Terry et al. 1994) | no: one for each client | the client's reads |
//!
//! A linearizable history satisfies all of these conditions. Other histories may satisfy some: a
//! cache that lags behind is often sequentially consistent.
//!
//! The last two checks let the writes of other clients come in any order. A violation is therefore
//! certain, but `Ok` says little: a client that reads 2 and then the older 1 passes both. For them,
//! a dequeue or a transaction is both a read and a write, but a successful compare-and-set or
//! conditional put is only a write.
//!
//! Sequential consistency is not local: two objects may each have an order, but no common one. So a
//! history is checked as a whole. Each partition is checked alone first, because this is cheaper
//! and often enough to find a violation.

mod sessions;

pub use sessions::{check_monotonic_reads, check_read_your_writes};

use std::collections::BTreeMap;

use crate::budget::{Limit, Meter};
use crate::check::{Options, Verdict};
use crate::hash::Set;
use crate::history::{HistoryError, Operation};
use crate::model::{Model, OperationOf, Outlook};
use crate::search::space::{Space, StateId, StateSpace};
use crate::split::{Times, split};
use crate::timeline::{Timeline, sort_by_times};

/// Checks whether an order of all operations explains their answers and keeps the order of each
/// client.
///
/// Real time does not matter, except for the order of one client's operations. A call that never
/// returned may come at any place after the earlier operations of its client, or not at all.
///
/// The budget applies to the whole check. Its steps count the visited prefixes of orders.
///
/// ```
/// # extern crate porcupine_core as porcupine;
/// use porcupine::models::register::{Input, Output, Register};
/// use porcupine::{Operation, Options, Verdict, check_operations, check_sequential};
///
/// let history = [
///     Operation::new(1, 0, Input::Write(1), 10, Output::Done),
///     Operation::new(2, 20, Input::Read, 30, Output::Value(None)), // stale
/// ];
/// let options = Options::default();
/// let report = check_operations(&Register::new(), &history, &options)?;
/// assert_eq!(report.verdict(), Verdict::Illegal);
/// assert_eq!(check_sequential(&Register::new(), &history, &options)?, Verdict::Ok);
/// # Ok::<(), porcupine::HistoryError>(())
/// ```
///
/// # Errors
///
/// [`HistoryError`] if the history is invalid. It names the entry.
pub fn check_sequential<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    options: &Options<'_>,
) -> Result<Verdict, HistoryError> {
    let grouping = Grouping::of(model, history)?;
    let all_entries = (0..history.len() as u32).collect();
    let timeline = Timeline { operations: all_entries, ..Timeline::default() };
    let mut search = OrderSearch {
        space: &mut Space::new(model, history, &timeline),
        grouping: &grouping,
        return_times: history.iter().map(Operation::return_time).collect(),
        meter: Meter::new(&options.budget, options.budget.memory.unwrap_or(usize::MAX), 0),
        sequences: Vec::new(),
    };

    if grouping.partition_count > 1 {
        for partition in 0..grouping.partition_count {
            let verdict = search.check(&|entry| grouping.partition_of[entry] == partition);
            if verdict != Verdict::Ok {
                return Ok(verdict);
            }
        }
    }
    Ok(search.check(&|_| true))
}

/// The operations of a history by client and by partition. An *entry* is an index into the history.
struct Grouping {
    /// The entries of each client, in the order of their calls.
    by_client: Vec<Vec<usize>>,
    /// The partition of each entry, as a number below `partition_count`.
    partition_of: Vec<usize>,
    partition_count: usize,
}

impl Grouping {
    /// Validates and groups a history.
    fn of<M: Model>(model: &M, history: &[OperationOf<M>]) -> Result<Grouping, HistoryError> {
        let timelines = split(model, history)?;
        let partition_count = timelines.len();
        let mut partition_of = vec![0; history.len()];
        for (partition, timeline) in timelines.into_iter().enumerate() {
            for entry in timeline.operations {
                partition_of[entry as usize] = partition;
            }
        }

        let mut entries: Vec<usize> = (0..history.len()).collect();
        let clients_go_on = model.clients_go_on();
        sort_by_times(&mut entries, |entry| Times::of(&history[entry]).interval(clients_go_on));
        let mut by_client: BTreeMap<i64, Vec<usize>> = BTreeMap::new();
        for entry in entries {
            by_client.entry(history[entry].client).or_default().push(entry);
        }
        Ok(Grouping { by_client: by_client.into_values().collect(), partition_of, partition_count })
    }
}

/// Operations that must keep their order: either all answered operations of a client, or one call
/// that never returned. Such a call comes after its client's earlier operations, but does not hold
/// up the later ones.
struct Sequence {
    entries: Vec<usize>,
    /// The index of the sequence with the answered operations of the same client.
    parent: usize,
    /// How many operations of `parent` must be ordered before this sequence can start.
    starts_after: usize,
}

/// The result of ordering some of the operations.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Prefix {
    /// For each sequence, how many of its operations are ordered.
    done: Box<[usize]>,
    /// The state of each partition.
    states: Box<[StateId]>,
}

/// A sequence whose next operation may extend a prefix.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Choice {
    /// When that operation returned, or `u64::MAX` if it never did.
    return_time: u64,
    sequence: usize,
}

/// An element of the depth-first search's stack.
struct Frame {
    prefix: Prefix,
    /// The choices that have not been tried, with the most promising one last.
    untried: Vec<Choice>,
}

/// The search for a total order that preserves each client's order.
struct OrderSearch<'a> {
    space: &'a mut dyn StateSpace,
    grouping: &'a Grouping,
    /// The time at which each entry returned, if it did.
    return_times: Vec<Option<u64>>,
    meter: Meter<'a>,
    /// The operations that the current check must interleave.
    sequences: Vec<Sequence>,
}

impl OrderSearch<'_> {
    /// Checks whether the selected entries have an order.
    fn check(&mut self, is_selected: &dyn Fn(usize) -> bool) -> Verdict {
        self.sequences.clear();
        for entries in &self.grouping.by_client {
            self.add_client(entries.iter().copied().filter(|entry| is_selected(*entry)));
        }
        self.search().unwrap_or(Verdict::Unknown)
    }

    /// Adds the sequences for the operations of one client.
    fn add_client(&mut self, entries: impl Iterator<Item = usize>) {
        let parent = self.sequences.len();
        self.sequences.push(Sequence { entries: Vec::new(), parent, starts_after: 0 });
        for entry in entries {
            if self.return_times[entry].is_some() {
                self.sequences[parent].entries.push(entry);
            } else {
                let starts_after = self.sequences[parent].entries.len();
                self.sequences.push(Sequence { entries: vec![entry], parent, starts_after });
            }
        }
    }

    /// Searches depth first, and visits no prefix twice. Of the operations that may come next, the
    /// one that returned first is tried first. If the history is nearly linearizable, this leads
    /// straight to the end.
    fn search(&mut self) -> Result<Verdict, Limit> {
        let bytes_per_prefix = self.bytes_per_prefix();
        let mut visited: Set<Prefix> = Set::default();
        let mut stack: Vec<Frame> = Vec::new();
        let mut reached = Some(Prefix {
            done: vec![0; self.sequences.len()].into(),
            states: vec![self.space.init(); self.grouping.partition_count].into(),
        });

        loop {
            if let Some(mut prefix) = reached.take() {
                self.append_legal_reads(&mut prefix)?;
                if self.is_complete(&prefix) {
                    return Ok(Verdict::Ok);
                }
                if visited.insert(prefix.clone()) {
                    stack.push(Frame { untried: self.choices(&prefix), prefix });
                }
            }

            let Some(frame) = stack.last_mut() else { return Ok(Verdict::Illegal) };
            let Some(choice) = frame.untried.pop() else {
                stack.pop();
                continue;
            };

            self.meter.count(1, || 0)?;
            self.meter.check_memory(self.space.memory() + visited.len() * bytes_per_prefix)?;
            self.meter.poll_stop()?;
            reached = self.extend(&frame.prefix, choice.sequence)?;
        }
    }

    /// Estimates the memory for a prefix. It is stored twice, with a choice for each sequence.
    fn bytes_per_prefix(&self) -> usize {
        const PER_SEQUENCE: usize = 32;
        const PER_PARTITION: usize = 8;
        const OVERHEAD: usize = 128;
        PER_SEQUENCE * self.sequences.len()
            + PER_PARTITION * self.grouping.partition_count
            + OVERHEAD
    }

    /// Returns `prefix` with the next operation of `sequence` appended, if that is legal.
    fn extend(&mut self, prefix: &Prefix, sequence: usize) -> Result<Option<Prefix>, Limit> {
        let Some((entry, state)) = self.next(prefix, sequence) else { return Ok(None) };
        let Some(next_state) = self.space.step(state, entry as u32)? else { return Ok(None) };

        let mut extended = prefix.clone();
        extended.done[sequence] += 1;
        extended.states[self.grouping.partition_of[entry]] = next_state;
        Ok(Some(extended))
    }

    /// The next entry of a sequence, and the state of its partition. Returns `None` if the sequence
    /// is finished, or cannot start yet.
    fn next(&self, prefix: &Prefix, sequence: usize) -> Option<(usize, StateId)> {
        let Sequence { entries, parent, starts_after } = &self.sequences[sequence];
        let entry = *entries.get(prefix.done[sequence])?;
        if prefix.done[*parent] < *starts_after {
            return None;
        }
        Some((entry, prefix.states[self.grouping.partition_of[entry]]))
    }

    /// Whether all answered operations are ordered. The others need not happen.
    fn is_complete(&self, prefix: &Prefix) -> bool {
        (0..self.sequences.len()).all(|sequence| {
            self.next(prefix, sequence).is_none_or(|(entry, _)| self.return_times[entry].is_none())
        })
    }

    /// Puts read-only operations into the order as soon as they are legal.
    fn append_legal_reads(&mut self, prefix: &mut Prefix) -> Result<(), Limit> {
        for sequence in 0..self.sequences.len() {
            while let Some((entry, state)) = self.next(prefix, sequence)
                && self.space.read_only(entry as u32)
                && self.space.step(state, entry as u32)? == Some(state)
            {
                self.meter.count(1, || 0)?;
                prefix.done[sequence] += 1;
            }
        }
        Ok(())
    }

    /// The ways to extend `prefix`, latest return first. There are none if a required operation can
    /// never become legal.
    fn choices(&self, prefix: &Prefix) -> Vec<Choice> {
        let mut choices = Vec::new();
        for sequence in 0..self.sequences.len() {
            let Some((entry, state)) = self.next(prefix, sequence) else { continue };
            let return_time = self.return_times[entry];
            if return_time.is_some() && self.space.outlook(state, entry as u32) == Outlook::Never {
                return Vec::new();
            }
            choices.push(Choice { return_time: return_time.unwrap_or(u64::MAX), sequence });
        }
        choices.sort_unstable();
        choices.reverse();
        choices
    }
}
