//! One key of a key/value store with deletes and compare-and-set.
//! [`Keyed`](crate::models::Keyed) makes a whole store of it.

use std::fmt::Debug;
use std::hash::Hash;
use std::marker::PhantomData;

use porcupine_core::modelling::Partition;
use porcupine_core::models::register::{self, Register};
use porcupine_core::{Model, Step, Written};

/// The model of one key with values `V`. The key initially has no value.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyValue<V = i64>(PhantomData<fn() -> V>);

impl<V> KeyValue<V> {
    /// The model of a key without a value.
    pub fn new() -> Self {
        KeyValue(PhantomData)
    }
}

/// A request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Input<V = i64> {
    Get,
    Put(V),
    Delete,
    /// If the key has the first value, it gets the second one. `None` stands for no value.
    Cas(Option<V>, Option<V>),
}

/// An answer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Output<V = i64> {
    /// A get found this value, or none.
    Value(Option<V>),
    /// A put, a delete or a compare-and-set took effect.
    Done,
    /// A delete took effect, and found a value (`true`) or none.
    Found(bool),
    /// A compare-and-set found a different value and changed nothing.
    Differs,
}

impl<V: Clone + Eq + Hash + Debug + Send + Sync> Model for KeyValue<V> {
    type State = Option<V>;
    type Input = Input<V>;
    type Output = Output<V>;

    fn init(&self) -> Option<V> {
        None
    }

    /// An `output` of `None` belongs to a call that never returned, so any answer is possible.
    fn step(
        &self,
        state: &Option<V>,
        input: &Input<V>,
        output: Option<&Output<V>>,
    ) -> Step<Option<V>> {
        let new_value = match (input, output) {
            (Input::Get, None) => state.as_ref(),
            (Input::Get, Some(Output::Value(seen))) if seen == state => state.as_ref(),
            (Input::Put(value), None | Some(Output::Done)) => Some(value),
            (Input::Delete, None | Some(Output::Done)) => None,
            (Input::Delete, Some(Output::Found(found))) if *found == state.is_some() => None,
            (Input::Cas(old, new), None | Some(Output::Done)) if old == state => new.as_ref(),
            (Input::Cas(old, _), None | Some(Output::Differs)) if old != state => state.as_ref(),
            _ => return Step::Illegal,
        };
        if new_value == state.as_ref() { Step::Unchanged } else { Step::To(new_value.cloned()) }
    }

    fn read_only(&self, input: &Input<V>, output: Option<&Output<V>>) -> bool {
        matches!(
            (input, output),
            (Input::Get, _) | (_, Some(Output::Differs | Output::Found(false)))
        )
    }

    /// A key that is never deleted behaves like a register, so the register's decision procedure
    /// can be used. The register's values are `Option<&V>`, because a compare-and-set may expect or
    /// write the absence of a value.
    fn decide(&self, partition: &Partition<'_, Input<V>, Output<V>>) -> Option<bool> {
        let mut operations = Vec::new();
        for (input, output) in partition.answers() {
            partition.count(1)?;
            operations.push(to_register_operation(input, output)?);
        }

        partition.translated(&operations, |register| Register::starting_at(None).decide(register))
    }

    /// A delete that found a value has both observed the key and changed it.
    fn reads_and_writes(&self, _input: &Self::Input, output: &Self::Output) -> bool {
        matches!(output, Output::Found(true))
    }

    /// Whether a get in `found` returned the value that `input` writes. An explanation of a
    /// violation lists such writes.
    fn written(&self, input: &Self::Input, found: &[(&Self::Input, &Self::Output)]) -> Written {
        let (Input::Put(value) | Input::Cas(_, Some(value))) = input else {
            return Written::Unseen;
        };
        Written::if_returned(
            found
                .iter()
                .any(|(_, answer)| matches!(answer, Output::Value(Some(seen)) if seen == value)),
        )
    }

    fn describe_operation(&self, input: &Input<V>, output: Option<&Output<V>>) -> String {
        let call = match input {
            Input::Get => "get".into(),
            Input::Put(value) => format!("put {value:?}"),
            Input::Delete => "delete".into(),
            Input::Cas(old, new) => {
                format!("cas {} to {}", self.describe_state(old), self.describe_state(new))
            }
        };
        match output {
            None => format!("{call}: no answer"),
            Some(Output::Value(seen)) => format!("{call}: {}", self.describe_state(seen)),
            Some(Output::Done) => format!("{call}: ok"),
            Some(Output::Found(true)) => format!("{call}: found a value"),
            Some(Output::Found(false)) => format!("{call}: found nothing"),
            Some(Output::Differs) => format!("{call}: differs"),
        }
    }

    fn describe_state(&self, state: &Option<V>) -> String {
        state.as_ref().map_or("nothing".into(), |value| format!("{value:?}"))
    }
}

/// A request to a register, and its answer if it has one.
type RegisterOperation<V> = (register::Input<V>, Option<register::Output<V>>);

/// Translates an operation on the key. Returns `None` for a delete, which a register does not have.
fn to_register_operation<'a, V>(
    input: &'a Input<V>,
    output: Option<&'a Output<V>>,
) -> Option<RegisterOperation<Option<&'a V>>> {
    let input = match input {
        Input::Get => register::Input::Read,
        Input::Put(value) => register::Input::Write(Some(value)),
        Input::Cas(old, new) => register::Input::Cas(old.as_ref(), new.as_ref()),
        Input::Delete => return None,
    };
    let output = match output {
        None => None,
        Some(Output::Value(seen)) => Some(register::Output::Value(Some(seen.as_ref()))),
        Some(Output::Done) => Some(register::Output::Done),
        Some(Output::Differs) => Some(register::Output::Differs),
        Some(Output::Found(_)) => return None,
    };
    Some((input, output))
}
