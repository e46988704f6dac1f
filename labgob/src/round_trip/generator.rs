//! A deserializer that makes up one value from a sequence of choices.
//!
//! Each request of the type is a choice among a few options: which variant, whether a collection
//! has an element, which number. Option 0 is the smallest value (`None`, empty, zero, the first
//! variant), because that is what `skip_serializing_if` usually tests for.
//!
//! The caller dictates the first choices, and gives defaults for the rest. Afterwards it can
//! inspect the choices that were made and the part that the type has rejected, to plan the next
//! value.

use std::any::type_name;
use std::collections::BTreeMap;
use std::ops::Range;

use serde::de::value::U32Deserializer;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

use super::Flaw;
use super::transcript::{ENUM_KIND, Item, Location, StructRecord, Transcript};
use crate::error::{Failure, Name, Names, Result};
use crate::trace::{Hash, fillers};

/// The options for a number. They are cast to the requested type, which may truncate them.
const NUMBERS: [i64; 4] = [0, 1, 255, 2000];

/// The options for a character.
const CHARS: [char; 3] = ['\0', '1', 'a'];

/// The options for a string: the empty one, common formats such as dates, and two that suit a field
/// that is stored as JSON.
fn texts() -> impl Iterator<Item = &'static str> {
    [""].into_iter().chain(fillers::TEXTS).chain(["{}", "[]"])
}

/// The deepest nesting of a made-up value. It must fit the stack of a simulated task.
const FRAMES_MAX: usize = 64;

/// A position in the type, as a hash of two things: the path inside the nearest struct or enum, and
/// the field that holds this struct or enum. The rest of the path is left out, so that even a
/// recursive type has only finitely many sites.
pub(super) type Site = u64;

/// The default option for each site at which the type rejects option 0.
pub(super) type Defaults = BTreeMap<Site, usize>;

/// The answer to one request of the type.
#[derive(Clone, Copy)]
pub(super) struct Choice {
    pub(super) site: Site,
    /// The option that was taken, which is less than `option_count`.
    pub(super) option: usize,
    pub(super) option_count: usize,
    pub(super) effect: Effect,
}

impl Choice {
    /// The options after the one that was taken.
    pub(super) fn later_options(&self) -> Range<usize> {
        self.option + 1..self.option_count
    }
}

/// What a choice decides.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// It only selects a number or a string.
    Scalar,
    /// It decides which parts of the type follow, as the choice of a variant does.
    Shape,
}

/// A part of the value that is being made up.
#[derive(Clone, Copy)]
pub(super) struct Frame {
    location: Location,
    /// Identifies the field that holds the enclosing struct or enum.
    holder_path: Hash,
    /// Identifies the position inside that struct or enum.
    inner_path: Hash,
    /// The number of choices that were made before this part began.
    pub(super) first_choice: usize,
    /// For an optional part, such as the content of a `Some`, the index of the choice that made the
    /// part exist. Changing that choice avoids the part if the type rejects it.
    pub(super) caused_by: Option<usize>,
}

impl Frame {
    pub(super) fn site(&self) -> Site {
        self.holder_path.number(self.inner_path.finish()).finish()
    }
}

/// Answers the requests of a `Deserialize` for one value, and records its answers.
pub(super) struct Generator<'p> {
    /// The options to take for the first choices. Later choices take their defaults.
    pub(super) prefix: &'p [usize],
    defaults: &'p Defaults,
    /// The choices so far, in order.
    pub(super) choices: Vec<Choice>,
    /// The open parts, outermost first. After an error, the last one is the part that failed.
    pub(super) frames: Vec<Frame>,
    /// What the type has read, for comparison with what the value will write.
    pub(super) transcript: Transcript,
    /// Whether the last choice was an alias rather than a variant. serde lists both together.
    pub(super) chose_alias: bool,
}

impl<'p> Generator<'p> {
    pub(super) fn new(prefix: &'p [usize], defaults: &'p Defaults) -> Generator<'p> {
        let root = Frame {
            location: Location::default(),
            holder_path: Hash::new(),
            inner_path: Hash::new(),
            first_choice: 0,
            caused_by: None,
        };
        Generator {
            prefix,
            defaults,
            choices: Vec::new(),
            frames: vec![root],
            transcript: Transcript::default(),
            chose_alias: false,
        }
    }

    /// The innermost open part.
    pub(super) fn current_frame(&self) -> Frame {
        *self.frames.last().expect("the root is never closed")
    }

    /// Chooses one of `option_count` options for an item of this `kind`, and records the choice.
    fn choose(&mut self, kind: Name, option_count: usize, effect: Effect) -> Result<usize> {
        let frame = self.current_frame();
        let site = frame.site();
        let option = match self.prefix.get(self.choices.len()) {
            Some(&dictated) => dictated,
            None => self.defaults.get(&site).copied().unwrap_or(0),
        };
        if option >= option_count || self.would_recurse_forever(site) {
            return Err(Failure::end_of_walk());
        }

        self.choices.push(Choice { site, option, option_count, effect });
        self.transcript.items.push(Item { location: frame.location, kind, value: option as u64 });
        Ok(option)
    }

    /// Chooses between `false`, which is option 0, and `true`.
    fn choose_bool(&mut self, kind: Name, effect: Effect) -> Result<bool> {
        Ok(self.choose(kind, 2, effect)? == 1)
    }

    /// Whether the default option at `site` has led back to `site`, as in a recursive enum.
    fn would_recurse_forever(&self, site: Site) -> bool {
        self.frames
            .iter()
            .filter_map(|frame| frame.caused_by)
            .any(|index| index >= self.prefix.len() && self.choices[index].site == site)
    }

    /// The frame for part `index` of the current value, such as a field or an element of a tuple.
    fn part_frame(&self, index: usize) -> Frame {
        let frame = self.current_frame();
        let inner_path = frame.inner_path.number(index as u64);
        Frame { inner_path, first_choice: self.choices.len(), caused_by: None, ..frame }
    }

    /// The frame for a part that exists because of the last choice, such as the value in a `Some`.
    fn optional_frame(&self, index: usize) -> Frame {
        Frame { caused_by: Some(self.choices.len() - 1), ..self.part_frame(index) }
    }

    /// The frame for a named type. The type of its visitor distinguishes types with the same name.
    fn container_frame<V>(&self, name: Name) -> Frame {
        self.container_frame_for(type_name::<V>(), name)
    }

    /// The part of `container_frame` that need not be compiled for each type.
    fn container_frame_for(&self, visitor_name: Name, name: Name) -> Frame {
        let holder = self.current_frame();
        Frame {
            location: holder.location.enter(name, None),
            holder_path: holder.inner_path,
            inner_path: Hash::new().text(visitor_name).text(name),
            first_choice: self.choices.len(),
            caused_by: None,
        }
    }

    /// Runs `body` inside `frame`. After an error the frame stays open, to show what was rejected.
    fn within_frame<T>(
        &mut self,
        frame: Frame,
        body: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let depth = self.open(frame)?;
        let value = body(self);
        if value.is_ok() {
            self.frames.truncate(depth);
        }
        value
    }

    /// Opens a part, and returns the number of those around it.
    fn open(&mut self, frame: Frame) -> Result<usize> {
        let depth = self.frames.len();
        if depth == FRAMES_MAX {
            return Err(Failure::end_of_walk());
        }
        self.frames.push(frame);
        Ok(depth)
    }

    /// Passes `count` parts to the visitor. They have `names` if they are the fields of a struct.
    fn visit_parts<'de, V: Visitor<'de>>(
        &mut self,
        count: usize,
        names: Names,
        visitor: V,
    ) -> Result<V::Value> {
        let mut parts = Parts { generator: self, count, names, values: Vec::new() };
        let value = visitor.visit_seq(&mut parts);
        let values = parts.values;
        self.record_struct(count, names, values);
        value
    }

    /// Adds `count` parts to the transcript as a struct, unless they have no names.
    fn record_struct(&mut self, count: usize, names: Names, values: Vec<Option<u64>>) {
        if count == names.len() {
            let owner = self.current_frame().location;
            self.transcript.structs.push(StructRecord { owner, names: names.to_vec(), values });
        }
    }

    /// Chooses between an empty sequence or map and one with a single element.
    fn choose_collection(&mut self, kind: Name) -> Result<Collection<'_, 'p>> {
        let has_element = self.choose_bool(kind, Effect::Shape)?;
        Ok(Collection {
            element: has_element.then(|| self.optional_frame(0)),
            caused_by: None,
            generator: self,
        })
    }
}

/// Implements the methods of `Deserializer` that choose one of the [`NUMBERS`].
macro_rules! numbers {
    ($($method:ident $visit:ident $type:ident),* $(,)?) => {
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
        deserialize_u8 visit_u8 u8, deserialize_u16 visit_u16 u16, deserialize_u32 visit_u32 u32,
        deserialize_u64 visit_u64 u64, deserialize_u128 visit_u128 u128,
        deserialize_i8 visit_i8 i8, deserialize_i16 visit_i16 i16, deserialize_i32 visit_i32 i32,
        deserialize_i64 visit_i64 i64, deserialize_i128 visit_i128 i128,
        deserialize_f32 visit_f32 f32, deserialize_f64 visit_f64 f64,
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_bool(self.choose_bool("bool", Effect::Scalar)?)
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let option = self.choose("char", CHARS.len(), Effect::Scalar)?;
        visitor.visit_char(CHARS[option])
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let option = self.choose("a string", texts().count(), Effect::Scalar)?;
        visitor.visit_borrowed_str(texts().nth(option).ok_or_else(Failure::end_of_walk)?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let option = self.choose("bytes", fillers::COUNT, Effect::Scalar)?;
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
        if self.choose_bool("an option", Effect::Shape)? {
            self.within_frame(self.optional_frame(0), |generator| visitor.visit_some(generator))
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
        visitor.visit_seq(self.choose_collection("a sequence")?)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_map(self.choose_collection("a map")?)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value> {
        self.visit_parts(count, &[], visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: Name,
        count: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.within_frame(self.container_frame::<V>(name), |generator| {
            generator.visit_parts(count, &[], visitor)
        })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: Name,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value> {
        self.within_frame(self.container_frame::<V>(name), |generator| {
            generator.visit_parts(fields.len(), fields, visitor)
        })
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: Name,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value> {
        self.within_frame(self.container_frame::<V>(name), |generator| {
            let index = generator.choose(ENUM_KIND, variants.len(), Effect::Shape)?;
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

/// The elements of a tuple, or the fields of a struct.
struct Parts<'m, 'p> {
    generator: &'m mut Generator<'p>,
    count: usize,
    names: Names,
    /// A hash of each part so far, or `None` for a part that takes no bytes.
    values: Vec<Option<u64>>,
}

impl<'de> SeqAccess<'de> for Parts<'_, '_> {
    type Error = Failure;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let index = self.values.len();
        if index == self.count {
            return Ok(None);
        }

        let mut frame = self.generator.part_frame(index);
        if let Some(name) = self.names.get(index) {
            frame.location = frame.location.field(name);
        }

        let first_item = self.generator.transcript.items.len();
        let value = self.generator.within_frame(frame, |generator| seed.deserialize(generator));
        self.values.push(self.generator.transcript.hash_since(first_item));
        value.map(Some)
    }
}

/// A sequence or a map with at most one element.
struct Collection<'m, 'p> {
    generator: &'m mut Generator<'p>,
    /// The frame of the element or key, until it is taken.
    element: Option<Frame>,
    /// The choice that gave the map an entry ([`Frame::caused_by`]). The entry's value needs it,
    /// too.
    caused_by: Option<usize>,
}

impl<'de> SeqAccess<'de> for Collection<'_, '_> {
    type Error = Failure;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let Some(frame) = self.element.take() else { return Ok(None) };
        self.caused_by = frame.caused_by;
        self.generator.within_frame(frame, |generator| seed.deserialize(generator)).map(Some)
    }
}

impl<'de> MapAccess<'de> for Collection<'_, '_> {
    type Error = Failure;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        // The key is part 0 of the entry, and the value is part 1.
        let frame = Frame { caused_by: self.caused_by, ..self.generator.part_frame(1) };
        self.generator.within_frame(frame, |generator| seed.deserialize(generator))
    }
}

/// The chosen variant of an enum.
struct Variant<'m, 'p> {
    generator: &'m mut Generator<'p>,
    index: u32,
}

impl<'de> EnumAccess<'de> for Variant<'_, '_> {
    type Error = Failure;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self)> {
        let index: U32Deserializer<Failure> = self.index.into_deserializer();
        let variant = seed.deserialize(index);
        self.generator.chose_alias = variant.is_err();
        Ok((variant?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, '_> {
    type Error = Failure;

    fn unit_variant(self) -> Result<()> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        seed.deserialize(self.generator)
    }

    fn tuple_variant<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value> {
        self.generator.visit_parts(count, &[], visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value> {
        self.generator.visit_parts(fields.len(), fields, visitor)
    }
}
