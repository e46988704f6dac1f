//! Hands the parts of a made-up struct, tuple, collection or variant to serde's visitors.
//!
//! The [`Generator`] makes up each part within a [`Frame`] of its own, which identifies the part's
//! position in the type. Structs are also added to the generator's transcript, so that `check_type`
//! can compare the fields that were read with those that the value writes.

use serde::de::value::U32Deserializer;
use serde::de::{
    DeserializeSeed, EnumAccess, IntoDeserializer, MapAccess, SeqAccess, VariantAccess, Visitor,
};

use super::{Effect, Frame, Generator};
use crate::error::{Failure, Result};
use crate::schema::names::{Name, Names};
use crate::schema::round_trip::transcript::StructRecord;

impl<'p> Generator<'p> {
    pub(super) fn visit_tuple<'de, V: Visitor<'de>>(
        &mut self,
        count: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.visit_parts(count, Names::default(), visitor)
    }

    pub(super) fn visit_struct<'de, V: Visitor<'de>>(
        &mut self,
        names: Names,
        visitor: V,
    ) -> Result<V::Value> {
        self.visit_parts(names.len(), names, visitor)
    }

    /// Passes `count` parts to the visitor. They have `names` if they are the fields of a struct.
    fn visit_parts<'de, V: Visitor<'de>>(
        &mut self,
        count: usize,
        names: Names,
        visitor: V,
    ) -> Result<V::Value> {
        let mut parts = Parts { generator: self, count, names, value_hashes: Vec::new() };
        let value = visitor.visit_seq(&mut parts);
        let value_hashes = parts.value_hashes;
        self.record_struct(count, names, value_hashes);
        value
    }

    /// Adds `count` parts to the transcript as a struct, unless they have no names.
    fn record_struct(&mut self, count: usize, names: Names, value_hashes: Vec<Option<u64>>) {
        let all_have_names = count == names.len();
        if all_have_names {
            let owner = self.current_frame().location;
            self.transcript.structs.push(StructRecord {
                owner,
                names: names.to_vec(),
                value_hashes,
            });
        }
    }

    /// Chooses between an empty sequence or map and one with a single element.
    pub(super) fn choose_collection(&mut self, kind: Name) -> Result<Collection<'_, 'p>> {
        let has_element = self.choose_bool(kind, Effect::Shape)?;
        let element = has_element.then(|| self.content_frame());
        let caused_by = element.and_then(|frame| frame.caused_by);
        Ok(Collection { generator: self, element, caused_by })
    }
}

/// The elements of a tuple, or the fields of a struct.
struct Parts<'g, 'p> {
    generator: &'g mut Generator<'p>,
    count: usize,
    names: Names,
    /// A hash of each part so far, or `None` for a part that takes no bytes.
    value_hashes: Vec<Option<u64>>,
}

impl<'de> SeqAccess<'de> for Parts<'_, '_> {
    type Error = Failure;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let index = self.value_hashes.len();
        if index == self.count {
            return Ok(None);
        }

        let mut frame = self.generator.part_frame(index);
        if let Some(name) = self.names.get(index) {
            frame.location = frame.location.field(name);
        }

        let first_item = self.generator.transcript.items.len();
        let value = self.generator.within_frame(frame, |generator| seed.deserialize(generator));
        self.value_hashes.push(self.generator.transcript.hash_since(first_item));
        value.map(Some)
    }
}

/// A sequence or a map with at most one element.
pub(super) struct Collection<'g, 'p> {
    generator: &'g mut Generator<'p>,
    /// The frame of the element or key, until it is taken.
    element: Option<Frame>,
    /// The choice that gave the map an entry ([`Frame::caused_by`]). The entry's value needs it,
    /// too.
    caused_by: Option<usize>,
}

impl<'de> SeqAccess<'de> for Collection<'_, '_> {
    type Error = Failure;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let Some(frame) = self.element.take() else { return Ok(None) };
        self.generator.within_frame(frame, |generator| seed.deserialize(generator)).map(Some)
    }
}

impl<'de> MapAccess<'de> for Collection<'_, '_> {
    type Error = Failure;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        // The key is part 0 of the entry, and the value is part 1.
        let frame = Frame { caused_by: self.caused_by, ..self.generator.part_frame(1) };
        self.generator.within_frame(frame, |generator| seed.deserialize(generator))
    }
}

/// The chosen variant of an enum.
pub(super) struct Variant<'g, 'p> {
    pub(super) generator: &'g mut Generator<'p>,
    pub(super) index: u32,
}

impl<'de> EnumAccess<'de> for Variant<'_, '_> {
    type Error = Failure;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self)> {
        let index: U32Deserializer<Failure> = self.index.into_deserializer();
        let variant = seed.deserialize(index);
        // serde lists aliases among the variants, but rejects an index beyond the real ones.
        self.generator.chose_alias = variant.is_err();
        Ok((variant?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, '_> {
    type Error = Failure;

    fn unit_variant(self) -> Result<()> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        seed.deserialize(self.generator)
    }

    fn tuple_variant<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value> {
        self.generator.visit_tuple(count, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value> {
        self.generator.visit_struct(fields, visitor)
    }
}
