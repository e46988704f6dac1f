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

use parking_lot::Mutex;

use crate::{Node, sim};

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
struct Watched(Mutex<(&'static str, BTreeMap<u64, Tally>)>);

#[derive(Default)]
struct Tally {
    channels: u64,
    values: u64,
    last_number: Option<u64>,
}

/// Watches every channel for `T` that is created from now on, instead of any type that was watched
/// before. Has no effect unless [inspection callbacks are enabled](sim::takes_looks), and never
/// changes the run.
pub fn watch_channels<T>() {
    with(|name, _| *name = type_name::<T>());
}

/// How far the [watched](watch_channels) channel that the current node created has been read.
/// Returns `None` if the node has created none, or several whose values are not numbered.
pub fn received() -> Option<Received> {
    let node = Node::current().id();
    with(|_, tallies| {
        let tally = tallies.get(&node)?;
        let count = (tally.channels == 1).then_some(Received::Count(tally.values));
        tally.last_number.map(Received::Number).or(count)
    })?
}

fn with<R>(body: impl FnOnce(&mut &'static str, &mut BTreeMap<u64, Tally>) -> R) -> Option<R> {
    let watched = sim::takes_looks().then(sim::local::<Watched>)??;
    let (name, tallies) = &mut *watched.0.lock();
    Some(body(name, tallies))
}

/// The part of a watched channel that records its values.
pub(super) struct Watch<T> {
    node: u64,
    pub(super) number: Option<fn(&T) -> u64>,
}

impl<T> Watch<T> {
    /// Creates the watch for a new channel, or returns `None` if `T` is not being watched.
    pub(super) fn new() -> Option<Watch<T>> {
        add_channel(type_name::<T>()).map(|node| Watch { node, number: None })
    }

    #[cold]
    pub(super) fn record(&self, value: &T) {
        add_value(self.node, self.number.map(|number| number(value)));
    }
}

/// Counts a new channel if its type is the watched one, and returns the id of the current node.
fn add_channel(of_type: &str) -> Option<u64> {
    with(|name, tallies| {
        let node = (*name == of_type).then(|| Node::current().id())?;
        tallies.entry(node).or_default().channels += 1;
        Some(node)
    })?
}

fn add_value(node: u64, number: Option<u64>) {
    with(|_, tallies| {
        let tally = tallies.entry(node).or_default();
        tally.values += 1;
        tally.last_number = number.or(tally.last_number);
    });
}
