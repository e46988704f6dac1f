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
//! | [`candidates`] | looks for other input when the type rejects a value |
//! | [`recoding`] | sends one value through the encoder and the decoder |
//! | [`recorder`] | a serializer that records what a value writes |
//! | [`transcript`] | the record of what was read or written |
//! | [`flaw`] | compares the two sides, to name the field and the remedy |
//! | [`unread_fields`] | finds two skipped fields whose effects cancel out |
//!
//! [`comparison`] and [`digest`] let servers compare the stored parts of real values.
//!
//! Nothing here affects fingerprints or encoded bytes.

mod candidates;
mod comparison;
mod digest;
mod flaw;
mod generator;
mod recoding;
mod recorder;
mod samples;
mod transcript;
mod unread_fields;

use std::any::type_name;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::schema::trace::trace;
use crate::schema::type_info::TypeInfo;
use crate::{Error, NO_LIMIT, decode_with_limit, encode_with_limit};
pub use flaw::Flaw;
pub(crate) use recoding::{Recode, recode};
use recoding::{check_becomes_stable, try_sample};
use samples::TrySample;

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

/// A value whose round trip can be checked. All types with serde's two traits implement it,
/// and no other type should.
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
    /// value cannot be encoded.
    #[doc(hidden)] // for the server framework
    fn stored_digest(&self) -> Option<u64>;

    /// Whether decoding `frame` is known to give this value.
    #[doc(hidden)] // for rsm
    fn is_stored_in(&self, frame: &[u8]) -> bool;
}

impl<T: Serialize + DeserializeOwned + 'static> RoundTrip for T {
    fn check_type(&self) -> Result<Coverage, Flaw> {
        check_type::<T>()
    }

    fn stored_digest(&self) -> Option<u64> {
        digest::digest(self)
    }

    fn is_stored_in(&self, frame: &[u8]) -> bool {
        comparison::is_stored_in(self, frame)
    }

    fn check_value(&self, limit: usize) -> Result<(), Error> {
        let bytes = encode_with_limit(self, limit)?;
        let verdict = check_type::<T>();
        if verdict == Ok(Coverage::Complete) {
            return decode_with_limit::<T>(&bytes, NO_LIMIT).map(drop);
        }

        // A type that normalises its input, for example to lower case, may change a value on the
        // first round trip. So it gets a second one, unless it is known to be flawed.
        let max_round_trips = if verdict.is_ok() { 2 } else { 1 };
        check_becomes_stable(TypeInfo::of::<T>(), recode::<T>, bytes, max_round_trips)
    }
}
