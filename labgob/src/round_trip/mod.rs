//! Checks that what a type writes can be read back.
//!
//! The format has no field names, so it relies on `Serialize` and `Deserialize` agreeing about
//! every part. A fingerprint cannot show a disagreement, because it describes `Deserialize` alone.
//! For example, `Serialize` counts a `#[serde(skip)]` variant and `Deserialize` does not, so each
//! later variant comes back as its successor.
//!
//! [`check_type`] therefore tests real values. It obtains them by running `Deserialize` on made-up
//! input, and sends each through the encoder and the decoder:
//!
//! | file | job |
//! |---|---|
//! | [`generator`] | a deserializer that makes up one value |
//! | [`samples`] | steers it to every variant, option and collection of the type |
//! | [`recorder`] | a serializer that records what a value writes |
//! | [`transcript`] | the record of what was read or written |
//! | [`flaw`] | compares the two sides, to name the field and the remedy |
//!
//! Nothing here affects fingerprints or encoded bytes.

mod comparison;
mod flaw;
mod generator;
mod recorder;
mod samples;
mod transcript;

use std::any::type_name;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::trace::{trace, witness};
use crate::type_info::TypeInfo;
use crate::{Decoder, Error, NO_LIMIT, decode_with_limit, encode_with_limit};
pub use flaw::Flaw;
use generator::Generator;
use samples::TrySample;
use transcript::Transcript;

/// How much of a type [`check_type`] was able to test.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Coverage {
    /// Every variant, option and collection that the type can decode was tested.
    Complete,
    /// Some variants, options or collections were not tested, usually because a type validates its
    /// input and accepts none of the made-up values. Check real values with
    /// [`RoundTrip::check_value`].
    Partial,
}

/// Checks that values of `T` can be encoded and come back unchanged. Call it before you store the
/// first one; `rsm` does so for requests and states.
///
/// ```
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize)]
/// enum Status { New, #[serde(skip)] Draft, Paid, Refunded }
///
/// let flaw = labgob::check_type::<Vec<Status>>().unwrap_err();
/// assert!(flaw.to_string().starts_with("`Status::Paid` is written as variant 2"));
/// assert_eq!(labgob::check_type::<Vec<String>>(), Ok(labgob::Coverage::Complete));
/// ```
///
/// The first call in a process tests a few made-up values for each field and variant, and later
/// calls return the cached result. This is a test and not a proof: it cannot reach a variant that
/// `Deserialize` does not know, or a value that the program has built without validating it.
///
/// # Errors
/// The first [`Flaw`] that was found.
pub fn check_type<T: Serialize + DeserializeOwned + 'static>() -> Result<Coverage, Flaw> {
    check_cached(TypeInfo::of::<T>(), try_sample::<T>, type_name::<T>())
}

/// The part of [`check_type`] that need not be compiled for each type.
fn check_cached(
    type_info: &TypeInfo,
    try_sample: TrySample,
    rust_name: &str,
) -> Result<Coverage, Flaw> {
    if let Some(verdict) = type_info.verdict.get() {
        return verdict.clone();
    }

    // This is computed outside of `get_or_init`, because a `Deserialize` may itself use labgob.
    let verdict =
        check_uncached(type_info, try_sample).map_err(|flaw| flaw.or_blame_type(rust_name));
    type_info.verdict.get_or_init(|| verdict).clone()
}

fn check_uncached(type_info: &TypeInfo, try_sample: TrySample) -> Result<Coverage, Flaw> {
    let coverage = samples::test_all(try_sample)?;

    // Unlike the samples, `trace` does not need to build a complete value, so it can also see the
    // values of a map whose keys reject all input.
    if coverage == Coverage::Partial
        && let Some(flaw) = Flaw::find_in_trace(&trace(type_info.walk))
    {
        return Err(flaw);
    }
    Ok(coverage)
}

/// A value whose round trip can be checked. All types with serde's two traits implement it.
pub trait RoundTrip {
    /// Runs [`check_type`] on the type of this value.
    ///
    /// # Errors
    /// The same as for [`check_type`].
    fn check_type(&self) -> Result<Coverage, Flaw>;

    /// Encodes this value and checks that it can be decoded. Unless [`check_type`] returns
    /// [`Coverage::Complete`] for the type, it also checks that the result is the same value. The
    /// check needs memory for a second value and its encoding.
    ///
    /// # Errors
    /// [`Error::TooLarge`] if the value takes more than `limit` bytes and so was not checked;
    /// [`Error::Refused`] if it comes back as another value; any other error of the codec.
    fn check_value(&self, limit: usize) -> Result<(), Error>;

    /// A hash of what this value stores, which ignores the order of hash tables. `None` if the
    /// value cannot be encoded. With the default, all values look alike.
    #[doc(hidden)] // for the server framework
    fn stored_digest(&self) -> Option<u64> {
        Some(0)
    }

    /// Whether decoding `frame` is known to give this value.
    #[doc(hidden)] // for rsm
    fn is_stored_in(&self, _frame: &[u8]) -> bool {
        false
    }
}

impl<T: Serialize + DeserializeOwned + 'static> RoundTrip for T {
    fn check_type(&self) -> Result<Coverage, Flaw> {
        check_type::<T>()
    }

    fn stored_digest(&self) -> Option<u64> {
        comparison::digest(self)
    }

    fn is_stored_in(&self, frame: &[u8]) -> bool {
        comparison::is_stored_in(self, frame)
    }

    fn check_value(&self, limit: usize) -> Result<(), Error> {
        let bytes = encode_with_limit(self, limit)?;
        let max_round_trips = match check_type::<T>() {
            Ok(Coverage::Complete) => return decode_with_limit::<T>(&bytes, NO_LIMIT).map(drop),
            // A type that normalises its input, for example to lower case, may change a value on
            // the first round trip, so it gets a second one.
            Ok(Coverage::Partial) => 2,
            Err(_) => 1,
        };
        check_becomes_stable(TypeInfo::of::<T>(), recode::<T>, bytes, max_round_trips)
    }
}

/// Checks that one of up to `max_round_trips` successive round trips leaves a value unchanged.
fn check_becomes_stable(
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
        // This hash of the value's structure does depend on the order.
        body = witness::strip(body).expect("the encoder has just written it");
    }

    let mut counts = vec![0; 256];
    for &byte in body {
        counts[usize::from(byte)] += 1;
    }
    Ok(counts)
}

/// A made-up value after its round trip.
struct Sample {
    result: SampleResult,
    /// What its `Serialize` has written.
    written: Transcript,
}

/// What happened to one made-up value.
enum SampleResult {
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
fn try_sample<T: Serialize + DeserializeOwned + 'static>(
    generator: &mut Generator<'_>,
) -> crate::error::Result<Sample> {
    let value = T::deserialize(generator)?;
    let encoded = encode_with_limit(&value, NO_LIMIT);
    let result = SampleResult::of(TypeInfo::of::<T>(), recode::<T>, encoded);
    Ok(Sample { result, written: recorder::record(&value) })
}
