//! Models and decision procedures for the usual workloads of Jepsen and Maelstrom.
//!
//! [`models`](crate::models) has the basic objects. This module adds a store with deletes, a lease
//! whose tokens have gaps, and [`Direct`], which decides long histories of transactions and of
//! counters.

mod appends;
mod decision;
mod frontier;
mod graph;
pub mod key_value;
pub mod lease_with_gaps;
mod registers;
mod sums;

use std::borrow::Cow;
use std::fmt::Debug;
use std::hash::Hash;

use porcupine_core::modelling::Partition;
use porcupine_core::models::{Counter, ListAppend, MultiRegister};
use porcupine_core::{Model, Step, Written};

use decision::to_decision;
pub use key_value::KeyValue;
pub use lease_with_gaps::LeaseWithGaps;

/// Wraps a model to add a [decision procedure](Model::decide), which infers the order of operations
/// from their responses and is much faster than the general search. The verdicts are the same.
/// Where the procedure does not apply, the check falls back to the search.
///
/// | model | applies if |
/// |---|---|
/// | [`ListAppend`] | no value is appended twice to one list |
/// | [`MultiRegister`] | no value is written twice to one register |
/// | [`Counter`] | its own search succeeds within about 64 attempts per operation |
///
/// ```
/// use porcupine::models::ListAppend;
/// use porcupine::models::list_append::Access::{Append, Read};
/// use porcupine::workloads::Direct;
/// use porcupine::{Operation, Options, Verdict, check_operations};
///
/// // A hundred appends at once, of which a read shows the last one first.
/// let append = |at| Operation::new(at, 0, vec![Append("list", at)], 10, vec![]);
/// let mut history: Vec<_> = (0..100).map(append).collect();
/// history.push(Operation::new(0, 20, vec![Read("list")], 30, vec![(0..100).rev().collect()]));
/// let report = check_operations(&Direct(ListAppend::new()), &history, &Options::default())?;
/// assert_eq!(report.verdict(), Verdict::Ok);
/// # Ok::<(), porcupine::HistoryError>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct Direct<M>(pub M);

/// Implements the methods of [`Model`] for a [`Direct`] model by forwarding to the wrapped model,
/// except for the decision procedure.
macro_rules! forward_to_wrapped_model {
    ($model:ty) => {
        type State = <$model as Model>::State;
        type Input = <$model as Model>::Input;
        type Output = <$model as Model>::Output;

        fn init(&self) -> Self::State {
            self.0.init()
        }

        fn step(
            &self,
            state: &Self::State,
            input: &Self::Input,
            output: Option<&Self::Output>,
        ) -> Step<Self::State> {
            self.0.step(state, input, output)
        }

        fn read_only(&self, input: &Self::Input, output: Option<&Self::Output>) -> bool {
            self.0.read_only(input, output)
        }

        fn reads_and_writes(&self, input: &Self::Input, output: &Self::Output) -> bool {
            self.0.reads_and_writes(input, output)
        }

        fn written(&self, input: &Self::Input, found: &[(&Self::Input, &Self::Output)]) -> Written {
            self.0.written(input, found)
        }

        fn independent(&self, one: &Self::Input, other: &Self::Input) -> bool {
            self.0.independent(one, other)
        }

        fn decides_with_links(&self) -> bool {
            true
        }

        fn partition<'a>(&self, input: &'a Self::Input) -> Cow<'a, str> {
            self.0.partition(input)
        }

        fn state_bytes(&self, state: &Self::State) -> usize {
            self.0.state_bytes(state)
        }

        fn describe_operation(&self, input: &Self::Input, output: Option<&Self::Output>) -> String {
            self.0.describe_operation(input, output)
        }

        fn describe_state(&self, state: &Self::State) -> String {
            self.0.describe_state(state)
        }
    };
}

impl<K, V> Model for Direct<ListAppend<K, V>>
where
    K: Clone + Ord + Hash + Debug + Send + Sync,
    V: Clone + Ord + Hash + Debug + Send + Sync,
{
    forward_to_wrapped_model!(ListAppend<K, V>);

    fn decide(&self, partition: &Partition<'_, Self::Input, Self::Output>) -> Option<bool> {
        to_decision(appends::decide(partition))
    }
}

impl<K, V> Model for Direct<MultiRegister<K, V>>
where
    K: Clone + Ord + Hash + Debug + Send + Sync,
    V: Clone + Ord + Hash + Debug + Send + Sync,
{
    forward_to_wrapped_model!(MultiRegister<K, V>);

    fn decide(&self, partition: &Partition<'_, Self::Input, Self::Output>) -> Option<bool> {
        to_decision(registers::decide(&self.init(), partition))
    }
}

impl Model for Direct<Counter> {
    forward_to_wrapped_model!(Counter);

    fn decide(&self, partition: &Partition<'_, Self::Input, Self::Output>) -> Option<bool> {
        to_decision(sums::decide(self.init(), partition))
    }
}
