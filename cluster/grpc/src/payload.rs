//! The bytes of an answer, which refers to its long values instead of copying them.
//!
//! A server gets each large buffer afresh from the system, so copying a value of 1 MiB into one
//! costs 256 page faults, which is more than sending it does. A [`Payload`] therefore keeps long
//! values where they are, and hands out its bytes in pieces that are small enough for the allocator
//! to reuse their memory. A value that must be sent as base64 is encoded piece by piece.
//!
//! ```text
//!   parts:  {"value":"  │  1 MiB of the store, as base64  │      tail:  "}
//! ```

use std::collections::VecDeque;
use std::mem;

use prost::bytes::Bytes;

use crate::base64;

/// The size of a piece, in bytes. Base64 may add up to three, to complete a group of characters.
pub(crate) const PIECE_BYTES: usize = 64 << 10;

/// A shorter value is copied, which is cheaper than sending it as a part of its own.
const MIN_SHARED_BYTES: usize = 16 << 10;

/// Bytes to send. They are appended at the end, and taken from the front.
#[derive(Debug, Default)]
pub struct Payload {
    /// What precedes `tail`. No part is empty.
    parts: VecDeque<Part>,
    /// The number of bytes that `parts` have yet to yield.
    bytes_in_parts: usize,
    /// The size of all parts that were ever added, because a piece can keep its part in memory.
    held_by_parts: usize,
    tail: Vec<u8>,
}

#[derive(Debug)]
enum Part {
    Plain(Bytes),
    /// These bytes have not been encoded yet.
    Base64(Bytes),
}

impl Part {
    /// The number of bytes that this part has yet to yield.
    fn len(&self) -> usize {
        match self {
            Part::Plain(bytes) => bytes.len(),
            Part::Base64(bytes) => base64::encoded_len(bytes.len()),
        }
    }

    /// Removes up to `max_bytes` from the front, rounded up to a whole group in base64.
    fn take(&mut self, max_bytes: usize) -> Bytes {
        match self {
            Part::Plain(bytes) => bytes.split_to(bytes.len().min(max_bytes)),
            Part::Base64(bytes) => {
                let groups = bytes.split_to(bytes.len().min(base64::whole_groups(max_bytes)));
                let mut text = Vec::new();
                base64::append(&groups, &mut text);
                text.into()
            }
        }
    }
}

/// Writing.
impl Payload {
    /// The buffer at the end, to which the caller may append.
    pub fn tail(&mut self) -> &mut Vec<u8> {
        &mut self.tail
    }

    /// Appends a value, and keeps it instead of a copy if it is long.
    pub fn push_value(&mut self, value: impl AsRef<[u8]> + Send + 'static) {
        if value.as_ref().len() < MIN_SHARED_BYTES {
            self.tail.extend_from_slice(value.as_ref());
        } else {
            self.close_tail();
            self.push_part(Part::Plain(Bytes::from_owner(value)));
        }
    }

    /// Like [`push_value`](Payload::push_value), for a value that is sent as base64.
    pub(crate) fn push_base64(&mut self, value: &Bytes) {
        if value.len() < MIN_SHARED_BYTES {
            base64::append(value, &mut self.tail);
        } else {
            self.close_tail();
            self.push_part(Part::Base64(value.clone()));
        }
    }

    /// Puts `head` before everything else, such as a header that states the length.
    pub fn prepend(&mut self, head: &[u8]) {
        if self.parts.is_empty() {
            self.tail.splice(..0, head.iter().copied());
        } else if !head.is_empty() {
            self.push_part(Part::Plain(Bytes::copy_from_slice(head)));
            self.parts.rotate_right(1);
        }
    }

    /// Turns the tail into a part, without its spare capacity.
    fn close_tail(&mut self) {
        if !self.tail.is_empty() {
            let bytes = mem::take(&mut self.tail).into_boxed_slice();
            self.push_part(Part::Plain(bytes.into()));
        }
    }

    fn push_part(&mut self, part: Part) {
        self.bytes_in_parts += part.len();
        self.held_by_parts += part.len();
        self.parts.push_back(part);
    }
}

/// Sending.
impl Payload {
    /// The number of bytes that have not been taken yet.
    pub fn len(&self) -> usize {
        self.bytes_in_parts + self.tail.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The memory to charge to a [`Budget`](crate::Budget), in bytes, apart from the pieces that
    /// were taken. A shared value counts in full, because the store may drop it at any time.
    pub fn held_bytes(&self) -> usize {
        self.held_by_parts + self.tail.capacity()
    }

    /// Removes the next 64 KiB, or all that is left. Short parts are joined, so that a socket gets
    /// them in one write.
    pub fn take_piece(&mut self) -> Bytes {
        let first = self.take_slice(PIECE_BYTES);
        if first.len() >= PIECE_BYTES || self.is_empty() {
            return first;
        }

        let mut piece = Vec::with_capacity(PIECE_BYTES.min(first.len() + self.len()) + 3);
        piece.extend_from_slice(&first);
        while piece.len() < PIECE_BYTES && !self.is_empty() {
            piece.extend_from_slice(&self.take_slice(PIECE_BYTES - piece.len()));
        }
        piece.into()
    }

    /// Removes up to `max_bytes` of the first part. Only base64 needs new memory for that.
    pub(crate) fn take_slice(&mut self, max_bytes: usize) -> Bytes {
        // Most answers are short, and have no parts.
        if self.parts.is_empty() && self.tail.len() <= max_bytes {
            return mem::take(&mut self.tail).into_boxed_slice().into();
        }

        self.close_tail();
        let slice = self.parts[0].take(max_bytes);
        self.bytes_in_parts -= slice.len();
        self.parts.pop_front_if(|part| part.len() == 0);
        slice
    }

    /// All bytes in one buffer.
    pub fn into_vec(mut self) -> Vec<u8> {
        if self.parts.is_empty() {
            return self.tail;
        }

        let mut bytes = Vec::with_capacity(self.len());
        while !self.is_empty() {
            bytes.extend_from_slice(&self.take_piece());
        }
        bytes
    }
}

impl From<Vec<u8>> for Payload {
    fn from(bytes: Vec<u8>) -> Payload {
        Payload { tail: bytes, ..Payload::default() }
    }
}

#[cfg(test)]
mod tests {
    use ::base64::prelude::{BASE64_STANDARD, Engine as _};

    use super::*;

    /// Bytes whose period fits neither a piece nor a group of base64.
    fn value(length: usize) -> Bytes {
        (0..length).map(|index| (index % 251) as u8).collect()
    }

    /// The lengths lie around the limits, and need every kind of padding.
    #[test]
    fn the_pieces_have_the_bytes_that_were_written() {
        let limits = [1, MIN_SHARED_BYTES, PIECE_BYTES / 4 * 3, PIECE_BYTES, 3 * PIECE_BYTES];
        for length in limits.into_iter().flat_map(|limit| limit - 1..=limit + 1) {
            for head in ["", "a", "head"] {
                let value = value(length);
                let mut payload = Payload::default();
                payload.push_base64(&value);
                payload.push_value(value.clone());
                payload.tail().push(b',');
                payload.push_base64(&value);
                payload.tail().extend_from_slice(&value);
                payload.prepend(head.as_bytes());

                let text = BASE64_STANDARD.encode(&value);
                let text = text.as_bytes();
                let expected = [head.as_bytes(), text, &value, b",", text, &value].concat();
                let mut sent = Vec::new();
                while !payload.is_empty() {
                    assert_eq!(payload.len(), expected.len() - sent.len());
                    let piece = payload.take_piece();
                    assert!(piece.len() >= PIECE_BYTES || payload.is_empty());
                    assert!(piece.len() <= PIECE_BYTES + 3);
                    sent.extend_from_slice(&piece);
                }
                assert!(sent == expected, "{length} bytes after {head:?}");
            }
        }
    }

    #[test]
    fn a_shared_value_counts_as_memory_while_any_of_it_is_left() {
        let value = value(2 * PIECE_BYTES);
        let mut payload = Payload::default();
        payload.push_value(value.clone());

        assert_eq!(payload.take_piece().as_ptr(), value.as_ptr(), "the value was copied");
        assert_eq!(payload.held_bytes(), value.len());
    }
}
