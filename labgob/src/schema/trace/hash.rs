//! The hash function behind fingerprints and the other hashes that labgob stores.
//!
//! The standard library's hasher may change between Rust releases, so we cannot use it.

/// The parameters of 64-bit FNV.
const FNV_OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0000_0100_0000_01b3;

/// The multiplier of the final round. It is odd, so that the multiplication loses no information.
const FINAL_MULTIPLIER: u64 = 0xd6e8_feb8_6659_fd93;

/// FNV-1a, with a final round that spreads every bit over the word. It must never change, because
/// fingerprints are part of messages and files.
///
/// Each method returns the updated hash, as in `Hash::new().text("Entry").number(2).finish()`.
#[derive(Clone, Copy)]
pub(crate) struct Hash(u64);

impl Hash {
    pub(crate) fn new() -> Hash {
        Hash(FNV_OFFSET_BASIS)
    }

    fn byte(self, byte: u8) -> Hash {
        Hash((self.0 ^ u64::from(byte)).wrapping_mul(FNV_PRIME))
    }

    /// Adds a number, with the same byte order on all targets.
    pub(crate) fn number(self, number: u64) -> Hash {
        number.to_le_bytes().into_iter().fold(self, Hash::byte)
    }

    /// Adds a text with its length, so that ("ab", "c") and ("a", "bc") differ.
    pub(crate) fn text(self, text: &str) -> Hash {
        text.bytes().fold(self.number(text.len() as u64), Hash::byte)
    }

    /// Adds a list of names with its length.
    pub(super) fn names(self, names: &[&str]) -> Hash {
        names.iter().copied().fold(self.number(names.len() as u64), Hash::text)
    }

    /// Returns the result. In FNV, high bits never affect lower ones, so they are mixed in here.
    pub(crate) fn finish(self) -> u64 {
        let mut hash = self.0;
        hash = (hash ^ (hash >> 32)).wrapping_mul(FINAL_MULTIPLIER);
        hash = (hash ^ (hash >> 32)).wrapping_mul(FINAL_MULTIPLIER);
        hash ^ (hash >> 32)
    }

    /// [`finish`](Hash::finish), folded to four bytes.
    pub(super) fn short(self) -> u32 {
        let hash = self.finish();
        (hash ^ (hash >> 32)) as u32
    }
}
