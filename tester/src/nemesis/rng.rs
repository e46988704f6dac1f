//! The random numbers from which schedules are generated.
//!
//! Tests name the seeds that once found a bug, so the numbers of a seed must never change.

use std::ops::RangeInclusive;

/// Random numbers that depend only on the seed (SplitMix64), and not on the runtime.
pub(super) struct Rng {
    state: u64,
}

impl Rng {
    pub(super) fn new(seed: u64) -> Rng {
        Rng { state: seed ^ u64::from_be_bytes(*b"nemesis!") }
    }

    /// One step of SplitMix64, with its published constants.
    fn next(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut word = self.state;
        word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        word ^ (word >> 31)
    }

    /// A random number below `bound`, or 0 if `bound` is 0.
    pub(super) fn below(&mut self, bound: u64) -> u64 {
        // Treat the word as a fraction of 2^64, and scale it to `bound`.
        ((u128::from(self.next()) * u128::from(bound)) >> 64) as u64
    }

    pub(super) fn within(&mut self, range: &RangeInclusive<u64>) -> u64 {
        let span = range.end().saturating_sub(*range.start());
        range.start() + self.below(span.saturating_add(1))
    }

    pub(super) fn one_of<'a, T>(&mut self, list: &'a [T]) -> Option<&'a T> {
        let at = self.below(list.len() as u64);
        list.get(at as usize)
    }

    /// Returns true in this percentage of the calls.
    pub(super) fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// A number from 1 to `max`, a power of two. Each order of magnitude is equally likely.
    pub(super) fn mostly_small(&mut self, max: u64) -> u64 {
        let bound = 2 << self.below(u64::from(max.ilog2()));
        1 + self.below(bound)
    }
}
