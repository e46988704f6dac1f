//! Decodes bytes to serde's data model, from untrusted input.
//!
//! The decoder never reads past the end of the value, and enforces three more limits. It limits the
//! nesting depth, because the stack is finite. It does not trust a claimed length when it allocates
//! memory. And it limits the number of zero-sized elements, which take time to decode although they
//! take no input. The encoder enforces the same limits, so everything that it accepts can be
//! decoded.
//!
//! No function here applies `?` to a decoded value. Without optimisation, each `?` keeps three more
//! copies of the value on the stack, at each level.

use serde::de::value::U32Deserializer;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

use crate::bytes::Source;
use crate::depth;
use crate::error::{Cause, Name, Names, Result, Stop};
use crate::evolution::{Definition, OlderState, ReadingLog};
use crate::trace::NOT_SELF_DESCRIBING;

/// Memory is allocated for at most this many elements before the first of them is decoded. A larger
/// collection grows while its elements are decoded.
const ELEMENTS_AHEAD_MAX: u64 = 8;

/// Decodes one value's body.
pub(crate) struct Reader<'de> {
    source: Source<'de>,
    /// The current nesting depth; at most `depth_max`.
    depth: usize,
    depth_max: usize,
    /// How many more zero-sized elements are allowed.
    empty_elements: usize,
    /// Set if the value is read with an older definition of its type.
    pub(crate) past: Option<&'de mut OlderState>,
}

impl<'de> Reader<'de> {
    pub(crate) fn new(source: Source<'de>, limit: usize) -> Reader<'de> {
        Reader { source, depth: 0, depth_max: depth::limit(), empty_elements: limit, past: None }
    }

    pub(crate) fn position(&self) -> usize {
        self.source.position()
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.source.left() == 0
    }

    fn reading_log(&mut self) -> Option<&mut ReadingLog> {
        self.past.as_mut()?.reading_log.as_mut()
    }

    /// Records that a visitor has requested more parts than the value has.
    #[cold]
    fn note_missing_part(&mut self) {
        if let Some(reading_log) = self.reading_log() {
            reading_log.is_short = true;
        }
    }

    /// Runs `body` one level deeper.
    #[inline]
    fn inside<T>(&mut self, body: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth == self.depth_max {
            return Err(Cause::TooDeep.into());
        }
        self.depth += 1;
        let level = Level(self);
        body(level.0)
    }

    /// Counts the element that began at `start`, if it took no bytes.
    #[inline]
    fn count_empty(&mut self, start: usize) -> Result<()> {
        if self.source.position() == start {
            let left = self.empty_elements.checked_sub(1);
            self.empty_elements = left.ok_or(Cause::OverLimit)?;
        }
        Ok(())
    }

    #[inline]
    fn take_slice(&mut self) -> Result<&'de [u8]> {
        let length = self.source.take_unsigned()?;
        self.source.take_bytes(length)
    }

    #[inline]
    fn tuple<V: Visitor<'de>>(&mut self, count: usize, visitor: V) -> Result<V::Value> {
        self.inside(|reader| visitor.visit_seq(Fixed { reader, left: count, new: 0 }))
    }

    /// Decodes the fields of a struct or variant.
    #[inline]
    fn fields<V: Visitor<'de>>(&mut self, definition: Definition, visitor: V) -> Result<V::Value> {
        if self.past.is_some() {
            return self.older_fields(definition, visitor);
        }
        visitor.visit_seq(Fixed { reader: self, left: definition.parts.len(), new: 0 })
    }

    #[cold]
    #[inline(never)]
    fn older_fields<V: Visitor<'de>>(
        &mut self,
        definition: Definition,
        visitor: V,
    ) -> Result<V::Value> {
        let start = self.position();
        let (kept, new) = self.open_older(definition);
        let value = visitor.visit_seq(Fixed { reader: self, left: kept + new, new });
        self.close_older(definition, start, value.as_ref().err());
        value.map_err(|stop| stop.in_older_struct(definition, kept))
    }

    /// Begins a struct. Returns its [parts](OlderState::parts) in the older definition.
    fn open_older(&mut self, definition: Definition) -> (usize, usize) {
        if let Some(reading_log) = self.reading_log() {
            reading_log.begin_struct(definition);
        }
        let Some(past) = &mut self.past else { return (0, 0) };
        past.open.push(definition);
        past.parts(definition)
    }

    /// Ends the struct that began at the position `start`.
    fn close_older(&mut self, definition: Definition, start: usize, error: Option<&Stop>) {
        self.past.as_mut().and_then(|past| past.open.pop());
        let bytes = start..self.position();
        if let Some(reading_log) = self.reading_log() {
            reading_log.end_struct(definition, bytes, error);
        }
    }
}

/// A guard that decreases the nesting depth again when it is dropped.
struct Level<'r, 'de>(&'r mut Reader<'de>);

impl Drop for Level<'_, '_> {
    #[inline]
    fn drop(&mut self) {
        self.0.depth -= 1;
    }
}

macro_rules! primitives {
    ($take:ident: $($method:ident $visit:ident),* $(,)?) => {
        $(
            #[inline]
            fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
                visitor.$visit(self.source.$take()?)
            }
        )*
    };
}

impl<'de> Deserializer<'de> for &mut Reader<'de> {
    type Error = Stop;

    primitives! {
        take_unsigned:
        deserialize_u16 visit_u16, deserialize_u32 visit_u32, deserialize_u64 visit_u64,
    }

    primitives! {
        take:
        deserialize_bool visit_bool, deserialize_char visit_char, deserialize_f32 visit_f32,
        deserialize_f64 visit_f64, deserialize_u8 visit_u8, deserialize_u128 visit_u128,
        deserialize_i8 visit_i8, deserialize_i16 visit_i16, deserialize_i32 visit_i32,
        deserialize_i64 visit_i64, deserialize_i128 visit_i128,
    }

    #[inline]
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match std::str::from_utf8(self.take_slice()?) {
            Ok(text) => visitor.visit_borrowed_str(text),
            Err(error) => Err(Stop::corrupt(format!("a string is not UTF-8: {error}"))),
        }
    }

    #[inline]
    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    #[inline]
    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_borrowed_bytes(self.take_slice()?)
    }

    #[inline]
    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_bytes(visitor)
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.source.take::<u8>()? {
            0 => visitor.visit_none(),
            1 => self.inside(|reader| visitor.visit_some(reader)),
            other => Err(Stop::corrupt(format!("{other} is neither none (0) nor some (1)"))),
        }
    }

    #[inline]
    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }

    #[inline]
    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: Name, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }

    #[inline]
    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: Name, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    #[inline]
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let left = self.source.take_unsigned()?;
        self.inside(|reader| visitor.visit_seq(Counted { reader, left }))
    }

    #[inline]
    fn deserialize_tuple<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value> {
        self.tuple(count, visitor)
    }

    #[inline]
    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: Name,
        count: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.tuple(count, visitor)
    }

    #[inline]
    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let left = self.source.take_unsigned()?;
        self.inside(|reader| visitor.visit_map(Counted { reader, left }))
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: Name,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value> {
        let definition = Definition { name, parts: fields, variant: None, is_enum: false };
        self.inside(|reader| reader.fields(definition, visitor))
    }

    #[inline]
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: Name,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value> {
        let definition = Definition { name, parts: variants, variant: None, is_enum: true };
        self.inside(|reader| visitor.visit_enum(Choice { reader, definition, number: 0 }))
    }

    fn deserialize_any<V: Visitor<'de>>(self, _visitor: V) -> Result<V::Value> {
        Err(Cause::Unsupported(NOT_SELF_DESCRIBING).into())
    }

    serde::forward_to_deserialize_any! { identifier ignored_any }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// The fields of a struct or the elements of a tuple, whose number is fixed by the type.
struct Fixed<'r, 'de> {
    reader: &'r mut Reader<'de>,
    left: usize,
    /// The number of fields at the end that were added after the version with which the value is
    /// being read.
    new: usize,
}

impl<'de> SeqAccess<'de> for Fixed<'_, 'de> {
    type Error = Stop;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if self.left == 0 {
            self.reader.note_missing_part();
            return Ok(None);
        }
        self.left -= 1;
        let start = self.reader.position();
        let part = seed.deserialize(&mut *self.reader);
        if self.left < self.new
            && let Some(past) = &mut self.reader.past
        {
            past.cut(self.left, start..self.reader.source.position());
        }
        part.map(Some)
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

/// The elements of a sequence or the entries of a map, whose number comes from the untrusted input.
struct Counted<'r, 'de> {
    reader: &'r mut Reader<'de>,
    left: u64,
}

impl<'de> Counted<'_, 'de> {
    /// Decodes an element, or the key or value of an entry.
    #[inline]
    fn element<S: DeserializeSeed<'de>>(reader: &mut Reader<'de>, seed: S) -> Result<S::Value> {
        let start = reader.source.position();
        seed.deserialize(&mut *reader).and_then(|value| reader.count_empty(start).map(|()| value))
    }

    #[inline]
    fn elements_ahead(&self) -> usize {
        self.left.min(ELEMENTS_AHEAD_MAX) as usize
    }
}

impl<'de> SeqAccess<'de> for Counted<'_, 'de> {
    type Error = Stop;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        Self::element(self.reader, seed).map(Some)
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.elements_ahead())
    }
}

impl<'de> MapAccess<'de> for Counted<'_, 'de> {
    type Error = Stop;

    #[inline]
    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        SeqAccess::next_element_seed(self, seed)
    }

    #[inline]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        Self::element(self.reader, seed)
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.elements_ahead())
    }
}

/// The index of an enum variant, followed by its content.
struct Choice<'r, 'de> {
    reader: &'r mut Reader<'de>,
    /// The definition of the enum.
    definition: Definition,
    /// The index of the variant, once it was read.
    number: usize,
}

impl<'de> EnumAccess<'de> for Choice<'_, 'de> {
    type Error = Stop;
    type Variant = Self;

    #[inline]
    fn variant_seed<S: DeserializeSeed<'de>>(mut self, seed: S) -> Result<(S::Value, Self)> {
        let index: u32 = self.reader.source.take_unsigned()?;
        self.number = index as usize;
        if let Some(past) = &mut self.reader.past {
            past.check_variant(self.definition, self.number, self.reader.source.position())?;
        }
        let index: U32Deserializer<Stop> = index.into_deserializer();
        Ok((seed.deserialize(index)?, self))
    }
}

impl<'de> VariantAccess<'de> for Choice<'_, 'de> {
    type Error = Stop;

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
        visitor.visit_seq(Fixed { reader: self.reader, left: count, new: 0 })
    }

    #[inline]
    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value> {
        let Definition { name, parts, .. } = self.definition;
        let variant = parts.get(self.number).copied();
        let definition = Definition { name, parts: fields, variant, is_enum: false };
        self.reader.fields(definition, visitor)
    }
}
