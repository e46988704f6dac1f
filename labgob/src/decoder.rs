//! Decodes values: checks the frame around each value, then reads the body.

use serde::de::DeserializeOwned;

use crate::bytes::{SINGLE_BYTE_END, Source};
use crate::deserialize::Reader;
use crate::encoder::LARGE;
use crate::error::{Cause, Error, Stop};
use crate::evolution::Read;
use crate::fingerprint::{self, Fingerprint, TypeInfo};
use crate::{LIMIT, NO_LIMIT, depth};

/// Decodes the values that [`encode_into`](crate::encode_into) has written, in the same order.
///
/// A value that cannot be decoded is not consumed, so you can try to decode it as another type.
#[derive(Clone, Debug)]
pub struct Decoder<'a> {
    input: &'a [u8],
    /// Start of the next value.
    at: usize,
    limit: usize,
}

impl<'a> Decoder<'a> {
    /// Creates a decoder for `input` that accepts values of up to [`LIMIT`] bytes each.
    pub fn new(input: &'a [u8]) -> Decoder<'a> {
        Decoder::with_limit(input, LIMIT)
    }

    /// Creates a decoder that accepts values of up to `limit` encoded bytes each, with up to
    /// `limit` zero-sized elements.
    ///
    /// Whatever lengths the input claims, the decoder allocates memory only for data that is
    /// present. It therefore uses at most the size of the input times the size of the largest
    /// element that can be encoded in one byte.
    ///
    /// ```
    /// let bytes = labgob::encode(&"x".repeat(1000))?;
    /// let mut decoder = labgob::Decoder::with_limit(&bytes, 100);
    /// assert!(matches!(decoder.decode::<String>(), Err(labgob::Error::OverLimit { .. })));
    /// # Ok::<(), labgob::Error>(())
    /// ```
    pub fn with_limit(input: &'a [u8], limit: usize) -> Decoder<'a> {
        Decoder { input, at: 0, limit }
    }

    /// Whether all values have been read.
    pub fn is_empty(&self) -> bool {
        self.at == self.input.len()
    }

    /// The position of the next value, in bytes from the start of the input.
    pub fn position(&self) -> usize {
        self.at
    }

    /// Decodes the next value. Its type may have [grown](crate::stored_types#types-that-grow)
    /// since it was encoded.
    ///
    /// # Errors
    /// * [`Error::WrongType`] if the next value has another type;
    /// * [`Error::NoDefault`] if the type has a new field without a default;
    /// * [`Error::Ambiguous`] if a value of an early release can be read in several ways;
    /// * [`Error::Unsupported`] if the format cannot represent the type;
    /// * [`Error::Truncated`] if there is no further value;
    /// * [`Error::OverLimit`] if the value is larger than this decoder's limit;
    /// * [`Error::Truncated`], [`Error::OverLimit`], [`Error::Corrupt`] or [`Error::TooDeep`] if
    ///   the input is damaged.
    pub fn decode<T: DeserializeOwned + 'static>(&mut self) -> Result<T, Error> {
        let known = fingerprint::known::<T>();
        known.stack.run(|| self.decode_next(known))
    }

    #[inline]
    fn decode_next<T: DeserializeOwned + 'static>(
        &mut self,
        known: &'static TypeInfo,
    ) -> Result<T, Error> {
        let (body, end) = match self.short_body(known) {
            Some(found) => found,
            None => match self.body(known) {
                Ok(found) => found,
                Err(error) => {
                    let mut value = None;
                    self.decode_older(known, error, &mut |reader| keep(reader, &mut value))?;
                    return Ok(value.expect("a reading has used up the frame"));
                }
            },
        };

        // The body must not read beyond its end, even if more input follows.
        let mut reader = Reader::new(Source::new(&self.input[..end], body), self.limit);
        let value = T::deserialize(&mut reader);
        let offset = reader.position();
        match value {
            Ok(value) if offset == end => {
                self.advance(end, known);
                Ok(value)
            }
            other => Err(self.convert_error(other.err(), offset, end, known)),
        }
    }

    /// Skips the next value, whatever its type is, and returns its fingerprint.
    ///
    /// # Errors
    /// [`Error::Truncated`], [`Error::OverLimit`] or [`Error::Corrupt`] if no complete value is
    /// left.
    pub fn skip(&mut self) -> Result<Fingerprint, Error> {
        let offset = self.input.len();
        let found = Fingerprint::of_value(&self.input[self.at..]);
        let found = found.ok_or(Error::Truncated { offset, missing: 1 })?;
        self.at = self.frame(self.at + Fingerprint::BYTES)?.1;
        Ok(found)
    }

    /// Decodes a value that the fast path cannot handle: it is preceded by a hash of its structure
    /// (a witness), or it was encoded with an older version of its type. Returns `error` if the
    /// value has another type altogether.
    #[cold]
    fn decode_older(
        &mut self,
        known: &'static TypeInfo,
        error: Error,
        read: &mut Read<'_>,
    ) -> Result<(), Error> {
        let Error::WrongType { found, .. } = error else { return Err(error) };
        let Some(older) = known.older(found) else { return Err(error) };
        // The witness does not count against the limit, so `read` applies the limit to the value
        // that follows it.
        let limit = if older.has_witness { NO_LIMIT } else { self.limit };
        let (body, end) = Decoder { limit, ..*self }.frame(self.at + Fingerprint::BYTES)?;
        let body = Source::new(&self.input[..end], body);
        match older.read(known, body, self.limit, read) {
            (Ok(()), offset) if offset == end => {
                self.advance(end, known);
                Ok(())
            }
            (other, offset) => Err(self.convert_error(other.err(), offset, end, known)),
        }
    }

    /// Moves past a value that has been decoded, and ends at `end`.
    #[inline]
    fn advance(&mut self, end: usize, known: &TypeInfo) {
        if end - self.at >= LARGE {
            known.update_expected_length(end - self.at);
        }
        self.at = end;
    }

    /// A fast path for [`body`](Decoder::body) in the usual case: a valid frame whose length fits
    /// in one byte.
    #[inline]
    fn short_body(&self, known: &TypeInfo) -> Option<(usize, usize)> {
        let (&[a, b, c, d, length], rest) = self.input[self.at..].split_first_chunk()?;
        let fits = known.is_plain(Fingerprint::from_bytes([a, b, c, d]))
            && length < SINGLE_BYTE_END
            && usize::from(length) <= rest.len().min(self.limit);
        let start = self.at + Fingerprint::BYTES + 1;
        fits.then(|| (start, start + usize::from(length)))
    }

    /// Returns the start and the end of the next value's body, if the value has the type that
    /// `known` describes.
    fn body(&self, known: &TypeInfo) -> Result<(usize, usize), Error> {
        let Some((found, _)) = self.input[self.at..].split_first_chunk() else {
            let missing = Fingerprint::BYTES - (self.input.len() - self.at);
            return Err(Error::Truncated { offset: self.input.len(), missing: missing as u64 });
        };
        let found = Fingerprint::from_bytes(*found);
        if !known.is_plain(found) {
            return Err(Error::WrongType {
                offset: self.at,
                expected: known.fingerprint,
                found,
                name: known.name.clone(),
            });
        }
        self.frame(self.at + Fingerprint::BYTES)
    }

    /// The error for a body whose decoding has ended at `offset`, either with `stop` or before the
    /// `end` of its frame.
    #[cold]
    fn convert_error(
        &self,
        stop: Option<Stop>,
        offset: usize,
        end: usize,
        known: &TypeInfo,
    ) -> Error {
        let Some(stop) = stop else {
            let what = format!("{} bytes of its frame left over", end - offset);
            return Error::Corrupt { offset, what };
        };
        match stop.into_cause() {
            Cause::OverLimit => Error::OverLimit { offset, limit: self.limit },
            Cause::TooDeep => Error::TooDeep { limit: depth::limit() },
            Cause::Unsupported(what) => Error::Unsupported { name: known.full_name.clone(), what },
            Cause::Corrupt(what) | Cause::Length(_, what) => Error::Corrupt { offset, what },
            Cause::NoDefault { of: name, field } => Error::NoDefault { offset, name, field },
            Cause::New { of, variant } => Error::Corrupt {
                offset,
                what: format!("{of} had no variant `{variant}` when this was written"),
            },
            Cause::Ambiguous(name) => Error::Ambiguous { offset, name },
            Cause::Changed => {
                let (expected, name) = (known.fingerprint, known.name.clone());
                let found = Fingerprint::of_value(&self.input[self.at..]).unwrap_or(expected);
                Error::WrongType { offset: self.at, expected, found, name }
            }
            Cause::EndOfValue => {
                Error::Corrupt { offset, what: "runs past the end of its frame".into() }
            }
            // This cause occurs only during encoding.
            cause @ Cause::Skipped { .. } => {
                Error::Corrupt { offset, what: Stop::from(cause).to_string() }
            }
        }
    }

    /// Returns the start and the end of the body whose length is stored at `start`.
    pub(crate) fn frame(&self, start: usize) -> Result<(usize, usize), Error> {
        let mut source = Source::new(self.input, start);
        let length = match source.take_unsigned::<u64>() {
            Ok(length) => length,
            Err(stop) => {
                return Err(match stop.into_cause() {
                    Cause::EndOfValue => Error::Truncated { offset: self.input.len(), missing: 1 },
                    _ => Error::Corrupt { offset: start, what: "invalid length prefix".into() },
                });
            }
        };
        let body = source.position();
        if length > self.limit as u64 {
            return Err(Error::OverLimit { offset: body, limit: self.limit });
        }
        if length > source.left() as u64 {
            let missing = length - source.left() as u64;
            return Err(Error::Truncated { offset: self.input.len(), missing });
        }
        Ok((body, body + length as usize))
    }
}

/// Reads a value, and stores it in `slot` if it uses up its frame.
#[cold]
fn keep<T: DeserializeOwned>(reader: &mut Reader<'_>, slot: &mut Option<T>) -> Result<(), Stop> {
    T::deserialize(&mut *reader).map(|value| {
        if reader.is_at_end() {
            *slot = Some(value);
        }
    })
}

/// Decodes `bytes`, which must contain exactly one value of at most [`LIMIT`] encoded bytes.
///
/// # Errors
/// The same as for [`Decoder::decode`], and [`Error::Trailing`] if bytes follow the value.
pub fn decode<T: DeserializeOwned + 'static>(bytes: &[u8]) -> Result<T, Error> {
    decode_with_limit(bytes, LIMIT)
}

/// Like [`decode`], with a limit of `limit` encoded bytes. Use it for large values written by
/// [`encode_with_limit`], such as snapshots, or messages that contain other encoded values.
///
/// # Errors
/// The same as for [`decode`].
///
/// [`encode_with_limit`]: crate::encode_with_limit
pub fn decode_with_limit<T: DeserializeOwned + 'static>(
    bytes: &[u8],
    limit: usize,
) -> Result<T, Error> {
    let mut decoder = Decoder::with_limit(bytes, limit);
    let value = decoder.decode()?;
    if !decoder.is_empty() {
        let offset = decoder.position();
        return Err(Error::Trailing { offset, left: bytes.len() - offset });
    }
    Ok(value)
}
