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
use crate::search::trace::{EMPTY_ORDER, OrderId};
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
    /// The order that led to this configuration. It stays empty unless orders are recorded.
    pub(crate) order: OrderId,
    /// The index of the next older configuration in the same [`Chain`], or [`NONE`].
    next_in_chain: u32,
}

impl<const N: usize> Configuration<N> {
    pub(crate) fn new(state: StateId) -> Self {
        Configuration {
            needs: Bits::EMPTY,
            live: Bits::EMPTY,
            state,
            order: EMPTY_ORDER,
            next_in_chain: NONE,
        }
    }

    /// The open operations that are not done, because they must or may still come.
    #[inline(always)]
    pub(crate) fn outstanding(&self) -> Bits<N> {
        self.needs.or(&self.live)
    }

    #[inline(always)]
    pub(crate) fn is_outstanding(&self, slot: usize) -> bool {
        self.needs.contains(slot) || self.live.contains(slot)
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

/// Whether an existing configuration was found to cover a new one.
#[derive(PartialEq, Eq)]
enum Coverage {
    Covered,
    Uncovered,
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

    /// Adds `new` unless an existing configuration covers it, and drops those that `new` covers.
    pub(crate) fn insert(&mut self, new: Configuration<N>) {
        let chain = self.chain_of(new.state);
        if self.compare_with_chain(&new, chain) == Coverage::Covered {
            return;
        }

        // A long chain was compared only in part, so look for an exact duplicate as well.
        if chain.count as usize > MAX_COMPARISONS {
            let is_duplicate = !self.in_long_chains.insert((new.state, new.needs, new.live));
            if is_duplicate {
                return;
            }
        }

        let index = self.list.len() as u32;
        self.list.push(Configuration { next_in_chain: chain.first, ..new });
        self.chains[new.state as usize] = Chain { first: index, count: chain.count + 1, ..chain };
    }

    /// Returns the current chain of a state, and makes room for it if the state is new.
    #[inline]
    fn chain_of(&mut self, state: StateId) -> Chain {
        let empty = Chain { generation: self.generation, first: NONE, count: 0 };
        let index = state as usize;
        if index >= self.chains.len() {
            self.chains.resize(index + 1, empty);
        }
        let chain = self.chains[index];
        if chain.generation == self.generation { chain } else { empty }
    }

    /// Compares `new` with the newest configurations of `chain`, and drops those that it covers.
    #[inline]
    fn compare_with_chain(&mut self, new: &Configuration<N>, chain: Chain) -> Coverage {
        let mut index = chain.first;
        for _ in 0..MAX_COMPARISONS.min(chain.count as usize) {
            let old = &mut self.list[index as usize];
            index = old.next_in_chain;
            if old.is_dropped() {
                continue;
            }
            if old.covers(new) {
                return Coverage::Covered;
            }
            if new.covers(old) {
                old.mark_dropped();
            }
        }
        Coverage::Uncovered
    }

    /// The heap memory of the set, in bytes. A hash table has one control byte for each element.
    pub(crate) fn memory(&self) -> usize {
        self.list.capacity() * size_of::<Configuration<N>>()
            + self.chains.capacity() * size_of::<Chain>()
            + self.in_long_chains.capacity() * (size_of::<Identity<N>>() + 1)
    }
}
