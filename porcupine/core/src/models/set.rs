//! A set whose operations report whether they changed it.

mod lives;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::hash::Hash;
use std::marker::PhantomData;

use crate::decide::Partition;
use crate::history::Operation;
use crate::model::{Model, Step, Written};
use crate::text::members;

/// The model. The set is empty at first.
///
/// A history in which nobody reads the whole set is partitioned by value.
#[derive(Clone, Copy, Debug, Default)]
pub struct Set<V = i64> {
    by_value: bool,
    values: PhantomData<fn() -> V>,
}

impl<V> Set<V> {
    /// The model of an empty set.
    pub fn new() -> Self {
        Set { by_value: false, values: PhantomData }
    }

    /// A model for histories in which nobody reads the whole set, which are checked value by value.
    /// [`Set::new`] detects this by itself, except inside [`Keyed`](super::Keyed).
    pub fn without_members() -> Self {
        Set { by_value: true, values: PhantomData }
    }
}

/// A request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input<V = i64> {
    Add(V),
    Remove(V),
    Contains(V),
    Members,
}

impl<V> Input<V> {
    /// The value that the request concerns; `None` if it concerns all members.
    fn value(&self) -> Option<&V> {
        match self {
            Input::Add(value) | Input::Remove(value) | Input::Contains(value) => Some(value),
            Input::Members => None,
        }
    }
}

/// An answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output<V = i64> {
    /// An add or a remove was executed. The object does not report whether the set changed.
    Done,
    /// An add or a remove was executed, and the set changed (`true`) or did not change.
    Changed(bool),
    Is(bool),
    Members(BTreeSet<V>),
}

impl<V: Clone + Ord + Hash + Debug + Send + Sync> Model for Set<V> {
    type State = BTreeSet<V>;
    type Input = Input<V>;
    type Output = Output<V>;

    fn init(&self) -> BTreeSet<V> {
        BTreeSet::new()
    }

    fn step(
        &self,
        state: &BTreeSet<V>,
        input: &Input<V>,
        output: Option<&Output<V>>,
    ) -> Step<BTreeSet<V>> {
        let legal_when = |legal| if legal { Step::Unchanged } else { Step::Illegal };
        let (value, adds) = match (input, output) {
            (Input::Contains(_) | Input::Members, None) => return Step::Unchanged,
            (Input::Contains(value), Some(Output::Is(is))) => {
                return legal_when(state.contains(value) == *is);
            }
            (Input::Members, Some(Output::Members(seen))) => return legal_when(seen == state),
            (Input::Add(value), None | Some(Output::Done | Output::Changed(_))) => (value, true),
            (Input::Remove(value), None | Some(Output::Done | Output::Changed(_))) => {
                (value, false)
            }
            _ => return Step::Illegal,
        };
        let changes = state.contains(value) != adds;
        match output {
            Some(Output::Changed(changed)) if *changed != changes => Step::Illegal,
            _ if !changes => Step::Unchanged,
            _ => {
                let mut after = state.clone();
                if adds {
                    after.insert(value.clone());
                } else {
                    after.remove(value);
                }
                Step::To(after)
            }
        }
    }

    fn informed(&self, history: &[Operation<Input<V>, Output<V>>]) -> Option<Self> {
        let by_value = history.iter().all(|operation| operation.input.value().is_some());
        by_value.then_some(Set { by_value, values: PhantomData })
    }

    fn partition<'a>(&self, input: &'a Input<V>) -> Cow<'a, str> {
        match input.value() {
            Some(value) if self.by_value => Cow::Owned(format!("{value:?}")),
            _ => Cow::Borrowed(""),
        }
    }

    /// Applies to histories in which no value is added again after a remove. See `lives`.
    fn decide(&self, partition: &Partition<'_, Input<V>, Output<V>>) -> Option<bool> {
        let mut has_members = false;
        for (input, _) in partition.answers() {
            partition.count(1)?;
            has_members |= matches!(input, Input::Members);
        }
        has_members.then(|| lives::decide(partition)).flatten()
    }

    fn independent(&self, one: &Input<V>, other: &Input<V>) -> bool {
        match (one.value(), other.value()) {
            (Some(one), Some(other)) => one != other,
            _ => false,
        }
    }

    fn state_bytes(&self, state: &BTreeSet<V>) -> usize {
        state.len() * (size_of::<V>() + size_of::<usize>())
    }

    fn read_only(&self, input: &Input<V>, output: Option<&Output<V>>) -> bool {
        matches!(input, Input::Contains(_) | Input::Members)
            || matches!(output, Some(Output::Changed(false)))
    }

    fn reads_and_writes(&self, _input: &Self::Input, output: &Self::Output) -> bool {
        matches!(output, Output::Changed(true))
    }

    fn written(&self, input: &Self::Input, found: &[(&Self::Input, &Self::Output)]) -> Written {
        let Input::Add(value) = input else { return Written::Unseen };
        Written::if_contained(found.iter().filter_map(|found| match found {
            (_, Output::Members(members)) => Some(members.contains(value)),
            (Input::Contains(asked), Output::Is(is))
            | (Input::Remove(asked), Output::Changed(is)) => (asked == value).then_some(*is),
            (Input::Add(added), Output::Changed(false)) => (added == value).then_some(true),
            _ => None,
        }))
    }

    fn describe_operation(&self, input: &Input<V>, output: Option<&Output<V>>) -> String {
        let call = match input {
            Input::Add(value) => format!("add {value:?}"),
            Input::Remove(value) => format!("remove {value:?}"),
            Input::Contains(value) => format!("contains {value:?}"),
            Input::Members => "read".into(),
        };
        match output {
            None => format!("{call}: no answer"),
            Some(Output::Done) => format!("{call}: ok"),
            Some(Output::Changed(true)) => format!("{call}: changed"),
            Some(Output::Changed(false)) => format!("{call}: unchanged"),
            Some(Output::Is(is)) => format!("{call}: {is}"),
            Some(Output::Members(seen)) => format!("{call}: {}", self.describe_state(seen)),
        }
    }

    fn describe_state(&self, state: &BTreeSet<V>) -> String {
        format!("{{{}}}", members(state.iter()))
    }

    /// Compares the last read of all members with the other operations.
    fn describe_difference(
        &self,
        found: &[(&Input<V>, Option<&Output<V>>)],
        all: &[&Input<V>],
    ) -> Option<String> {
        let mut reads = found.iter().rev().filter_map(|(_, output)| match output {
            Some(Output::Members(seen)) => Some(seen),
            _ => None,
        });
        let last = reads.next()?;
        let named = || found.iter().filter_map(|(input, _)| input.value());
        let added = all.iter().filter(|input| matches!(input, Input::Add(_)));
        let added: BTreeSet<&V> = added.filter_map(|input| input.value()).collect();
        let kinds: [(BTreeSet<&V>, _, _); 3] = [
            (
                named().chain(reads.flatten()).filter(|value| !last.contains(value)).collect(),
                "lacks",
                "",
            ),
            (named().filter(|value| last.contains(value)).collect(), "has", ""),
            (
                last.iter().filter(|value| !added.contains(value)).collect(),
                "has",
                ", which nobody added",
            ),
        ];
        let kinds = kinds.iter().filter(|(values, ..)| !values.is_empty());
        let texts: Vec<String> = kinds
            .map(|(values, verb, rest)| format!("{verb} {}{rest}", members(values.iter())))
            .collect();
        (!texts.is_empty()).then(|| format!("the last read {}", texts.join("; it ")))
    }
}
