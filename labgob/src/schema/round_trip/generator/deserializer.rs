//! Implements serde's `Deserializer` for the [`Generator`], which makes up values for `check_type`.
//!
//! Each method turns a request into a choice among numbered options, of which option 0 is the
//! smallest value. A nested part is made up within a [`Frame`] of its own, so that the generator
//! knows where it is in the type, and which part the type has rejected.

use serde::de::{Deserializer, Visitor};

use super::compound::Variant;
use super::{Effect, Frame, Generator};
use crate::error::{Failure, Result};
use crate::schema::names::{Name, Names};
use crate::schema::round_trip::Flaw;
use crate::schema::round_trip::transcript::kind;
use crate::schema::trace::fillers;

/// The options for a number. They are cast to the requested type, which may truncate them.
const NUMBERS: [i64; 4] = [0, 1, 255, 2000];

/// The options for a character.
const CHARS: [char; 3] = ['\0', '1', 'a'];

/// The options for a string: the empty one, common formats such as dates, and two that suit a field
/// that is stored as JSON.
fn texts() -> impl Iterator<Item = &'static str> {
    [""].into_iter().chain(fillers::TEXTS).chain(["{}", "[]"])
}

/// Implements the methods of `Deserializer` that choose one of the [`NUMBERS`].
macro_rules! numbers {
    ($($method:ident => $visit:ident($type:ident)),* $(,)?) => {
        $(
            fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
                let option = self.choose(stringify!($type), NUMBERS.len(), Effect::Scalar)?;
                visitor.$visit(NUMBERS[option] as $type)
            }
        )*
    };
}

impl<'de> Deserializer<'de> for &mut Generator<'_> {
    type Error = Failure;

    numbers! {
        deserialize_u8 => visit_u8(u8),
        deserialize_u16 => visit_u16(u16),
        deserialize_u32 => visit_u32(u32),
        deserialize_u64 => visit_u64(u64),
        deserialize_u128 => visit_u128(u128),
        deserialize_i8 => visit_i8(i8),
        deserialize_i16 => visit_i16(i16),
        deserialize_i32 => visit_i32(i32),
        deserialize_i64 => visit_i64(i64),
        deserialize_i128 => visit_i128(i128),
        deserialize_f32 => visit_f32(f32),
        deserialize_f64 => visit_f64(f64),
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_bool(self.choose_bool(kind::BOOL, Effect::Scalar)?)
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let option = self.choose(kind::CHAR, CHARS.len(), Effect::Scalar)?;
        visitor.visit_char(CHARS[option])
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let option = self.choose(kind::STRING, texts().count(), Effect::Scalar)?;
        visitor.visit_borrowed_str(texts().nth(option).ok_or_else(Failure::end_of_walk)?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let option = self.choose(kind::BYTES, fillers::COUNT, Effect::Scalar)?;
        visitor.visit_borrowed_bytes(fillers::bytes(option))
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: Name, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.choose_bool(kind::OPTION, Effect::Shape)? {
            self.within_frame(self.content_frame(), |generator| visitor.visit_some(generator))
        } else {
            visitor.visit_none()
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: Name,
        visitor: V,
    ) -> Result<V::Value> {
        self.within_frame(self.container_frame::<V>(name), |generator| {
            visitor.visit_newtype_struct(generator)
        })
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_seq(self.choose_collection(kind::SEQUENCE)?)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_map(self.choose_collection(kind::MAP)?)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value> {
        self.visit_tuple(count, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: Name,
        count: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.within_frame(self.container_frame::<V>(name), |generator| {
            generator.visit_tuple(count, visitor)
        })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: Name,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value> {
        self.within_frame(self.container_frame::<V>(name), |generator| {
            generator.visit_struct(fields, visitor)
        })
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: Name,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value> {
        self.within_frame(self.container_frame::<V>(name), |generator| {
            let index = generator.choose(kind::ENUM, variants.len(), Effect::Shape)?;
            let location = generator.current_frame().location.enter(name, Some(variants[index]));
            let frame = Frame { location, ..generator.optional_frame(index) };
            generator.within_frame(frame, |generator| {
                visitor.visit_enum(Variant { generator, index: index as u32 })
            })
        })
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value> {
        self.transcript.flaw = Some(Flaw::self_describing(self.current_frame().location));
        Err(Failure::end_of_walk())
    }

    serde::forward_to_deserialize_any! { identifier }

    /// This is not a flaw, because a type ignores only input that it would never write itself, such
    /// as a made-up key.
    fn deserialize_ignored_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value> {
        Err(Failure::end_of_walk())
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}
