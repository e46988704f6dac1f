//! One value that can be read, written, and replaced if it equals an expected value.

use std::fmt::Debug;
use std::hash::Hash;
use std::sync::Arc;

use super::clusters::{Clusters, NOBODY, Span};
use crate::decide::Partition;
use crate::hash::Map;
use crate::model::{Model, Outlook, Step, Written};

/// The model. A register is empty before the first write, unless [`Register::starting_at`] gives it
/// a value.
#[derive(Clone, Copy, Debug)]
pub struct Register<V = i64> {
    initial: Option<V>,
}

/// A register of strings.
pub type StringRegister = Register<Arc<str>>;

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
        self.outlook(state, input, output).step(|| match input {
            Input::Write(new) | Input::Cas(_, new) => Some(Some(new.clone())),
            Input::Read => None,
        })
    }

    fn read_only(&self, input: &Input<V>, output: Option<&Output<V>>) -> bool {
        matches!((input, output), (Input::Read, _) | (_, Some(Output::Differs)))
    }

    fn outlook(&self, state: &Option<V>, input: &Input<V>, output: Option<&Output<V>>) -> Outlook {
        let holds = |value| state.as_ref() == Some(value);
        match (input, output) {
            (Input::Read, None) => Outlook::Spent,
            (Input::Read, Some(Output::Value(seen))) if seen == state => Outlook::Spent,
            (Input::Read, Some(Output::Value(_))) => Outlook::NotYet,
            (Input::Write(new), None | Some(Output::Done)) if holds(new) => Outlook::Idle,
            (Input::Write(_), None | Some(Output::Done)) => Outlook::Moves,
            (Input::Cas(old, _), Some(Output::Differs)) if holds(old) => Outlook::NotYet,
            (Input::Cas(..), Some(Output::Differs)) => Outlook::Spent,
            (Input::Cas(old, new), None) if old == new => Outlook::Spent,
            (Input::Cas(old, new), Some(Output::Done)) if holds(old) && old == new => {
                Outlook::Spent
            }
            (Input::Cas(old, _), None | Some(Output::Done)) if holds(old) => Outlook::Moves,
            (Input::Cas(..), None) => Outlook::Idle,
            (Input::Cas(..), Some(Output::Done)) => Outlook::NotYet,
            _ => Outlook::Never,
        }
    }

    /// Applies to histories in which all written values are distinct. See `clusters`.
    fn decide(&self, partition: &Partition<'_, Input<V>, Output<V>>) -> Option<bool> {
        // The cluster of each value.
        let mut number: Map<&V, usize> = Map::default();
        number.extend(self.initial.as_ref().map(|initial| (initial, 0)));
        let mut count = 1;
        for (input, output) in partition.answers() {
            partition.count(1)?;
            let value = match (input, output) {
                (Input::Write(value), None | Some(Output::Done)) => value,
                (Input::Cas(old, new), None | Some(Output::Done)) if old != new => new,
                (Input::Read, _) | (Input::Cas(..), Some(Output::Differs)) => continue,
                _ => return None,
            };
            if number.insert(value, count).is_some() {
                return None;
            }
            count += 1;
        }
        let mut clusters = Clusters::new(count);
        for interval in &partition.intervals()? {
            partition.count(1)?;
            let span = Span::of(interval);
            match (interval.input, interval.output) {
                (Input::Read, None) => {}
                (Input::Read, Some(Output::Value(None))) if self.initial.is_none() => {
                    clusters.read(0, span);
                }
                (Input::Read, Some(Output::Value(Some(value)))) => match number.get(value) {
                    Some(cluster) => clusters.read(*cluster, span),
                    None => return Some(false),
                },
                (Input::Read, Some(_)) => return Some(false),
                (Input::Cas(old, _), _) if interval.answer == Some(&Output::Differs) => {
                    if let Some(cluster) = number.get(old)
                        && interval.output.is_some()
                    {
                        clusters.differs(*cluster, span);
                    }
                }
                (Input::Write(value), _) => clusters.write(*number.get(value)?, None, span),
                (Input::Cas(old, value), _) => {
                    let from = number.get(old).copied().unwrap_or(NOBODY);
                    clusters.write(*number.get(value)?, Some(from), span);
                }
            }
        }
        clusters.decide(partition)
    }

    fn written(&self, input: &Self::Input, found: &[(&Self::Input, &Self::Output)]) -> Written {
        let (Input::Write(value) | Input::Cas(_, value)) = input else { return Written::Unseen };
        Written::if_returned(
            found
                .iter()
                .any(|(_, answer)| matches!(answer, Output::Value(Some(seen)) if seen == value)),
        )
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
