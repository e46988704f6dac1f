//! One value that can be read, written, and replaced if it equals an expected value.
//!
//! If all written values are distinct, each read identifies the write that it saw. A write and its
//! reads then form a *cluster*, and ordering the clusters decides the history without a search.

use std::fmt::Debug;
use std::hash::Hash;
use std::sync::Arc;

use super::clusters::{ClusterId, Clusters, INITIAL, NO_CLUSTER, Span};
use crate::decide::{NotAccepted, Partition, to_decision};
use crate::hash::Map;
use crate::model::{Model, Outlook, Step, Written};

/// The model of a register with values `V`.
///
/// A register is empty before the first write, unless [`Register::starting_at`] gives it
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
        self.outlook(state, input, output).step(|| match input {
            Input::Write(new) | Input::Cas(_, new) => Some(Some(new.clone())),
            Input::Read => None,
        })
    }

    fn read_only(&self, input: &Input<V>, output: Option<&Output<V>>) -> bool {
        matches!((input, output), (Input::Read, _) | (_, Some(Output::Differs)))
    }

    /// The rules of the register, from which `step` is derived. Any value may be written later, so
    /// only an answer of the wrong kind can never become legal.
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
        to_decision(self.decide_by_clusters(partition))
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

impl<V: Eq + Hash> Register<V> {
    /// Sorts the operations into clusters, and succeeds if these are linearizable.
    fn decide_by_clusters(
        &self,
        partition: &Partition<'_, Input<V>, Output<V>>,
    ) -> Result<(), NotAccepted> {
        let (cluster_of, cluster_count) = self.number_values(partition)?;
        let mut clusters = Clusters::new(cluster_count);
        for interval in &partition.intervals().ok_or(NotAccepted::Undecided)? {
            partition.charge(1)?;
            let span = Span::of(interval);
            match (interval.input, interval.output) {
                (Input::Read, None) => {}
                (Input::Read, Some(Output::Value(None))) if self.initial.is_none() => {
                    clusters.add_read(INITIAL, span);
                }
                (Input::Read, Some(Output::Value(Some(value)))) => {
                    clusters.add_read(*cluster_of.get(value).ok_or(NotAccepted::Illegal)?, span);
                }
                (Input::Read, Some(_)) => return Err(NotAccepted::Illegal),

                // A failure constrains the order once it has returned, unless nobody wrote `old`.
                (Input::Cas(old, _), _) if interval.answer == Some(&Output::Differs) => {
                    if let Some(expected) = cluster_of.get(old)
                        && interval.output.is_some()
                    {
                        clusters.add_failed_compare(*expected, span);
                    }
                }
                (Input::Cas(old, new), _) => {
                    let previous = cluster_of.get(old).copied().unwrap_or(NO_CLUSTER);
                    let cluster = *cluster_of.get(new).ok_or(NotAccepted::Undecided)?;
                    clusters.add_write(cluster, Some(previous), span);
                }
                (Input::Write(value), _) => {
                    let cluster = *cluster_of.get(value).ok_or(NotAccepted::Undecided)?;
                    clusters.add_write(cluster, None, span);
                }
            }
        }
        clusters.decide(partition)
    }

    /// Returns the cluster of each value, and the number of clusters. Gives up if a value is
    /// written twice.
    fn number_values<'a, 'h: 'a>(
        &'a self,
        partition: &Partition<'h, Input<V>, Output<V>>,
    ) -> Result<(Map<&'a V, ClusterId>, usize), NotAccepted> {
        let mut cluster_of = Map::default();
        if let Some(initial) = &self.initial {
            cluster_of.insert(initial, INITIAL);
        }

        let mut next_cluster = INITIAL + 1;
        for (input, output) in partition.answers() {
            partition.charge(1)?;
            let value = match (input, output) {
                (Input::Write(value), None | Some(Output::Done)) => value,
                (Input::Cas(old, new), None | Some(Output::Done)) if old != new => new,
                (Input::Read, _) | (Input::Cas(..), Some(Output::Differs)) => continue,
                _ => return Err(NotAccepted::Undecided),
            };
            if cluster_of.insert(value, next_cluster).is_some() {
                return Err(NotAccepted::Undecided);
            }
            next_cluster += 1;
        }
        Ok((cluster_of, next_cluster))
    }
}
