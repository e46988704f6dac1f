//! The hash function behind fingerprints and witnesses.

/// FNV-1a, with a final round that spreads every bit over the word. It must never change, because
/// fingerprints are part of messages and files.
#[derive(Clone, Copy)]
pub(crate) struct Hash(u64);

impl Hash {
    pub(crate) fn new() -> Hash {
        Hash(0xcbf2_9ce4_8422_2325)
    }

    fn byte(self, byte: u8) -> Hash {
        Hash((self.0 ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3))
    }

    pub(crate) fn number(self, number: u64) -> Hash {
        number.to_le_bytes().into_iter().fold(self, Hash::byte)
    }

    /// Adds a text with its length, so that ("ab", "c") and ("a", "bc") differ.
    pub(crate) fn text(self, text: &str) -> Hash {
        text.bytes().fold(self.number(text.len() as u64), Hash::byte)
    }

    pub(super) fn names(self, names: &[&str]) -> Hash {
        names.iter().copied().fold(self.number(names.len() as u64), Hash::text)
    }

    pub(crate) fn finish(self) -> u64 {
        let mut hash = self.0;
        hash = (hash ^ (hash >> 32)).wrapping_mul(0xd6e8_feb8_6659_fd93);
        hash = (hash ^ (hash >> 32)).wrapping_mul(0xd6e8_feb8_6659_fd93);
        hash ^ (hash >> 32)
    }

    /// [`finish`](Hash::finish), folded to four bytes.
    pub(super) fn short(self) -> u32 {
        let hash = self.finish();
        (hash ^ (hash >> 32)) as u32
    }
}
