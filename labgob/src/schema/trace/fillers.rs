//! The *fillers*: made-up strings and byte strings that are offered to a type in turn, until it
//! accepts one.
//!
//! The values that a type accepts decide which of its parts enter its fingerprint. These lists must
//! therefore never change, or the fingerprints of stored data might no longer match.

use std::collections::BTreeMap;

use super::path::Path;

/// The number of candidates that are tried for one string or byte string in a type.
pub(crate) const COUNT: usize = TEXTS.len();

/// The first string suits the most types, because it is not empty and is a valid, non-zero number.
/// The others look like dates, times, durations, addresses, ids and version numbers.
pub(crate) const TEXTS: [&str; 16] = [
    "1",
    "a",
    "2001-01-01T01:01:01Z",
    "2001-01-01T01:01:01",
    "2001-01-01",
    "01:01:01",
    "2001-01-01T01:01:01+00:00[UTC]",
    "PT1S",
    "https://example.org/",
    "a@example.org",
    "11111111-1111-4111-8111-111111111111",
    "11111111111111111111111111",
    "192.0.2.1",
    "192.0.2.1:1",
    "192.0.2.0/24",
    "1.1.1",
];

/// The lengths of the byte strings, which match common ids, addresses, hashes and keys.
const BYTE_LENGTHS: [usize; 10] = [0, 16, 32, 64, 20, 12, 8, 6, 4, 1];

/// Each byte string is a prefix of this one.
const LONGEST_BYTES: &[u8] = &[1; 64];

/// Returns the candidate string with this index, which must be less than [`COUNT`].
pub(super) fn text(index: usize) -> &'static [u8] {
    TEXTS[index].as_bytes()
}

/// Returns the candidate byte string with this index. The lengths repeat after the last one.
pub(crate) fn bytes(index: usize) -> &'static [u8] {
    let length = BYTE_LENGTHS[index % BYTE_LENGTHS.len()];
    &LONGEST_BYTES[..length]
}

/// Tracks which filler is offered at each position in one type.
#[derive(Default)]
pub(super) struct FillerOffers {
    /// How many fillers each position has rejected, which is also the index of the one to offer.
    rejected_counts: BTreeMap<Path, usize>,
    /// The position of the last offer, until the type accepts it. If the type's `Deserialize` fails
    /// in the meantime, that filler is taken to be the cause.
    pending: Option<Path>,
}

impl FillerOffers {
    /// Makes an offer at `path`, and returns the index of its filler.
    pub(super) fn offer(&mut self, path: Path) -> usize {
        self.pending = Some(path);
        self.rejected_counts.get(&path).copied().unwrap_or(0)
    }

    /// Ensures that a later error is not blamed on the last offer.
    pub(super) fn clear_pending(&mut self) {
        self.pending = None;
    }

    /// Moves the position of the pending offer on to its next filler. Returns `false` if no offer
    /// is pending, or no filler is left.
    pub(super) fn try_replace_pending(&mut self) -> bool {
        let Some(path) = self.pending else { return false };
        let rejected_count = self.rejected_counts.entry(path).or_default();
        let has_next = *rejected_count + 1 < COUNT;
        if has_next {
            *rejected_count += 1;
        }
        has_next
    }
}
