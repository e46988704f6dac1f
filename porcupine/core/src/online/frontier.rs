//! The configurations of the online check, and the queue in which it explores them.
//!
//! The check does not remember orders of operations, but only their results, which are called
//! *configurations*. Many orders have the same result, and [`Frontier`] lets each result be
//! explored only once. An open operation is *answered* if its response is known, and *pending* if
//! it never returns, so that it may take effect at any time or not at all.

use std::collections::{BTreeSet, VecDeque};
use std::hash::Hash;

use super::buffer::Position;
use crate::hash::Map;

/// How many similar configurations are examined to see whether one covers a new configuration. The
/// limit keeps the search from taking quadratic time, and at worst a redundant one is kept.
const MAX_COMPARISONS: usize = 64;

/// The result of one order of the past operations.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Configuration<S> {
    pub(super) state: S,
    /// The answered open operations that this order includes.
    pub(super) answered_done: Positions,
    /// The pending calls that this order includes.
    pub(super) pending_done: Positions,
}

/// A set of calls.
type Positions = BTreeSet<Position>;

impl<S> Configuration<S> {
    /// The configuration before the first call.
    pub(super) fn initial(state: S) -> Self {
        Configuration { state, answered_done: Positions::new(), pending_done: Positions::new() }
    }

    pub(super) fn with_state(&self, state: S) -> Self {
        Configuration {
            state,
            answered_done: self.answered_done.clone(),
            pending_done: self.pending_done.clone(),
        }
    }
}

/// The queue of a breadth-first search, which drops repeated and covered configurations.
///
/// One configuration *covers* another if they differ only in that the other has used further
/// pending calls. Since those need never happen, the first can do everything that the other can.
/// For example, "a pending write took effect and was overwritten" is covered by "it has not taken
/// effect yet". If both were kept, each timeout would double the number of configurations.
pub(super) struct Frontier<S> {
    queue: VecDeque<Configuration<S>>,
    /// Every configuration that has been in `queue`, grouped by its `state` and `answered_done`.
    /// A group holds the `pending_done` sets with their sizes, so that the smallest come first.
    seen: Map<(S, Positions), BTreeSet<(usize, Positions)>>,
    /// The number of configurations in `seen`.
    seen_count: usize,
}

impl<S: Clone + Eq + Hash> Frontier<S> {
    pub(super) fn new(mut configurations: Vec<Configuration<S>>) -> Self {
        // A configuration must be added before those that it covers.
        configurations.sort_by_key(|configuration| configuration.pending_done.len());

        let mut frontier = Frontier { queue: VecDeque::new(), seen: Map::default(), seen_count: 0 };
        for configuration in configurations {
            frontier.add(configuration);
        }
        frontier
    }

    /// Returns the configurations without the repeated and the covered ones.
    pub(super) fn remove_redundant(configurations: Vec<Configuration<S>>) -> Vec<Configuration<S>> {
        Frontier::new(configurations).queue.into()
    }

    pub(super) fn seen_count(&self) -> usize {
        self.seen_count
    }

    pub(super) fn pop(&mut self) -> Option<Configuration<S>> {
        self.queue.pop_front()
    }

    /// Queues a configuration, unless an earlier one equals or covers it.
    pub(super) fn add(&mut self, new: Configuration<S>) {
        let similar = self.seen.entry((new.state.clone(), new.answered_done.clone())).or_default();
        let is_covered =
            similar.iter().take(MAX_COMPARISONS).any(|(_, done)| done.is_subset(&new.pending_done));
        if !is_covered && similar.insert((new.pending_done.len(), new.pending_done.clone())) {
            self.seen_count += 1;
            self.queue.push_back(new);
        }
    }
}
