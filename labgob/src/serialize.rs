//! Encodes serde's data model as bytes. The crate's front page describes the format.
//!
//! [`Writer`] enforces the same limits as the decoder: on the size, on the nesting depth, and on
//! the number of zero-sized elements. So a value that exceeds one is rejected before anyone stores
//! it.

use serde::ser::{self, Serialize, Serializer};

use crate::bytes::Sink;
use crate::depth;
use crate::error::{Cause, Failure, Result};
use crate::schema::names::Name;

const UNKNOWN_LENGTH: &str =
    "it contains a sequence or map of unknown length, as serde's `flatten` produces";

/// Encodes one value's body.
pub(crate) struct Writer<'a> {
    sink: Sink<'a>,
    /// The current nesting depth; at most `depth_max`.
    depth: usize,
    depth_max: usize,
    /// How many more zero-sized elements are allowed. They take no space, but cost the decoder
    /// time.
    empty_elements_left: usize,
}

impl<'a> Writer<'a> {
    /// Creates a writer that accepts this many zero-sized elements. The sink limits the bytes.
    #[inline]
    pub(crate) fn new(sink: Sink<'a>, max_empty_elements: usize) -> Writer<'a> {
        Writer {
            sink,
            depth: 0,
            depth_max: depth::limit(),
            empty_elements_left: max_empty_elements,
        }
    }

    /// Goes one level deeper, unless the value is already too large or too deep.
    #[inline]
    fn enter_level(&mut self) -> Result<()> {
        self.sink.check_limit()?;
        if self.depth == self.depth_max {
            return Err(Cause::TooDeep.into());
        }
        self.depth += 1;
        Ok(())
    }

    /// Encodes a value inside the current one.
    #[inline]
    fn write_nested<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.enter_level()?;
        value.serialize(&mut *self)?;
        self.depth -= 1;
        Ok(())
    }

    /// Starts to encode `count` values inside the current one.
    #[inline]
    fn begin_compound<'w>(&'w mut self, count: usize) -> Result<Compound<'w, 'a>> {
        self.enter_level()?;
        Ok(Compound { writer: self, remaining: count, type_name: "" })
    }

    /// Starts a sequence or a map. Unlike a tuple or a struct, it begins with its length.
    #[inline]
    fn begin_collection<'w>(&'w mut self, count: Option<usize>) -> Result<Compound<'w, 'a>> {
        let count = count.ok_or(Cause::Unsupported(UNKNOWN_LENGTH))?;
        self.sink.put_unsigned(count as u64);
        self.begin_compound(count)
    }
}

/// Implements the methods of `Serializer` for these primitive types.
macro_rules! primitives {
    ($($method:ident $type:ty),* $(,)?) => {
        $(
            #[inline]
            fn $method(self, value: $type) -> Result<()> {
                self.sink.put(value);
                Ok(())
            }
        )*
    };
}

/// Like `primitives!`, for the integer types for which the sink has a faster path.
macro_rules! unsigned {
    ($($method:ident $type:ty),* $(,)?) => {
        $(
            #[inline]
            fn $method(self, value: $type) -> Result<()> {
                self.sink.put_unsigned(u64::from(value));
                Ok(())
            }
        )*
    };
}

impl<'w, 'a> Serializer for &'w mut Writer<'a> {
    type Ok = ();
    type Error = Failure;
    type SerializeSeq = Compound<'w, 'a>;
    type SerializeTuple = Compound<'w, 'a>;
    type SerializeTupleStruct = Compound<'w, 'a>;
    type SerializeTupleVariant = Compound<'w, 'a>;
    type SerializeMap = Compound<'w, 'a>;
    type SerializeStruct = Compound<'w, 'a>;
    type SerializeStructVariant = Compound<'w, 'a>;

    primitives! {
        serialize_bool bool, serialize_char char, serialize_f32 f32, serialize_f64 f64,
        serialize_u8 u8, serialize_u128 u128, serialize_i8 i8, serialize_i16 i16,
        serialize_i32 i32, serialize_i64 i64, serialize_i128 i128,
    }

    unsigned! { serialize_u16 u16, serialize_u32 u32, serialize_u64 u64 }

    #[inline]
    fn serialize_str(self, value: &str) -> Result<()> {
        self.sink.put_slice(value.as_bytes())
    }

    #[inline]
    fn serialize_bytes(self, value: &[u8]) -> Result<()> {
        self.sink.put_slice(value)
    }

    #[inline]
    fn serialize_none(self) -> Result<()> {
        self.sink.put(0u8);
        Ok(())
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<()> {
        self.sink.put(1u8);
        self.write_nested(value)
    }

    #[inline]
    fn serialize_unit(self) -> Result<()> {
        Ok(())
    }

    #[inline]
    fn serialize_unit_struct(self, _: Name) -> Result<()> {
        Ok(())
    }

    #[inline]
    fn serialize_unit_variant(self, _: Name, index: u32, _: Name) -> Result<()> {
        self.sink.put_unsigned(u64::from(index));
        // Every enum counts as a level, as it does in the decoder.
        self.write_nested(&())
    }

    // A newtype does not count as a level, because it can contain itself only through an option, an
    // enum or a sequence, which do.
    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> Result<()> {
        value.serialize(self)
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        index: u32,
        _: Name,
        value: &T,
    ) -> Result<()> {
        self.sink.put_unsigned(u64::from(index));
        self.write_nested(value)
    }

    #[inline]
    fn serialize_seq(self, count: Option<usize>) -> Result<Compound<'w, 'a>> {
        self.begin_collection(count)
    }

    #[inline]
    fn serialize_tuple(self, count: usize) -> Result<Compound<'w, 'a>> {
        self.begin_compound(count)
    }

    #[inline]
    fn serialize_tuple_struct(self, _: Name, count: usize) -> Result<Compound<'w, 'a>> {
        self.begin_compound(count)
    }

    #[inline]
    fn serialize_tuple_variant(
        self,
        _: Name,
        index: u32,
        _: Name,
        count: usize,
    ) -> Result<Compound<'w, 'a>> {
        self.sink.put_unsigned(u64::from(index));
        self.begin_compound(count)
    }

    #[inline]
    fn serialize_map(self, count: Option<usize>) -> Result<Compound<'w, 'a>> {
        self.begin_collection(count)
    }

    #[inline]
    fn serialize_struct(self, type_name: Name, count: usize) -> Result<Compound<'w, 'a>> {
        Ok(Compound { type_name, ..self.begin_compound(count)? })
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        type_name: Name,
        index: u32,
        _: Name,
        count: usize,
    ) -> Result<Compound<'w, 'a>> {
        self.sink.put_unsigned(u64::from(index));
        Ok(Compound { type_name, ..self.begin_compound(count)? })
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Encodes the parts of a compound value: elements, fields, or keys and values.
pub(crate) struct Compound<'w, 'a> {
    writer: &'w mut Writer<'a>,
    /// The number of parts that are still missing, according to the announced count.
    remaining: usize,
    /// The name of the struct or enum, for error messages. Empty if the parts have no names.
    type_name: Name,
}

impl Compound<'_, '_> {
    /// Counts one part, and fails if there are more than were announced.
    #[inline]
    fn count_part(&mut self) -> Result<()> {
        self.remaining = self.remaining.checked_sub(1).ok_or_else(wrong_count_error)?;
        Ok(())
    }

    /// Encodes one of a fixed number of parts.
    #[inline]
    fn write_field<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        value.serialize(&mut *self.writer)
    }

    /// Encodes one of many elements, or a key or value of a map.
    #[inline]
    fn write_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        let start = self.writer.sink.position();
        value.serialize(&mut *self.writer)?;

        if self.writer.sink.position() == start {
            let remaining = self.writer.empty_elements_left.checked_sub(1);
            self.writer.empty_elements_left = remaining.ok_or(Cause::OverLimit)?;
        }
        self.writer.sink.check_limit()
    }

    /// Ends the value, and fails if it has fewer parts than were announced.
    #[inline]
    fn finish(self) -> Result<()> {
        if self.remaining != 0 {
            return Err(wrong_count_error());
        }
        self.writer.depth -= 1;
        Ok(())
    }
}

#[cold]
fn wrong_count_error() -> Failure {
    Failure::corrupt("its Serialize wrote a different number of elements than it announced")
}

/// Implements one of serde's traits for parts without names, by passing each part to `$write`.
macro_rules! unnamed_parts {
    ($trait:ident, $method:ident, $write:ident) => {
        impl ser::$trait for Compound<'_, '_> {
            type Ok = ();
            type Error = Failure;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
                self.count_part()?;
                self.$write(value)
            }

            #[inline]
            fn end(self) -> Result<()> {
                self.finish()
            }
        }
    };
}

unnamed_parts!(SerializeSeq, serialize_element, write_element);
unnamed_parts!(SerializeTuple, serialize_element, write_field);
unnamed_parts!(SerializeTupleStruct, serialize_field, write_field);
unnamed_parts!(SerializeTupleVariant, serialize_field, write_field);

/// Implements one of serde's traits for named fields. The names are not written, so a field must
/// never be skipped: the decoder would read the next one in its place.
macro_rules! named_fields {
    ($trait:ident) => {
        impl ser::$trait for Compound<'_, '_> {
            type Ok = ();
            type Error = Failure;

            #[inline]
            fn serialize_field<T: Serialize + ?Sized>(&mut self, _: Name, value: &T) -> Result<()> {
                self.count_part()?;
                self.write_field(value)
            }

            fn skip_field(&mut self, field: Name) -> Result<()> {
                Err(Cause::Skipped { type_name: self.type_name, field }.into())
            }

            #[inline]
            fn end(self) -> Result<()> {
                self.finish()
            }
        }
    };
}

named_fields!(SerializeStruct);
named_fields!(SerializeStructVariant);

impl ser::SerializeMap for Compound<'_, '_> {
    type Ok = ();
    type Error = Failure;

    #[inline]
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
        self.count_part()?;
        self.write_element(key)
    }

    #[inline]
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.write_element(value)
    }

    #[inline]
    fn end(self) -> Result<()> {
        self.finish()
    }
}
