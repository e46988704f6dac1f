//! A queue that returns its smallest value first.
//!
//! To get the largest value first, use [`std::cmp::Reverse`] values.

mod multiset;

use std::fmt::Debug;
use std::hash::Hash;
use std::marker::PhantomData;

pub use super::queue::Output;
use crate::model::{Model, Step, Written};
use crate::text::list_members;
pub use multiset::Multiset;

/// The model of a priority queue.
///
/// The queue is initially empty, and it keeps duplicate values.
#[derive(Clone, Copy, Debug, Default)]
pub struct PriorityQueue<V = i64>(PhantomData<fn() -> V>);

impl<V> PriorityQueue<V> {
    /// The model of an empty queue.
    pub fn new() -> Self {
        PriorityQueue(PhantomData)
    }
}

/// A request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input<V = i64> {
    Insert(V),
    RemoveMin,
    /// Returns the smallest value without removing it.
    Min,
}

impl<V: Clone + Ord + Hash + Debug + Send + Sync> Model for PriorityQueue<V> {
    type State = Multiset<V>;
    type Input = Input<V>;
    type Output = Output<V>;

    fn init(&self) -> Multiset<V> {
        Multiset::EMPTY
    }

    fn step(
        &self,
        state: &Multiset<V>,
        input: &Input<V>,
        output: Option<&Output<V>>,
    ) -> Step<Multiset<V>> {
        let is_legal = match (input, output) {
            (_, None) | (Input::Insert(_), Some(Output::Done)) => true,
            (Input::RemoveMin | Input::Min, Some(Output::Empty)) => state.is_empty(),
            (Input::RemoveMin | Input::Min, Some(Output::Value(seen))) => {
                state.first() == Some(seen)
            }
            _ => false,
        };
        if !is_legal {
            return Step::Illegal;
        }

        match input {
            Input::Insert(value) => Step::To(state.with(value)),
            Input::RemoveMin if !state.is_empty() => Step::To(state.without_first()),
            Input::RemoveMin | Input::Min => Step::Unchanged,
        }
    }

    fn read_only(&self, input: &Input<V>, output: Option<&Output<V>>) -> bool {
        matches!(input, Input::Min) || matches!(output, Some(Output::Empty))
    }

    /// The values are kept sorted, so the order of two inserts makes no difference.
    fn independent(&self, one: &Input<V>, other: &Input<V>) -> bool {
        matches!((one, other), (Input::Insert(_), Input::Insert(_)) | (Input::Min, Input::Min))
    }

    fn state_bytes(&self, state: &Multiset<V>) -> usize {
        state.own_bytes()
    }

    fn reads_and_writes(&self, input: &Self::Input, output: &Self::Output) -> bool {
        matches!((input, output), (Input::RemoveMin, Output::Value(_)))
    }

    /// An explanation lists this operation if a contradicting answer returns a value that it wrote.
    fn written(&self, input: &Self::Input, found: &[(&Self::Input, &Self::Output)]) -> Written {
        let Input::Insert(value) = input else { return Written::Unseen };
        Written::if_returned(
            found.iter().any(|(_, answer)| matches!(answer, Output::Value(seen) if seen == value)),
        )
    }

    fn describe_operation(&self, input: &Input<V>, output: Option<&Output<V>>) -> String {
        let call = match input {
            Input::Insert(value) => format!("insert {value:?}"),
            Input::RemoveMin => "remove smallest".into(),
            Input::Min => "smallest".into(),
        };
        match output {
            None => format!("{call}: no answer"),
            Some(Output::Done) => format!("{call}: ok"),
            Some(Output::Value(value)) => format!("{call}: {value:?}"),
            Some(Output::Empty) => format!("{call}: empty"),
        }
    }

    fn describe_state(&self, state: &Multiset<V>) -> String {
        format!("[{}]", list_members(state.values()))
    }
}
