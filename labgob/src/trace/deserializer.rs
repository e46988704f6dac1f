//! Implements serde's `Deserializer` for [`Walker`], which discovers the structure of a type.
//!
//! Each method records the type's request, and passes an answer to the visitor: a made-up one, or
//! the next item of an encoded value. A compound value gets a new walker for each of its parts,
//! whose [`Path`] is one [`Step`] longer. The kinds of requests, such as "tuple struct", are hashed
//! into fingerprints, and must never be reworded.
//!
//! The functions here are compiled for every type but run only once for each, so the larger ones
//! are not inlined: that would cost more build time than it saves at run time.

use std::any::type_name;

use serde::de::value::{StrDeserializer, U32Deserializer};
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

use super::hash::Hash;
use super::state::{Path, Step};
use super::walker::Walker;
use super::{ANY_KIND, NOT_SELF_DESCRIBING, fillers};
use crate::bytes::Source;
use crate::error::{Failure, Name, Names, Result};
use crate::evolution::Definition;

impl<'de> Walker<'_, 'de> {
    /// Deserializes the field, element or other nested value at `path`.
    #[inline(never)]
    fn walk_part<S: DeserializeSeed<'de>>(&mut self, path: Path, seed: S) -> Result<S::Value> {
        let value = seed.deserialize(self.walker_below(path));
        if value.is_ok() {
            // A later error must not be blamed on a made-up string in this part.
            self.state.pending_filler = None;
        }
        value.map_err(Failure::in_enclosing_value)
    }

    /// Calls `body` to make up a part that a value can do without, such as the content of an
    /// `Option`. If the type rejects the part, a later walk leaves it out to reach what follows.
    #[inline(never)]
    fn try_optional_part<T>(
        &mut self,
        path: Path,
        body: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let edits_before = self.state.edits;
        let value = body(self);
        if value.is_err() {
            self.state.record_rejection(path, edits_before);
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
        let number = inside.path.container;
        let value = body(inside, visitor);
        self.leave_container(number);
        value
    }

    /// Makes up the fields of a struct or variant, normally in order. A field that rejects its
    /// made-up value hides all the fields after it, so later walks pass the fields by name instead,
    /// which lets them put that field last.
    #[inline(never)]
    fn walk_fields<V: Visitor<'de>>(
        mut self,
        definition: Definition,
        visitor: V,
    ) -> Result<V::Value> {
        let count = self.expect_fields(definition);
        let edits_before = self.state.edits;

        let value = if let Some(order) = self.order_by_name(count) {
            let walker = self.reborrow();
            visitor.visit_map(FieldsByName { walker, fields: definition.parts, order, next: 0 })
        } else {
            let walker = self.walker_at(self.path);
            visitor.visit_seq(PartsInOrder { walker, step: Step::Field, next: 0, count })
        };

        if value.is_ok() {
            self.mark_all_parts_reached(Step::Field);
        }
        value.map_err(|failure| {
            self.record_struct_rejection(failure, definition, count, edits_before)
        })
    }

    /// Passes the `count` elements of a tuple to `visitor`.
    fn walk_tuple<V: Visitor<'de>>(mut self, count: usize, visitor: V) -> Result<V::Value> {
        self.expect_parts(Step::Element, count);
        let walker = self.reborrow();
        let value = visitor.visit_seq(PartsInOrder { walker, step: Step::Element, next: 0, count });
        if value.is_ok() {
            self.mark_all_parts_reached(Step::Element);
        }
        value
    }
}

/// Implements the methods for primitive types. Each entry gives the kind to record and the made-up
/// answer. Numbers are 1, because many types reject 0.
macro_rules! primitives {
    ($($method:ident $kind:literal $visit:ident($value:expr)),* $(,)?) => {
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
        deserialize_bool "bool" visit_bool(false),
        deserialize_char "char" visit_char('1'),
        deserialize_f32 "f32" visit_f32(1.0),
        deserialize_f64 "f64" visit_f64(1.0),
        deserialize_u8 "u8" visit_u8(1),
        deserialize_u16 "u16" visit_u16(1),
        deserialize_u32 "u32" visit_u32(1),
        deserialize_u64 "u64" visit_u64(1),
        deserialize_u128 "u128" visit_u128(1),
        deserialize_i8 "i8" visit_i8(1),
        deserialize_i16 "i16" visit_i16(1),
        deserialize_i32 "i32" visit_i32(1),
        deserialize_i64 "i64" visit_i64(1),
        deserialize_i128 "i128" visit_i128(1),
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
        self.record_request("unit", 0)?;
        visitor.visit_unit()
    }

    fn deserialize_option<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        let path = self.path.step(Step::Some, 0);
        if self.answer_option(path)? {
            self.try_optional_part(path, |walker| visitor.visit_some(walker.walker_below(path)))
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
            let path = walker.path.step(Step::Content, 0);
            visitor.visit_newtype_struct(walker.walker_at(path))
        })
    }

    fn deserialize_seq<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        let remaining = self.answer_length("sequence")?;
        visitor.visit_seq(Collection { walker: self, remaining })
    }

    fn deserialize_tuple<V: Visitor<'de>>(mut self, count: usize, visitor: V) -> Result<V::Value> {
        self.record_request("tuple", count as u64)?;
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
            walker.record_request("tuple", count as u64)?;
            walker.walker_at(path).walk_tuple(count, visitor)
        })
    }

    fn deserialize_map<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        let remaining = self.answer_length("map")?;
        visitor.visit_map(Collection { walker: self, remaining })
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
        self.walk_container("enum", definition, visitor, |mut walker, visitor| {
            let attempt = walker.choose_variant(definition)?;
            let variant = attempt.variant;
            let choice =
                ChosenVariant { walker: walker.walker_at(attempt.path), definition, variant };
            let value = visitor.visit_enum(choice);
            walker.record_attempt(&attempt, value.is_ok());
            value
        })
    }

    fn deserialize_any<V: Visitor<'de>>(mut self, _visitor: V) -> Result<V::Value> {
        self.record_request(ANY_KIND, 0)?;
        self.state.unsupported = Some(NOT_SELF_DESCRIBING);
        Err(Failure::end_of_walk())
    }

    serde::forward_to_deserialize_any! { identifier ignored_any }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Gives a visitor the elements of a tuple, or the fields of a struct, in their declared order.
struct PartsInOrder<'s, 'de> {
    walker: Walker<'s, 'de>,
    step: Step,
    next: usize,
    count: usize,
}

impl<'de> SeqAccess<'de> for PartsInOrder<'_, 'de> {
    type Error = Failure;

    #[inline(never)]
    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if self.next == self.count {
            return Ok(None);
        }
        let path = self.walker.path.step(self.step, self.next);
        self.next += 1;
        self.walker.walk_part(path, seed).map(Some)
    }
}

/// Gives a visitor the fields of a struct as a map from names to values, which allows any order.
struct FieldsByName<'s, 'de> {
    walker: Walker<'s, 'de>,
    fields: Names,
    order: Vec<usize>,
    /// The position in `order` of the next field to pass.
    next: usize,
}

impl<'de> MapAccess<'de> for FieldsByName<'_, 'de> {
    type Error = Failure;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let Some(&field) = self.order.get(self.next) else { return Ok(None) };
        let name: StrDeserializer<'_, Failure> = self.fields[field].into_deserializer();
        seed.deserialize(name).map(Some)
    }

    #[inline(never)]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        let field = *self.order.get(self.next).ok_or_else(Failure::end_of_walk)?;
        self.next += 1;
        let path = self.walker.path.step(Step::Field, field);
        if self.walker.is_exploring {
            self.walker.try_optional_part(path, |walker| walker.walk_part(path, seed))
        } else {
            self.walker.walk_part(path, seed)
        }
    }
}

/// Gives a visitor the elements of a sequence or the entries of a map. A made-up collection has one
/// element if we are exploring the element's type, and is empty otherwise.
struct Collection<'s, 'de> {
    walker: Walker<'s, 'de>,
    remaining: u64,
}

impl Collection<'_, '_> {
    /// Moves on to the next element, and returns whether there is one to provide. `steps` leads to
    /// its parts: one for a sequence, two for a map.
    fn advance(&mut self, steps: &[Step]) -> bool {
        for &step in steps {
            self.walker.expect_parts(step, 1);
        }
        if self.remaining == 0 {
            return false;
        }
        self.remaining -= 1;
        steps.iter().all(|&step| self.walker.should_provide(self.walker.path.step(step, 0)))
    }

    /// Whether to make up a map's value without its key. If the type rejects the made-up key, this
    /// is a way to still see the type of the values. Only the second round of walks does so,
    /// because the first must reproduce the fingerprints of early releases.
    fn skips_key(&self) -> bool {
        let state = &self.walker.state;
        state.is_thorough && state.is_still_rejected(self.walker.path.step(Step::Key, 0))
    }
}

impl<'de> SeqAccess<'de> for Collection<'_, 'de> {
    type Error = Failure;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let path = self.walker.path.step(Step::Element, 0);
        if !self.advance(&[Step::Element]) {
            return Ok(None);
        }
        self.walker.try_optional_part(path, |walker| walker.walk_part(path, seed)).map(Some)
    }
}

impl<'de> MapAccess<'de> for Collection<'_, 'de> {
    type Error = Failure;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let key = self.walker.path.step(Step::Key, 0);
        if !self.advance(&[Step::Key, Step::Value]) {
            return Ok(None);
        }
        self.walker.try_optional_part(key, |walker| walker.walk_part(key, seed)).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        let path = self.walker.path.step(Step::Value, 0);
        self.walker.try_optional_part(path, |walker| walker.walk_part(path, seed))
    }

    fn next_entry_seed<K: DeserializeSeed<'de>, V: DeserializeSeed<'de>>(
        &mut self,
        key: K,
        value: V,
    ) -> Result<Option<(K::Value, V::Value)>> {
        if !self.skips_key() {
            let Some(key) = self.next_key_seed(key)? else { return Ok(None) };
            return self.next_value_seed(value).map(|value| Some((key, value)));
        }

        // Walk the value to record its type, but leave the map empty, since there is no key.
        if self.advance(&[Step::Value]) {
            self.next_value_seed(value)?;
        }
        Ok(None)
    }
}

/// Tells an enum's visitor which variant was chosen, and then provides the variant's content.
struct ChosenVariant<'s, 'de> {
    walker: Walker<'s, 'de>,
    /// The name of the enum and the names of its variants.
    definition: Definition,
    variant: u32,
}

impl<'de> EnumAccess<'de> for ChosenVariant<'_, 'de> {
    type Error = Failure;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self)> {
        let index: U32Deserializer<Failure> = self.variant.into_deserializer();
        Ok((seed.deserialize(index)?, self))
    }
}

impl<'de> VariantAccess<'de> for ChosenVariant<'_, 'de> {
    type Error = Failure;

    fn unit_variant(mut self) -> Result<()> {
        self.walker.record_request("unit variant", 0)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        let mut walker = self.walker;
        walker.record_request("newtype variant", 0)?;
        let path = walker.path.step(Step::Content, 0);
        walker.walk_part(path, seed)
    }

    fn tuple_variant<V: Visitor<'de>>(mut self, count: usize, visitor: V) -> Result<V::Value> {
        self.walker.record_request("tuple variant", count as u64)?;
        self.walker.walk_tuple(count, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(mut self, fields: Names, visitor: V) -> Result<V::Value> {
        let definition = self.definition.struct_variant(self.variant as usize, fields);
        let name_count = self.walker.name_count(definition);
        let names = Hash::new().names(&fields[..name_count]);
        self.walker.record_request("struct variant", names.finish())?;
        self.walker.walk_fields(definition, visitor)
    }
}
