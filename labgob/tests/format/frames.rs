//! The layout of a frame, for tests that build or take apart encoded values by hand.
//!
//! A frame is the fingerprint of a type, the length of the body, and the body. The tests restate
//! these numbers instead of importing them, so that a change of the format cannot go unnoticed.

use std::iter::once;

pub(crate) const FINGERPRINT_BYTES: usize = 4;

/// The largest number that is encoded as a single byte. Larger bytes announce a wider number.
pub(crate) const SINGLE_BYTE_MAX: usize = 250;

/// The size of the fingerprint and the length, if the body has at most [`SINGLE_BYTE_MAX`] bytes.
pub(crate) const HEADER_BYTES: usize = FINGERPRINT_BYTES + 1;

/// Announces a number of eight bytes.
const U64_MARKER: u8 = 253;

/// Encodes a number or a length in nine bytes. The decoder accepts this form for any number.
pub(crate) fn wide_number(number: u64) -> Vec<u8> {
    once(U64_MARKER).chain(number.to_le_bytes()).collect()
}

/// Builds a frame around a short `body`, with the fingerprint at the start of `template`.
pub(crate) fn frame_like(template: &[u8], body: &[u8]) -> Vec<u8> {
    assert!(body.len() <= SINGLE_BYTE_MAX, "a body of {} bytes is not short", body.len());
    [&template[..FINGERPRINT_BYTES], &[body.len() as u8], body].concat()
}
