//! A set whose operations report whether they changed it.
//!
//! Operations on different values are independent, so each value can be checked alone, unless
//! somebody reads the whole set. For that case, the model has a decision procedure.

mod instants;
mod life;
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
        let is_member = input.value().is_some_and(|value| state.contains(value));
        if output.is_some_and(|output| !is_correct_answer(state, is_member, input, output)) {
            return Step::Illegal;
        }

        match input {
            Input::Add(value) if !is_member => {
                let mut next_state = state.clone();
                next_state.insert(value.clone());
                Step::To(next_state)
            }
            Input::Remove(value) if is_member => {
                let mut next_state = state.clone();
                next_state.remove(value);
                Step::To(next_state)
            }
            _ => Step::Unchanged,
        }
    }

    /// Switches to one partition for each value if nobody reads the whole set.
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

    /// Allows one word for each element as the overhead of the B-tree.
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
        let observations =
            found.iter().filter_map(|(input, output)| observed_membership(value, input, output));
        Written::if_contained(observations)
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
        Difference::find(found, all)?.describe()
    }
}

/// Whether a set with these `members` may answer `input` with `output`. `is_member` says whether it
/// has the input's value, which the caller looks up only once.
fn is_correct_answer<V: Ord>(
    members: &BTreeSet<V>,
    is_member: bool,
    input: &Input<V>,
    output: &Output<V>,
) -> bool {
    match (input, output) {
        (Input::Add(_) | Input::Remove(_), Output::Done) => true,
        (Input::Add(_), Output::Changed(changed)) => *changed != is_member,
        (Input::Remove(_), Output::Changed(changed)) => *changed == is_member,
        (Input::Contains(_), Output::Is(found)) => *found == is_member,
        (Input::Members, Output::Members(seen)) => seen == members,
        _ => false,
    }
}

/// Whether an operation found `value` in the set, or `None` if it does not count as a read of it.
fn observed_membership<V: Ord>(value: &V, input: &Input<V>, output: &Output<V>) -> Option<bool> {
    match (input, output) {
        (_, Output::Members(members)) => Some(members.contains(value)),
        _ if input.value() != Some(value) => None,
        (Input::Contains(_), Output::Is(is_member)) => Some(*is_member),
        (Input::Remove(_), Output::Changed(was_member)) => Some(*was_member),
        (Input::Add(_), Output::Changed(false)) => Some(true),
        _ => None,
    }
}

/// How the last read of all members in a contradiction relates to the other operations in it.
struct Difference<'a, V> {
    /// The values that the read lacks, although another operation names them or has read them.
    missing: BTreeSet<&'a V>,
    /// The values that the read has, and that another operation names.
    present: BTreeSet<&'a V>,
    /// The values that the read has, although nobody added them.
    invented: Vec<&'a V>,
}

impl<'a, V: Ord + Debug> Difference<'a, V> {
    /// Returns `None` if none of the contradicting operations reads all members.
    fn find(
        contradiction: &[(&'a Input<V>, Option<&'a Output<V>>)],
        all_inputs: &[&'a Input<V>],
    ) -> Option<Self> {
        let mut reads = contradiction.iter().rev().filter_map(|(_, output)| match output {
            Some(Output::Members(seen)) => Some(seen),
            _ => None,
        });
        let last_read = reads.next()?;

        let named = contradiction.iter().filter_map(|(input, _)| input.value());
        let (present, mut missing): (BTreeSet<&V>, BTreeSet<&V>) =
            named.partition(|value| last_read.contains(value));
        missing.extend(reads.flatten().filter(|value| !last_read.contains(value)));

        let adds = all_inputs.iter().filter(|input| matches!(input, Input::Add(_)));
        let added: BTreeSet<&V> = adds.filter_map(|input| input.value()).collect();
        let invented: Vec<&V> = last_read.iter().filter(|value| !added.contains(value)).collect();
        Some(Difference { missing, present, invented })
    }

    /// Returns a text such as "the last read lacks 1, 2; it has 3", if there is anything to say.
    fn describe(&self) -> Option<String> {
        let Difference { missing, present, invented } = self;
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
