//! Compares a value with an encoded one (a *frame*), for types that need not implement `PartialEq`.
//!
//! Equal bytes prove that the values are equal. Different bytes prove nothing, because two equal
//! `HashMap`s list their entries in different orders. In that case we decode the frame, and compare
//! hashes that ignore this order.

use bincode::error::EncodeError;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::digest::digest;
use crate::{Decoder, Fingerprint, NO_LIMIT, decode_with_limit};

/// Whether `frame` holds this value. Fields that were added since it was written must have their
/// defaults, because that is what decoding the frame would give them.
pub(super) fn is_stored_in<T>(value: &T, frame: &[u8]) -> bool
where
    T: Serialize + DeserializeOwned + 'static,
{
    let Some(fingerprint) = Fingerprint::of_value(frame) else { return false };
    let is_current = fingerprint == Fingerprint::of::<T>();
    if is_current && has_body(value, frame) {
        return true;
    }

    let Ok(stored) = decode_with_limit::<T>(frame, NO_LIMIT) else { return false };
    let own_digest = digest(value);
    own_digest.is_some() && own_digest == digest(&stored)
}

/// Whether the value is encoded as exactly the body of `frame`. This needs no memory for a copy.
fn has_body(value: &impl Serialize, frame: &[u8]) -> bool {
    let Ok(body) = Decoder::with_limit(frame, NO_LIMIT).body_range() else { return false };
    let mut expected = ExpectedBytes(&frame[body]);
    let written =
        bincode::serde::encode_into_writer(value, &mut expected, bincode::config::standard());
    written.is_ok() && expected.0.is_empty()
}

/// A writer that accepts only these bytes, and removes them as they arrive.
struct ExpectedBytes<'a>(&'a [u8]);

impl bincode::enc::write::Writer for ExpectedBytes<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        self.0 = self.0.strip_prefix(bytes).ok_or(EncodeError::Other("the bytes differ"))?;
        Ok(())
    }
}
