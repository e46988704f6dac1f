//! Several registers, and transactions that read and write several of them at one instant.
//!
//! A transaction sees its own writes: if register `x` is empty, then "read x, write x 1, read x"
//! returns `[None, Some(1)]`. Since it may use any keys, the history is not partitioned by key.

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

/// One step of a transaction, with its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Access<K = i64, V = i64> {
    Read(K),
    Write(K, V),
}

impl<K, V> Access<K, V> {
    pub fn key(&self) -> &K {
        match self {
            Access::Read(key) | Access::Write(key, _) => key,
        }
    }
}

impl<K: PartialEq + Debug, V> transaction::Access for Access<K, V> {
    type Key = K;
    type Value = V;

    fn key(&self) -> &K {
        Access::key(self)
    }

    fn written_value(&self) -> Option<&V> {
        match self {
            Access::Read(_) => None,
            Access::Write(_, value) => Some(value),
        }
    }
}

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
        if !transaction::is_well_formed(input, output) {
            return Step::Illegal;
        }

        // Check the reads. The writes are only buffered, so that an illegal transaction does not
        // cost a copy of the state.
        let mut writes: BTreeMap<&K, &V> = BTreeMap::new();
        for (access, answer) in transaction::with_answers(input, output) {
            match (access, answer) {
                (Access::Write(key, value), _) => {
                    writes.insert(key, value);
                }
                (Access::Read(key), Some(answer)) => {
                    let current = writes.get(key).copied().or_else(|| state.get(key));
                    if answer.as_ref() != current {
                        return Step::Illegal;
                    }
                }
                // A transaction that never returned may have read anything.
                (Access::Read(_), None) => {}
            }
        }
        if writes.iter().all(|(key, value)| state.get(*key) == Some(value)) {
            return Step::Unchanged;
        }

        let mut next_state = state.clone();
        next_state.extend(writes.into_iter().map(|(key, value)| (key.clone(), value.clone())));
        Step::To(next_state)
    }

    fn read_only(&self, input: &Input<K, V>, _output: Option<&Output<V>>) -> bool {
        transaction::is_read_only(input)
    }

    fn independent(&self, one: &Input<K, V>, other: &Input<K, V>) -> bool {
        transaction::are_independent(one, other)
    }

    /// Allows one word for each element as the overhead of the B-tree.
    fn state_bytes(&self, state: &BTreeMap<K, V>) -> usize {
        state.len() * (size_of::<(K, V)>() + size_of::<usize>())
    }

    fn reads_and_writes(&self, input: &Self::Input, _output: &Self::Output) -> bool {
        transaction::reads_and_writes(input)
    }

    /// An explanation lists this operation if a contradicting answer returns a value that it wrote.
    fn written(&self, input: &Self::Input, found: &[(&Self::Input, &Self::Output)]) -> Written {
        let matches_by_write = transaction::compare_with_reads(input, found, |value, seen| {
            seen.as_ref() == Some(value)
        });
        Written::if_returned(matches_by_write.iter().any(|matches| matches.contains(&true)))
    }

    fn describe_operation(&self, input: &Input<K, V>, output: Option<&Output<V>>) -> String {
        transaction::describe(
            input,
            output,
            |key, value| format!("write {key:?} {value:?}"),
            |found| found.as_ref().map_or("nothing".into(), |value| format!("{value:?}")),
        )
    }
}
