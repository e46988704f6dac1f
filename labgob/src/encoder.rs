//! Encodes values, and writes the frame (fingerprint and length) around each.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::bytes::{SINGLE_BYTE_END, Sink, length_prefix};
use crate::error::{Cause, Error, Stop};
use crate::evolution::Older;
use crate::fingerprint::{self, Fingerprint, SpecialCase, TypeInfo};
use crate::serialize::Writer;
use crate::trace::witness;
use crate::{LIMIT, depth};

const SKIPPED: &str = "its `skip_serializing_if` leaves it out, which the decoder cannot notice; remove the attribute";

/// The largest capacity that is reserved for a value before it is encoded, in bytes.
const CAPACITY_MAX: usize = 4096;

/// A value of at least this many bytes is probably a snapshot, so we expect the next value of its
/// type to be at least as large. That value's buffer is allocated in full up front, because growing
/// it would briefly need twice the memory.
pub(crate) const LARGE: usize = 16 << 20;

/// Encodes one value as bytes. [`decode`](crate::decode) is the inverse.
///
/// ```
/// let bytes = labgob::encode(&vec![1u32, 2, 3])?;
/// assert_eq!(labgob::decode::<Vec<u32>>(&bytes)?, [1, 2, 3]);
/// # Ok::<(), labgob::Error>(())
/// ```
///
/// # Errors
/// * [`Error::TooLarge`] if the value takes more than [`LIMIT`] bytes;
/// * [`Error::TooDeep`] if it is nested too deeply ([`MAX_DEPTH`](crate::MAX_DEPTH));
/// * [`Error::Unsupported`] if the format cannot represent its type;
/// * [`Error::Refused`] if its own `Serialize` fails.
pub fn encode<T: Serialize + DeserializeOwned + 'static>(value: &T) -> Result<Vec<u8>, Error> {
    encode_with_limit(value, LIMIT)
}

/// Like [`encode`], with a limit of `limit` encoded bytes. Decode the value with
/// [`decode_with_limit`] and at least the same limit.
///
/// # Errors
/// The same as for [`encode`], with `limit` in place of [`LIMIT`].
///
/// [`decode_with_limit`]: crate::decode_with_limit
pub fn encode_with_limit<T: Serialize + DeserializeOwned + 'static>(
    value: &T,
    limit: usize,
) -> Result<Vec<u8>, Error> {
    let known = fingerprint::known::<T>();
    let capacity = match known.expected_length() {
        bytes @ LARGE.. => bytes + bytes / 4,
        bytes => (bytes + 16).min(CAPACITY_MAX),
    };
    let mut out = Vec::with_capacity(capacity);
    known.stack.run(|| write_frame(value, known, limit, &mut out))?;
    Ok(out)
}

/// Appends one value of at most `limit` encoded bytes to `out`. A [`Decoder`](crate::Decoder) reads
/// successive values back in the same order.
///
/// ```
/// let mut bytes = Vec::new();
/// labgob::encode_into(&7u64, labgob::LIMIT, &mut bytes)?;
/// labgob::encode_into(&"seven".to_string(), labgob::LIMIT, &mut bytes)?;
///
/// let mut decoder = labgob::Decoder::new(&bytes);
/// assert_eq!(decoder.decode::<u64>()?, 7);
/// assert_eq!(decoder.decode::<String>()?, "seven");
/// assert!(decoder.is_empty());
/// # Ok::<(), labgob::Error>(())
/// ```
///
/// # Errors
/// The same as for [`encode_with_limit`]. After an error, `out` is unchanged.
pub fn encode_into<T: Serialize + DeserializeOwned + 'static>(
    value: &T,
    limit: usize,
    out: &mut Vec<u8>,
) -> Result<(), Error> {
    let known = fingerprint::known::<T>();
    known.stack.run(|| write_frame(value, known, limit, out))
}

/// Writes the fingerprint, the length and the body. The length is not known in advance, so the body
/// is written after a gap. In the rare case that the gap has the wrong size, the body is moved.
fn write_frame<T: Serialize + DeserializeOwned + 'static>(
    value: &T,
    known: &'static TypeInfo,
    limit: usize,
    out: &mut Vec<u8>,
) -> Result<(), Error> {
    let frame = Frame::begin(known, out);
    let written = match known.special_case {
        Some(SpecialCase::Unsupported(what)) => Err(Cause::Unsupported(what).into()),
        _ => value.serialize(&mut Writer::new(Sink::new(out, limit), limit)),
    };
    frame.finish(written, limit, out)
}

/// The frame around a value that is being written.
struct Frame {
    known: &'static TypeInfo,
    start: usize,
    body_start: usize,
}

impl Frame {
    #[inline]
    fn begin(known: &'static TypeInfo, out: &mut Vec<u8>) -> Frame {
        let start = out.len();
        let [a, b, c, d] = known.fingerprint.to_bytes();
        out.extend_from_slice(&[a, b, c, d, 0]);
        let expected_length = known.expected_length();
        if expected_length >= usize::from(SINGLE_BYTE_END) {
            out.resize(start + Fingerprint::BYTES + length_prefix(expected_length).1, 0);
        }
        Frame { known, start, body_start: out.len() }
    }

    /// Ends the frame if its body was `written` and is within the limit, and removes it otherwise.
    #[inline]
    fn finish(
        &self,
        written: Result<(), Stop>,
        limit: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Error> {
        match written {
            Ok(()) if out.len() - self.body_start <= limit => {}
            Ok(()) => return Err(self.undo(Cause::OverLimit.into(), limit, out)),
            Err(stop) => return Err(self.undo(stop, limit, out)),
        }
        if matches!(self.known.special_case, Some(SpecialCase::HiddenParts)) {
            self.add_witness(out);
        }
        self.end(out);
        Ok(())
    }

    /// The body of a value whose type is not fully covered by its fingerprint begins with a hash of
    /// the value's structure (a witness), which does not count against the limit.
    #[cold]
    fn add_witness(&self, out: &mut Vec<u8>) {
        let start = self.body_start;
        let witness = witness::of(self.known.walk, &Older::default(), &out[start..]);
        out.splice(start..start, witness);
    }

    /// Writes the length of the body.
    #[inline]
    fn end(&self, out: &mut Vec<u8>) {
        let length = out.len() - self.body_start;
        self.known.update_expected_length(length);
        let gap_start = self.start + Fingerprint::BYTES;
        if length < usize::from(SINGLE_BYTE_END) && self.body_start == gap_start + 1 {
            out[gap_start] = length as u8;
            return;
        }
        let (prefix, width) = length_prefix(length);
        if width == self.body_start - gap_start {
            out[gap_start..self.body_start].copy_from_slice(&prefix[..width]);
        } else {
            out.splice(gap_start..self.body_start, prefix[..width].iter().copied());
        }
    }

    /// Removes the incomplete frame from `out`, and converts the error.
    #[cold]
    fn undo(&self, stop: Stop, limit: usize, out: &mut Vec<u8>) -> Error {
        out.truncate(self.start);
        match stop.into_cause() {
            Cause::TooDeep => Error::TooDeep { limit: depth::limit() },
            Cause::OverLimit => Error::TooLarge { limit },
            Cause::Unsupported(what) => {
                Error::Unsupported { name: self.known.full_name.clone(), what }
            }
            Cause::Skipped { of, field } => {
                Error::Unsupported { name: format!("{of}.{field}"), what: SKIPPED }
            }
            Cause::Corrupt(what) | Cause::Length(_, what) => Error::Refused { what },
            // The other causes occur only during decoding.
            cause => Error::Refused { what: Stop::from(cause).to_string() },
        }
    }
}
