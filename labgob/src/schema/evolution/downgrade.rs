//! Writes values for older builds of a program.
//!
//! `Serialize` can write only the current version of a type. So [`encode_as`] encodes the value as
//! usual, and then *downgrades* the bytes: it reads them back to find the fields that the older
//! version lacks, and removes those. A variant that the older version lacks is an error, unless it
//! is inside a removed field.

use std::borrow::Cow;
use std::collections::BTreeSet;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::newer_parts::{FieldId, Removal};
use super::reading::{ReadValue, find_newer_parts, read_and_drop};
use super::{Definition, Version};
use crate::bytes::LengthPrefix;
use crate::deserialize::Reader;
use crate::error::{Cause, Failure};
use crate::schema::round_trip::{Recode, recode};
use crate::schema::trace::witness;
use crate::schema::type_info::TypeInfo;
use crate::{Decoder, Error, Fingerprint, NO_LIMIT, encode_with_limit};

/// What [`encode_as`] does with a new field whose value is not its default.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NewFields {
    /// Omits the field, so its value is lost.
    Drop,
    /// Returns [`Error::New`].
    Refuse,
}

/// Like [`encode_with_limit`], but writes an older definition of the type, for readers that run an
/// older build. `definition` is the fingerprint of that definition, or of the current one.
///
/// ```
/// use labgob::NewFields;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize)]
/// enum Request { Get, Put(u64) }
///
/// # let first = { #[derive(Serialize, Deserialize)] enum Request { Get } labgob::encode(&Request::Get)? };
/// // `first` was encoded when a request was always `Get`.
/// let definition = labgob::Fingerprint::of_value(&first).unwrap();
/// let encode = |request| {
///     labgob::encode_as(&request, definition, NewFields::Refuse, labgob::LIMIT)
/// };
/// assert_eq!(encode(Request::Get)?, first);
/// std::assert_matches!(encode(Request::Put(1)), Err(labgob::Error::New { .. }));
/// # Ok::<(), labgob::Error>(())
/// ```
///
/// # Errors
/// [`Error::New`] if the value uses a variant that the older definition lacks, or a new field that
/// `NewFields::Refuse` protects. [`Error::WrongType`] if `definition` does not belong to this type.
/// [`Error::Refused`] if the type's own `Deserialize` rejects the value. Otherwise the same as for
/// [`encode_with_limit`].
pub fn encode_as<T: Serialize + DeserializeOwned + 'static>(
    value: &T,
    definition: Fingerprint,
    new_fields: NewFields,
    limit: usize,
) -> Result<Vec<u8>, Error> {
    let encoded = encode_with_limit(value, limit)?;
    if definition == Fingerprint::of::<T>() {
        return Ok(encoded);
    }
    let is_protected = |_| new_fields == NewFields::Refuse;
    Downgrader::of::<T>().convert(&encoded, definition, &is_protected, limit)
}

/// Converts a reply that is already `encoded`, with any definition of `T` that this build can read,
/// for a client that has an older `definition`.
///
/// The client may write a struct of the reply back, if that also occurs in one of the `requests`.
/// Such a struct loses its new fields only while they have their defaults. Any other struct loses
/// them whatever their values are.
///
/// # Errors
/// Those of [`encode_as`], and those of decoding the value.
pub fn convert<T: Serialize + DeserializeOwned + 'static>(
    encoded: &[u8],
    definition: Fingerprint,
    requests: &[RequestType],
) -> Result<Vec<u8>, Error> {
    let mut current = Cow::Borrowed(encoded);
    if Fingerprint::of_value(encoded) != Some(Fingerprint::of::<T>()) {
        current = recode::<T>(encoded.to_vec(), NO_LIMIT)?.into();
    }
    let is_protected = |owner| requests.iter().any(|request| request.may_contain(owner));
    Downgrader::of::<T>().convert(&current, definition, &is_protected, NO_LIMIT)
}

/// A type in which a client can write values back. See [`convert`].
#[derive(Clone, Copy, Debug)]
pub struct RequestType(fn() -> &'static TypeInfo);

impl RequestType {
    /// Stands for `T`, which is not analysed until a conversion needs it.
    pub fn of<T: DeserializeOwned + 'static>() -> RequestType {
        RequestType(TypeInfo::of::<T>)
    }

    /// A type with parts that the analysis cannot reach may contain anything.
    fn may_contain(self, definition: Definition) -> bool {
        let type_info = self.0();
        type_info.has_witness() || type_info.definitions.contains(&definition)
    }
}

/// Converts encoded values of one type to its older versions. It holds functions instead of a type
/// parameter, so that it is compiled only once.
struct Downgrader {
    type_info: &'static TypeInfo,
    read_value: fn(&mut Reader<'_>) -> Result<(), Failure>,
    /// Decodes a value of any version, and encodes it with the current one.
    recode: Recode,
}

/// The fields that a downgrade has removed, each with the distinct encoded values that it had.
type RemovedFields = BTreeSet<(FieldId, Vec<u8>)>;

/// Bytes that were converted to an older version, and what they have lost.
struct Downgraded {
    bytes: Vec<u8>,
    removed: RemovedFields,
}

impl Downgrader {
    fn of<T: Serialize + DeserializeOwned + 'static>() -> Downgrader {
        Downgrader {
            type_info: TypeInfo::of::<T>(),
            read_value: read_and_drop::<T>,
            recode: recode::<T>,
        }
    }

    /// Converts `encoded` from the current version to the one with the fingerprint `target`. Fails
    /// if a struct that `is_protected` would lose anything but the defaults of its new fields.
    fn convert(
        &self,
        encoded: &[u8],
        target: Fingerprint,
        is_protected: &dyn Fn(Definition) -> bool,
        limit: usize,
    ) -> Result<Vec<u8>, Error> {
        let Downgraded { bytes, removed } = self.downgrade_frame(encoded, target)?;
        if !removed.iter().any(|(field, _)| is_protected(field.owner)) {
            return Ok(bytes);
        }

        // serde reveals the defaults only when it decodes a value without these fields.
        let with_defaults = (self.recode)(bytes.clone(), limit)?;
        let defaults = self.downgrade_frame(&with_defaults, target)?.removed;

        // Only the removed fields are compared, because a `HashMap` elsewhere may have changed its
        // order.
        let mut differences = removed.symmetric_difference(&defaults);
        match differences.find(|(field, _)| is_protected(field.owner)) {
            Some((field, _)) => Err(field.error()),
            None => Ok(bytes),
        }
    }

    /// Removes the fields that the version `target` lacks from `encoded`, which has the current
    /// version, and puts the fingerprint and the new length before the rest.
    fn downgrade_frame(&self, encoded: &[u8], target: Fingerprint) -> Result<Downgraded, Error> {
        let Downgrader { type_info, mut read_value, .. } = *self;
        let Some(version) = type_info.find_version(target) else {
            return Err(type_info.wrong_type_error(0, target));
        };

        let value = value_in(type_info, encoded)?;
        let downgrade = || downgrade_value(type_info, &mut read_value, value, &version);
        let new_body = type_info.stack.run(downgrade).map_err(convert_error)?;

        let length = LengthPrefix::new(new_body.bytes.len());
        let bytes = [&target.to_bytes(), length.as_bytes(), &new_body.bytes].concat();
        Ok(Downgraded { bytes, removed: new_body.removed })
    }
}

/// Returns the body of `encoded`, which has the current version. If that begins with a hash of the
/// value's structure (a witness), the hash is left out.
fn value_in<'e>(type_info: &TypeInfo, encoded: &'e [u8]) -> Result<&'e [u8], Error> {
    let body = &encoded[Decoder::with_limit(encoded, NO_LIMIT).body_range()?];
    if type_info.has_witness() { witness::strip(body).map_err(convert_error) } else { Ok(body) }
}

/// Removes the fields that `version` lacks, and adds a witness if that version has one.
fn downgrade_value(
    type_info: &TypeInfo,
    read_value: &mut ReadValue<'_>,
    value: &[u8],
    version: &Version,
) -> Result<Downgraded, Failure> {
    let removals = find_newer_parts(version, value, read_value)?.into_removals()?;
    let Downgraded { mut bytes, removed } = remove_fields(value, removals);

    if version.has_witness {
        let witness = witness::compute(type_info.walk, version, &bytes);
        bytes.splice(0..0, witness);
    }
    Ok(Downgraded { bytes, removed })
}

/// Copies `value` without the `removals`, which must be in order and must not overlap.
fn remove_fields(value: &[u8], removals: Vec<Removal>) -> Downgraded {
    let mut bytes = Vec::with_capacity(value.len());
    let mut removed = BTreeSet::new();
    let mut position = 0;
    for Removal { field, range } in removals {
        bytes.extend_from_slice(&value[position..range.start]);
        position = range.end;
        removed.insert((field, value[range].to_vec()));
    }
    bytes.extend_from_slice(&value[position..]);
    Downgraded { bytes, removed }
}

/// Explains why a value that we have just encoded could not be read back with the older version.
fn convert_error(failure: Failure) -> Error {
    match failure.into_cause() {
        Cause::NewVariant { type_name, variant } => {
            Error::New { name: type_name.to_owned(), part: format!("`{variant}`") }
        }
        cause => {
            let what = format!("its Deserialize rejects it: {}", Failure::from(cause));
            Error::Refused { what }
        }
    }
}
