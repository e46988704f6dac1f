//! The *outline* of a reply or a state: a hash of those parts on which correct servers agree.
//!
//! It never shows the order of a collection, because serde cannot tell whether that comes from a
//! hash table. Nor does it show names, which belong to the type. A [`View`] decides on the rest.
//!
//! Receipts and checkpoints store outlines, so this computation must never change.

use std::fmt::Display;

use serde::ser::{self, Serialize, Serializer};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Outline {
    /// The hash that all builds agree on.
    pub(super) contents: u64,
    /// The hash of the texts that only servers of one build agree on. It is 0 if there are none.
    pub(super) text: u32,
    /// The number of named fields in the value. It may wrap around.
    pub(super) fields: u32,
}

impl Outline {
    /// `None` if the value is nested too deeply to be stored, or if its `Serialize` fails.
    pub(super) fn of<T: Serialize>(value: &T, view: impl View) -> Option<Outline> {
        value.serialize(Outliner::new(view, 0)).ok()
    }
}

/// The name of a type, a variant or a field.
pub(super) type Name = &'static str;

/// Decides what an outline shows. By default, it shows all fields, but neither text nor floats.
pub(super) trait View: Copy {
    fn text(self, _text: &str) -> Outline {
        Outline::default()
    }

    /// The hash of a float.
    fn float(self, _value: f64) -> u64 {
        0
    }

    /// The view of what is inside a variant of the enum `owner`.
    fn variant(self, _owner: Name, _variant: Name) -> Self {
        self
    }

    /// The view of a field of the struct or the enum `owner`. `None` leaves the field out.
    fn field(self, _owner: Name, _field: Name) -> Option<Self> {
        Some(self)
    }
}

/// Whether a text may be JSON, and so have floats, and members in the order of a hash table.
#[inline]
pub(super) fn may_be_json(text: &str) -> bool {
    text.starts_with(['{', '['])
}

/// The positions of the minus signs in `text` that belong to a zero, as in `-0.00`. A snapshot may
/// lose them: `rust_decimal` writes a negated zero with its sign, and reads it back without.
pub(super) fn signs_of_zeros(text: &str) -> impl Iterator<Item = usize> {
    text.match_indices('-').map(|(position, _)| position).filter(|&position| {
        let is_hyphen = text[..position].ends_with(char::is_alphanumeric);
        let number = &text[position + 1..];
        let after_zeros = number.trim_start_matches(['0', '.']);
        !is_hyphen && number.starts_with('0') && !after_zeros.starts_with(char::is_numeric)
    })
}

/// Adds a number to a hash. The factor is 2⁶⁴ divided by the golden ratio. The shift carries the
/// high bits, which a product mixes best, down to the low ones.
#[inline]
pub(super) fn mix(hash: u64, number: u64) -> u64 {
    let product = (hash ^ number).wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    product ^ (product >> 29)
}

/// Hashes the length, and then 64-bit words, of which the last is padded with zeros.
pub(super) fn hash_bytes(bytes: &[u8]) -> u64 {
    let mut hash = mix(0, bytes.len() as u64);
    let (words, rest) = bytes.as_chunks::<8>();
    for word in words {
        hash = mix(hash, u64::from_le_bytes(*word));
    }

    let mut last_word = [0; 8];
    last_word[..rest.len()].copy_from_slice(rest);
    mix(hash, u64::from_le_bytes(last_word))
}

/// The value has no outline.
#[derive(Debug, thiserror::Error)]
#[error("the value cannot be serialized")]
struct Unserializable;

impl ser::Error for Unserializable {
    fn custom<T: Display>(_: T) -> Unserializable {
        Unserializable
    }
}

type Result<T> = std::result::Result<T, Unserializable>;

/// Computes the outline of one value from the outlines of its parts.
struct Outliner<V> {
    view: V,
    /// How many values enclose this one. It is limited, to protect the stack.
    depth: usize,
    so_far: Outline,
}

impl<V: View> Outliner<V> {
    #[inline]
    fn new(view: V, depth: usize) -> Self {
        Outliner { view, depth, so_far: Outline { contents: 0, text: 0, fields: 0 } }
    }

    #[inline]
    fn with_number(mut self, number: u64) -> Self {
        self.so_far.contents = mix(self.so_far.contents, number);
        self
    }

    #[inline]
    fn with_variant(self, owner: Name, index: u32, variant: Name) -> Self {
        Outliner { view: self.view.variant(owner, variant), ..self }.with_number(index.into())
    }

    /// Adds the text and the fields of a part, and returns its contents.
    #[inline]
    fn visit<T: Serialize + ?Sized>(&mut self, part: &T, view: V) -> Result<u64> {
        if self.depth >= labgob::MAX_DEPTH {
            return Err(Unserializable);
        }
        let part = part.serialize(Outliner::new(view, self.depth + 1))?;
        self.so_far.text = self.so_far.text.wrapping_add(part.text);
        self.so_far.fields = self.so_far.fields.wrapping_add(part.fields);
        Ok(part.contents)
    }

    /// Adds a part that has a fixed position, such as a field.
    #[inline]
    fn add_in_order<T: Serialize + ?Sized>(&mut self, part: &T, view: V) -> Result<()> {
        let contents = self.visit(part, view)?;
        self.so_far.contents = mix(self.so_far.contents, contents);
        Ok(())
    }

    /// Adds the `contents` of an element of a collection. A sum is the same in any order.
    #[inline]
    fn add_in_any_order(&mut self, contents: u64) {
        self.so_far.contents = self.so_far.contents.wrapping_add(mix(0, contents));
    }

    /// Ends a value whose only or last part is `part`.
    fn finish_with<T: Serialize + ?Sized>(mut self, part: &T) -> Result<Outline> {
        self.add_in_order(part, self.view)?;
        Ok(self.so_far)
    }
}

/// Implements the methods of `Serializer` for types that fit into 64 bits.
macro_rules! numbers {
    ($($method:ident $type:ty),* $(,)?) => {
        $(#[inline]
        fn $method(self, value: $type) -> Result<Outline> {
            Ok(self.with_number(value as u64).so_far)
        })*
    };
}

impl<V: View> Serializer for Outliner<V> {
    type Ok = Outline;
    type Error = Unserializable;
    type SerializeSeq = Self;
    type SerializeMap = Map<V>;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeStruct = Struct<V>;
    type SerializeStructVariant = Struct<V>;

    numbers! {
        serialize_u8 u8, serialize_u16 u16, serialize_u32 u32, serialize_u64 u64,
        serialize_i8 i8, serialize_i16 i16, serialize_i32 i32, serialize_i64 i64,
        serialize_bool bool, serialize_char char,
    }

    fn serialize_u128(self, value: u128) -> Result<Outline> {
        self.with_number((value >> 64) as u64).serialize_u64(value as u64)
    }

    fn serialize_i128(self, value: i128) -> Result<Outline> {
        self.serialize_u128(value as u128)
    }

    fn serialize_f32(self, value: f32) -> Result<Outline> {
        self.serialize_f64(value.into())
    }

    fn serialize_f64(self, value: f64) -> Result<Outline> {
        Ok(Outline { contents: self.view.float(value), ..self.so_far })
    }

    fn serialize_str(self, text: &str) -> Result<Outline> {
        Ok(self.view.text(text))
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Result<Outline> {
        Ok(Outline { contents: hash_bytes(bytes), ..self.so_far })
    }

    fn serialize_none(self) -> Result<Outline> {
        Ok(self.so_far)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<Outline> {
        self.finish_with(value)
    }

    fn serialize_unit(self) -> Result<Outline> {
        Ok(self.so_far)
    }

    fn serialize_unit_struct(self, _: Name) -> Result<Outline> {
        Ok(self.so_far)
    }

    fn serialize_unit_variant(self, owner: Name, index: u32, name: Name) -> Result<Outline> {
        Ok(self.with_variant(owner, index, name).so_far)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: Name,
        value: &T,
    ) -> Result<Outline> {
        self.finish_with(value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        owner: Name,
        index: u32,
        name: Name,
        value: &T,
    ) -> Result<Outline> {
        self.with_variant(owner, index, name).finish_with(value)
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Self> {
        Ok(self)
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Map<V>> {
        Ok(Map { outliner: self, last_key: 0 })
    }

    fn serialize_tuple(self, _: usize) -> Result<Self> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _: Name, _: usize) -> Result<Self> {
        Ok(self)
    }

    fn serialize_tuple_variant(
        self,
        owner: Name,
        index: u32,
        name: Name,
        _: usize,
    ) -> Result<Self> {
        Ok(self.with_variant(owner, index, name))
    }

    fn serialize_struct(self, owner: Name, _: usize) -> Result<Struct<V>> {
        Ok(Struct { outliner: self, owner })
    }

    fn serialize_struct_variant(
        self,
        owner: Name,
        index: u32,
        name: Name,
        _: usize,
    ) -> Result<Struct<V>> {
        Ok(Struct { outliner: self.with_variant(owner, index, name), owner })
    }

    /// The same as labgob's, so that a value shows the parts that a client gets.
    fn is_human_readable(&self) -> bool {
        false
    }
}

impl<V: View> ser::SerializeSeq for Outliner<V> {
    type Ok = Outline;
    type Error = Unserializable;

    #[inline]
    fn serialize_element<T: Serialize + ?Sized>(&mut self, element: &T) -> Result<()> {
        let contents = self.visit(element, self.view)?;
        self.add_in_any_order(contents);
        Ok(())
    }

    fn end(self) -> Result<Outline> {
        Ok(self.so_far)
    }
}

/// A map that is being outlined.
struct Map<V> {
    outliner: Outliner<V>,
    /// The contents of the key whose value comes next.
    last_key: u64,
}

impl<V: View> ser::SerializeMap for Map<V> {
    type Ok = Outline;
    type Error = Unserializable;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
        self.last_key = self.outliner.visit(key, self.outliner.view)?;
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        let value = self.outliner.visit(value, self.outliner.view)?;
        self.outliner.add_in_any_order(mix(mix(0, self.last_key), value));
        Ok(())
    }

    fn end(self) -> Result<Outline> {
        Ok(self.outliner.so_far)
    }
}

/// Implements serde's traits for values whose parts have positions, but no names.
macro_rules! tuples {
    ($($trait:ident $method:ident),*) => {
        $(impl<V: View> ser::$trait for Outliner<V> {
            type Ok = Outline;
            type Error = Unserializable;

            fn $method<T: Serialize + ?Sized>(&mut self, part: &T) -> Result<()> {
                self.add_in_order(part, self.view)
            }

            fn end(self) -> Result<Outline> {
                Ok(self.so_far)
            }
        })*
    };
}

tuples! {
    SerializeTuple serialize_element,
    SerializeTupleStruct serialize_field,
    SerializeTupleVariant serialize_field
}

/// A struct or a variant with named fields that is being outlined. Only these can grow.
struct Struct<V> {
    outliner: Outliner<V>,
    /// The name of the struct or the enum.
    owner: Name,
}

/// Implements serde's traits for values with named fields.
macro_rules! structs {
    ($($trait:ident),*) => {
        $(impl<V: View> ser::$trait for Struct<V> {
            type Ok = Outline;
            type Error = Unserializable;

            fn serialize_field<T>(&mut self, key: Name, field: &T) -> Result<()>
            where
                T: Serialize + ?Sized,
            {
                let Struct { outliner, owner } = self;
                let Some(view) = outliner.view.field(owner, key) else { return Ok(()) };
                outliner.so_far.fields = outliner.so_far.fields.wrapping_add(1);
                outliner.add_in_order(field, view)
            }

            fn end(self) -> Result<Outline> {
                Ok(self.outliner.so_far)
            }
        })*
    };
}

structs!(SerializeStruct, SerializeStructVariant);
