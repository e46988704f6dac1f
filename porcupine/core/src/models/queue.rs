//! A queue: first in, first out.
//!
//! The order of concurrent enqueues shows only when their values are dequeued, so a search has to
//! follow many orders for a long time. If you enqueue distinct values, no search is needed.

mod patterns;

use std::collections::VecDeque;
use std::fmt::Debug;
use std::hash::Hash;
use std::marker::PhantomData;

use crate::decide::{Partition, to_decision};
use crate::model::{Model, Step, Written};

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
        let is_legal = match (input, output) {
            (_, None) | (Input::Enqueue(_), Some(Output::Done)) => true,
            (Input::Dequeue, Some(Output::Empty)) => state.is_empty(),
            (Input::Dequeue, Some(Output::Value(value))) => state.front() == Some(value),
            _ => false,
        };
        if !is_legal {
            return Step::Illegal;
        }

        match input {
            Input::Enqueue(value) => {
                let mut next_state = state.clone();
                next_state.push_back(value.clone());
                Step::To(next_state)
            }
            Input::Dequeue if state.is_empty() => Step::Unchanged,
            Input::Dequeue => {
                let mut next_state = state.clone();
                next_state.pop_front();
                Step::To(next_state)
            }
        }
    }

    fn read_only(&self, _input: &Input<V>, output: Option<&Output<V>>) -> bool {
        matches!(output, Some(Output::Empty))
    }

    /// Searches for bad patterns (Henzinger, Sezgin and Vafeiadis 2013; Emmi and Enea 2018), in
    /// histories in which all enqueued values differ.
    fn decide(&self, partition: &Partition<'_, Input<V>, Output<V>>) -> Option<bool> {
        to_decision(patterns::decide(partition))
    }

    fn state_bytes(&self, state: &VecDeque<V>) -> usize {
        state.capacity() * size_of::<V>()
    }

    fn reads_and_writes(&self, _input: &Self::Input, output: &Self::Output) -> bool {
        matches!(output, Output::Value(_))
    }

    /// An explanation lists this operation if a contradicting answer returns a value that it wrote.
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
