//! The *witness* of a value: a hash of its structure, for types that the fingerprint cannot cover.
//!
//! In `Put(Id, T)`, an `Id` that rejects all made-up values hides `T` from the fingerprint, because
//! `Deserialize` fails before it requests a `T`. A real value has a valid `Id`, however. The
//! encoder therefore runs the type's `Deserialize` on the value that it has just encoded, hashes
//! the requests that it makes ("a `u64`", "a sequence"), and writes that hash in front of the
//! value:
//!
//! ```text
//!   ┌───────────────────┬────────────────────────────────┬──────────────────┬───────┐
//!   │ number of structs │ for each: hash of its name and │ hash of requests │ value │
//!   │                   │ of its fields, 4 bytes         │ 8 bytes          │       │
//!   └───────────────────┴────────────────────────────────┴──────────────────┴───────┘
//! ```
//!
//! The decoder runs its own `Deserialize` in the same way, and rejects the value if the requests
//! differ. You can still append fields and variants to a hidden type: the list of structs reveals
//! how many fields each had, and an enum contributes only the variants that the value uses.
//!
//! The encoder calls [`compute`], and the decoder [`Witness::identify_version`]. Both [`replay()`]
//! the value with a [`Walk`], which is a pointer to a function that runs the type's `Deserialize`.

use std::collections::{BTreeMap, BTreeSet};

use super::Walk;
use super::hash::Hash;
use super::replay::replay;
use crate::bytes::{LengthPrefix, Source};
use crate::error::{Cause, Failure, Result};
use crate::schema::evolution::{Definition, Version};
use crate::schema::names::Name;

/// Computes the witness of `value`, which is encoded with this `version` of the type. If the
/// type rejects the value, the witness covers the requests up to that point, and the decoder will
/// report the error.
pub(crate) fn compute(walk: Walk, version: &Version, value: &[u8]) -> Vec<u8> {
    let builder = WitnessBuilder::new(Purpose::Encode);
    replay(walk, version, Source::new(value, 0), builder).witness.to_bytes()
}

/// Returns the value that follows the witness in `body`.
pub(crate) fn strip(body: &[u8]) -> Result<&[u8]> {
    let mut source = Source::new(body, 0);
    Witness::take(&mut source)?;
    Ok(&body[source.position()..])
}

/// The hash of a struct's name and of its fields' names.
type StructHash = u32;

/// The witness that was stored with a value.
pub(crate) struct Witness {
    struct_hashes: BTreeSet<StructHash>,
    requests_hash: u64,
}

impl Witness {
    /// Reads the witness at the start of `body`, and leaves `body` at the start of the value.
    pub(crate) fn take(body: &mut Source<'_>) -> Result<Witness> {
        let struct_count: u64 = body.take_unsigned()?;
        let list_bytes = struct_count.saturating_mul(size_of::<StructHash>() as u64);
        let (chunks, _) = body.take_bytes(list_bytes)?.as_chunks();
        let struct_hashes = chunks.iter().copied().map(StructHash::from_le_bytes).collect();

        let hash_bytes = body.take_bytes(size_of::<u64>() as u64)?;
        let requests_hash = u64::from_le_bytes(hash_bytes.try_into().expect("it has eight bytes"));
        Ok(Witness { struct_hashes, requests_hash })
    }

    /// Returns the exact version that wrote `value`: the `partial_version` that its fingerprint
    /// names, completed with each struct's number of fields. Fails if the type has changed in any
    /// way other than by growing.
    pub(crate) fn identify_version(
        self,
        walk: Walk,
        partial_version: &Version,
        value: Source<'_>,
    ) -> Result<Version> {
        let builder = WitnessBuilder::new(Purpose::Decode { stored_hashes: self.struct_hashes });
        let replayed = replay(walk, partial_version, value, builder);
        if replayed.witness.requests_hash.finish() != self.requests_hash {
            return Err(explain_mismatch(replayed.result));
        }

        let mut version = partial_version.clone();
        for (definition, shape) in replayed.witness.structs {
            version = version.with_name_count(definition, shape.field_count);
        }
        Ok(version)
    }
}

/// The error for a value whose replay has made other requests than its witness says.
fn explain_mismatch(replay_result: Result<()>) -> Failure {
    match replay_result.map_err(Failure::into_cause) {
        // These two errors end a replay early even if the type is the right one.
        Err(cause @ (Cause::NoDefault { .. } | Cause::TooDeep)) => cause.into(),
        _ => Cause::WitnessMismatch.into(),
    }
}

/// Hashes the requests that a `Deserialize` makes for one value.
pub(super) struct WitnessBuilder {
    purpose: Purpose,
    /// The structs that have occurred in the value so far.
    structs: BTreeMap<Definition, StructShape>,
    requests_hash: Hash,
}

impl WitnessBuilder {
    fn new(purpose: Purpose) -> WitnessBuilder {
        WitnessBuilder { purpose, structs: BTreeMap::new(), requests_hash: Hash::new() }
    }

    /// Adds a request of a `kind` such as "tuple", with a `detail` such as the tuple's length.
    pub(super) fn add_request(&mut self, kind: Name, detail: u64) {
        self.requests_hash = self.requests_hash.text(kind).number(detail);
    }

    /// Adds the name of an enum's variant. Fails if the enum has no variant with this `index`.
    pub(super) fn add_variant(&mut self, definition: Definition, index: u32) -> Result<()> {
        let name = definition.parts.get(index as usize).ok_or(Cause::WitnessMismatch)?;
        self.requests_hash = self.requests_hash.text(name);
        Ok(())
    }

    /// Adds the shape that a struct has in this value, and returns it.
    pub(super) fn add_struct(&mut self, definition: Definition, version: &Version) -> StructShape {
        let entry = self.structs.entry(definition);
        let shape = *entry.or_insert_with(|| self.purpose.shape_of(definition, version));
        self.requests_hash = self.requests_hash.number(u64::from(shape.hash));
        shape
    }

    /// Encodes the witness. [`Witness::take`] reads it back.
    fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = LengthPrefix::new(self.structs.len()).as_bytes().to_vec();
        bytes.extend(self.structs.values().flat_map(|shape| shape.hash.to_le_bytes()));
        bytes.extend(self.requests_hash.finish().to_le_bytes());
        bytes
    }
}

/// Why a witness is built, which decides how we learn each struct's number of fields.
enum Purpose {
    /// We have just written the value, so its version has the numbers.
    Encode,
    /// An older build may have written fewer fields, which the stored witness reveals.
    Decode { stored_hashes: BTreeSet<StructHash> },
}

impl Purpose {
    fn shape_of(&self, definition: Definition, version: &Version) -> StructShape {
        if let Purpose::Decode { stored_hashes } = self
            && let Some(stored_shape) = StructShape::longest_among(definition, stored_hashes)
        {
            return stored_shape;
        }
        StructShape::new(definition, version.name_count(definition))
    }
}

/// The fields that a struct has in one encoded value.
#[derive(Clone, Copy)]
pub(super) struct StructShape {
    pub(super) field_count: usize,
    hash: StructHash,
}

impl StructShape {
    /// The shape of `definition` with only its first `field_count` fields.
    fn new(definition: Definition, field_count: usize) -> StructShape {
        let hash = Hash::new()
            .text(definition.name)
            .text(definition.variant.unwrap_or(""))
            .names(&definition.parts[..field_count]);
        StructShape { field_count, hash: hash.short() }
    }

    /// Finds the shape of `definition` with the most fields whose hash is among `hashes`.
    fn longest_among(definition: Definition, hashes: &BTreeSet<StructHash>) -> Option<StructShape> {
        (0..=definition.parts.len())
            .rev()
            .map(|field_count| StructShape::new(definition, field_count))
            .find(|shape| hashes.contains(&shape.hash))
    }
}
