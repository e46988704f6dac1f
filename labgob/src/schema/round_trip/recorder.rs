//! A serializer that records what a value writes, and in which field.
//!
//! It produces no bytes, only a [`Transcript`]: a list of *items*, such as numbers, lengths and
//! the indexes of variants. `check_type` compares that with the transcript of what the value has
//! read from the [generator](super::generator), to find the field on which the two disagree.

use serde::ser::{self, Serialize, Serializer};

use super::Flaw;
use super::transcript::{Item, Location, StructRecord, Transcript, kind};
use crate::error::{Failure, Result};
use crate::schema::names::Name;
use crate::schema::trace::Hash;

/// Records what `value` writes, up to its end or its first error.
pub(super) fn record<T: Serialize>(value: &T) -> Transcript {
    let mut transcript = Transcript::default();
    // The caller learns of any error from the real encoder.
    let _ =
        value.serialize(Recorder { transcript: &mut transcript, location: Location::WHOLE_TYPE });
    transcript
}

/// The serializer for the part of a value that is at `location`.
struct Recorder<'t> {
    transcript: &'t mut Transcript,
    location: Location,
}

impl<'t> Recorder<'t> {
    /// Records one item, and returns the recorder for any content that follows it.
    fn record_item(self, kind: Name, value: u64) -> Recorder<'t> {
        self.transcript.items.push(Item { location: self.location, kind, value });
        self
    }

    /// Records an item without parts, such as a number or a string, by the hash of its bytes.
    fn record_scalar(self, kind: Name, bytes: &[u8]) -> Result<()> {
        let hash = bytes.iter().fold(Hash::new(), |hash, byte| hash.number(u64::from(*byte)));
        self.record_item(kind, hash.finish());
        Ok(())
    }

    /// Returns the recorder for the content of a struct or variant.
    fn enter(self, name: Name, variant: Option<Name>) -> Recorder<'t> {
        Recorder { location: self.location.enter(name, variant), ..self }
    }

    /// Records the index of a variant, and returns the recorder for its content.
    fn record_variant(self, type_name: Name, index: u32, name: Name) -> Recorder<'t> {
        self.enter(type_name, Some(name)).record_item(kind::ENUM, index.into())
    }

    /// Begins a value that has fields or elements.
    fn begin_compound(self) -> Result<Compound<'t>> {
        let fields =
            StructRecord { owner: self.location, names: Vec::new(), value_hashes: Vec::new() };
        Ok(Compound { transcript: self.transcript, fields })
    }

    /// Begins a sequence or a map. The format needs its length in advance.
    fn begin_collection(self, kind: Name, length: Option<usize>) -> Result<Compound<'t>> {
        if length.is_none() {
            self.transcript.flaw.get_or_insert(Flaw::unknown_length(self.location));
        }
        self.record_item(kind, length.unwrap_or(0) as u64).begin_compound()
    }
}

/// Implements the methods of `Serializer` for these number types.
macro_rules! numbers {
    ($($method:ident $type:ident),* $(,)?) => {
        $(
            fn $method(self, value: $type) -> Result<()> {
                self.record_scalar(stringify!($type), &value.to_le_bytes())
            }
        )*
    };
}

impl<'t> Serializer for Recorder<'t> {
    type Ok = ();
    type Error = Failure;
    type SerializeSeq = Compound<'t>;
    type SerializeTuple = Compound<'t>;
    type SerializeTupleStruct = Compound<'t>;
    type SerializeTupleVariant = Compound<'t>;
    type SerializeMap = Compound<'t>;
    type SerializeStruct = Compound<'t>;
    type SerializeStructVariant = Compound<'t>;

    numbers! {
        serialize_u8 u8, serialize_u16 u16, serialize_u32 u32, serialize_u64 u64,
        serialize_u128 u128, serialize_i8 i8, serialize_i16 i16, serialize_i32 i32,
        serialize_i64 i64, serialize_i128 i128, serialize_f32 f32, serialize_f64 f64,
    }

    fn serialize_bool(self, value: bool) -> Result<()> {
        self.record_scalar(kind::BOOL, &[value.into()])
    }

    fn serialize_char(self, value: char) -> Result<()> {
        self.record_scalar(kind::CHAR, &u32::from(value).to_le_bytes())
    }

    fn serialize_str(self, value: &str) -> Result<()> {
        self.record_scalar(kind::STRING, value.as_bytes())
    }

    fn serialize_bytes(self, value: &[u8]) -> Result<()> {
        self.record_scalar(kind::BYTES, value)
    }

    fn serialize_none(self) -> Result<()> {
        self.record_scalar(kind::OPTION, &[])
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<()> {
        value.serialize(self.record_item(kind::OPTION, 1))
    }

    fn serialize_unit(self) -> Result<()> {
        Ok(())
    }

    fn serialize_unit_struct(self, _: Name) -> Result<()> {
        Ok(())
    }

    fn serialize_unit_variant(self, type_name: Name, index: u32, name: Name) -> Result<()> {
        self.record_variant(type_name, index, name).serialize_unit()
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: Name, value: &T) -> Result<()> {
        value.serialize(self.enter(name, None))
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        type_name: Name,
        index: u32,
        name: Name,
        value: &T,
    ) -> Result<()> {
        value.serialize(self.record_variant(type_name, index, name))
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Compound<'t>> {
        self.begin_collection(kind::SEQUENCE, length)
    }

    fn serialize_tuple(self, _: usize) -> Result<Compound<'t>> {
        self.begin_compound()
    }

    fn serialize_tuple_struct(self, name: Name, _: usize) -> Result<Compound<'t>> {
        self.enter(name, None).begin_compound()
    }

    fn serialize_tuple_variant(
        self,
        type_name: Name,
        index: u32,
        name: Name,
        _: usize,
    ) -> Result<Compound<'t>> {
        self.record_variant(type_name, index, name).begin_compound()
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Compound<'t>> {
        self.begin_collection(kind::MAP, length)
    }

    fn serialize_struct(self, name: Name, _: usize) -> Result<Compound<'t>> {
        self.enter(name, None).begin_compound()
    }

    fn serialize_struct_variant(
        self,
        type_name: Name,
        index: u32,
        name: Name,
        _: usize,
    ) -> Result<Compound<'t>> {
        self.record_variant(type_name, index, name).begin_compound()
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Records the parts of a compound value. Only named ones are added to `fields`.
struct Compound<'t> {
    transcript: &'t mut Transcript,
    /// The fields so far. `fields.owner` is the location of the compound value itself.
    fields: StructRecord,
}

impl Compound<'_> {
    fn record_part<T: Serialize + ?Sized>(&mut self, location: Location, value: &T) -> Result<()> {
        value.serialize(Recorder { transcript: self.transcript, location })
    }

    /// Records the items of a named field, and adds its name and their hash to `fields`.
    fn record_field<T: Serialize + ?Sized>(&mut self, name: Name, value: &T) -> Result<()> {
        let first_item = self.transcript.items.len();
        self.record_part(self.fields.owner.field(name), value)?;

        self.fields.names.push(name);
        self.fields.value_hashes.push(self.transcript.hash_since(first_item));
        Ok(())
    }
}

/// Implements serde's traits for parts without names, which share the location of their owner.
macro_rules! unnamed_parts {
    ($($trait:ident: $($method:ident)+),* $(,)?) => {
        $(
            impl ser::$trait for Compound<'_> {
                type Ok = ();
                type Error = Failure;

                $(fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
                    self.record_part(self.fields.owner, value)
                })+

                fn end(self) -> Result<()> {
                    Ok(())
                }
            }
        )*
    };
}

unnamed_parts! {
    SerializeSeq: serialize_element,
    SerializeTuple: serialize_element,
    SerializeTupleStruct: serialize_field,
    SerializeTupleVariant: serialize_field,
    SerializeMap: serialize_key serialize_value,
}

/// Implements serde's traits for named fields, which also yield a [`StructRecord`].
macro_rules! named_parts {
    ($($trait:ident),*) => {
        $(
            impl ser::$trait for Compound<'_> {
                type Ok = ();
                type Error = Failure;

                fn serialize_field<T>(&mut self, name: Name, value: &T) -> Result<()>
                where
                    T: Serialize + ?Sized,
                {
                    self.record_field(name, value)
                }

                fn skip_field(&mut self, name: Name) -> Result<()> {
                    let location = self.fields.owner.field(name);
                    self.transcript.flaw.get_or_insert(Flaw::left_out(location));
                    Ok(())
                }

                fn end(self) -> Result<()> {
                    self.transcript.structs.push(self.fields);
                    Ok(())
                }
            }
        )*
    };
}

named_parts!(SerializeStruct, SerializeStructVariant);
