//! Lists, and transactions that append to and read several lists at one instant.
//!
//! This is the object of Jepsen's list-append workload. Its transactions are linearizable if and
//! only if they are strictly serializable.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::hash::Hash;
use std::marker::PhantomData;
use std::sync::Arc;

use super::transaction;
use crate::model::{Model, Step, Written};

/// The model. All lists are empty at first.
#[derive(Clone, Copy, Debug)]
pub struct ListAppend<K = i64, V = i64> {
    by_key: bool,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K, V> Default for ListAppend<K, V> {
    fn default() -> Self {
        ListAppend { by_key: false, types: PhantomData }
    }
}

impl<K, V> ListAppend<K, V> {
    /// The model.
    pub fn new() -> Self {
        ListAppend::default()
    }

    /// A model for histories in which every transaction uses only one list. These are checked list
    /// by list. A transaction on several lists would belong to the partition of its first list, and
    /// the verdict would be wrong.
    pub fn one_list_each() -> Self {
        ListAppend { by_key: true, types: PhantomData }
    }
}

transaction::access!(Append);

/// A request: the steps of a transaction, which execute atomically and in order.
pub type Input<K = i64, V = i64> = Vec<Access<K, V>>;

/// An answer: for each read of the transaction, the list that it found.
pub type Output<V = i64> = Vec<Vec<V>>;

/// The lists that are not empty.
pub type State<K = i64, V = i64> = BTreeMap<K, Arc<Vec<V>>>;

impl<K, V> Model for ListAppend<K, V>
where
    K: Clone + Ord + Hash + Debug + Send + Sync,
    V: Clone + Eq + Hash + Debug + Send + Sync,
{
    type State = State<K, V>;
    type Input = Input<K, V>;
    type Output = Output<V>;

    fn init(&self) -> State<K, V> {
        BTreeMap::new()
    }

    fn step(
        &self,
        state: &State<K, V>,
        input: &Input<K, V>,
        output: Option<&Output<V>>,
    ) -> Step<State<K, V>> {
        // A transaction sees its own appends. Nothing is copied before the answers are known to be
        // correct.
        let mut added: BTreeMap<&K, Vec<&V>> = BTreeMap::new();
        let found = output.map(|found| &found[..]);
        let right = transaction::is_right(input, found, |access, answer| match access {
            Access::Append(key, value) => {
                added.entry(key).or_default().push(value);
                true
            }
            Access::Read(key) => answer.is_none_or(|seen| {
                let before = state.get(key).map_or(&[][..], |list| list);
                let own = added.get(key).map_or(&[][..], |list| list);
                seen.len() == before.len() + own.len()
                    && seen.starts_with(before)
                    && seen[before.len()..].iter().eq(own.iter().copied())
            }),
        });
        if !right {
            return Step::Illegal;
        }
        if added.is_empty() {
            return Step::Unchanged;
        }
        let mut after = state.clone();
        for (key, values) in added {
            let list = after.entry(key.clone()).or_default();
            Arc::make_mut(list).extend(values.into_iter().cloned());
        }
        Step::To(after)
    }

    fn read_only(&self, input: &Input<K, V>, _output: Option<&Output<V>>) -> bool {
        transaction::is_read_only(input)
    }

    fn independent(&self, one: &Input<K, V>, other: &Input<K, V>) -> bool {
        transaction::are_independent(one, other)
    }

    fn partition<'a>(&self, input: &'a Input<K, V>) -> Cow<'a, str> {
        match input.first() {
            Some(access) if self.by_key => Cow::Owned(format!("{:?}", access.key())),
            _ => Cow::Borrowed(""),
        }
    }

    /// This is an upper bound, because states share the lists that they have in common.
    fn state_bytes(&self, state: &State<K, V>) -> usize {
        state.values().map(|list| size_of::<(K, Vec<V>)>() + list.len() * size_of::<V>()).sum()
    }

    fn reads_and_writes(&self, input: &Self::Input, _output: &Self::Output) -> bool {
        transaction::reads_and_writes(input)
    }

    fn written(&self, input: &Self::Input, found: &[(&Self::Input, &Self::Output)]) -> Written {
        // For each append of the transaction, find the position of its value in each read of that
        // list.
        let places = transaction::seen_by(input, found, |value, list: &Vec<V>| {
            (list.iter().position(|it| it == value), list.iter().rposition(|it| it == value))
        });
        let is_odd =
            |places: &Vec<(_, _)>| places.iter().any(|it| *it != places[0] || it.0 != it.1);
        match Written::if_contained(places.iter().flatten().map(|(first, _)| first.is_some())) {
            Written::Seen if places.iter().any(is_odd) => Written::InQuestion,
            written => written,
        }
    }

    fn describe_operation(&self, input: &Input<K, V>, output: Option<&Output<V>>) -> String {
        transaction::describe(
            input,
            output.map(|found| &found[..]),
            |key, value| format!("append {value:?} to {key:?}"),
            |list| format!("{list:?}"),
        )
    }
}
