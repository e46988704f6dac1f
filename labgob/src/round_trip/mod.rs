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
//! | [`maker`] | a deserializer that makes up one value |
//! | [`samples`] | steers it to every variant, option and collection of the type |
//! | [`recorder`] | a serializer that records what a value writes |
//! | [`flaw`] | compares the two sides, to name the field and the remedy |
//!
//! Nothing here affects fingerprints or encoded bytes.

mod comparison;
mod flaw;
mod maker;
mod recorder;
mod samples;

use std::any::type_name;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::bytes::Source;
use crate::fingerprint::{self, Fingerprint, SpecialCase, TypeInfo};
use crate::trace::{trace, witness};
use crate::{Decoder, Error, NO_LIMIT, decode_with_limit, encode_with_limit};
pub use flaw::Flaw;
use flaw::Log;
use maker::Maker;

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
    check_cached(fingerprint::known::<T>(), try_sample::<T>, type_name::<T>())
}

fn check_cached(
    known: &TypeInfo,
    try_sample: samples::TrySample,
    name: &'static str,
) -> Result<Coverage, Flaw> {
    if let Some(verdict) = known.verdict.get() {
        return verdict.clone();
    }
    // This is computed outside of `get_or_init`, because a `Deserialize` may itself use labgob.
    let verdict = check_uncached(known, try_sample).map_err(|flaw| flaw.or_in(name));
    known.verdict.get_or_init(|| verdict).clone()
}

fn check_uncached(known: &TypeInfo, try_sample: samples::TrySample) -> Result<Coverage, Flaw> {
    let coverage = samples::test_all(try_sample)?;
    if coverage == Coverage::Partial {
        // Unlike the samples, `trace` does not need to build a complete value, so it can also see
        // the values of a map whose keys reject all input.
        Flaw::in_trace(&trace(known.walk)).map_or(Ok(()), Err)?;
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

    /// Whether `frame` is known to hold this value, apart from fields that were added since.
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
        match check_type::<T>() {
            Ok(Coverage::Complete) => decode_with_limit::<T>(&bytes, NO_LIMIT).map(drop),
            // A type that normalises its input, for example to lower case, may change a value on
            // the first round trip, so it gets a second one.
            verdict => settles(fingerprint::known::<T>(), recode::<T>, bytes, verdict.is_ok()),
        }
    }
}

/// Checks that a round trip leaves the value in `bytes` unchanged, or else that a second one does,
/// if it `may_change_once`.
fn settles(
    known: &TypeInfo,
    recode: Recode,
    bytes: Vec<u8>,
    may_change_once: bool,
) -> Result<(), Error> {
    match reread(known, recode, bytes)? {
        None => Ok(()),
        Some(changed) if may_change_once => settles(known, recode, changed, false),
        Some(_) => Err(Error::Refused { what: "it is decoded as a different value".to_owned() }),
    }
}

/// [`recode`] for one type.
pub(crate) type Recode = fn(Vec<u8>, usize) -> Result<Vec<u8>, Error>;

/// Decodes a value of at most `limit` bytes, and encodes it again.
pub(crate) fn recode<T: Serialize + DeserializeOwned + 'static>(
    bytes: Vec<u8>,
    limit: usize,
) -> Result<Vec<u8>, Error> {
    let value = decode_with_limit::<T>(&bytes, limit)?;
    drop(bytes);
    encode_with_limit(&value, NO_LIMIT)
}

/// Decodes a value and encodes it again. Returns the new bytes if they differ from the old ones.
fn reread(known: &TypeInfo, recode: Recode, bytes: Vec<u8>) -> Result<Option<Vec<u8>>, Error> {
    let (before, again) = (histogram(known, &bytes)?, recode(bytes, NO_LIMIT)?);
    Ok((histogram(known, &again)? != before).then_some(again))
}

/// Counts how often each byte occurs in the body of a value. Unlike the bytes themselves, the
/// counts do not depend on the order of a `HashMap`.
fn histogram(known: &TypeInfo, encoded: &[u8]) -> Result<Vec<u64>, Error> {
    let start = Decoder::with_limit(encoded, NO_LIMIT).frame(Fingerprint::BYTES)?.0;
    let mut body = Source::new(encoded, start);
    if known.special_case == Some(SpecialCase::HiddenParts) {
        witness::take(&mut body).expect("the encoder has just written it");
    }
    let mut counts = vec![0; 256];
    encoded[body.position()..].iter().for_each(|byte| counts[usize::from(*byte)] += 1);
    Ok(counts)
}

/// What happened to one made-up value.
enum SampleResult {
    Unchanged,
    /// It came back as another value, or not at all.
    Damaged,
    Unwritable(Error),
}

impl SampleResult {
    fn of(known: &TypeInfo, recode: Recode, encoded: Result<Vec<u8>, Error>) -> SampleResult {
        match encoded.map(|bytes| reread(known, recode, bytes)) {
            Ok(Ok(None)) => SampleResult::Unchanged,
            Ok(_) => SampleResult::Damaged,
            Err(error) => SampleResult::Unwritable(error),
        }
    }
}

/// Makes up one value and tests it. Also returns what its `Serialize` has written.
fn try_sample<T: Serialize + DeserializeOwned + 'static>(
    maker: &mut Maker<'_>,
) -> crate::error::Result<(SampleResult, Log)> {
    let value = T::deserialize(maker)?;
    let encoded = encode_with_limit(&value, NO_LIMIT);
    let outcome = SampleResult::of(fingerprint::known::<T>(), recode::<T>, encoded);
    Ok((outcome, recorder::record(&value)))
}
