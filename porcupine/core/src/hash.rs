//! A small fast hash function with a fixed seed.
//!
//! The standard hash function protects against attackers who choose the keys. A checker needs no
//! such protection, and the search computes a hash for every new state, so speed matters more.

use std::hash::{BuildHasherDefault, Hasher};

/// 2^64 divided by the golden ratio, which spreads consecutive numbers evenly.
const MULTIPLIER: u64 = 0x9E37_79B9_7F4A_7C15;
/// An arbitrary constant. Without it, any number of zero words would hash to zero.
const SEED: u64 = 0x517C_C1B7;
/// The number of bits by which the high half of a product is rotated against the low half.
const ROTATION: u32 = 23;

/// Multiplies each word into the state, and folds the 128-bit product back into 64 bits.
#[derive(Default, Clone, Copy)]
pub(crate) struct FoldHasher {
    state: u64,
}

impl FoldHasher {
    #[inline]
    fn mix_in(&mut self, word: u64) {
        let product = u128::from(self.state ^ word ^ SEED).wrapping_mul(u128::from(MULTIPLIER));
        self.state = (product as u64) ^ ((product >> 64) as u64).rotate_left(ROTATION);
    }
}

impl Hasher for FoldHasher {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        for word in words {
            self.mix_in(u64::from_le_bytes(*word));
        }

        // The last word has its length in the top byte, to tell padding from real zeros.
        if !rest.is_empty() {
            let mut word = [0; 8];
            word[..rest.len()].copy_from_slice(rest);
            self.mix_in(u64::from_le_bytes(word) ^ ((rest.len() as u64) << 56));
        }
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.state
    }
}

/// A map whose order has no visible effect, because nobody iterates over it.
#[expect(clippy::disallowed_types, reason = "its order cannot show")]
pub(crate) type Map<K, V> = std::collections::HashMap<K, V, BuildHasherDefault<FoldHasher>>;
/// A set whose order has no visible effect, because nobody iterates over it.
#[expect(clippy::disallowed_types, reason = "its order cannot show")]
pub(crate) type Set<T> = std::collections::HashSet<T, BuildHasherDefault<FoldHasher>>;
