//! One value that can be read, written, and replaced if it equals an expected value.
//!
//! If all written values are distinct, each read identifies the write that it saw. A write and its
//! reads then form a *cluster*, and ordering the clusters decides the history without a search.

mod distinct;

use std::fmt::Debug;
use std::hash::Hash;

use crate::decide::{Partition, to_decision};
use crate::model::{Model, Outlook, Step, Written};

/// The model of a register with values `V`.
///
/// A register is empty before the first write, unless [`Register::starting_at`] gives it
/// a value.
#[derive(Clone, Copy, Debug)]
pub struct Register<V = i64> {
    initial: Option<V>,
}

impl<V> Default for Register<V> {
    fn default() -> Self {
        Register { initial: None }
    }
}

impl<V> Register<V> {
    /// The model of a register that holds nothing.
    pub fn new() -> Self {
        Register::default()
    }

    /// The model of a register that holds `initial` before the first write.
    pub fn starting_at(initial: V) -> Self {
        Register { initial: Some(initial) }
    }
}

/// A request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input<V = i64> {
    Read,
    Write(V),
    /// Compare-and-set: if the value equals the first one, replaces it by the second one.
    Cas(V, V),
}

/// An answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output<V = i64> {
    /// A read found this value, or an empty register.
    Value(Option<V>),
    /// A write took effect, or a compare-and-set found the expected value.
    Done,
    /// A compare-and-set found a different value and changed nothing.
    Differs,
}

impl<V: Clone + Eq + Hash + Debug + Send + Sync> Model for Register<V> {
    type State = Option<V>;
    type Input = Input<V>;
    type Output = Output<V>;

    fn init(&self) -> Option<V> {
        self.initial.clone()
    }

    fn step(
        &self,
        state: &Option<V>,
        input: &Input<V>,
        output: Option<&Output<V>>,
    ) -> Step<Option<V>> {
        self.outlook(state, input, output).into_step(|| match input {
            Input::Write(new) | Input::Cas(_, new) => Some(new.clone()),
            Input::Read => state.clone(),
        })
    }

    fn read_only(&self, input: &Input<V>, output: Option<&Output<V>>) -> bool {
        matches!((input, output), (Input::Read, _) | (_, Some(Output::Differs)))
    }

    /// The rules of the register, from which `step` is derived. Any value may be written later, so
    /// only an answer of the wrong kind can `Never` become legal. Any other is `NotYet` legal.
    ///
    /// A legal operation `Moves` if it changes the value. If it does not, it is `Idle` if it could
    /// change another value, and `Spent` if it could not.
    fn outlook(&self, state: &Option<V>, input: &Input<V>, output: Option<&Output<V>>) -> Outlook {
        let holds = |value| state.as_ref() == Some(value);
        match (input, output) {
            (Input::Read, None) => Outlook::Spent,
            (Input::Read, Some(Output::Value(seen))) if seen == state => Outlook::Spent,
            (Input::Read, Some(Output::Value(_))) => Outlook::NotYet,

            (Input::Write(new), None | Some(Output::Done)) if holds(new) => Outlook::Idle,
            (Input::Write(_), None | Some(Output::Done)) => Outlook::Moves,

            (Input::Cas(old, new), _) => cas_outlook(state.as_ref(), old, new, output),
            _ => Outlook::Never,
        }
    }

    /// Applies to histories in which all written values are distinct.
    fn decide(&self, partition: &Partition<'_, Input<V>, Output<V>>) -> Option<bool> {
        to_decision(distinct::decide(partition, self.initial.as_ref()))
    }

    /// An explanation lists this operation if a contradicting answer returns a value that it wrote.
    fn written(&self, input: &Self::Input, found: &[(&Self::Input, &Self::Output)]) -> Written {
        let (Input::Write(value) | Input::Cas(_, value)) = input else { return Written::Unseen };
        let shows_value =
            |answer: &Output<V>| matches!(answer, Output::Value(Some(seen)) if seen == value);
        Written::if_returned(found.iter().any(|(_, answer)| shows_value(answer)))
    }

    fn describe_operation(&self, input: &Input<V>, output: Option<&Output<V>>) -> String {
        let call = match input {
            Input::Read => "read".into(),
            Input::Write(value) => format!("write {value:?}"),
            Input::Cas(old, new) => format!("cas {old:?} to {new:?}"),
        };
        match output {
            None => format!("{call}: no answer"),
            Some(Output::Value(Some(value))) => format!("{call}: {value:?}"),
            Some(Output::Value(None)) => format!("{call}: nothing"),
            Some(Output::Done) => format!("{call}: ok"),
            Some(Output::Differs) => format!("{call}: differs"),
        }
    }

    fn describe_state(&self, state: &Option<V>) -> String {
        state.as_ref().map_or("nothing".into(), |value| format!("{value:?}"))
    }
}

/// The outlook of a compare-and-set from `old` to `new`, while the register holds `current`.
#[inline]
fn cas_outlook<V: Eq>(
    current: Option<&V>,
    old: &V,
    new: &V,
    output: Option<&Output<V>>,
) -> Outlook {
    let succeeds = current == Some(old);
    match output {
        Some(Output::Value(_)) => Outlook::Never,
        Some(Output::Done) if !succeeds => Outlook::NotYet,
        Some(Output::Differs) if succeeds => Outlook::NotYet,

        // The remaining cases are legal, and differ in their effect.
        Some(Output::Differs) => Outlook::Spent,
        _ if old == new => Outlook::Spent,
        _ if succeeds => Outlook::Moves,
        // A call without an answer fails here, but may succeed later.
        _ => Outlook::Idle,
    }
}
