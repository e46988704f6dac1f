//! Tracks how far each node has read its channels of one type. This lets an [inspection
//! callback](crate::sim::look_between_steps) report on a channel, such as Raft's apply channel,
//! although the test holds neither end.
//!
//! The values of a channel need not be `'static`, so their type has no `TypeId` and is recognised
//! by its name. For the same reason we cannot downcast a value to read it, and can only count the
//! values. To report something more useful, such as a log index, the receiver can supply a function
//! that [numbers each value](super::Receiver::number_by).

use std::any::type_name;
use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::Node;
use crate::sim::{self, NodeId};

/// How far a node has read its watched channel.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Received {
    /// The number of values received. Used if the values are not numbered, or none has arrived yet.
    Count(u64),
    /// The number of the last value that was received.
    Number(u64),
}

/// The name of the type that a run watches, and a tally for each node that has created a channel of
/// that type.
#[derive(Default)]
struct Registry {
    watched_type: &'static str,
    tallies: BTreeMap<NodeId, Tally>,
}

/// The totals of all watched channels that one node has created.
#[derive(Default)]
struct Tally {
    channels: u64,
    values_received: u64,
    /// The number of the last numbered value that was received.
    last_number: Option<u64>,
}

/// Watches every channel for `T` that is created from now on, instead of any type that was watched
/// before. Has no effect unless [inspection callbacks are enabled](sim::takes_looks), and never
/// changes the run.
pub fn watch_channels<T>() {
    if let Some(registry) = registry() {
        registry.lock().watched_type = type_name::<T>();
    }
}

/// How far the [watched](watch_channels) channel that the current node created has been read.
/// Returns `None` if the node has created none, or several whose values are not numbered.
pub fn received() -> Option<Received> {
    let registry = registry()?;
    let registry = registry.lock();
    let tally = registry.tallies.get(&Node::current().sim_id())?;
    match tally.last_number {
        Some(number) => Some(Received::Number(number)),
        None if tally.channels == 1 => Some(Received::Count(tally.values_received)),
        None => None,
    }
}

/// The registry of this run, or `None` if inspection callbacks are not enabled.
fn registry() -> Option<Arc<Mutex<Registry>>> {
    if sim::takes_looks() { sim::local() } else { None }
}

/// The part of a watched channel that records its values.
pub(super) struct Watch<T> {
    /// The node that created the channel.
    node: NodeId,
    /// The receiver's function for numbering values, if it has supplied one.
    pub(super) number_of: Option<fn(&T) -> u64>,
}

impl<T> Watch<T> {
    /// Creates the watch for a new channel, or returns `None` if `T` is not being watched.
    pub(super) fn if_watched() -> Option<Watch<T>> {
        let node = register_channel(type_name::<T>())?;
        Some(Watch { node, number_of: None })
    }

    /// Records that `value` has been received.
    #[cold]
    pub(super) fn record(&self, value: &T) {
        count_value(self.node, self.number_of.map(|number_of| number_of(value)));
    }
}

/// Counts a new channel if its type is the watched one, and returns the node whose tally it joins.
fn register_channel(value_type: &str) -> Option<NodeId> {
    let registry = registry()?;
    let mut registry = registry.lock();
    if registry.watched_type != value_type {
        return None;
    }

    let node = Node::current().sim_id();
    registry.tallies.entry(node).or_default().channels += 1;
    Some(node)
}

/// The non-generic part of [`Watch::record`], which is compiled only once.
fn count_value(node: NodeId, number: Option<u64>) {
    let Some(registry) = registry() else { return };
    let mut registry = registry.lock();
    let tally = registry.tallies.entry(node).or_default();
    tally.values_received += 1;
    tally.last_number = number.or(tally.last_number);
}
