//! Hands the parts of a compound value to serde's visitors: the fields of a struct or tuple, the
//! elements of a collection, or the variant of an enum. The [`Reader`] decodes each part in turn.
//!
//! No function here applies `?` to a decoded part. Without optimisation, each `?` keeps three more
//! copies of the value on the stack, at each level.

use serde::de::value::U32Deserializer;
use serde::de::{
    DeserializeSeed, EnumAccess, IntoDeserializer, MapAccess, SeqAccess, VariantAccess, Visitor,
};

use super::Reader;
use crate::error::{Failure, Result};
use crate::evolution::Definition;
use crate::names::Names;

/// Memory is allocated for at most this many elements before the first of them is decoded. A larger
/// collection grows while its elements are decoded.
const PREALLOCATED_ELEMENTS_MAX: u64 = 8;

/// The fields of a struct or the elements of a tuple, whose number is fixed by the type.
pub(super) struct FixedParts<'r, 'de> {
    pub(super) reader: &'r mut Reader<'de>,
    pub(super) remaining: usize,
    /// While a value is being converted to an older version, the number of fields at the end that
    /// this version lacks. Otherwise 0.
    pub(super) fields_to_remove: usize,
}

impl<'de> SeqAccess<'de> for FixedParts<'_, 'de> {
    type Error = Failure;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if self.remaining == 0 {
            self.reader.record_missing_part();
            return Ok(None);
        }
        self.remaining -= 1;

        let start = self.reader.position();
        let part = seed.deserialize(&mut *self.reader);
        if self.remaining < self.fields_to_remove {
            self.reader.mark_field_for_removal(start, self.remaining);
        }
        part.map(Some)
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.remaining)
    }
}

/// The elements of a sequence or the entries of a map, whose number comes from the untrusted input.
pub(super) struct Collection<'r, 'de> {
    pub(super) reader: &'r mut Reader<'de>,
    pub(super) remaining: u64,
}

impl<'de> Collection<'_, 'de> {
    /// Decodes an element, or the key or value of an entry.
    #[inline]
    fn read_element<S: DeserializeSeed<'de>>(
        reader: &mut Reader<'de>,
        seed: S,
    ) -> Result<S::Value> {
        let start = reader.source.position();
        seed.deserialize(&mut *reader)
            .and_then(|value| reader.count_if_empty(start).map(|()| value))
    }

    #[inline]
    fn preallocated_elements(&self) -> usize {
        self.remaining.min(PREALLOCATED_ELEMENTS_MAX) as usize
    }
}

impl<'de> SeqAccess<'de> for Collection<'_, 'de> {
    type Error = Failure;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if self.remaining == 0 {
            return Ok(None);
        }
        self.remaining -= 1;
        Self::read_element(self.reader, seed).map(Some)
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.preallocated_elements())
    }
}

impl<'de> MapAccess<'de> for Collection<'_, 'de> {
    type Error = Failure;

    #[inline]
    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        SeqAccess::next_element_seed(self, seed)
    }

    #[inline]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        Self::read_element(self.reader, seed)
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.preallocated_elements())
    }
}

/// The index of an enum variant, followed by its content.
pub(super) struct Variant<'r, 'de> {
    pub(super) reader: &'r mut Reader<'de>,
    /// The definition of the enum.
    pub(super) definition: Definition,
    /// The index of the variant, once it was read.
    pub(super) index: usize,
}

impl<'de> EnumAccess<'de> for Variant<'_, 'de> {
    type Error = Failure;
    type Variant = Self;

    #[inline]
    fn variant_seed<S: DeserializeSeed<'de>>(mut self, seed: S) -> Result<(S::Value, Self)> {
        let index: u32 = self.reader.source.take_unsigned()?;
        self.index = index as usize;
        if let Some(version_state) = &mut self.reader.version_state {
            version_state.check_variant(
                self.definition,
                self.index,
                self.reader.source.position(),
            )?;
        }

        let index: U32Deserializer<Failure> = index.into_deserializer();
        Ok((seed.deserialize(index)?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, 'de> {
    type Error = Failure;

    #[inline]
    fn unit_variant(self) -> Result<()> {
        Ok(())
    }

    #[inline]
    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        seed.deserialize(self.reader)
    }

    #[inline]
    fn tuple_variant<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value> {
        visitor.visit_seq(FixedParts { reader: self.reader, remaining: count, fields_to_remove: 0 })
    }

    #[inline]
    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value> {
        let definition = self.definition.struct_variant(self.index, fields);
        self.reader.read_fields(definition, visitor)
    }
}
