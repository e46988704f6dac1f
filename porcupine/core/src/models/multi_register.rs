//! Several registers, and transactions that read and write several of them at one instant.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::hash::Hash;

use super::transaction;
use crate::model::{Model, Step, Written};

/// The model of registers with keys `K` and values `V`.
///
/// A register is empty before its first write, unless [`MultiRegister::starting_at`]
/// gives it a value.
#[derive(Clone, Debug)]
pub struct MultiRegister<K = i64, V = i64> {
    initial: BTreeMap<K, V>,
}

impl<K, V> Default for MultiRegister<K, V> {
    fn default() -> Self {
        MultiRegister { initial: BTreeMap::new() }
    }
}

impl<K, V> MultiRegister<K, V> {
    /// Registers that are initially empty.
    pub fn new() -> Self {
        MultiRegister::default()
    }

    /// Registers with these initial values. All others are empty.
    pub fn starting_at(initial: BTreeMap<K, V>) -> Self {
        MultiRegister { initial }
    }
}

// Defines `enum Access<K, V> { Read(K), Write(K, V) }`.
transaction::access!(Write);

/// A request: the steps of a transaction, which execute atomically and in order.
pub type Input<K = i64, V = i64> = Vec<Access<K, V>>;

/// An answer: for each read of the transaction, the value that it found.
pub type Output<V = i64> = Vec<Option<V>>;

impl<K, V> Model for MultiRegister<K, V>
where
    K: Clone + Ord + Hash + Debug + Send + Sync,
    V: Clone + Eq + Hash + Debug + Send + Sync,
{
    type State = BTreeMap<K, V>;
    type Input = Input<K, V>;
    type Output = Output<V>;

    fn init(&self) -> BTreeMap<K, V> {
        self.initial.clone()
    }

    fn step(
        &self,
        state: &BTreeMap<K, V>,
        input: &Input<K, V>,
        output: Option<&Output<V>>,
    ) -> Step<BTreeMap<K, V>> {
        // A transaction sees its own writes. Nothing is copied before the answers are known to be
        // correct.
        let mut written: BTreeMap<&K, &V> = BTreeMap::new();
        let answers = output.map(Vec::as_slice);
        let is_legal = transaction::execute(input, answers, |access, answer| match access {
            Access::Write(key, value) => {
                written.insert(key, value);
                true
            }
            Access::Read(key) => {
                // A transaction that never returned may have read anything.
                let Some(answer) = answer else { return true };
                let current = written.get(key).copied().or_else(|| state.get(key));
                answer.as_ref() == current
            }
        });
        if !is_legal {
            return Step::Illegal;
        }
        if written.iter().all(|(key, value)| state.get(*key) == Some(value)) {
            return Step::Unchanged;
        }

        let mut next_state = state.clone();
        next_state.extend(written.into_iter().map(|(key, value)| (key.clone(), value.clone())));
        Step::To(next_state)
    }

    fn read_only(&self, input: &Input<K, V>, _output: Option<&Output<V>>) -> bool {
        transaction::is_read_only(input)
    }

    fn independent(&self, one: &Input<K, V>, other: &Input<K, V>) -> bool {
        transaction::are_independent(one, other)
    }

    fn state_bytes(&self, state: &BTreeMap<K, V>) -> usize {
        state.len() * (size_of::<(K, V)>() + size_of::<usize>())
    }

    fn reads_and_writes(&self, input: &Self::Input, _output: &Self::Output) -> bool {
        transaction::reads_and_writes(input)
    }

    fn written(&self, input: &Self::Input, found: &[(&Self::Input, &Self::Output)]) -> Written {
        let matches_by_write = transaction::compare_with_reads(input, found, |value, seen| {
            seen.as_ref() == Some(value)
        });
        Written::if_returned(matches_by_write.iter().any(|matches| matches.contains(&true)))
    }

    fn describe_operation(&self, input: &Input<K, V>, output: Option<&Output<V>>) -> String {
        transaction::describe(
            input,
            output.map(Vec::as_slice),
            |key, value| format!("write {key:?} {value:?}"),
            |found| found.as_ref().map_or("nothing".into(), |value| format!("{value:?}")),
        )
    }
}
