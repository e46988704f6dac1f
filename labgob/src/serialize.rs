//! Encodes serde's data model as bytes. The crate's front page describes the format.

use serde::ser::{self, Serialize, Serializer};

use crate::bytes::Sink;
use crate::depth;
use crate::error::{Cause, Name, Result, Stop};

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
    empty_elements: usize,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(sink: Sink<'a>, limit: usize) -> Writer<'a> {
        Writer { sink, depth: 0, depth_max: depth::limit(), empty_elements: limit }
    }

    #[inline]
    fn enter(&mut self) -> Result<()> {
        self.sink.check()?;
        if self.depth == self.depth_max {
            return Err(Cause::TooDeep.into());
        }
        self.depth += 1;
        Ok(())
    }

    /// Encodes a value inside the current one.
    #[inline]
    fn inside<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.enter()?;
        value.serialize(&mut *self)?;
        self.depth -= 1;
        Ok(())
    }

    /// Starts to encode `count` values inside the current one.
    #[inline]
    fn parts<'w>(&'w mut self, count: usize) -> Result<Parts<'w, 'a>> {
        self.enter()?;
        Ok(Parts { writer: self, left: count, of: "" })
    }

    #[inline]
    fn counted_parts<'w>(&'w mut self, count: Option<usize>) -> Result<Parts<'w, 'a>> {
        let count = count.ok_or(Cause::Unsupported(UNKNOWN_LENGTH))?;
        self.sink.put_unsigned(count as u64);
        self.parts(count)
    }
}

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
    type Error = Stop;
    type SerializeSeq = Parts<'w, 'a>;
    type SerializeTuple = Parts<'w, 'a>;
    type SerializeTupleStruct = Parts<'w, 'a>;
    type SerializeTupleVariant = Parts<'w, 'a>;
    type SerializeMap = Parts<'w, 'a>;
    type SerializeStruct = Parts<'w, 'a>;
    type SerializeStructVariant = Parts<'w, 'a>;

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
        self.inside(value)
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
        self.inside(&())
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
        self.inside(value)
    }

    #[inline]
    fn serialize_seq(self, count: Option<usize>) -> Result<Parts<'w, 'a>> {
        self.counted_parts(count)
    }

    #[inline]
    fn serialize_tuple(self, count: usize) -> Result<Parts<'w, 'a>> {
        self.parts(count)
    }

    #[inline]
    fn serialize_tuple_struct(self, _: Name, count: usize) -> Result<Parts<'w, 'a>> {
        self.parts(count)
    }

    #[inline]
    fn serialize_tuple_variant(
        self,
        _: Name,
        index: u32,
        _: Name,
        count: usize,
    ) -> Result<Parts<'w, 'a>> {
        self.sink.put_unsigned(u64::from(index));
        self.parts(count)
    }

    #[inline]
    fn serialize_map(self, count: Option<usize>) -> Result<Parts<'w, 'a>> {
        self.counted_parts(count)
    }

    #[inline]
    fn serialize_struct(self, of: Name, count: usize) -> Result<Parts<'w, 'a>> {
        Ok(Parts { of, ..self.parts(count)? })
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        of: Name,
        index: u32,
        _: Name,
        count: usize,
    ) -> Result<Parts<'w, 'a>> {
        self.sink.put_unsigned(u64::from(index));
        Ok(Parts { of, ..self.parts(count)? })
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// The parts of a compound value: elements, fields, or keys and values.
pub(crate) struct Parts<'w, 'a> {
    writer: &'w mut Writer<'a>,
    /// The number of parts that are still missing, according to the announced count.
    left: usize,
    /// The name of the struct or enum, for error messages. Empty if the parts have no names.
    of: Name,
}

impl Parts<'_, '_> {
    #[inline]
    fn count_one(&mut self) -> Result<()> {
        self.left = self.left.checked_sub(1).ok_or_else(miscounted)?;
        Ok(())
    }

    /// Encodes one of a fixed number of parts.
    #[inline]
    fn part<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        value.serialize(&mut *self.writer)
    }

    /// Encodes one of many elements, or a key or value of a map.
    #[inline]
    fn element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        let start = self.writer.sink.position();
        value.serialize(&mut *self.writer)?;
        if self.writer.sink.position() == start {
            let left = self.writer.empty_elements.checked_sub(1);
            self.writer.empty_elements = left.ok_or(Cause::OverLimit)?;
        }
        self.writer.sink.check()
    }

    #[inline]
    fn finish(self) -> Result<()> {
        if self.left != 0 {
            return Err(miscounted());
        }
        self.writer.depth -= 1;
        Ok(())
    }
}

#[cold]
fn miscounted() -> Stop {
    Stop::corrupt("its Serialize wrote a different number of elements than it announced")
}

macro_rules! parts {
    ($($trait:ident $method:ident($($name:ty)?) by $write:ident $(or $skip:ident)?),* $(,)?) => {
        $(
            impl ser::$trait for Parts<'_, '_> {
                type Ok = ();
                type Error = Stop;

                #[inline]
                fn $method<T: Serialize + ?Sized>(
                    &mut self,
                    $(_: $name,)?
                    value: &T,
                ) -> Result<()> {
                    self.count_one()?;
                    self.$write(value)
                }

                $(fn $skip(&mut self, field: Name) -> Result<()> {
                    Err(Cause::Skipped { of: self.of, field }.into())
                })?

                #[inline]
                fn end(self) -> Result<()> {
                    self.finish()
                }
            }
        )*
    };
}

parts! {
    SerializeSeq serialize_element() by element,
    SerializeTuple serialize_element() by part,
    SerializeTupleStruct serialize_field() by part,
    SerializeTupleVariant serialize_field() by part,
    SerializeStruct serialize_field(Name) by part or skip_field,
    SerializeStructVariant serialize_field(Name) by part or skip_field,
}

impl ser::SerializeMap for Parts<'_, '_> {
    type Ok = ();
    type Error = Stop;

    #[inline]
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
        self.count_one()?;
        self.element(key)
    }

    #[inline]
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.element(value)
    }

    #[inline]
    fn end(self) -> Result<()> {
        self.finish()
    }
}
