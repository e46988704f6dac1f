//! Decides linearizability for a register without a search, if all written values are distinct.
//!
//! Each read then identifies the write that it saw. A write and its reads form a *cluster*, which
//! no other write may interrupt. This module sorts the operations into clusters, and [`Clusters`]
//! checks whether those can be ordered.

use std::hash::Hash;

use super::{Input, Output};
use crate::decide::{Interval, NotAccepted, Partition};
use crate::hash::Map;
use crate::models::clusters::{ClusterId, Clusters, INITIAL, Span};

/// Succeeds if the partition is linearizable for a register that holds `initial` at first.
pub(super) fn decide<V: Eq + Hash>(
    partition: &Partition<'_, Input<V>, Output<V>>,
    initial: Option<&V>,
) -> Result<(), NotAccepted> {
    let values = Values::collect(partition, initial)?;
    let mut clusters = Clusters::new(values.cluster_count);
    for interval in &partition.intervals().ok_or(NotAccepted::Undecided)? {
        partition.charge(1)?;
        add_operation(&mut clusters, &values, interval)?;
    }
    clusters.decide(partition)
}

/// Adds an operation to the cluster of the value that it reads or writes.
fn add_operation<V: Eq + Hash>(
    clusters: &mut Clusters,
    values: &Values<'_, V>,
    interval: &Interval<'_, Input<V>, Output<V>>,
) -> Result<(), NotAccepted> {
    let span = Span::of(interval);
    match interval.input {
        Input::Read => {
            if let Some(output) = interval.output {
                let cluster = values.cluster_shown_by(output).ok_or(NotAccepted::Illegal)?;
                clusters.add_read(cluster, span);
            }
        }
        Input::Write(value) => {
            let cluster = values.cluster_of(value).ok_or(NotAccepted::Undecided)?;
            clusters.add_write(cluster, span);
        }
        // A failure constrains the order once it has returned, unless nobody wrote `old`.
        Input::Cas(old, _) if interval.answer == Some(&Output::Differs) => {
            let has_returned = interval.output.is_some();
            if has_returned && let Some(expected) = values.cluster_of(old) {
                clusters.add_failed_compare(expected, span);
            }
        }
        Input::Cas(old, new) => {
            let cluster = values.cluster_of(new).ok_or(NotAccepted::Undecided)?;
            clusters.add_replacement(cluster, values.cluster_of(old), span);
        }
    }
    Ok(())
}

/// The values that the register may hold, each with the number of its cluster.
struct Values<'a, V> {
    clusters: Map<&'a V, ClusterId>,
    /// This includes the cluster [`INITIAL`], even if the register starts empty.
    cluster_count: usize,
    starts_empty: bool,
}

impl<'a, V: Eq + Hash> Values<'a, V> {
    /// Numbers the values. Gives up if one is written twice, or if a write has the wrong kind of
    /// answer.
    fn collect<'h: 'a>(
        partition: &Partition<'h, Input<V>, Output<V>>,
        initial: Option<&'a V>,
    ) -> Result<Self, NotAccepted> {
        let mut clusters = Map::default();
        if let Some(initial) = initial {
            clusters.insert(initial, INITIAL);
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
            let is_repeated = clusters.insert(value, next_cluster).is_some();
            if is_repeated {
                return Err(NotAccepted::Undecided);
            }
            next_cluster += 1;
        }
        Ok(Values { clusters, cluster_count: next_cluster, starts_empty: initial.is_none() })
    }

    fn cluster_of(&self, value: &V) -> Option<ClusterId> {
        self.clusters.get(value).copied()
    }

    /// The cluster of a read with this output, or `None` if the register cannot have given it.
    fn cluster_shown_by(&self, output: &Output<V>) -> Option<ClusterId> {
        match output {
            Output::Value(Some(value)) => self.cluster_of(value),
            Output::Value(None) if self.starts_empty => Some(INITIAL),
            _ => None,
        }
    }
}
