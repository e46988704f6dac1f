//! Decodes bytes to serde's data model, from untrusted input.
//!
//! The decoder never reads past the end of the value, and enforces three more limits. It limits the
//! nesting depth, because the stack is finite. It does not trust a claimed length when it allocates
//! memory. And it limits the number of zero-sized elements, which take time to decode although they
//! take no input. The encoder enforces the same limits, so everything that it accepts can be
//! decoded.
//!
//! If the value belongs to an older version of its type, a [`VersionState`] tells the reader how
//! many fields each struct had, and which variants existed. To write a value for an older
//! build, `encode_as` reads it in the same way, and notes which newer fields to remove.
//!
//! No function here applies `?` to a decoded value. Without optimisation, each `?` keeps three more
//! copies of the value on the stack, at each level.

mod compound;

use serde::de::{Deserializer, Visitor};

use crate::bytes::Source;
use crate::depth;
use crate::error::{Cause, Failure, Result};
use crate::schema::evolution::{Definition, FieldCounts, VersionState};
use crate::schema::names::{Name, Names};
use crate::schema::trace::NOT_SELF_DESCRIBING;
use compound::{Collection, Enum, FixedParts};

/// Decodes one value's body.
pub(crate) struct Reader<'de> {
    source: Source<'de>,
    /// The current nesting depth; at most `depth_max`.
    depth: usize,
    depth_max: usize,
    /// How many more zero-sized elements are allowed.
    empty_elements_left: usize,
    /// Set if the value is read with an older definition of its type.
    pub(crate) version_state: Option<VersionState<'de>>,
}

impl<'de> Reader<'de> {
    /// Creates a reader that accepts this many zero-sized elements.
    #[inline]
    pub(crate) fn new(source: Source<'de>, max_empty_elements: usize) -> Reader<'de> {
        Reader {
            source,
            depth: 0,
            depth_max: depth::limit(),
            empty_elements_left: max_empty_elements,
            version_state: None,
        }
    }

    pub(crate) fn position(&self) -> usize {
        self.source.position()
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.source.remaining() == 0
    }

    /// Runs `body` one level deeper.
    #[inline]
    fn read_nested<T>(&mut self, body: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth == self.depth_max {
            return Err(Cause::TooDeep.into());
        }
        self.depth += 1;
        let guard = DepthGuard { reader: self };
        body(guard.reader)
    }

    /// Counts the element that began at `start`, if it took no bytes.
    #[inline]
    fn count_if_empty(&mut self, start: usize) -> Result<()> {
        if self.source.position() == start {
            let remaining = self.empty_elements_left.checked_sub(1);
            self.empty_elements_left = remaining.ok_or(Cause::OverLimit)?;
        }
        Ok(())
    }

    #[inline]
    fn read_tuple<V: Visitor<'de>>(&mut self, count: usize, visitor: V) -> Result<V::Value> {
        self.read_nested(|reader| visitor.visit_seq(FixedParts::new(reader, count)))
    }

    /// Decodes the fields of a struct or variant.
    #[inline]
    fn read_fields<V: Visitor<'de>>(
        &mut self,
        definition: Definition,
        visitor: V,
    ) -> Result<V::Value> {
        if self.version_state.is_some() {
            return self.read_older_fields(definition, visitor);
        }
        visitor.visit_seq(FixedParts::new(self, definition.parts.len()))
    }

    /// Like [`read_fields`](Reader::read_fields), for a value of an older version of its type.
    #[cold]
    #[inline(never)]
    fn read_older_fields<V: Visitor<'de>>(
        &mut self,
        definition: Definition,
        visitor: V,
    ) -> Result<V::Value> {
        let start = self.position();
        let counts = self.begin_older_struct(definition);
        let value = visitor.visit_seq(FixedParts::of_older_struct(self, &counts));
        self.end_older_struct(definition, start, value.as_ref().err());
        value.map_err(|failure| failure.in_older_struct(definition, counts.kept))
    }

    /// Begins a struct, and returns how many fields it has in the input.
    fn begin_older_struct(&mut self, definition: Definition) -> FieldCounts {
        let version_state = self.version_state.as_mut().expect("`read_fields` has checked it");
        version_state.begin_struct(definition)
    }

    /// Ends the struct that began at the position `start`.
    fn end_older_struct(&mut self, definition: Definition, start: usize, error: Option<&Failure>) {
        if let Some(version_state) = &mut self.version_state {
            version_state.end_struct(definition, start..self.source.position(), error);
        }
    }

    /// Records that an older version lacks the field that began at `start` and has just ended.
    #[cold]
    fn mark_field_for_removal(&mut self, start: usize, fields_after: usize) {
        if let Some(version_state) = &mut self.version_state {
            version_state.mark_for_removal(fields_after, start..self.source.position());
        }
    }

    /// Records that a visitor has requested more parts than the value has.
    #[cold]
    fn record_missing_part(&mut self) {
        if let Some(version_state) = &mut self.version_state {
            version_state.record_missing_part();
        }
    }
}

/// A guard that decreases the nesting depth again when it is dropped.
struct DepthGuard<'r, 'de> {
    reader: &'r mut Reader<'de>,
}

impl Drop for DepthGuard<'_, '_> {
    #[inline]
    fn drop(&mut self) {
        self.reader.depth -= 1;
    }
}

/// Implements methods of `Deserializer` that read a primitive with the source's method `$take`, and
/// pass it to the visitor's method `$visit`.
macro_rules! primitives {
    ($take:ident: $($method:ident => $visit:ident),* $(,)?) => {
        $(
            #[inline]
            fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
                visitor.$visit(self.source.$take()?)
            }
        )*
    };
}

impl<'de> Deserializer<'de> for &mut Reader<'de> {
    type Error = Failure;

    primitives! {
        take_unsigned:
        deserialize_u16 => visit_u16,
        deserialize_u32 => visit_u32,
        deserialize_u64 => visit_u64,
    }

    primitives! {
        take:
        deserialize_bool => visit_bool,
        deserialize_char => visit_char,
        deserialize_f32 => visit_f32,
        deserialize_f64 => visit_f64,
        deserialize_u8 => visit_u8,
        deserialize_u128 => visit_u128,
        deserialize_i8 => visit_i8,
        deserialize_i16 => visit_i16,
        deserialize_i32 => visit_i32,
        deserialize_i64 => visit_i64,
        deserialize_i128 => visit_i128,
    }

    #[inline]
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match std::str::from_utf8(self.source.take_slice()?) {
            Ok(text) => visitor.visit_borrowed_str(text),
            Err(error) => Err(Failure::corrupt(format!("a string is not UTF-8: {error}"))),
        }
    }

    #[inline]
    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    #[inline]
    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_borrowed_bytes(self.source.take_slice()?)
    }

    #[inline]
    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_bytes(visitor)
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.source.take::<u8>()? {
            0 => visitor.visit_none(),
            1 => self.read_nested(|reader| visitor.visit_some(reader)),
            other => Err(Failure::corrupt(format!("{other} is neither none (0) nor some (1)"))),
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
        let remaining = self.source.take_unsigned()?;
        self.read_nested(|reader| visitor.visit_seq(Collection { reader, remaining }))
    }

    #[inline]
    fn deserialize_tuple<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value> {
        self.read_tuple(count, visitor)
    }

    #[inline]
    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: Name,
        count: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.read_tuple(count, visitor)
    }

    #[inline]
    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let remaining = self.source.take_unsigned()?;
        self.read_nested(|reader| visitor.visit_map(Collection { reader, remaining }))
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: Name,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value> {
        let definition = Definition::of_struct(name, fields);
        self.read_nested(|reader| reader.read_fields(definition, visitor))
    }

    #[inline]
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: Name,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value> {
        let definition = Definition::of_enum(name, variants);
        self.read_nested(|reader| visitor.visit_enum(Enum { reader, definition }))
    }

    fn deserialize_any<V: Visitor<'de>>(self, _visitor: V) -> Result<V::Value> {
        Err(Cause::Unsupported(NOT_SELF_DESCRIBING).into())
    }

    serde::forward_to_deserialize_any! { identifier ignored_any }

    fn is_human_readable(&self) -> bool {
        false
    }
}
