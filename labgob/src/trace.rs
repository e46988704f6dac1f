//! Finds the structure of a type by running its `Deserialize`.
//!
//! A derived `Deserialize` requests the parts of a value from its deserializer: "a struct `Entry`
//! with fields `term` and `command`", then the parts of each field. [`Walker`] is a deserializer
//! without input. It records each request and answers it with a made-up value, so that the next
//! request follows.
//!
//! ```text
//!   Entry::deserialize ──► deserialize_struct("Entry", ["term", "command"])    fact at (root)
//!                          ├─ field 0: deserialize_u64                         fact at Entry·0
//!                          └─ field 1: deserialize_seq                         fact at Entry·1
//!                                      └─ element: deserialize_u8              fact at Entry·1·element
//! ```
//!
//! A walk shows only one variant of each enum. So the type is walked again until a walk shows
//! nothing new. The recorded facts, sorted by path, are hashed.
//!
//! A path starts at a named container (a struct or an enum), not at the root. So a container that
//! occurs twice, or inside itself, is described only once. Other places refer to it as "container
//! number 3", counted in the order of first occurrence. A container inside its own description is
//! *filled* with the shortest value that ends: no options, no elements, and an enum variant that is
//! known to end.
//!
//! Some types reject made-up values, such as a port number that may not be 1. This ends a walk
//! early. The next walk avoids the rejected path: it leaves an option empty, gives a sequence no
//! element, takes another enum variant, or fills the other fields of the struct first. Parts that
//! still cannot be reached, such as the rest of a tuple after such a type, are not part of the
//! fingerprint.
//!
//! The hash does not depend on anything that differs between processes or builds.
//!
//! A type can also be described as if some of its definitions had fewer parts ([`Older`]).

use std::any::type_name;
use std::collections::{BTreeMap, BTreeSet};

use serde::de::value::{StrDeserializer, U32Deserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, MapAccess,
    SeqAccess, VariantAccess, Visitor,
};

use crate::error::{Name, Names, Result, Stop};
use crate::older::{Definition, Older};
use crate::{Fingerprint, MAX_DEPTH};

pub(crate) const NOT_SELF_DESCRIBING: &str = "its Deserialize asks the format what comes next \
     (deserialize_any), as `untagged`, `tag` and `flatten` do; use a plain enum or struct";

/// The largest depth at which a type is described. Recursion in a hand-written `Deserialize`
/// without a name would otherwise never end.
const DEPTH_MAX: usize = 64;

/// The walks over one type end after this many requests, even if the description is incomplete.
const QUESTIONS_MAX: u64 = 200_000;

/// The stack that decoding a recursive type may use, in bytes. A simulated task has 256 KiB.
const STACK_MAX: usize = 192 << 10;
/// The estimated stack for one level is this many bytes …
const FRAME: usize = 900;
/// … and this many copies of the largest value, because a value is returned through several stack
/// frames. Measured without optimisation; optimised code needs a sixth.
const COPIES: usize = 12;
/// A recursive value may contain itself at least this many times, whatever its size.
const RECURSION_MIN: usize = 2;

/// The result of the walks.
pub(crate) struct Traced {
    pub(crate) fingerprint: Fingerprint,
    /// serde's name of the type, or the name of its kind if it has none.
    pub(crate) name: String,
    /// Set if the type needs a self-describing format.
    pub(crate) unsupported: Option<&'static str>,
    /// The largest depth of its values.
    pub(crate) depth_max: usize,
    /// The structs, enums and variants with named fields in it, each with the types of its parts.
    pub(crate) definitions: BTreeMap<Definition, Vec<String>>,
    /// Whether an older definition lacks a field that has no default.
    pub(crate) lacks_default: bool,
}

/// One walk over a type. All other code is compiled once instead of once for each type.
pub(crate) type Walk = fn(Walker<'_>) -> Result<()>;

/// Walks over `T`. The notes of an incomplete walk are kept, too.
pub(crate) fn walk<T: DeserializeOwned>(root: Walker<'_>) -> Result<()> {
    T::deserialize(root).map(drop)
}

/// Repeats `walk` until nothing new shows.
pub(crate) fn trace(walk: Walk) -> Traced {
    trace_older(walk, Older::default())
}

/// Describes the type as it was when some of its definitions had fewer parts.
pub(crate) fn trace_older(walk: Walk, older: Older) -> Traced {
    let mut notes = Notes { older, ..Notes::default() };
    loop {
        let edits_before = notes.edits;
        notes.start_walk();
        let _ = walk(Walker { notes: &mut notes, path: Path::ROOT, exploring: true, depth: 0 });
        if notes.edits == edits_before || notes.questions > QUESTIONS_MAX {
            break;
        }
    }

    let hash = notes.facts.iter().fold(Hash::new(), |hash, (path, (fact, _))| {
        hash.number(u64::from(path.container)).number(path.steps).number(*fact)
    });
    let hash = hash.finish();
    let definitions = notes.definitions.iter().map(|(definition, path)| {
        let step = if definition.is_enum { Step::Variant } else { Step::Field };
        let parts = (0..definition.parts.len()).map(|part| notes.type_at(path.step(step, part)));
        (*definition, parts.collect())
    });
    let definitions = definitions.collect();
    let depth_max = match notes.recursive {
        true => {
            let levels = STACK_MAX / (FRAME + COPIES * notes.largest);
            (notes.depth + levels.max(RECURSION_MIN)).min(MAX_DEPTH)
        }
        false => MAX_DEPTH,
    };
    Traced {
        depth_max,
        fingerprint: Fingerprint((hash ^ (hash >> 32)) as u32),
        name: notes.name.unwrap_or_else(|| "unknown".into()),
        unsupported: notes.unsupported,
        definitions,
        lacks_default: notes.lacks_default,
    }
}

/// A position in the description of a type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Path {
    /// 0 is the root, which contains only the type itself.
    container: u32,
    /// Hash of the steps from the container to here.
    steps: u64,
}

impl Path {
    const ROOT: Path = Path { container: 0, steps: 0 };

    fn inside(container: u32) -> Path {
        Path { container, steps: 0 }
    }

    fn step(self, kind: Step, number: usize) -> Path {
        let hash = Hash::new().number(self.steps).number(kind as u64).number(number as u64);
        Path { steps: hash.finish(), ..self }
    }
}

#[derive(Clone, Copy)]
enum Step {
    Some = 1,
    Element,
    Key,
    Value,
    Field,
    Variant,
    Content,
}

/// The facts about the type from all walks so far.
#[derive(Default)]
pub(crate) struct Notes {
    /// The definitions that have fewer parts than today.
    older: Older,
    /// The structs, enums and variants with named fields that were found, each with its path.
    definitions: BTreeMap<Definition, Path>,
    lacks_default: bool,
    /// The request at each path: its hash, and its name for messages. Only the hashes enter the
    /// fingerprint.
    facts: BTreeMap<Path, (u64, &'static str)>,
    /// Containers by Rust's name of their visitor, serde's name, and fields. Rust's name
    /// distinguishes types for which serde has the same name (`Pair<u8>`, `Pair<u16>`). It is not
    /// hashed.
    numbers: BTreeMap<(&'static str, &'static str, u64), u32>,
    /// By number - 1.
    containers: Vec<Container>,
    /// Variants that were described completely.
    done: BTreeSet<Path>,
    /// Paths whose content rejected a made-up value, with the value of `gain` at that time. Another
    /// attempt makes sense only after new facts were found.
    refused: BTreeMap<Path, u64>,
    /// Structs whose fields are passed by name, because one of them rejected its value.
    by_name: BTreeSet<Path>,
    /// Facts and endings found so far.
    gain: u64,
    /// The number of changes to these notes so far.
    edits: u64,
    walk: u64,
    questions: u64,
    /// Size in memory of the largest container.
    largest: usize,
    /// The largest depth of a value that does not contain itself.
    depth: usize,
    /// Whether a value of a container can contain another value of the same container.
    recursive: bool,
    name: Option<String>,
    unsupported: Option<&'static str>,
}

#[derive(Default)]
struct Container {
    /// The number of values of this container that are being made up at the moment, one inside the
    /// other.
    open: u32,
    /// The last walk that described this container.
    walk: u64,
    /// A variant of an enum whose value ends without another value of the same enum.
    ending: Option<u32>,
}

impl Notes {
    fn start_walk(&mut self) {
        self.walk += 1;
        for container in &mut self.containers {
            container.open = 0;
        }
    }

    fn container(&mut self, number: u32) -> &mut Container {
        &mut self.containers[number as usize - 1]
    }

    /// The type at this path, for messages.
    fn type_at(&self, path: Path) -> String {
        let inside = |step| self.type_at(path.step(step, 0));
        match self.facts.get(&path).map_or("?", |(_, name)| name) {
            "option" => format!("Option<{}>", inside(Step::Some)),
            "sequence" => format!("[{}]", inside(Step::Element)),
            "map" => format!("{{{}: {}}}", inside(Step::Key), inside(Step::Value)),
            "newtype variant" => inside(Step::Content),
            "unit variant" | "struct variant" => String::new(),
            name => name.to_owned(),
        }
    }

    fn refused_lately(&self, path: Path) -> bool {
        self.refused.get(&path) == Some(&self.gain)
    }

    /// Records that the content of `path` rejected its value. If the attempt has found new facts,
    /// nothing is recorded, so another attempt follows.
    fn note_refusal(&mut self, path: Path, edits_before: u64) {
        if self.edits == edits_before && self.refused.insert(path, self.gain) != Some(self.gain) {
            self.edits += 1;
        }
    }
}

/// A deserializer without input, at one path.
///
/// Its generic functions are compiled for every type, and run once for each. They are not inlined,
/// which would cost builds more than it saves runs.
pub(crate) struct Walker<'n> {
    notes: &'n mut Notes,
    path: Path,
    /// False while filling: nothing is recorded, and the shortest value is made up.
    exploring: bool,
    depth: usize,
}

/// An enum variant that is being made up.
struct Attempt {
    variant: u32,
    path: Path,
    /// The variant that was known to end before.
    ending: Option<u32>,
    /// `Notes::edits` before.
    edits_before: u64,
}

/// Made-up strings and numbers are "1": not empty, not zero, and a valid number.
const FILLER: &str = "1";

impl Walker<'_> {
    fn at(&mut self, path: Path) -> Walker<'_> {
        Walker { notes: self.notes, path, exploring: self.exploring, depth: self.depth + 1 }
    }

    fn note(&mut self, kind: Name, detail: u64) -> Result<()> {
        self.note_named(kind, detail, kind)
    }

    fn note_named(&mut self, kind: Name, detail: u64, name: Name) -> Result<()> {
        self.notes.questions += 1;
        self.notes.recursive |= self.depth > DEPTH_MAX;
        if self.exploring {
            self.notes.depth = self.notes.depth.max(self.depth);
        }
        if self.depth > DEPTH_MAX || self.notes.questions > QUESTIONS_MAX {
            return Err(Stop::end_of_walk());
        }
        if self.exploring && !self.notes.facts.contains_key(&self.path) {
            let fact = Hash::new().text(kind).number(detail).finish();
            self.notes.facts.insert(self.path, (fact, name));
            self.notes.gain += 1;
            self.notes.edits += 1;
        }
        if self.notes.name.is_none() {
            self.notes.name = Some(kind.to_owned());
        }
        Ok(())
    }

    /// Records a named container. `body` makes up a value of it, with a walker at the start of the
    /// container.
    #[inline(never)]
    fn container<'de, V: Visitor<'de>>(
        &mut self,
        kind: Name,
        name: Name,
        parts: Names,
        visitor: V,
        body: impl FnOnce(Walker<'_>, V) -> Result<V::Value>,
    ) -> Result<V::Value> {
        let size = size_of::<V::Value>();
        let definition = Definition { name, parts, variant: None, is_enum: kind == "enum" };
        let (number, exploring) = self.open(kind, definition, type_name::<V>(), size)?;
        let path = Path::inside(number);
        let inside = Walker { notes: self.notes, path, exploring, depth: self.depth + 1 };
        let value = body(inside, visitor);
        self.notes.container(number).open -= 1;
        value
    }

    /// Records a named container, whose value takes `size` bytes in memory. Returns its number, and
    /// whether the walk explores it.
    fn open(
        &mut self,
        kind: Name,
        definition: Definition,
        visitor: Name,
        size: usize,
    ) -> Result<(u32, bool)> {
        let name = definition.name;
        let parts = &definition.parts[..self.notes.older.kept(definition)];
        if self.notes.name.is_none() {
            self.notes.name = Some(name.to_owned());
        }
        let description = Hash::new().text(name).names(parts).finish();
        let next = self.notes.containers.len() as u32 + 1;
        let number = *self.notes.numbers.entry((visitor, name, description)).or_insert(next);
        if number == next {
            self.notes.containers.push(Container::default());
        }
        let fact = Hash::new().number(description).number(u64::from(number));
        self.note_named(kind, fact.finish(), name)?;

        self.notes.largest = self.notes.largest.max(size);
        let walk = self.notes.walk;
        let container = self.notes.container(number);
        let inside_itself = container.open > 0;
        let first_in_walk = container.walk != walk && container.open == 0;
        container.open += 1;
        if self.exploring {
            container.walk = walk;
        }
        self.notes.recursive |= inside_itself;
        Ok((number, self.exploring && first_in_walk))
    }

    /// Records the definition whose parts are at this path.
    fn note_definition(&mut self, definition: Definition) {
        if self.exploring && !definition.parts.is_empty() {
            self.notes.definitions.entry(definition).or_insert(self.path);
        }
    }

    /// Makes up the fields of a struct or variant, in order. If a field has rejected its value, the
    /// fields are passed by name, and this field comes last.
    #[inline(never)]
    fn fields<'de, V: Visitor<'de>>(
        mut self,
        definition: Definition,
        visitor: V,
    ) -> Result<V::Value> {
        self.note_definition(definition);
        let count = self.notes.older.kept(definition);
        let edits_before = self.notes.edits;
        let value = if let Some(order) = self.order_by_name(count) {
            let (walker, fields) = (Walker { notes: self.notes, ..self }, definition.parts);
            visitor.visit_map(ByName { walker, fields, order, next: 0 })
        } else {
            let walker = self.at(self.path);
            visitor.visit_seq(InOrder { walker, step: Step::Field, next: 0, count })
        };
        value.map_err(|stop| self.note_rejection(stop, definition, edits_before))
    }

    /// Records that a field has rejected its value. If the attempt has found no new facts, the next
    /// one passes the fields by name.
    fn note_rejection(&mut self, stop: Stop, definition: Definition, edits_before: u64) -> Stop {
        let notes = &mut *self.notes;
        if self.exploring && notes.edits == edits_before && notes.by_name.insert(self.path) {
            notes.edits += 1;
        }
        let count = notes.older.kept(definition);
        let stop = stop.of_older(definition, count);
        notes.lacks_default |= count < definition.parts.len() && stop.lacks_default();
        stop
    }

    /// The order of a struct's fields, if they are passed by name.
    fn order_by_name(&self, count: usize) -> Option<Vec<usize>> {
        let refused =
            |field: &usize| self.notes.refused.contains_key(&self.path.step(Step::Field, *field));
        self.notes.by_name.contains(&self.path).then(|| {
            let (last, first): (Vec<usize>, Vec<usize>) = (0..count).partition(refused);
            first.into_iter().chain(last).collect()
        })
    }

    /// Chooses one of the `count` variants of the current enum.
    fn choose_variant(&mut self, count: usize) -> Result<Attempt> {
        let number = self.path.container;
        let path = |variant: u32| Path::inside(number).step(Step::Variant, variant as usize);
        let ending = self.notes.container(number).ending;
        let alone = self.notes.container(number).open == 1;

        let mut choice = ending;
        if self.exploring || (ending.is_none() && alone) {
            self.exploring = true;
            let notes = &self.notes;
            let open = (0..count as u32)
                .find(|&v| !notes.done.contains(&path(v)) && !notes.refused_lately(path(v)));
            choice = open.or(ending);
        }
        let variant = choice.ok_or_else(Stop::end_of_walk)?;
        let edits_before = self.notes.edits;
        Ok(Attempt { variant, path: path(variant), ending, edits_before })
    }

    /// Records whether a value of the chosen variant could be made up.
    fn note_variant(&mut self, attempt: &Attempt, made: bool) {
        let Attempt { variant, path, ending, edits_before } = *attempt;
        let notes = &mut *self.notes;
        if !made {
            if self.exploring {
                notes.note_refusal(path, edits_before);
            }
            return;
        }
        let container = self.path.container;
        if ending.is_none() && notes.container(container).ending.is_none() {
            notes.container(container).ending = Some(variant);
            notes.gain += 1;
            notes.edits += 1;
        }
        if self.exploring && notes.edits == edits_before && notes.done.insert(path) {
            notes.edits += 1;
        }
    }

    /// Makes up the optional content at `path`.
    #[inline(never)]
    fn dispensable<T>(
        &mut self,
        path: Path,
        body: impl FnOnce(Walker<'_>) -> Result<T>,
    ) -> Result<T> {
        let edits_before = self.notes.edits;
        let value = body(self.at(path));
        if value.is_err() {
            self.notes.note_refusal(path, edits_before);
        }
        value
    }

    /// Whether to make up an optional part.
    fn wants(&self, path: Path) -> bool {
        self.exploring && !self.notes.refused_lately(path)
    }
}

macro_rules! primitives {
    ($($method:ident $kind:literal $visit:ident($($value:expr)?)),* $(,)?) => {
        $(
            fn $method<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
                self.note($kind, 0)?;
                visitor.$visit($($value)?)
            }
        )*
    };
}

impl<'de> Deserializer<'de> for Walker<'_> {
    type Error = Stop;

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
        deserialize_str "string" visit_borrowed_str(FILLER),
        deserialize_string "string" visit_borrowed_str(FILLER),
        deserialize_bytes "bytes" visit_borrowed_bytes(&[]),
        deserialize_byte_buf "bytes" visit_borrowed_bytes(&[]),
        deserialize_unit "unit" visit_unit(),
    }

    fn deserialize_option<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        self.note("option", 0)?;
        let path = self.path.step(Step::Some, 0);
        if self.wants(path) {
            self.dispensable(path, |walker| visitor.visit_some(walker))
        } else {
            visitor.visit_none()
        }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        mut self,
        name: Name,
        visitor: V,
    ) -> Result<V::Value> {
        self.container("unit struct", name, &[], visitor, |_, visitor| visitor.visit_unit())
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        mut self,
        name: Name,
        visitor: V,
    ) -> Result<V::Value> {
        self.container("newtype struct", name, &[], visitor, |mut walker, visitor| {
            let path = walker.path.step(Step::Content, 0);
            visitor.visit_newtype_struct(walker.at(path))
        })
    }

    fn deserialize_seq<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        self.note("sequence", 0)?;
        visitor.visit_seq(Elements { walker: self, done: false })
    }

    fn deserialize_tuple<V: Visitor<'de>>(mut self, count: usize, visitor: V) -> Result<V::Value> {
        self.note("tuple", count as u64)?;
        self.elements(count, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        mut self,
        name: Name,
        count: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.container("tuple struct", name, &[], visitor, |mut walker, visitor| {
            let path = walker.path;
            walker.note("tuple", count as u64)?;
            walker.at(path).elements(count, visitor)
        })
    }

    fn deserialize_map<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        self.note("map", 0)?;
        visitor.visit_map(Elements { walker: self, done: false })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        mut self,
        name: Name,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value> {
        let definition = Definition { name, parts: fields, variant: None, is_enum: false };
        self.container("struct", name, fields, visitor, |walker, visitor| {
            walker.fields(definition, visitor)
        })
    }

    fn deserialize_enum<V: Visitor<'de>>(
        mut self,
        name: Name,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value> {
        let definition = Definition { name, parts: variants, variant: None, is_enum: true };
        let kept = self.notes.older.kept(definition);
        self.container("enum", name, variants, visitor, |mut walker, visitor| {
            walker.note_definition(definition);
            let attempt = walker.choose_variant(kept)?;
            let variant = attempt.variant;
            let choice = Choice { walker: walker.at(attempt.path), definition, variant };
            let value = visitor.visit_enum(choice);
            walker.note_variant(&attempt, value.is_ok());
            value
        })
    }

    fn deserialize_any<V: Visitor<'de>>(mut self, _visitor: V) -> Result<V::Value> {
        self.note("anything", 0)?;
        self.notes.unsupported = Some(NOT_SELF_DESCRIBING);
        Err(Stop::end_of_walk())
    }

    serde::forward_to_deserialize_any! { identifier ignored_any }

    fn is_human_readable(&self) -> bool {
        false
    }
}

impl Walker<'_> {
    /// Passes the elements of a tuple.
    fn elements<'de, V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value> {
        visitor.visit_seq(InOrder { walker: self, step: Step::Element, next: 0, count })
    }
}

/// The parts of a tuple, or the fields of a struct by position.
struct InOrder<'n> {
    walker: Walker<'n>,
    step: Step,
    next: usize,
    count: usize,
}

impl<'de> SeqAccess<'de> for InOrder<'_> {
    type Error = Stop;

    #[inline(never)]
    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if self.next == self.count {
            return Ok(None);
        }
        let path = self.walker.path.step(self.step, self.next);
        self.next += 1;
        seed.deserialize(self.walker.at(path)).map(Some)
    }
}

/// A struct's fields by name.
struct ByName<'n> {
    walker: Walker<'n>,
    fields: Names,
    order: Vec<usize>,
    /// Position in `order`.
    next: usize,
}

impl<'de> MapAccess<'de> for ByName<'_> {
    type Error = Stop;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let Some(&field) = self.order.get(self.next) else { return Ok(None) };
        let name: StrDeserializer<'_, Stop> = self.fields[field].into_deserializer();
        seed.deserialize(name).map(Some)
    }

    #[inline(never)]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        let field = *self.order.get(self.next).ok_or_else(Stop::end_of_walk)?;
        self.next += 1;
        let path = self.walker.path.step(Step::Field, field);
        if self.walker.exploring {
            self.walker.dispensable(path, |walker| seed.deserialize(walker))
        } else {
            seed.deserialize(self.walker.at(path))
        }
    }
}

/// The elements of a sequence or the entries of a map: one, or none while filling.
struct Elements<'n> {
    walker: Walker<'n>,
    done: bool,
}

impl<'de> SeqAccess<'de> for Elements<'_> {
    type Error = Stop;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let path = self.walker.path.step(Step::Element, 0);
        if std::mem::replace(&mut self.done, true) || !self.walker.wants(path) {
            return Ok(None);
        }
        self.walker.dispensable(path, |walker| seed.deserialize(walker)).map(Some)
    }
}

impl<'de> MapAccess<'de> for Elements<'_> {
    type Error = Stop;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let key = self.walker.path.step(Step::Key, 0);
        let value = self.walker.path.step(Step::Value, 0);
        let wanted = self.walker.wants(key) && self.walker.wants(value);
        if std::mem::replace(&mut self.done, true) || !wanted {
            return Ok(None);
        }
        self.walker.dispensable(key, |walker| seed.deserialize(walker)).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        let path = self.walker.path.step(Step::Value, 0);
        self.walker.dispensable(path, |walker| seed.deserialize(walker))
    }
}

/// One variant of an enum, and then its content.
struct Choice<'n> {
    walker: Walker<'n>,
    /// Of the enum.
    definition: Definition,
    variant: u32,
}

impl<'de> EnumAccess<'de> for Choice<'_> {
    type Error = Stop;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self)> {
        let index: U32Deserializer<Stop> = self.variant.into_deserializer();
        Ok((seed.deserialize(index)?, self))
    }
}

impl<'de> VariantAccess<'de> for Choice<'_> {
    type Error = Stop;

    fn unit_variant(mut self) -> Result<()> {
        self.walker.note("unit variant", 0)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        let mut walker = self.walker;
        walker.note("newtype variant", 0)?;
        let path = walker.path.step(Step::Content, 0);
        seed.deserialize(walker.at(path))
    }

    fn tuple_variant<V: Visitor<'de>>(mut self, count: usize, visitor: V) -> Result<V::Value> {
        self.walker.note("tuple variant", count as u64)?;
        self.walker.elements(count, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(mut self, fields: Names, visitor: V) -> Result<V::Value> {
        let Definition { name, parts, .. } = self.definition;
        let variant = parts.get(self.variant as usize).copied();
        let definition = Definition { name, parts: fields, variant, is_enum: false };
        let kept = self.walker.notes.older.kept(definition);
        let names = Hash::new().names(&fields[..kept]);
        self.walker.note("struct variant", names.finish())?;
        self.walker.fields(definition, visitor)
    }
}

/// FNV-1a, with a last round that spreads every bit over the word. It must never change, because
/// fingerprints are part of messages and files.
struct Hash(u64);

impl Hash {
    fn new() -> Hash {
        Hash(0xcbf2_9ce4_8422_2325)
    }

    fn byte(self, byte: u8) -> Hash {
        Hash((self.0 ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3))
    }

    fn number(self, number: u64) -> Hash {
        number.to_le_bytes().into_iter().fold(self, Hash::byte)
    }

    /// Adds a text with its length, so that ("ab", "c") and ("a", "bc") differ.
    fn text(self, text: &str) -> Hash {
        text.bytes().fold(self.number(text.len() as u64), Hash::byte)
    }

    fn names(self, names: &[&str]) -> Hash {
        names.iter().copied().fold(self.number(names.len() as u64), Hash::text)
    }

    fn finish(self) -> u64 {
        let mut hash = self.0;
        hash = (hash ^ (hash >> 32)).wrapping_mul(0xd6e8_feb8_6659_fd93);
        hash = (hash ^ (hash >> 32)).wrapping_mul(0xd6e8_feb8_6659_fd93);
        hash ^ (hash >> 32)
    }
}
