//! Sets of configurations, from which redundant ones are removed.
//!
//! A configuration is the result of one order of the past operations. It consists of a state and,
//! for each open operation, one of these cases:
//!
//! ```text
//!              needs  live
//!   must come    1     1     not linearized; must come before its return
//!   may come     0     1     never returns, or was legal once without an effect: may count as done
//!   done         0     0     linearized, or known to be irrelevant
//!   must see     1     0     read-only and not legal yet; done as soon as it is legal
//! ```
//!
//! Suppose that two configurations have the same state. One *covers* the other if it has no
//! additional needs and at least the same choices: it can do everything that the covered one can
//! do. Only uncovered configurations are kept.

use crate::hash::Set;
use crate::search::bits::Bits;
use crate::search::space::StateId;
use crate::timeline::NONE;

/// A state of the model, and what remains to be done for up to `64 * N` open operations.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Configuration<const N: usize> {
    /// Open operations that must still be linearized.
    pub(crate) needs: Bits<N>,
    /// Open operations that can still change the state.
    pub(crate) live: Bits<N>,
    /// The number of the state; [`NONE`] once the configuration has been dropped.
    pub(crate) state: StateId,
    /// The last step on the path to this configuration; [`NONE`] if there is none or none is
    /// recorded.
    pub(crate) trace: u32,
    /// The index of the next older configuration in the same [`Chain`], or [`NONE`].
    next_in_chain: u32,
}

impl<const N: usize> Configuration<N> {
    pub(crate) fn new(state: StateId) -> Self {
        Configuration {
            needs: Bits::EMPTY,
            live: Bits::EMPTY,
            state,
            trace: NONE,
            next_in_chain: NONE,
        }
    }

    /// Marks the configuration as covered or hopeless. It stays in its list, so that the indexes of
    /// the others remain valid.
    #[inline(always)]
    pub(crate) fn mark_dropped(&mut self) {
        self.state = NONE;
    }

    #[inline(always)]
    pub(crate) fn is_dropped(&self) -> bool {
        self.state == NONE
    }

    #[inline]
    fn covers(&self, other: &Self) -> bool {
        self.needs.is_subset(&other.needs) && other.live.is_subset(&self.live)
    }
}

/// The maximum number of configurations with one state that are compared one by one. Beyond that,
/// only equal ones are always found. Keeping a covered configuration costs time but does not change
/// the result.
const MAX_COMPARISONS: usize = 64;

/// A linked list of the configurations that have the same state, newest first.
#[derive(Clone, Copy)]
struct Chain {
    /// The chain counts as empty unless this equals [`ConfigurationSet::generation`].
    generation: u32,
    /// The index of the newest configuration, or [`NONE`].
    first: u32,
    count: u32,
}

/// The fields that make two configurations equal: `state`, `needs` and `live`.
type Identity<const N: usize> = (StateId, Bits<N>, Bits<N>);

/// A set of configurations that drops the covered ones.
pub(crate) struct ConfigurationSet<const N: usize> {
    /// The configurations in the order of their insertion, including those dropped since.
    pub(crate) list: Vec<Configuration<N>>,
    /// The chain of each state.
    chains: Vec<Chain>,
    /// Incremented by `clear`, which thus empties all chains without visiting them.
    generation: u32,
    /// The configurations that were added to a chain that is too long to be compared in full.
    in_long_chains: Set<Identity<N>>,
}

impl<const N: usize> ConfigurationSet<N> {
    pub(crate) fn new() -> Self {
        ConfigurationSet {
            list: Vec::new(),
            chains: Vec::new(),
            generation: 0,
            in_long_chains: Set::default(),
        }
    }

    pub(crate) fn clear(&mut self) {
        self.list.clear();
        self.in_long_chains.clear();
        self.generation = self.generation.wrapping_add(1);
        if self.generation == 0 {
            // The counter has wrapped around, so old chains could be taken for current ones.
            self.chains.clear();
            self.generation = 1;
        }
    }

    /// Adds `new` unless an existing configuration covers it. Marks the configurations that `new`
    /// covers.
    pub(crate) fn insert(&mut self, mut new: Configuration<N>) {
        let state = new.state as usize;
        if state >= self.chains.len() {
            self.chains.resize(state + 1, Chain { generation: 0, first: NONE, count: 0 });
        }
        let chain = &mut self.chains[state];
        if chain.generation != self.generation {
            *chain = Chain { generation: self.generation, first: NONE, count: 0 };
        }

        // Compare it with the newest configurations that have the same state.
        let mut index = chain.first;
        for _ in 0..MAX_COMPARISONS {
            let Some(old) = self.list.get_mut(index as usize) else { break };
            if !old.is_dropped() {
                if old.covers(&new) {
                    return;
                }
                if new.covers(old) {
                    old.mark_dropped();
                }
            }
            index = old.next_in_chain;
        }

        let is_long = chain.count as usize > MAX_COMPARISONS;
        if is_long && !self.in_long_chains.insert((new.state, new.needs, new.live)) {
            return;
        }

        new.next_in_chain = chain.first;
        chain.first = self.list.len() as u32;
        chain.count += 1;
        self.list.push(new);
    }

    /// The heap memory of the set, in bytes. A hash table has one control byte for each element.
    pub(crate) fn memory(&self) -> usize {
        self.list.capacity() * size_of::<Configuration<N>>()
            + self.chains.capacity() * size_of::<Chain>()
            + self.in_long_chains.capacity() * (size_of::<Identity<N>>() + 1)
    }
}
