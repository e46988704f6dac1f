//! Random numbers. In a simulation they come from the seed, on threads from the system's entropy.

use std::convert::Infallible;

use rand::distr::uniform::{SampleRange, SampleUniform};
use rand::{RngExt, TryRng};

use crate::sim::{self, Context};
use crate::threads;

/// A handle to the random number generator. All handles of a simulation share one generator.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rng(());

/// Returns the generator. It implements [`rand::Rng`].
pub fn rng() -> Rng {
    Rng(())
}

impl TryRng for Rng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok((random_u64() >> 32) as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(random_u64())
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        for chunk in bytes.chunks_mut(8) {
            let word = random_u64().to_le_bytes();
            chunk.copy_from_slice(&word[..chunk.len()]);
        }
        Ok(())
    }
}

/// A uniformly distributed 64-bit number.
#[inline]
pub fn random_u64() -> u64 {
    match sim::context() {
        Context::Threads => threads::draw(),
        _ => sim::with_world(|world| world.draw()),
    }
}

/// A uniformly distributed number from `range`.
///
/// # Panics
/// If the range is empty.
#[inline]
pub fn random_range<T: SampleUniform>(range: impl SampleRange<T>) -> T {
    rng().random_range(range)
}

/// `true` with this `probability`, which is clamped to 0..=1.
#[inline]
pub fn random_bool(probability: f64) -> bool {
    // Keep only as many random bits as a float represents exactly.
    const BITS: u32 = f64::MANTISSA_DIGITS;
    let draw = random_u64() >> (u64::BITS - BITS);
    (draw as f64) < probability * (1_u64 << BITS) as f64
}
