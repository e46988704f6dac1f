//! Stores a field as JSON text, for types that labgob's own format cannot read.
//!
//! Mark the field with `#[serde(with = "labgob_json")]`. Where an attribute does not fit, as for
//! the values of a map, wrap the type in [`Json`]. Both write the same bytes.
//!
//! ```
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Serialize, Deserialize)]
//! struct Document {
//!     #[serde(with = "labgob_json")]
//!     body: serde_json::Value,
//!     notes: Vec<labgob_json::Json<serde_json::Value>>,
//! }
//! ```
//!
//! To labgob, such a field is a string. Its type is not part of the fingerprint, so nothing notices
//! if two builds read it differently. Once a service has data, leave that type as it is, and add a
//! second one in a new variant or field.
//!
//! JSON's own limits apply, too: map keys must be strings or numbers, floats must be finite, and
//! `Some(None)` comes back as `None`.
//!
//! This is a separate crate because linking serde_json changes type inference in every crate above
//! it: `assert_eq!(numbers, [])` no longer compiles. Programs that use labgob must not be affected.

#![forbid(unsafe_code)]

use std::ops::{Deref, DerefMut};

use serde::de::{DeserializeOwned, Error as _};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Writes `value` as a string of JSON. A human-readable format gets the value itself instead, so
/// that a request typed on the command line needs no JSON nested inside a string.
///
/// # Errors
/// Fails if the value cannot be represented in JSON, or if the serializer fails.
pub fn serialize<T: Serialize + ?Sized, S: Serializer>(
    value: &T,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    if serializer.is_human_readable() {
        return value.serialize(serializer);
    }
    serializer.serialize_str(&serde_json::to_string(value).map_err(S::Error::custom)?)
}

/// Reads what [`serialize`] has written.
///
/// # Errors
/// Fails if the text is not valid JSON for a `T`, or if the deserializer fails.
pub fn deserialize<'de, T: DeserializeOwned, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    if deserializer.is_human_readable() {
        return T::deserialize(deserializer);
    }
    serde_json::from_str(&String::deserialize(deserializer)?).map_err(D::Error::custom)
}

/// A `T` that is stored as JSON text: see the [crate].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Json<T>(pub T);

impl<T: Serialize> Serialize for Json<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serialize(&self.0, serializer)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Json<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Json<T>, D::Error> {
        deserialize(deserializer).map(Json)
    }
}

impl<T> Deref for Json<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for Json<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}
