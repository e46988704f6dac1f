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
use crate::timeline::NONE;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Configuration<const N: usize> {
    /// Open operations that must still be linearized.
    pub(crate) needs: Bits<N>,
    /// Open operations that can still change the state.
    pub(crate) live: Bits<N>,
    /// The number of the state; [`NONE`] if another configuration covers this one.
    pub(crate) state: u32,
    /// The last step on the path to this configuration; [`NONE`] if there is none or none is
    /// recorded.
    pub(crate) trace: u32,
    /// The next configuration with the same state.
    link: u32,
}

impl<const N: usize> Configuration<N> {
    pub(crate) fn new(state: u32) -> Self {
        Configuration { needs: Bits::EMPTY, live: Bits::EMPTY, state, trace: NONE, link: NONE }
    }

    #[inline]
    fn covers(&self, other: &Self) -> bool {
        self.needs.is_subset(&other.needs) && other.live.is_subset(&self.live)
    }
}

/// The maximum number of configurations with one state that are compared one by one. Beyond that,
/// only equal ones are always found. Keeping a covered configuration costs time but does not change
/// the result.
const COMPARED: usize = 64;

#[derive(Clone, Copy)]
struct Head {
    stamp: u32,
    first: u32,
    count: u32,
}

pub(crate) struct ConfigurationSet<const N: usize> {
    pub(crate) list: Vec<Configuration<N>>,
    /// For each state, the chain of its configurations. It is valid if its stamp is the current
    /// one.
    heads: Vec<Head>,
    stamp: u32,
    /// The configurations in long chains.
    equal: Set<(u32, Bits<N>, Bits<N>)>,
}

impl<const N: usize> ConfigurationSet<N> {
    pub(crate) fn new() -> Self {
        ConfigurationSet { list: Vec::new(), heads: Vec::new(), stamp: 0, equal: Set::default() }
    }

    pub(crate) fn clear(&mut self) {
        self.list.clear();
        self.equal.clear();
        self.stamp = self.stamp.wrapping_add(1);
        if self.stamp == 0 {
            self.heads.clear();
            self.stamp = 1;
        }
    }

    /// Adds `new` unless an existing configuration covers it. Marks the configurations that `new`
    /// covers.
    pub(crate) fn insert(&mut self, mut new: Configuration<N>) {
        let state = new.state as usize;
        if state >= self.heads.len() {
            self.heads.resize(state + 1, Head { stamp: 0, first: NONE, count: 0 });
        }
        let head = &mut self.heads[state];
        if head.stamp != self.stamp {
            *head = Head { stamp: self.stamp, first: NONE, count: 0 };
        }
        let mut at = head.first;
        for _ in 0..COMPARED {
            let Some(old) = self.list.get_mut(at as usize) else { break };
            if old.state != NONE {
                if old.covers(&new) {
                    return;
                }
                if new.covers(old) {
                    old.state = NONE;
                }
            }
            at = old.link;
        }
        let is_long = head.count as usize > COMPARED;
        if is_long && !self.equal.insert((new.state, new.needs, new.live)) {
            return;
        }
        new.link = head.first;
        head.first = self.list.len() as u32;
        head.count += 1;
        self.list.push(new);
    }

    pub(crate) fn memory(&self) -> usize {
        self.list.capacity() * size_of::<Configuration<N>>()
            + self.heads.capacity() * size_of::<Head>()
            + self.equal.capacity() * (size_of::<(u32, Bits<N>, Bits<N>)>() + 1)
    }
}
