//! A queue: first in, first out.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::hash::Hash;
use std::marker::PhantomData;

use crate::decide::Partition;
use crate::hash::Map;
use crate::model::{Model, Step, Written};
use crate::timeline::NONE;

/// The model of an unbounded queue that is initially empty.
#[derive(Clone, Copy, Debug, Default)]
pub struct Queue<V = i64>(PhantomData<fn() -> V>);

impl<V> Queue<V> {
    /// The model of an empty queue.
    pub fn new() -> Self {
        Queue(PhantomData)
    }
}

/// A request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input<V = i64> {
    Enqueue(V),
    Dequeue,
}

/// An answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output<V = i64> {
    Done,
    /// The value at the front of the queue, or the smallest one in a priority queue.
    Value(V),
    Empty,
}

/// One value: the positions of the calls and returns of its enqueue and its dequeue.
struct Value {
    enqueued: (u32, u32),
    dequeued: Option<(u32, u32)>,
}

/// For each position, whether the queue may be empty right after it. Values that no dequeue
/// returned are ignored.
fn free_instants(values: &[Value], positions: u32) -> Vec<bool> {
    let mut changes = vec![0i32; positions as usize + 1];
    for value in values {
        if let Some((call, _)) = value.dequeued
            && value.enqueued.1 < call
        {
            changes[value.enqueued.1 as usize] += 1;
            changes[call as usize] -= 1;
        }
    }
    let mut there = 0;
    let count = |change: &i32| {
        there += change;
        there == 0
    };
    changes.iter().map(count).collect()
}

/// Dequeues that never returned, and the values that they may have taken.
///
/// Two things can force a value to be removed by a certain instant. One is its deadline, which is
/// the first return of a dequeue of a later value. The other is an instant at which the queue was
/// empty, if the value's enqueue had returned by then.
///
/// If some values are due by an instant, at least as many dequeues must have been called before it.
/// This condition is sufficient: the value that is due first is taken by the dequeue that was
/// called first, and so on. Of two empty instants, the later one needs more dequeues from then on,
/// so each instant can be checked alone.
struct Takers {
    /// The remaining values, sorted, each as its deadline ([`NONE`] if it has none) and the return
    /// of its enqueue.
    left: Vec<(u32, u32)>,
    /// The returns of their enqueues, in order.
    enqueued: Vec<u32>,
    /// The calls of the dequeues, in order.
    calls: Vec<u32>,
}

impl Takers {
    fn new(mut left: Vec<(u32, u32)>, mut calls: Vec<u32>) -> Takers {
        left.sort_unstable();
        calls.sort_unstable();
        let mut enqueued: Vec<u32> = left.iter().map(|(_, enqueued)| *enqueued).collect();
        enqueued.sort_unstable();
        Takers { left, enqueued, calls }
    }

    /// Whether there are enough dequeues if the queue is empty right after position `empty`.
    fn suffice(&self, empty: Option<u32>) -> bool {
        let called_before = |instant: u32| self.calls.partition_point(|call| *call < instant);
        let mut due = 0;
        if let Some(empty) = empty {
            due = self.enqueued.partition_point(|enqueued| *enqueued <= empty);
            // A deadline before `empty` belongs to a value whose enqueue returned even earlier.
            if due > called_before(empty + 1) {
                return false;
            }
        }
        let deadlines = self.left.iter().take_while(|(deadline, _)| *deadline != NONE);
        // Values that must be gone at the empty instant are already counted.
        let mut more =
            deadlines.filter(|(_, enqueued)| empty.is_none_or(|empty| *enqueued > empty));
        more.all(|(deadline, _)| {
            due += 1;
            due <= called_before(*deadline)
        })
    }
}

impl<V: Clone + Eq + Hash + Debug + Send + Sync> Model for Queue<V> {
    type State = VecDeque<V>;
    type Input = Input<V>;
    type Output = Output<V>;

    fn init(&self) -> VecDeque<V> {
        VecDeque::new()
    }

    fn step(
        &self,
        state: &VecDeque<V>,
        input: &Input<V>,
        output: Option<&Output<V>>,
    ) -> Step<VecDeque<V>> {
        match (input, output) {
            (Input::Enqueue(value), None | Some(Output::Done)) => {
                let mut after = state.clone();
                after.push_back(value.clone());
                Step::To(after)
            }
            (Input::Dequeue, None) if state.is_empty() => Step::Unchanged,
            (Input::Dequeue, Some(Output::Empty)) if state.is_empty() => Step::Unchanged,
            (Input::Dequeue, Some(Output::Value(value))) if state.front() != Some(value) => {
                Step::Illegal
            }
            (Input::Dequeue, None | Some(Output::Value(_))) => {
                let mut after = state.clone();
                after.pop_front();
                Step::To(after)
            }
            _ => Step::Illegal,
        }
    }

    fn read_only(&self, _input: &Input<V>, output: Option<&Output<V>>) -> bool {
        matches!(output, Some(Output::Empty))
    }

    /// Searches for bad patterns (Henzinger, Sezgin and Vafeiadis 2013; Emmi and Enea 2018), in
    /// histories in which all enqueued values differ.
    ///
    /// There is a linearization if and only if none of these patterns occurs:
    ///
    /// 1. A value is dequeued that was never enqueued, or it is dequeued twice, or before its
    ///    enqueue is called.
    /// 2. Value `a` was enqueued before `b`, but `b` was dequeued before `a`, or `a` was never
    ///    dequeued.
    /// 3. A dequeue finds the queue empty, although at each instant of the dequeue some value was
    ///    certainly in the queue: its enqueue had returned and its dequeue had not been called.
    ///
    /// An enqueue that never returned is ignored unless its value was dequeued. A dequeue that
    /// never returned may have taken any value that no other dequeue returned (`Takers`).
    fn decide(&self, partition: &Partition<'_, Input<V>, Output<V>>) -> Option<bool> {
        let intervals = partition.intervals()?;
        let mut values: Vec<Value> = Vec::new();
        let mut number: Map<&V, usize> = Map::default();
        for interval in &intervals {
            partition.count(2)?;
            let Input::Enqueue(value) = interval.input else { continue };
            if !matches!(interval.output, None | Some(Output::Done))
                || number.insert(value, values.len()).is_some()
            {
                return None;
            }
            values.push(Value { enqueued: (interval.call, interval.end), dequeued: None });
        }
        // Dequeues that found the queue empty, and the calls of dequeues that never returned.
        let (mut empty, mut unknown) = (Vec::new(), Vec::new());
        for interval in &intervals {
            match (interval.input, interval.output) {
                (Input::Enqueue(_), _) => {}
                (Input::Dequeue, None) => unknown.push(interval.call),
                (Input::Dequeue, Some(Output::Empty)) => empty.push((interval.call, interval.end)),
                (Input::Dequeue, Some(Output::Done)) => return Some(false),
                (Input::Dequeue, Some(Output::Value(value))) => {
                    let Some(number) = number.get(value) else { return Some(false) };
                    let value = &mut values[*number];
                    let dequeued = (interval.call, interval.end);
                    if value.dequeued.replace(dequeued).is_some() || dequeued.1 < value.enqueued.0 {
                        return Some(false);
                    }
                }
            }
        }
        values.retain(|value| value.dequeued.is_some() || value.enqueued.1 != NONE);

        // Pattern 2. For each value, consider the values that were enqueued strictly after it, and
        // find the earliest time at which a dequeue of one of them returned.
        let mut calls: Vec<(u32, u32)> = values
            .iter()
            .filter_map(|value| value.dequeued.map(|(_, end)| (value.enqueued.0, end)))
            .collect();
        calls.sort_unstable();
        for at in (1..calls.len()).rev() {
            calls[at - 1].1 = calls[at - 1].1.min(calls[at].1);
        }
        let mut leftover = Vec::new();
        for value in &values {
            let later = calls.partition_point(|(call, _)| *call < value.enqueued.1);
            let deadline = calls.get(later).map_or(NONE, |(_, deadline)| *deadline);
            match value.dequeued {
                Some((call, _)) if call > deadline => return Some(false),
                Some(_) => {}
                None => leftover.push((deadline, value.enqueued.1)),
            }
        }
        let free = free_instants(&values, partition.positions());
        let takers = Takers::new(leftover, unknown);
        if !takers.suffice(None) {
            return Some(false);
        }
        'dequeues: for (call, end) in &empty {
            for instant in *call..*end {
                partition.count(1)?;
                if free[instant as usize] {
                    partition.count(takers.left.len())?;
                    if takers.suffice(Some(instant)) {
                        continue 'dequeues;
                    }
                }
            }
            return Some(false);
        }
        Some(true)
    }

    fn state_bytes(&self, state: &VecDeque<V>) -> usize {
        state.capacity() * size_of::<V>()
    }

    fn reads_and_writes(&self, _input: &Self::Input, output: &Self::Output) -> bool {
        matches!(output, Output::Value(_))
    }

    fn written(&self, input: &Self::Input, found: &[(&Self::Input, &Self::Output)]) -> Written {
        let Input::Enqueue(value) = input else { return Written::Unseen };
        Written::if_returned(
            found.iter().any(|(_, answer)| matches!(answer, Output::Value(seen) if seen == value)),
        )
    }

    fn describe_operation(&self, input: &Input<V>, output: Option<&Output<V>>) -> String {
        match (input, output) {
            (Input::Enqueue(value), Some(_)) => format!("enqueue {value:?}"),
            (Input::Enqueue(value), None) => format!("enqueue {value:?}: no answer"),
            (Input::Dequeue, Some(Output::Value(value))) => format!("dequeue: {value:?}"),
            (Input::Dequeue, Some(Output::Empty | Output::Done)) => "dequeue: empty".into(),
            (Input::Dequeue, None) => "dequeue: no answer".into(),
        }
    }
}
