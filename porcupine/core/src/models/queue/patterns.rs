//! Decides linearizability for a queue without a search, if all enqueued values differ.
//!
//! The method looks for bad patterns (Henzinger, Sezgin and Vafeiadis 2013; Emmi and Enea 2018).
//! There is a linearization if and only if none of these occurs:
//!
//! 1. A value is dequeued that was never enqueued, or it is dequeued twice, or before its enqueue
//!    is called.
//! 2. Value `a` was enqueued before `b`, but `b` was dequeued before `a`, or `a` was never
//!    dequeued.
//! 3. A dequeue finds the queue empty, although at each instant of the dequeue some value was
//!    certainly in the queue: its enqueue had returned and its dequeue had not been called.
//!
//! An enqueue that never returned is ignored unless its value was dequeued. A dequeue that never
//! returned may have taken any value that no other dequeue returned (see [`PendingDequeues`]).
//!
//! All times are positions among the partition's calls and returns, and [`NEVER`] means never.

use std::hash::Hash;

use super::{Input, Output};
use crate::decide::{Interval, NEVER, NotAccepted, Partition};
use crate::hash::Map;

/// The call and the return of an operation.
#[derive(Clone, Copy)]
struct Span {
    call: u32,
    end: u32,
}

impl Span {
    fn of<I, O>(interval: &Interval<'_, I, O>) -> Span {
        Span { call: interval.call, end: interval.end }
    }
}

/// The enqueue of one value, and the dequeue that returned it.
struct Element {
    enqueue: Span,
    dequeue: Option<Span>,
}

/// A value that was certainly enqueued, but that no dequeue returned. Sorts by deadline.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Leftover {
    /// The first return of a dequeue of a later value. This value must be gone by then.
    deadline: u32,
    enqueue_end: u32,
}

/// The operations of a partition, by their outcome.
#[derive(Default)]
struct Operations {
    elements: Vec<Element>,
    /// The dequeues that found the queue empty.
    empty_dequeues: Vec<Span>,
    /// The calls of the dequeues that never returned.
    pending_calls: Vec<u32>,
}

/// Succeeds if the partition is linearizable.
pub(super) fn decide<V: Eq + Hash>(
    partition: &Partition<'_, Input<V>, Output<V>>,
) -> Result<(), NotAccepted> {
    let Operations { elements, empty_dequeues, pending_calls } = match_dequeues(partition)?;

    let leftovers = check_fifo_order(&elements)?;
    let pending = PendingDequeues::new(leftovers, pending_calls);
    if !pending.can_meet_deadlines() {
        return Err(NotAccepted::Illegal);
    }

    let may_be_empty = possibly_empty_instants(&elements, partition.positions());
    for dequeue in empty_dequeues {
        check_empty_dequeue(partition, dequeue, &may_be_empty, &pending)?;
    }
    Ok(())
}

/// Pairs each dequeue with the enqueue of its value, and fails on pattern 1. Gives up if a value is
/// enqueued twice.
fn match_dequeues<V: Eq + Hash>(
    partition: &Partition<'_, Input<V>, Output<V>>,
) -> Result<Operations, NotAccepted> {
    let intervals = partition.intervals().ok_or(NotAccepted::Undecided)?;
    let mut operations = Operations::default();
    let elements = &mut operations.elements;

    let mut index_of: Map<&V, usize> = Map::default();
    for interval in &intervals {
        partition.charge(2)?; // One step for each of the two passes.
        let Input::Enqueue(value) = interval.input else { continue };
        let is_repeated = index_of.insert(value, elements.len()).is_some();
        if is_repeated || !matches!(interval.output, None | Some(Output::Done)) {
            return Err(NotAccepted::Undecided);
        }
        elements.push(Element { enqueue: Span::of(interval), dequeue: None });
    }

    for interval in &intervals {
        let Input::Dequeue = interval.input else { continue };
        match interval.output {
            None => operations.pending_calls.push(interval.call),
            Some(Output::Empty) => operations.empty_dequeues.push(Span::of(interval)),
            Some(Output::Done) => return Err(NotAccepted::Illegal),
            Some(Output::Value(value)) => {
                let Some(index) = index_of.get(value) else { return Err(NotAccepted::Illegal) };
                let element = &mut elements[*index];
                if element.dequeue.is_some() || interval.end < element.enqueue.call {
                    return Err(NotAccepted::Illegal);
                }
                element.dequeue = Some(Span::of(interval));
            }
        }
    }

    // An enqueue that never returned need not have happened, unless its value came out.
    elements.retain(|element| element.dequeue.is_some() || element.enqueue.end != NEVER);
    Ok(operations)
}

/// Fails on pattern 2 among the dequeued values, and returns the others with their deadlines.
fn check_fifo_order(elements: &[Element]) -> Result<Vec<Leftover>, NotAccepted> {
    let departures = earliest_departures(elements);

    // Each value must leave before those that were enqueued strictly after it.
    let mut leftovers = Vec::new();
    for Element { enqueue, dequeue } in elements {
        let first_later = departures.partition_point(|other| other.enqueue_call < enqueue.end);
        let deadline = departures.get(first_later).map_or(NEVER, |later| later.gone_by);
        match dequeue {
            Some(dequeue) if dequeue.call > deadline => return Err(NotAccepted::Illegal),
            Some(_) => {}
            None => leftovers.push(Leftover { deadline, enqueue_end: enqueue.end }),
        }
    }
    Ok(leftovers)
}

/// Of the values enqueued from `enqueue_call` on, at least one had left the queue at `gone_by`.
struct Departure {
    enqueue_call: u32,
    gone_by: u32,
}

/// Returns the earliest such bound for each dequeued value, in the order of the enqueues' calls.
fn earliest_departures(elements: &[Element]) -> Vec<Departure> {
    let mut departures = Vec::new();
    for Element { enqueue, dequeue } in elements {
        if let Some(dequeue) = dequeue {
            departures.push(Departure { enqueue_call: enqueue.call, gone_by: dequeue.end });
        }
    }
    departures.sort_unstable_by_key(|departure| departure.enqueue_call);

    let mut earliest = NEVER;
    for departure in departures.iter_mut().rev() {
        earliest = earliest.min(departure.gone_by);
        departure.gone_by = earliest;
    }
    departures
}

/// For each position, whether the queue may be empty right after it. Leftovers are ignored.
fn possibly_empty_instants(elements: &[Element], positions: u32) -> Vec<bool> {
    // A value is certainly in the queue from the return of its enqueue to the call of its dequeue.
    let mut length_changes = vec![0i32; positions as usize + 1];
    for Element { enqueue, dequeue } in elements {
        if let Some(dequeue) = dequeue
            && enqueue.end < dequeue.call
        {
            length_changes[enqueue.end as usize] += 1;
            length_changes[dequeue.call as usize] -= 1;
        }
    }

    let mut may_be_empty = Vec::with_capacity(length_changes.len());
    let mut min_length = 0;
    for change in length_changes {
        min_length += change;
        may_be_empty.push(min_length == 0);
    }
    may_be_empty
}

/// Fails on pattern 3, that is, unless the queue can be empty at some instant of `dequeue`.
fn check_empty_dequeue<I, O>(
    partition: &Partition<'_, I, O>,
    dequeue: Span,
    may_be_empty: &[bool],
    pending: &PendingDequeues,
) -> Result<(), NotAccepted> {
    for instant in dequeue.call..dequeue.end {
        partition.charge(1)?;
        if may_be_empty[instant as usize] {
            partition.charge(pending.leftovers.len())?;
            if pending.can_empty_queue_at(instant) {
                return Ok(());
            }
        }
    }
    Err(NotAccepted::Illegal)
}

/// Dequeues that never returned, and the values that they may have taken.
///
/// Two things can force a value to be removed by a certain instant. One is its deadline. The other
/// is an instant at which the queue was empty, if the value's enqueue had returned by then.
///
/// If some values are due by an instant, at least as many dequeues must have been called before it.
/// This condition is sufficient: the value that is due first is taken by the dequeue that was
/// called first, and so on. Of two empty instants, the later one needs more dequeues from then on,
/// so each instant can be checked alone.
struct PendingDequeues {
    /// The values that they may have taken, earliest deadline first.
    leftovers: Vec<Leftover>,
    /// The returns of the leftovers' enqueues, in order.
    enqueue_ends: Vec<u32>,
    /// The calls of the dequeues, in order.
    calls: Vec<u32>,
}

impl PendingDequeues {
    fn new(mut leftovers: Vec<Leftover>, mut calls: Vec<u32>) -> Self {
        leftovers.sort_unstable();
        calls.sort_unstable();
        let mut enqueue_ends: Vec<u32> = leftovers.iter().map(|value| value.enqueue_end).collect();
        enqueue_ends.sort_unstable();
        PendingDequeues { leftovers, enqueue_ends, calls }
    }

    /// Whether there are enough dequeues to remove each leftover by its deadline.
    fn can_meet_deadlines(&self) -> bool {
        can_remove_in_time(self.with_deadlines(), &self.calls)
    }

    /// Whether the dequeues can leave the queue empty right after the position `instant`, and still
    /// meet the deadlines of the values that are enqueued later.
    fn can_empty_queue_at(&self, instant: u32) -> bool {
        // This covers all earlier deadlines too, as their values were enqueued even earlier.
        let due = self.enqueue_ends.partition_point(|end| *end <= instant);
        let called = self.calls.partition_point(|call| *call <= instant);
        if due > called {
            return false;
        }

        let later = self.with_deadlines().filter(|leftover| leftover.enqueue_end > instant);
        can_remove_in_time(later, &self.calls[due..])
    }

    /// The leftovers that cannot stay in the queue forever, earliest deadline first.
    fn with_deadlines(&self) -> impl Iterator<Item = &Leftover> {
        self.leftovers.iter().take_while(|leftover| leftover.deadline != NEVER)
    }
}

/// Gives the first leftover to the first of the dequeues' `calls`, and so on. Returns whether each
/// gets one that precedes its deadline.
fn can_remove_in_time<'a>(leftovers: impl Iterator<Item = &'a Leftover>, calls: &[u32]) -> bool {
    leftovers
        .enumerate()
        .all(|(index, leftover)| calls.get(index).is_some_and(|call| *call < leftover.deadline))
}
