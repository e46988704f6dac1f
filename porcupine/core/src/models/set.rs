//! A set whose operations report whether they changed it.
//!
//! Operations on different values are independent, so each value can be checked alone, unless
//! somebody reads the whole set. For that case, the model has a decision procedure.

mod instants;
mod lives;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::hash::Hash;
use std::marker::PhantomData;

use crate::decide::{Partition, to_decision};
use crate::history::Operation;
use crate::model::{Model, Step, Written};
use crate::text::list_members;

/// The model of a set of values `V`.
///
/// The set is empty at first.
///
/// A history in which nobody reads the whole set is partitioned by value.
#[derive(Clone, Copy, Debug, Default)]
pub struct Set<V = i64> {
    /// Whether each value is a partition of its own.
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
    /// The answer to [`Input::Contains`].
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
        let value = match (input, output) {
            (Input::Contains(_) | Input::Members, None) => return Step::Unchanged,
            (Input::Contains(value), Some(Output::Is(is_member))) => {
                return legal_when(state.contains(value) == *is_member);
            }
            (Input::Members, Some(Output::Members(seen))) => return legal_when(seen == state),
            (
                Input::Add(value) | Input::Remove(value),
                None | Some(Output::Done | Output::Changed(_)),
            ) => value,
            _ => return Step::Illegal,
        };

        let is_add = matches!(input, Input::Add(_));
        let changes_set = state.contains(value) != is_add;
        if matches!(output, Some(Output::Changed(reported)) if *reported != changes_set) {
            return Step::Illegal;
        }
        if !changes_set {
            return Step::Unchanged;
        }

        let mut next_state = state.clone();
        if is_add {
            next_state.insert(value.clone());
        } else {
            next_state.remove(value);
        }
        Step::To(next_state)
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
        let mut reads_whole_set = false;
        for (input, _) in partition.answers() {
            partition.count(1)?;
            reads_whole_set |= matches!(input, Input::Members);
        }
        if reads_whole_set { to_decision(lives::decide(partition)) } else { None }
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
            (Input::Contains(asked), Output::Is(is_member))
            | (Input::Remove(asked), Output::Changed(is_member)) => {
                (asked == value).then_some(*is_member)
            }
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
            Some(Output::Is(is_member)) => format!("{call}: {is_member}"),
            Some(Output::Members(seen)) => format!("{call}: {}", self.describe_state(seen)),
        }
    }

    fn describe_state(&self, state: &BTreeSet<V>) -> String {
        format!("{{{}}}", list_members(state.iter()))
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
        let last_read = reads.next()?;

        // The values of interest are those that the other operations name, or have read.
        let named = found.iter().filter_map(|(input, _)| input.value());
        let (present, mut missing): (BTreeSet<&V>, BTreeSet<&V>) =
            named.partition(|value| last_read.contains(value));
        missing.extend(reads.flatten().filter(|value| !last_read.contains(value)));

        let adds = all.iter().filter(|input| matches!(input, Input::Add(_)));
        let added: BTreeSet<&V> = adds.filter_map(|input| input.value()).collect();
        let invented: Vec<&V> = last_read.iter().filter(|value| !added.contains(value)).collect();

        let mut clauses = Vec::new();
        if !missing.is_empty() {
            clauses.push(format!("lacks {}", list_members(missing.iter())));
        }
        if !present.is_empty() {
            clauses.push(format!("has {}", list_members(present.iter())));
        }
        if !invented.is_empty() {
            clauses.push(format!("has {}, which nobody added", list_members(invented.iter())));
        }
        (!clauses.is_empty()).then(|| format!("the last read {}", clauses.join("; it ")))
    }
}
