//! The random choices of a run, such as the next task when several can run.
//!
//! Fair choices do not keep one task slow for long, so they rarely find a bug that needs that.
//! [`Pauses`](super::Pauses) exist for those.

use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng as _, SeedableRng};

/// The generator from which all random number generators of a run are seeded.
pub(super) fn master_rng(seed: u64) -> Xoshiro256PlusPlus {
    Xoshiro256PlusPlus::seed_from_u64(seed)
}

/// A stream of choices, in which each candidate has the same probability.
pub(super) struct Random {
    rng: Xoshiro256PlusPlus,
}

impl Random {
    /// The widest range that [`below`](Random::below) supports, because it uses 32 random bits.
    pub(super) const MAX_COUNT: usize = u32::MAX as usize;

    /// Seeds a new generator from `master`. The scheduler's must be the first one taken.
    pub(super) fn from_master(master: &mut Xoshiro256PlusPlus) -> Random {
        Random { rng: Xoshiro256PlusPlus::from_rng(master) }
    }

    /// A number below `count`. If there is no choice, no random number is used.
    #[inline]
    pub(super) fn below(&mut self, count: usize) -> usize {
        if count <= 1 {
            return 0;
        }

        // Scale 32 random bits to the range by a multiplication, which is faster than a division.
        let high = self.rng.next_u64() >> 32;
        ((high * count as u64) >> 32) as usize
    }
}
