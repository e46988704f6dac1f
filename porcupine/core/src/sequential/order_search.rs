//! The search behind [`check_sequential`](super::check_sequential).
//!
//! A history is sequentially consistent if the clients' sequences of operations can be interleaved
//! into an order that the model accepts. This module builds that order depth first, by appending
//! the next operation of some client and backtracking when none is legal.
//!
//! What can follow depends only on how far each client has got and on the model's states. That
//! pair is a [`Prefix`], and each is explored once. Operations are given as *entries*, which are
//! indexes into the history.

use super::Grouping;
use crate::budget::{Budget, Limit, Meter};
use crate::check::Verdict;
use crate::hash::Set;
use crate::model::Outlook;
use crate::search::space::{StateId, StateSpace};

/// Operations that must keep their order: either all answered operations of a client, or one call
/// that never returned. Such a call comes after its client's earlier operations, but does not hold
/// up the later ones.
struct Sequence {
    entries: Vec<usize>,
    /// The index of the sequence with the answered operations of the same client. That sequence is
    /// its own parent, and starts immediately.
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
pub(super) struct OrderSearch<'a> {
    space: &'a mut dyn StateSpace,
    grouping: &'a Grouping,
    /// The time at which each entry returned, if it did.
    return_times: Vec<Option<u64>>,
    meter: Meter<'a>,
    /// The operations that the current check must interleave.
    sequences: Vec<Sequence>,
}

impl<'a> OrderSearch<'a> {
    /// Prepares for any number of checks, which share the `budget`.
    pub(super) fn new(
        space: &'a mut dyn StateSpace,
        grouping: &'a Grouping,
        return_times: Vec<Option<u64>>,
        budget: &Budget<'a>,
    ) -> Self {
        let meter = Meter::new(budget, budget.memory.unwrap_or(usize::MAX), 0);
        OrderSearch { space, grouping, return_times, meter, sequences: Vec::new() }
    }

    /// Checks whether the selected entries have an order.
    pub(super) fn check(&mut self, is_selected: &dyn Fn(usize) -> bool) -> Verdict {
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
        let mut visited: Set<Prefix> = Set::default();
        let mut stack: Vec<Frame> = Vec::new();
        let mut prefix = Prefix {
            done: vec![0; self.sequences.len()].into(),
            states: vec![self.space.init(); self.grouping.partition_count].into(),
        };

        loop {
            self.append_legal_reads(&mut prefix)?;
            if self.is_complete(&prefix) {
                return Ok(Verdict::Ok);
            }
            if visited.insert(prefix.clone()) {
                stack.push(Frame { untried: self.choices(&prefix), prefix });
            }

            let visited_bytes = visited.len() * self.bytes_per_prefix();
            match self.next_prefix(&mut stack, visited_bytes)? {
                Some(next) => prefix = next,
                None => return Ok(Verdict::Illegal),
            }
        }
    }

    /// Takes the next legal choice of the top frame, and backtracks if it has none. Returns `None`
    /// once all choices have been tried.
    fn next_prefix(
        &mut self,
        stack: &mut Vec<Frame>,
        visited_bytes: usize,
    ) -> Result<Option<Prefix>, Limit> {
        while let Some(frame) = stack.last_mut() {
            while let Some(choice) = frame.untried.pop() {
                self.meter.charge(1)?;
                self.meter.check_memory(self.space.memory() + visited_bytes)?;
                self.meter.poll_stop()?;
                if let Some(extended) = self.extend(&frame.prefix, choice.sequence)? {
                    return Ok(Some(extended));
                }
            }
            stack.pop();
        }
        Ok(None)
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
        let Some((entry, state)) = self.next_operation(prefix, sequence) else { return Ok(None) };
        let Some(next_state) = self.space.step(state, entry as u32)? else { return Ok(None) };

        let mut extended = prefix.clone();
        extended.done[sequence] += 1;
        extended.states[self.grouping.partition_of[entry]] = next_state;
        Ok(Some(extended))
    }

    /// The next entry of a sequence, and the state of its partition. Returns `None` if the sequence
    /// is finished, or cannot start yet.
    fn next_operation(&self, prefix: &Prefix, sequence: usize) -> Option<(usize, StateId)> {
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
            self.next_operation(prefix, sequence)
                .is_none_or(|(entry, _)| self.return_times[entry].is_none())
        })
    }

    /// Puts read-only operations into the order as soon as they are legal. They change nothing, so
    /// trying them later would allow no further orders.
    fn append_legal_reads(&mut self, prefix: &mut Prefix) -> Result<(), Limit> {
        for sequence in 0..self.sequences.len() {
            while self.is_next_a_legal_read(prefix, sequence)? {
                self.meter.charge(1)?;
                prefix.done[sequence] += 1;
            }
        }
        Ok(())
    }

    fn is_next_a_legal_read(&mut self, prefix: &Prefix, sequence: usize) -> Result<bool, Limit> {
        let Some((entry, state)) = self.next_operation(prefix, sequence) else { return Ok(false) };
        if !self.space.read_only(entry as u32) {
            return Ok(false);
        }
        Ok(self.space.step(state, entry as u32)? == Some(state))
    }

    /// The ways to extend `prefix`, latest return first. There are none if a required operation can
    /// never become legal.
    fn choices(&self, prefix: &Prefix) -> Vec<Choice> {
        let mut choices = Vec::new();
        for sequence in 0..self.sequences.len() {
            let Some((entry, state)) = self.next_operation(prefix, sequence) else { continue };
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
