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
//! The encoder calls [`compute`], and the decoder [`check`]. Both pass the type as a [`Walk`],
//! which is a pointer to a function that runs its `Deserialize`.

use std::collections::{BTreeMap, BTreeSet};

use super::Walk;
use super::hash::Hash;
use super::state::TraceState;
use super::walker::Walker;
use crate::bytes::{LengthPrefix, Source};
use crate::error::{Cause, Failure, Result};
use crate::evolution::{Definition, Version};
use crate::names::Name;
use crate::{LIMIT, depth};

/// Computes the witness of `value`, which is encoded with this `version` of the type. If the
/// type rejects the value, the witness covers the requests up to that point, and the decoder will
/// report the error.
pub(crate) fn compute(walk: Walk, version: &Version, value: &[u8]) -> Vec<u8> {
    let (input, _) = walk_value(walk, version, Source::new(value, 0), None);
    input.encode_witness()
}

/// Returns the value that follows the witness in `body`.
pub(crate) fn strip(body: &[u8]) -> Result<&[u8]> {
    let mut source = Source::new(body, 0);
    Witness::take(&mut source)?;
    Ok(&body[source.position()..])
}

/// Reads the witness from `body`, and checks it against the value that follows, which may have up
/// to `limit` bytes. The witness reveals how many fields each struct had when the value was
/// written. The result is a copy of `version` with these numbers filled in, which the caller needs
/// in order to decode the value.
pub(crate) fn check(
    walk: Walk,
    version: &Version,
    body: &mut Source<'_>,
    limit: usize,
) -> Result<Version> {
    let witness = Witness::take(body)?;
    if body.remaining() > limit {
        return Err(Cause::OverLimit.into());
    }

    let (input, walk_result) = walk_value(walk, version, body.clone(), Some(witness.struct_hashes));
    if input.hash.finish() != witness.requests_hash {
        // These two errors end a walk early even if the type is the right one.
        return Err(match walk_result.map_err(Failure::into_cause) {
            Err(cause @ (Cause::NoDefault { .. } | Cause::TooDeep)) => cause.into(),
            _ => Cause::WitnessMismatch.into(),
        });
    }

    let mut exact_version = version.clone();
    for (definition, shape) in input.structs {
        exact_version = exact_version.with_name_count(definition, shape.field_count);
    }
    Ok(exact_version)
}

/// Runs the type's `Deserialize` on the value in `source`. Returns the hashes that were collected,
/// and whether the type has accepted the value.
fn walk_value<'de>(
    walk: Walk,
    version: &Version,
    source: Source<'de>,
    stored_hashes: Option<BTreeSet<u32>>,
) -> (Input<'de>, Result<()>) {
    let mut state = TraceState::new(version.clone());
    state.input = Some(Input {
        source,
        hash: Hash::new(),
        structs: BTreeMap::new(),
        stored_hashes,
        empty_elements_left: LIMIT as u64,
    });
    let walk_result = walk(Walker::root(&mut state));
    (state.input.expect("a walk keeps its input"), walk_result)
}

/// A witness that was read from the input.
struct Witness {
    struct_hashes: BTreeSet<u32>,
    requests_hash: u64,
}

impl Witness {
    /// Reads the witness at the start of `body`.
    fn take(body: &mut Source<'_>) -> Result<Witness> {
        let struct_count: u64 = body.take_unsigned()?;
        let struct_bytes = body.take_bytes(struct_count.saturating_mul(size_of::<u32>() as u64))?;
        let (chunks, _) = struct_bytes.as_chunks();
        let struct_hashes = chunks.iter().copied().map(u32::from_le_bytes).collect();

        let hash_bytes = body.take_bytes(size_of::<u64>() as u64)?;
        let requests_hash = u64::from_le_bytes(hash_bytes.try_into().expect("it has eight bytes"));
        Ok(Witness { struct_hashes, requests_hash })
    }
}

/// The fields that a struct has in one encoded value.
#[derive(Clone, Copy)]
struct StructShape {
    field_count: usize,
    /// The hash of the struct's name and of those fields' names.
    hash: u32,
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
    fn find(definition: Definition, hashes: &BTreeSet<u32>) -> Option<StructShape> {
        (0..=definition.parts.len())
            .rev()
            .map(|field_count| StructShape::new(definition, field_count))
            .find(|shape| hashes.contains(&shape.hash))
    }
}

/// An encoded value from which a [`Walker`] answers the requests of a `Deserialize`, together with
/// the data for its witness that has been collected so far.
pub(super) struct Input<'de> {
    pub(super) source: Source<'de>,
    /// The hash of the requests so far.
    hash: Hash,
    /// The structs that have occurred in the value so far.
    structs: BTreeMap<Definition, StructShape>,
    /// When decoding, this holds the struct hashes from the witness that came with the value. It is
    /// `None` when encoding.
    stored_hashes: Option<BTreeSet<u32>>,
    /// How many more elements that take no bytes, such as `()`, the value may contain. Without this
    /// budget, a corrupt length could keep us looping almost forever. We cannot see the size of an
    /// element here, but a sequence that claims 10 elements with 3 bytes left must have at least 7
    /// empty ones, so 7 is subtracted.
    empty_elements_left: u64,
}

impl Input<'_> {
    /// Records a request at nesting depth `depth`.
    pub(super) fn record_request(&mut self, kind: Name, detail: u64, depth: usize) -> Result<()> {
        if depth > depth::limit() {
            return Err(Cause::TooDeep.into());
        }
        self.hash = self.hash.text(kind).number(detail);
        Ok(())
    }

    /// Reads the length of a sequence or a map, and charges it to the budget for empty elements.
    pub(super) fn take_length(&mut self) -> Result<u64> {
        let length: u64 = self.source.take_unsigned()?;
        let min_empty_elements = length.saturating_sub(self.source.remaining() as u64);
        self.empty_elements_left =
            self.empty_elements_left.checked_sub(min_empty_elements).ok_or(Cause::OverLimit)?;
        Ok(length)
    }

    /// Reads the index of a variant of an enum, and adds the variant's name to the hash.
    pub(super) fn take_variant(&mut self, definition: Definition) -> Result<u32> {
        let index: u32 = self.source.take_unsigned()?;
        let name = definition.parts.get(index as usize).ok_or(Cause::WitnessMismatch)?;
        self.hash = self.hash.text(name);
        Ok(index)
    }

    /// Returns how many fields this struct has in the encoded value, and adds their names to the
    /// hash. An older build may have written the value with only the first few fields, so when
    /// decoding, we look for the longest prefix of the fields whose hash is in the witness. When
    /// encoding, or if there is no such prefix, `version` gives the number.
    pub(super) fn record_struct(&mut self, definition: Definition, version: &Version) -> usize {
        let shape = self.structs.entry(definition).or_insert_with(|| {
            self.stored_hashes
                .as_ref()
                .and_then(|hashes| StructShape::find(definition, hashes))
                .unwrap_or_else(|| StructShape::new(definition, version.name_count(definition)))
        });
        self.hash = self.hash.number(u64::from(shape.hash));
        shape.field_count
    }

    /// Encodes the hashes that were collected. [`Witness::take`] reads them back.
    fn encode_witness(&self) -> Vec<u8> {
        let mut witness = LengthPrefix::new(self.structs.len()).as_bytes().to_vec();
        witness.extend(self.structs.values().flat_map(|shape| shape.hash.to_le_bytes()));
        witness.extend(self.hash.finish().to_le_bytes());
        witness
    }
}
