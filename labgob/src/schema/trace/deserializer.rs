//! Implements serde's `Deserializer` for [`Walker`], which discovers the structure of a type.
//!
//! Each method records the type's request, and passes an answer to the visitor: a made-up one, or
//! the next item of an encoded value. A compound value gets a new walker for each of its parts,
//! whose [`Path`] is one [`Step`] longer. The kinds of requests, such as "tuple struct", are hashed
//! into fingerprints, and must never be reworded.
//!
//! One run of a type's `Deserialize` is a *walk*. It ends early if the type rejects a made-up
//! answer, so the rejection is recorded, and the next walk takes another route.
//!
//! The functions here are compiled for every type but run only once for each, so the larger ones
//! are not inlined: that would cost more build time than it saves at run time.

use std::any::type_name;

use serde::de::{DeserializeSeed, Deserializer, Visitor};

use super::collection::Collection;
use super::path::{Path, Step};
use super::state::Avoidable;
use super::structure::kind;
use super::walker::Walker;
use super::{ANY_KIND, NOT_SELF_DESCRIBING, fillers};
use crate::bytes::Source;
use crate::error::{Failure, Result};
use crate::schema::evolution::Definition;
use crate::schema::names::{Name, Names};

/// Implements the methods for primitive types. Each entry gives the kind to record and the made-up
/// answer. Numbers are 1, because many types reject 0.
macro_rules! primitives {
    ($($method:ident: $kind:literal => $visit:ident($value:expr)),* $(,)?) => {
        $(
            fn $method<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
                visitor.$visit(self.answer_primitive($kind, $value, Source::take)?)
            }
        )*
    };
}

impl<'de> Deserializer<'de> for Walker<'_, 'de> {
    type Error = Failure;

    primitives! {
        deserialize_bool: "bool" => visit_bool(false),
        deserialize_char: "char" => visit_char('1'),
        deserialize_f32: "f32" => visit_f32(1.0),
        deserialize_f64: "f64" => visit_f64(1.0),
        deserialize_u8: "u8" => visit_u8(1),
        deserialize_u16: "u16" => visit_u16(1),
        deserialize_u32: "u32" => visit_u32(1),
        deserialize_u64: "u64" => visit_u64(1),
        deserialize_u128: "u128" => visit_u128(1),
        deserialize_i8: "i8" => visit_i8(1),
        deserialize_i16: "i16" => visit_i16(1),
        deserialize_i32: "i32" => visit_i32(1),
        deserialize_i64: "i64" => visit_i64(1),
        deserialize_i128: "i128" => visit_i128(1),
    }

    fn deserialize_str<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        visitor.visit_borrowed_str(self.answer_text()?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        visitor.visit_borrowed_bytes(self.answer_slice("bytes", fillers::bytes)?)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_unit<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        self.record_request("unit")?;
        visitor.visit_unit()
    }

    fn deserialize_option<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        if self.answer_option()? {
            let path = self.path.step(Step::Some);
            self.try_optional_part(path, |walker| visitor.visit_some(walker.enter_nested(path)))
        } else {
            visitor.visit_none()
        }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        mut self,
        name: Name,
        visitor: V,
    ) -> Result<V::Value> {
        let definition = Definition::of_struct(name, &[]);
        self.walk_container("unit struct", definition, visitor, |_, visitor| visitor.visit_unit())
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        mut self,
        name: Name,
        visitor: V,
    ) -> Result<V::Value> {
        let definition = Definition::of_struct(name, &[]);
        self.walk_container("newtype struct", definition, visitor, |mut walker, visitor| {
            let path = walker.path.step(Step::Content);
            visitor.visit_newtype_struct(walker.enter_inline(path))
        })
    }

    fn deserialize_seq<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        let length = self.answer_length(kind::SEQUENCE)?;
        visitor.visit_seq(Collection::new(self, length))
    }

    fn deserialize_tuple<V: Visitor<'de>>(mut self, count: usize, visitor: V) -> Result<V::Value> {
        self.record_detailed_request("tuple", count as u64)?;
        self.walk_tuple(count, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        mut self,
        name: Name,
        count: usize,
        visitor: V,
    ) -> Result<V::Value> {
        let definition = Definition::of_struct(name, &[]);
        self.walk_container("tuple struct", definition, visitor, |mut walker, visitor| {
            let path = walker.path;
            walker.record_detailed_request("tuple", count as u64)?;
            walker.enter_inline(path).walk_tuple(count, visitor)
        })
    }

    fn deserialize_map<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        let length = self.answer_length(kind::MAP)?;
        visitor.visit_map(Collection::new(self, length))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        mut self,
        name: Name,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value> {
        let definition = Definition::of_struct(name, fields);
        self.walk_container("struct", definition, visitor, |walker, visitor| {
            walker.walk_fields(definition, visitor)
        })
    }

    fn deserialize_enum<V: Visitor<'de>>(
        mut self,
        name: Name,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value> {
        let definition = Definition::of_enum(name, variants);
        self.walk_container("enum", definition, visitor, |walker, visitor| {
            walker.walk_variant(definition, visitor)
        })
    }

    fn deserialize_any<V: Visitor<'de>>(mut self, _visitor: V) -> Result<V::Value> {
        self.record_request(ANY_KIND)?;
        self.state.properties.unsupported_reason = Some(NOT_SELF_DESCRIBING);
        Err(Failure::end_of_walk())
    }

    serde::forward_to_deserialize_any! { identifier ignored_any }

    fn is_human_readable(&self) -> bool {
        false
    }
}

impl<'de> Walker<'_, 'de> {
    /// Deserializes the field, element or other nested value at `path`.
    #[inline(never)]
    pub(super) fn walk_part<S: DeserializeSeed<'de>>(
        &mut self,
        path: Path,
        seed: S,
    ) -> Result<S::Value> {
        let value = seed.deserialize(self.enter_nested(path));
        if value.is_ok() {
            self.state.fillers.clear_pending();
        }
        value.map_err(Failure::in_enclosing_value)
    }

    /// Like [`walk_part`](Walker::walk_part), but a later walk avoids the part if it is rejected.
    pub(super) fn walk_optional_part<S: DeserializeSeed<'de>>(
        &mut self,
        path: Path,
        seed: S,
    ) -> Result<S::Value> {
        self.try_optional_part(path, |walker| walker.walk_part(path, seed))
    }

    /// Calls `body` to make up a part that a value can do without, such as the content of an
    /// `Option`. If the type rejects the part, a later walk leaves it out to reach what follows.
    #[inline(never)]
    fn try_optional_part<T>(
        &mut self,
        path: Path,
        body: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let opened = self.state.open_part(Avoidable::Optional(path));
        let value = body(self);
        if value.is_ok() {
            self.state.accept_part(opened);
        } else {
            self.state.reject_part(opened);
        }
        value
    }

    /// Records a request for a struct or an enum, and then calls `body` with the walker for its
    /// parts to build the value.
    #[inline(never)]
    fn walk_container<V: Visitor<'de>>(
        &mut self,
        kind: Name,
        definition: Definition,
        visitor: V,
        body: impl FnOnce(Walker<'_, 'de>, V) -> Result<V::Value>,
    ) -> Result<V::Value> {
        let size = size_of::<V::Value>();
        let inside = self.enter_container(kind, definition, type_name::<V>(), size)?;
        let container = inside.path.container;
        let value = body(inside, visitor);
        self.leave_container(container);
        value
    }
}
