//! Encodes and decodes primitive values. The codec uses bincode only here.
//!
//! bincode is finished and no longer maintained. To replace it, change the inside of this file,
//! and `has_body` in `round_trip/comparison.rs`. The rest of the crate only puts and takes
//! primitive values.
//!
//! bincode's own serde layer is not used, for three reasons. It does not limit the depth of nested
//! values, so input from outside could overflow the stack. Its errors do not contain the position
//! in the input. And it decodes more slowly. The bytes are the same
//! (`tests/format/known_bytes.rs`).

use bincode::config::{self, Configuration};
use bincode::de::read::Reader;
use bincode::de::{Decode, DecoderImpl};
use bincode::enc::write::Writer;
use bincode::enc::{Encode, EncoderImpl};
use bincode::error::{DecodeError, EncodeError};

use crate::error::{Cause, Failure};

/// Little endian. Integers take 1, 3, 5, 9 or 17 bytes, small ones the fewest. There is no limit
/// here, because lengths are checked against the input before anything is allocated.
const CONFIG: Configuration = config::standard();

/// Unsigned integers below this number take a single byte. Most integers are this small, and most
/// others are random ids that need all eight bytes. This file handles both cases itself, because a
/// call into bincode is slower.
pub(crate) const SINGLE_BYTE_END: u8 = 251;
/// Precedes an integer that needs more than four bytes.
const EIGHT_BYTES_FOLLOW: u8 = 253;
/// The longest encoding of a `u64`: the marker above, and eight bytes.
const U64_BYTES_MAX: usize = 9;

/// When the sink writes a slice of at least this many bytes, it reserves [`SPARE_BYTES`] more.
/// Otherwise the very next byte would copy everything into a buffer of twice the size.
const LONG_SLICE_BYTES: usize = 1 << 20;
/// Room for the few small fields that typically follow a long slice.
const SPARE_BYTES: usize = 1024;

/// The target of encoding: the end of a vector.
pub(crate) struct Sink<'a> {
    out: &'a mut Vec<u8>,
    /// The vector may grow to this length.
    max_len: usize,
}

impl<'a> Sink<'a> {
    /// Creates a sink that appends up to `limit` bytes to `out`. It may write a few more before it
    /// notices the excess.
    #[inline]
    pub(crate) fn new(out: &'a mut Vec<u8>, limit: usize) -> Sink<'a> {
        let max_len = out.len().saturating_add(limit);
        Sink { out, max_len }
    }

    #[inline]
    pub(crate) fn position(&self) -> usize {
        self.out.len()
    }

    /// Fails if the limit has been exceeded.
    #[inline]
    pub(crate) fn check_limit(&self) -> Result<(), Failure> {
        if self.out.len() > self.max_len { Err(Cause::OverLimit.into()) } else { Ok(()) }
    }

    /// Appends any primitive value.
    #[inline]
    pub(crate) fn put<T: Encode>(&mut self, value: T) {
        value
            .encode(&mut EncoderImpl::new(self, CONFIG))
            .expect("appending a primitive to a vector does not fail");
    }

    /// Appends a `u16`, `u32` or `u64`. The bytes are those of [`put`](Sink::put), which is slower.
    #[inline]
    pub(crate) fn put_unsigned(&mut self, value: u64) {
        if value < u64::from(SINGLE_BYTE_END) {
            self.out.push(value as u8);
        } else {
            self.put_wide(value);
        }
    }

    /// Appends an integer that takes several bytes. This is kept out of line, so that the common
    /// case above is small enough to be inlined.
    #[inline(never)]
    fn put_wide(&mut self, value: u64) {
        if value > u64::from(u32::MAX) {
            let mut bytes = [EIGHT_BYTES_FOLLOW; U64_BYTES_MAX];
            bytes[1..].copy_from_slice(&value.to_le_bytes());
            self.out.extend_from_slice(&bytes);
        } else {
            self.put(value);
        }
    }

    /// Appends the length of `bytes`, and then the bytes themselves.
    #[inline]
    pub(crate) fn put_slice(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        // Check the limit first, so that bytes beyond it are never copied.
        if bytes.len() > self.max_len.saturating_sub(self.out.len()) {
            return Err(Cause::OverLimit.into());
        }

        self.put_unsigned(bytes.len() as u64);
        if bytes.len() >= LONG_SLICE_BYTES {
            self.out.reserve(bytes.len() + SPARE_BYTES);
        }
        self.out.extend_from_slice(bytes);
        Ok(())
    }
}

impl Writer for Sink<'_> {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        self.out.extend_from_slice(bytes);
        Ok(())
    }
}

/// The source of decoding: a slice, and the position in it.
#[derive(Clone)]
pub(crate) struct Source<'de> {
    bytes: &'de [u8],
    /// At most `bytes.len()`.
    position: usize,
}

impl<'de> Source<'de> {
    /// Reads `bytes` from `position` on, which must be within them.
    #[inline]
    pub(crate) fn new(bytes: &'de [u8], position: usize) -> Source<'de> {
        debug_assert!(position <= bytes.len(), "position {position} of {} bytes", bytes.len());
        Source { bytes, position }
    }

    #[inline]
    pub(crate) fn position(&self) -> usize {
        self.position
    }

    #[inline]
    pub(crate) fn remaining(&self) -> usize {
        self.bytes.len() - self.position
    }

    /// Reads any primitive value.
    #[inline]
    pub(crate) fn take<T: Decode<()>>(&mut self) -> Result<T, Failure> {
        T::decode(&mut DecoderImpl::new(self, CONFIG, ())).map_err(convert_error)
    }

    /// Reads a `u16`, `u32` or `u64`. For small numbers, this is faster than `take`.
    #[inline]
    pub(crate) fn take_unsigned<T: Decode<()> + From<u8>>(&mut self) -> Result<T, Failure> {
        match self.bytes.get(self.position) {
            Some(&byte) if byte < SINGLE_BYTE_END => {
                self.position += 1;
                Ok(T::from(byte))
            }
            _ => self.take(),
        }
    }

    /// Reads a length, and then that many bytes.
    #[inline]
    pub(crate) fn take_slice(&mut self) -> Result<&'de [u8], Failure> {
        let length = self.take_unsigned()?;
        self.take_bytes(length)
    }

    /// Reads the next `count` bytes, without copying them.
    #[inline]
    pub(crate) fn take_bytes(&mut self, count: u64) -> Result<&'de [u8], Failure> {
        if count > self.remaining() as u64 {
            return Err(Cause::EndOfValue.into());
        }
        let start = self.position;
        self.position += count as usize;
        Ok(&self.bytes[start..self.position])
    }
}

impl Reader for Source<'_> {
    #[inline]
    fn read(&mut self, bytes: &mut [u8]) -> Result<(), DecodeError> {
        let Some(found) = self.bytes[self.position..].get(..bytes.len()) else {
            return Err(DecodeError::UnexpectedEnd { additional: bytes.len() - self.remaining() });
        };
        bytes.copy_from_slice(found);
        self.position += bytes.len();
        Ok(())
    }

    #[inline]
    fn peek_read(&mut self, count: usize) -> Option<&[u8]> {
        self.bytes[self.position..].get(..count)
    }

    /// This cannot pass the end of the input, because bincode consumes only bytes that it has
    /// already peeked at.
    #[inline]
    fn consume(&mut self, count: usize) {
        self.position += count;
    }
}

/// Rewords bincode's error for users, who do not know that it is involved.
#[cold]
fn convert_error(error: DecodeError) -> Failure {
    match error {
        DecodeError::UnexpectedEnd { .. } => Cause::EndOfValue.into(),
        DecodeError::InvalidBooleanValue(byte) => {
            Failure::corrupt(format!("{byte} is neither false (0) nor true (1)"))
        }
        DecodeError::InvalidCharEncoding(_) => Failure::corrupt("not a character in UTF-8"),
        DecodeError::InvalidIntegerType { .. } => {
            Failure::corrupt("an integer wider than its type")
        }
        other => Failure::corrupt(other.to_string()),
    }
}

/// An encoded length, such as the one that precedes a value's body.
pub(crate) struct LengthPrefix {
    buffer: [u8; U64_BYTES_MAX],
    /// How many bytes of the buffer are used.
    pub(crate) width: usize,
}

impl LengthPrefix {
    #[inline]
    pub(crate) fn new(length: usize) -> LengthPrefix {
        let mut buffer = [0; U64_BYTES_MAX];
        if length < usize::from(SINGLE_BYTE_END) {
            buffer[0] = length as u8;
            return LengthPrefix { buffer, width: 1 };
        }

        let width = bincode::encode_into_slice(length as u64, &mut buffer, CONFIG)
            .expect("an integer takes at most nine bytes");
        LengthPrefix { buffer, width }
    }

    #[inline]
    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.buffer[..self.width]
    }
}
