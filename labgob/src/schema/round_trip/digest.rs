//! The *digest* of a value: a hash of what it stores, in which the order of a `HashMap` or a
//! `HashSet` does not count. The order of every other collection does.
//!
//! A number or a string is hashed by its bytes. Any other value is hashed by the digests of its
//! parts, which an enum precedes with the index of its variant. Names are left out. Servers of
//! different builds compare their digests, so the way in which one is computed must not change.

use std::any::type_name;

use serde::ser::{self, Serialize, Serializer};

use crate::MAX_DEPTH;
use crate::error::{Cause, Failure, Result};
use crate::schema::names::Name;
use crate::schema::trace::Hash;

/// The digest of a value, or `None` if it is nested too deeply or its `Serialize` fails.
pub(super) fn digest(value: &impl Serialize) -> Option<u64> {
    value.serialize(Digester::at_depth(0)).ok()
}

/// Computes the digest of one value from the digests of its parts.
struct Digester {
    /// The hash of the parts so far.
    hash: Hash,
    /// How many values enclose this one. It is limited, to protect the stack.
    depth: usize,
}

impl Digester {
    fn at_depth(depth: usize) -> Digester {
        Digester { hash: Hash::new(), depth }
    }

    fn with_number(self, number: u64) -> Digester {
        Digester { hash: self.hash.number(number), ..self }
    }

    /// Adds the digest of a field or an element.
    fn add_part<T: Serialize + ?Sized>(&mut self, part: &T) -> Result<()> {
        // A map takes two levels here, but only one in the encoder.
        if self.depth >= 2 * MAX_DEPTH {
            return Err(Cause::TooDeep.into());
        }
        self.hash = self.hash.number(part.serialize(Digester::at_depth(self.depth + 1))?);
        Ok(())
    }

    fn digest_ordered(mut self, elements: impl IntoIterator<Item: Serialize>) -> Result<u64> {
        for element in elements {
            self.add_part(&element)?;
        }
        self.finish()
    }

    /// Hashes each element alone and adds up the results, since a sum is the same in any order.
    fn digest_unordered(self, elements: impl IntoIterator<Item: Serialize>) -> Result<u64> {
        let mut sum = 0_u64;
        for element in elements {
            let mut digester = Digester::at_depth(self.depth);
            digester.add_part(&element)?;
            sum = sum.wrapping_add(digester.finish()?);
        }
        self.with_number(sum).finish()
    }

    /// Returns the digest. This cannot fail, but serde's methods all return a `Result`.
    fn finish(self) -> Result<u64> {
        Ok(self.hash.finish())
    }
}

/// Hashes the length, and then the bytes as 64-bit words, of which the last is padded with zeros.
fn hash_bytes(bytes: &[u8]) -> u64 {
    let mut hash = Hash::new().number(bytes.len() as u64);
    for chunk in bytes.chunks(8) {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        hash = hash.number(u64::from_le_bytes(word));
    }
    hash.finish()
}

/// Whether `C` is a hash table or a reference to one. Only its name can tell, because serde treats
/// a `HashSet` like a `Vec`. If one is not recognised, equal values may get different digests.
fn is_hash_table<C>() -> bool {
    let path = type_name::<C>().split('<').next().unwrap_or_default();
    path.ends_with("::HashMap") || path.ends_with("::HashSet")
}

/// Implements the methods of `Serializer` for these number types.
macro_rules! numbers {
    ($($method:ident $type:ty),* $(,)?) => {
        $(fn $method(self, value: $type) -> Result<u64> {
            self.serialize_bytes(&value.to_le_bytes())
        })*
    };
}

impl Serializer for Digester {
    type Ok = u64;
    type Error = Failure;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    /// The standard collections serialize themselves with this method or with `collect_map`. Unlike
    /// `serialize_seq`, these two can see the collection's type.
    fn collect_seq<C: IntoIterator<Item: Serialize>>(self, collection: C) -> Result<u64> {
        if is_hash_table::<C>() {
            self.digest_unordered(collection)
        } else {
            self.digest_ordered(collection)
        }
    }

    fn collect_map<K: Serialize, V: Serialize, C: IntoIterator<Item = (K, V)>>(
        self,
        map: C,
    ) -> Result<u64> {
        self.collect_seq(map)
    }

    numbers! {
        serialize_u8 u8, serialize_u16 u16, serialize_u32 u32, serialize_u64 u64,
        serialize_i8 i8, serialize_i16 i16, serialize_i32 i32, serialize_i64 i64,
        serialize_u128 u128, serialize_i128 i128, serialize_f32 f32, serialize_f64 f64,
    }

    fn serialize_bool(self, value: bool) -> Result<u64> {
        self.serialize_u8(value.into())
    }

    fn serialize_char(self, value: char) -> Result<u64> {
        self.serialize_u32(value.into())
    }

    fn serialize_str(self, value: &str) -> Result<u64> {
        self.serialize_bytes(value.as_bytes())
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Result<u64> {
        Ok(hash_bytes(bytes))
    }

    fn serialize_none(self) -> Result<u64> {
        self.finish()
    }

    fn serialize_some<T: Serialize + ?Sized>(mut self, value: &T) -> Result<u64> {
        self.add_part(value)?;
        self.finish()
    }

    fn serialize_unit(self) -> Result<u64> {
        self.finish()
    }

    fn serialize_unit_struct(self, _: Name) -> Result<u64> {
        self.finish()
    }

    fn serialize_unit_variant(self, _: Name, index: u32, _: Name) -> Result<u64> {
        self.with_number(index.into()).finish()
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> Result<u64> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        index: u32,
        _: Name,
        value: &T,
    ) -> Result<u64> {
        self.with_number(index.into()).serialize_some(value)
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Self> {
        Ok(self)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _: Name, _: usize) -> Result<Self> {
        Ok(self)
    }

    fn serialize_tuple_variant(self, _: Name, index: u32, _: Name, _: usize) -> Result<Self> {
        Ok(self.with_number(index.into()))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Self> {
        Ok(self)
    }

    fn serialize_struct(self, _: Name, _: usize) -> Result<Self> {
        Ok(self)
    }

    fn serialize_struct_variant(self, _: Name, index: u32, _: Name, _: usize) -> Result<Self> {
        Ok(self.with_number(index.into()))
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Implements serde's traits for compound values. Each listed method adds one part to the digest.
/// `(Name)` marks a method that also receives the name of a field, which it ignores.
macro_rules! compounds {
    ($($trait:ident { $($method:ident($($name:ty)?)),* })*) => {
        $(impl ser::$trait for Digester {
            type Ok = u64;
            type Error = Failure;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $(_: $name,)? part: &T) -> Result<()> {
                self.add_part(part)
            })*

            fn end(self) -> Result<u64> {
                self.finish()
            }
        })*
    };
}

compounds! {
    SerializeSeq { serialize_element() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeMap { serialize_key(), serialize_value() }
    SerializeStruct { serialize_field(Name) }
    SerializeStructVariant { serialize_field(Name) }
}
