//! Sends one value on a round trip, and tells whether it has come back unchanged.
//!
//! Stored types need not implement `PartialEq`, so we *recode* the value instead: we decode its
//! bytes, encode the result again, and compare the two encodings. `check_value` does this to a real
//! value, and `check_type` to *samples*, which are values that a [`Generator`] has made up.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::generator::Generator;
use super::recorder;
use super::transcript::Transcript;
use crate::schema::trace::witness;
use crate::schema::type_info::TypeInfo;
use crate::{Decoder, Error, NO_LIMIT, decode_with_limit, encode_with_limit};

/// Checks that one of up to `max_round_trips` successive round trips leaves a value unchanged.
pub(super) fn check_becomes_stable(
    type_info: &TypeInfo,
    recode: Recode,
    mut bytes: Vec<u8>,
    max_round_trips: usize,
) -> Result<(), Error> {
    for _ in 0..max_round_trips {
        match round_trip(type_info, recode, bytes)? {
            Recoded::Unchanged => return Ok(()),
            Recoded::Changed(new_bytes) => bytes = new_bytes,
        }
    }
    Err(Error::Refused { what: "it is decoded as a different value".to_owned() })
}

/// [`recode`] for one type. Passing it as a function pointer keeps its callers non-generic.
pub(crate) type Recode = fn(Vec<u8>, usize) -> Result<Vec<u8>, Error>;

/// Decodes a value of at most `limit` bytes, and encodes it again.
pub(crate) fn recode<T: Serialize + DeserializeOwned + 'static>(
    bytes: Vec<u8>,
    limit: usize,
) -> Result<Vec<u8>, Error> {
    let value = decode_with_limit::<T>(&bytes, limit)?;
    drop(bytes); // A snapshot can be large, so never hold both encodings.
    encode_with_limit(&value, NO_LIMIT)
}

/// What a round trip has done to an encoded value.
enum Recoded {
    Unchanged,
    /// It now has these bytes.
    Changed(Vec<u8>),
}

/// Decodes a value, encodes it again, and compares the two encodings.
fn round_trip(type_info: &TypeInfo, recode: Recode, bytes: Vec<u8>) -> Result<Recoded, Error> {
    let before = histogram(type_info, &bytes)?;
    let new_bytes = recode(bytes, NO_LIMIT)?;
    let after = histogram(type_info, &new_bytes)?;
    Ok(if before == after { Recoded::Unchanged } else { Recoded::Changed(new_bytes) })
}

/// Counts how often each byte occurs in the body of a value. Unlike the bytes themselves, the
/// counts do not depend on the order of a `HashMap`.
fn histogram(type_info: &TypeInfo, encoded: &[u8]) -> Result<Vec<u64>, Error> {
    let mut body = &encoded[Decoder::with_limit(encoded, NO_LIMIT).body_range()?];
    if type_info.has_witness() {
        // The body begins with a hash of the value's structure, which does depend on the order.
        body = witness::strip(body).expect("the encoder has just written it");
    }

    let mut counts = vec![0; 256];
    for &byte in body {
        counts[usize::from(byte)] += 1;
    }
    Ok(counts)
}

/// A made-up value after its round trip.
pub(super) struct Sample {
    pub(super) result: SampleResult,
    /// What its `Serialize` has written.
    pub(super) written: Transcript,
}

/// What happened to one made-up value.
pub(super) enum SampleResult {
    Unchanged,
    /// It came back as another value, or not at all.
    Damaged,
    /// The encoder has rejected it.
    Unwritable(Error),
}

impl SampleResult {
    /// Completes the round trip of a value for which the encoder has returned `encoded`.
    fn of(type_info: &TypeInfo, recode: Recode, encoded: Result<Vec<u8>, Error>) -> SampleResult {
        let bytes = match encoded {
            Ok(bytes) => bytes,
            Err(error) => return SampleResult::Unwritable(error),
        };
        match round_trip(type_info, recode, bytes) {
            Ok(Recoded::Unchanged) => SampleResult::Unchanged,
            Ok(Recoded::Changed(_)) | Err(_) => SampleResult::Damaged,
        }
    }
}

/// Makes up one value and tests it. Fails if the type rejects the generator's input.
pub(super) fn try_sample<T: Serialize + DeserializeOwned + 'static>(
    generator: &mut Generator<'_>,
) -> crate::error::Result<Sample> {
    let value = T::deserialize(generator)?;
    let encoded = encode_with_limit(&value, NO_LIMIT);
    let result = SampleResult::of(TypeInfo::of::<T>(), recode::<T>, encoded);
    Ok(Sample { result, written: recorder::record(&value) })
}
