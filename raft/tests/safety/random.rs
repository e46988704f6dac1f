//! A seeded random number generator (xorshift64*), which is good enough for choosing what happens
//! next. It is written out here so that a seed gives the same run with any version of any crate.

use raft_core::timing::Rng;

/// A probability in thousandths.
pub type PerMille = usize;

/// 2⁶⁴ divided by the golden ratio. Multiplying by it spreads a small seed over all bits.
const SEED_MULTIPLIER: u64 = 0x9E37_79B9_7F4A_7C15;

/// The number of initial values to discard, so that neighbouring seeds diverge immediately.
const WARM_UP_DRAWS: usize = 8;

/// The lowest bits of the generator's output are the least random, so this many are dropped.
const DROPPED_BITS: u32 = 11;

pub struct Random {
    /// Never 0, because xorshift would then stay at 0.
    state: u64,
}

impl Random {
    pub fn new(seed: u64) -> Random {
        let mut random = Random { state: seed.wrapping_mul(SEED_MULTIPLIER) | 1 };
        for _ in 0..WARM_UP_DRAWS {
            random.draw();
        }
        random
    }

    /// The next value. The shifts and the multiplier are the published ones of xorshift64*.
    fn draw(&mut self) -> u64 {
        self.state ^= self.state >> 12;
        self.state ^= self.state << 25;
        self.state ^= self.state >> 27;
        self.state.wrapping_mul(0x2545_F491_4F6C_DD1D) >> DROPPED_BITS
    }

    /// A random number below `bound`, which must be positive.
    pub fn below(&mut self, bound: usize) -> usize {
        (self.draw() % bound as u64) as usize
    }

    /// One of the `options`, each with the same probability.
    pub fn choose<T: Copy>(&mut self, options: &[T]) -> T {
        options[self.below(options.len())]
    }

    /// Returns `true` with the given probability.
    pub fn happens(&mut self, probability: PerMille) -> bool {
        self.below(1000) < probability
    }
}

impl Rng for Random {
    fn roll(&mut self, low: u64, high: u64) -> u64 {
        low + self.below((high - low + 1) as usize) as u64
    }
}
