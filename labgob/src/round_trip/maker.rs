//! A deserializer that makes up one value from a sequence of choices.
//!
//! Each request of the type is a choice among a few options: which variant, whether a collection
//! has an element, which number. Option 0 is the smallest value (`None`, empty, zero, the first
//! variant), because that is what `skip_serializing_if` usually tests for.

use std::any::type_name;
use std::collections::BTreeMap;

use serde::de::value::U32Deserializer;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

use super::flaw::{Fields, Flaw, Item, Log, Place, VARIANT};
use crate::error::{Name, Names, Result, Stop};
use crate::trace::{Hash, fillers};

/// The options for a number. They are cast to the requested type, which may truncate them.
const NUMBERS: [i64; 4] = [0, 1, 255, 2000];

/// The options for a string, in addition to those in [`fillers`]. The last two suit a field that is
/// stored as JSON.
const TEXTS: [&str; 3] = ["", "{}", "[]"];

/// The deepest nesting of a made-up value. It must fit the stack of a simulated task.
const FRAMES_MAX: usize = 64;

/// A position in the type, as a hash of two things: the path inside the nearest struct or enum, and
/// the field that holds this struct or enum. The rest of the path is left out, so that even a
/// recursive type has only finitely many sites.
pub(super) type Site = u64;

/// The default option for each site at which the type rejects option 0.
pub(super) type Defaults = BTreeMap<Site, usize>;

#[derive(Clone, Copy)]
pub(super) struct Choice {
    pub(super) site: Site,
    pub(super) option: usize,
    pub(super) options: usize,
    /// Whether this choice only selects a number or a string. Other choices, such as that of a
    /// variant, decide which parts of the type follow.
    pub(super) is_scalar: bool,
}

/// A part of the value that is being made up.
#[derive(Clone, Copy)]
pub(super) struct Frame {
    place: Place,
    /// `outer` identifies the field that holds the enclosing struct or enum, and `inner` the
    /// position inside that struct or enum. Together they form the [`Site`].
    outer: Hash,
    inner: Hash,
    /// The number of choices that were made before this part began.
    pub(super) start: usize,
    /// For an optional part, such as the content of a `Some`, the index of the choice that made the
    /// part exist. Changing that choice avoids the part if the type rejects it.
    pub(super) cause: Option<usize>,
}

impl Frame {
    pub(super) fn site(&self) -> Site {
        self.outer.number(self.inner.finish()).finish()
    }
}

pub(super) struct Maker<'p> {
    /// The options to take for the first choices. Later choices take their defaults.
    pub(super) prefix: &'p [usize],
    defaults: &'p Defaults,
    pub(super) choices: Vec<Choice>,
    /// The open parts, outermost first. After an error, the last one is the part that failed.
    pub(super) frames: Vec<Frame>,
    pub(super) log: Log,
    /// Whether the last choice was an alias rather than a variant. serde lists both together.
    pub(super) chose_alias: bool,
}

impl<'p> Maker<'p> {
    pub(super) fn new(prefix: &'p [usize], defaults: &'p Defaults) -> Maker<'p> {
        let (outer, inner) = (Hash::new(), Hash::new());
        let frames = vec![Frame { place: Place::default(), outer, inner, start: 0, cause: None }];
        let (choices, log) = (Vec::new(), Log::default());
        Maker { prefix, defaults, choices, frames, log, chose_alias: false }
    }

    pub(super) fn frame(&self) -> Frame {
        *self.frames.last().expect("the root is never closed")
    }

    fn choose(&mut self, kind: Name, options: usize, is_scalar: bool) -> Result<usize> {
        let (site, place) = (self.frame().site(), self.frame().place);
        // If a default option has led back to the position at which it was taken, as in a recursive
        // enum, taking it again would recurse forever.
        let mut causes = self.frames.iter().filter_map(|frame| frame.cause);
        let is_endless = causes.any(|at| at >= self.prefix.len() && self.choices[at].site == site);
        let given = self.prefix.get(self.choices.len()).or_else(|| self.defaults.get(&site));
        let option = given.copied().unwrap_or(0);
        if is_endless || option >= options {
            return Err(Stop::end_of_walk());
        }
        self.choices.push(Choice { site, option, options, is_scalar });
        self.log.items.push(Item { place, kind, value: option as u64 });
        Ok(option)
    }

    /// The frame for part `number` of the current value, such as a field or an element of a tuple.
    fn part(&self, number: usize) -> Frame {
        let frame = self.frame();
        let inner = frame.inner.number(number as u64);
        Frame { inner, start: self.choices.len(), cause: None, ..frame }
    }

    /// The frame for a part that exists because of the last choice, such as the value in a `Some`.
    fn content(&self, number: usize) -> Frame {
        Frame { cause: Some(self.choices.len() - 1), ..self.part(number) }
    }

    /// The frame for a named type. The type of its visitor distinguishes types with the same name.
    fn container<V>(&self, name: Name) -> Frame {
        self.container_with(type_name::<V>(), name)
    }

    fn container_with(&self, visitor: Name, name: Name) -> Frame {
        let inner = Hash::new().text(visitor).text(name);
        let Frame { place, inner: outer, .. } = self.frame();
        Frame { place: place.enter(name, None), outer, inner, ..self.part(0) }
    }

    fn inside<T>(&mut self, frame: Frame, body: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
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
            return Err(Stop::end_of_walk());
        }
        self.frames.push(frame);
        Ok(depth)
    }

    /// Passes `count` parts to the visitor. They have `names` if they are the fields of a struct.
    fn parts<'de, V: Visitor<'de>>(
        &mut self,
        count: usize,
        names: Names,
        to: V,
    ) -> Result<V::Value> {
        let mut parts = Parts { maker: self, count, names, values: Vec::new() };
        let value = to.visit_seq(&mut parts);
        let values = parts.values;
        self.note_fields(count, names, values);
        value
    }

    fn note_fields(&mut self, count: usize, names: Names, values: Vec<Option<u64>>) {
        if count == names.len() {
            let owner = self.frame().place;
            self.log.structs.push(Fields { owner, names: names.to_vec(), values });
        }
    }

    fn collection(&mut self, kind: Name) -> Result<Collection<'_, 'p>> {
        let has_element = self.choose(kind, 2, false)? == 1;
        Ok(Collection { element: has_element.then(|| self.content(0)), cause: None, maker: self })
    }
}

macro_rules! numbers {
    ($($method:ident $visit:ident $type:ident),* $(,)?) => {
        $(
            fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
                let option = self.choose(stringify!($type), NUMBERS.len(), true)?;
                visitor.$visit(NUMBERS[option] as $type)
            }
        )*
    };
}

impl<'de> Deserializer<'de> for &mut Maker<'_> {
    type Error = Stop;

    numbers! {
        deserialize_u8 visit_u8 u8, deserialize_u16 visit_u16 u16, deserialize_u32 visit_u32 u32,
        deserialize_u64 visit_u64 u64, deserialize_u128 visit_u128 u128,
        deserialize_i8 visit_i8 i8, deserialize_i16 visit_i16 i16, deserialize_i32 visit_i32 i32,
        deserialize_i64 visit_i64 i64, deserialize_i128 visit_i128 i128,
        deserialize_f32 visit_f32 f32, deserialize_f64 visit_f64 f64,
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_bool(self.choose("bool", 2, true)? == 1)
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_char(['\0', '1', 'a'][self.choose("char", 3, true)?])
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let mut texts = TEXTS[..1].iter().chain(&fillers::TEXTS).chain(&TEXTS[1..]);
        let option = self.choose("a string", TEXTS.len() + fillers::COUNT, true)?;
        visitor.visit_borrowed_str(texts.nth(option).ok_or_else(Stop::end_of_walk)?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_borrowed_bytes(fillers::bytes(self.choose("bytes", fillers::COUNT, true)?))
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
        match self.choose("an option", 2, false)? {
            0 => visitor.visit_none(),
            _ => self.inside(self.content(0), |maker| visitor.visit_some(maker)),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: Name, to: V) -> Result<V::Value> {
        self.inside(self.container::<V>(name), |maker| to.visit_newtype_struct(maker))
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_seq(self.collection("a sequence")?)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_map(self.collection("a map")?)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value> {
        self.parts(count, &[], visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: Name,
        count: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.inside(self.container::<V>(name), |maker| maker.parts(count, &[], visitor))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: Name,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value> {
        self.inside(self.container::<V>(name), |maker| maker.parts(fields.len(), fields, visitor))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: Name,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value> {
        self.inside(self.container::<V>(name), |maker| {
            let index = maker.choose(VARIANT, variants.len(), false)?;
            let place = maker.frame().place.enter(name, Some(variants[index]));
            let frame = Frame { place, ..maker.content(index) };
            maker.inside(frame, |maker| visitor.visit_enum(Variant { maker, index: index as u32 }))
        })
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value> {
        self.log.flaw = Some(Flaw::self_describing(self.frame().place));
        Err(Stop::end_of_walk())
    }

    serde::forward_to_deserialize_any! { identifier }

    /// This is not a flaw, because a type ignores only input that it would never write itself, such
    /// as a made-up key.
    fn deserialize_ignored_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value> {
        Err(Stop::end_of_walk())
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// The elements of a tuple, or the fields of a struct.
struct Parts<'m, 'p> {
    maker: &'m mut Maker<'p>,
    count: usize,
    names: Names,
    /// See [`Fields::values`].
    values: Vec<Option<u64>>,
}

impl<'de> SeqAccess<'de> for Parts<'_, '_> {
    type Error = Stop;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let (number, start) = (self.values.len(), self.maker.log.items.len());
        if number == self.count {
            return Ok(None);
        }
        let mut frame = self.maker.part(number);
        frame.place.field = self.names.get(number).copied().or(frame.place.field);
        let value = self.maker.inside(frame, |maker| seed.deserialize(maker));
        self.values.push(self.maker.log.hash_since(start));
        value.map(Some)
    }
}

/// A sequence or a map with at most one element.
struct Collection<'m, 'p> {
    maker: &'m mut Maker<'p>,
    /// The frame of the element or key, until it is taken.
    element: Option<Frame>,
    /// The choice that gave the map an entry ([`Frame::cause`]). The entry's value needs it, too.
    cause: Option<usize>,
}

impl<'de> SeqAccess<'de> for Collection<'_, '_> {
    type Error = Stop;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let Some(frame) = self.element.take() else { return Ok(None) };
        self.cause = frame.cause;
        self.maker.inside(frame, |maker| seed.deserialize(maker)).map(Some)
    }
}

impl<'de> MapAccess<'de> for Collection<'_, '_> {
    type Error = Stop;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        let frame = Frame { cause: self.cause, ..self.maker.part(1) };
        self.maker.inside(frame, |maker| seed.deserialize(maker))
    }
}

/// The chosen variant of an enum.
struct Variant<'m, 'p> {
    maker: &'m mut Maker<'p>,
    index: u32,
}

impl<'de> EnumAccess<'de> for Variant<'_, '_> {
    type Error = Stop;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self)> {
        let index: U32Deserializer<Stop> = self.index.into_deserializer();
        let variant = seed.deserialize(index);
        self.maker.chose_alias = variant.is_err();
        Ok((variant?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, '_> {
    type Error = Stop;

    fn unit_variant(self) -> Result<()> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        seed.deserialize(self.maker)
    }

    fn tuple_variant<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value> {
        self.maker.parts(count, &[], visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value> {
        self.maker.parts(fields.len(), fields, visitor)
    }
}
