//! The deserializer that discovers the structure of a type. The type's `Deserialize` requests one
//! part after another ("a `u64`", "a sequence"), and [`Walker`] records each request and answers it
//! with a made-up value. One such call of `Deserialize` is a *walk*. The [parent module](super)
//! explains why a type needs several walks.

use std::any::type_name;

use serde::de::value::{StrDeserializer, U32Deserializer};
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

use super::hash::Hash;
use super::notes::{Container, Notes, Path, Step};
use super::{ANY_KIND, DEPTH_MAX, NOT_SELF_DESCRIBING, REQUESTS_MAX, fillers};
use crate::bytes::Source;
use crate::error::{Name, Names, Result, Stop};
use crate::evolution::Definition;

/// A deserializer for one position in a type, such as the second field of `Entry`. It normally
/// answers requests with made-up values. If `notes.input` holds an encoded value, it answers with
/// the data of that value instead, so that the structure of a real value can be hashed.
///
/// Its generic functions are compiled for every type but run only once for each, so they are not
/// inlined: that would cost more build time than it saves at run time.
pub(crate) struct Walker<'n, 'de> {
    notes: &'n mut Notes<'de>,
    path: Path,
    /// Whether this part of the type is being explored, which means that its requests are added to
    /// the type's description. It is false inside a struct or enum that this walk has already
    /// described: there we only need some value to continue with, so we make up the shortest. It is
    /// also false while an encoded value is being read.
    exploring: bool,
    /// The nesting depth of this position. While an encoded value is being read, levels are counted
    /// as the decoder counts them, so that both apply the same limit. Otherwise every step from the
    /// root counts as a level.
    depth: usize,
}

/// An attempt to make up a value of one enum variant. It remembers the state from before the
/// attempt, so that `note_variant` can tell what the attempt has discovered.
struct Attempt {
    variant: u32,
    path: Path,
    /// A variant that was already known, before this attempt, to end the recursion of the enum,
    /// such as `Leaf` in a tree. `None` if no value of the enum had been built yet.
    finite_variant: Option<u32>,
    /// The value of `Notes::edits` before this attempt. If the counter is the same afterwards, the
    /// attempt has discovered nothing.
    edits_before: u64,
}

impl<'n, 'de> Walker<'n, 'de> {
    pub(super) fn root(notes: &'n mut Notes<'de>) -> Walker<'n, 'de> {
        let exploring = notes.input.is_none();
        Walker { notes, path: Path::ROOT, exploring, depth: 0 }
    }

    fn at(&mut self, path: Path) -> Walker<'_, 'de> {
        if self.exploring {
            self.notes.visited.insert(path);
        }
        let depth = self.depth_after_step();
        Walker { notes: self.notes, path, exploring: self.exploring, depth }
    }

    /// Like [`at`](Walker::at), returns a walker for the part at `path`. Use it for parts that the
    /// decoder counts as one more level of nesting.
    fn below(&mut self, path: Path) -> Walker<'_, 'de> {
        let depth = self.depth + 1;
        Walker { depth, ..self.at(path) }
    }

    fn depth_after_step(&self) -> usize {
        self.depth + usize::from(self.notes.input.is_none())
    }

    /// Records that the value at this position has `count` parts. If no walk reaches one of them,
    /// we know that the description of the type is incomplete.
    fn expect(&mut self, step: Step, count: usize) {
        if self.exploring {
            self.notes.expected.entry((self.path, step)).or_insert(count);
        }
    }

    /// Records that the struct or tuple at this position was built successfully, so all its parts
    /// have been reached. The count given to `expect` may have been too high, because serde
    /// includes the aliases of fields in it.
    fn expect_no_more(&mut self, step: Step) {
        if self.exploring {
            self.notes.expected.insert((self.path, step), 0);
        }
    }

    /// Records a request for a primitive value, and returns the answer: the next item of the
    /// encoded value if we are reading one, and the made-up value `filler` otherwise.
    fn primitive<P>(
        &mut self,
        kind: Name,
        filler: P,
        take: fn(&mut Source<'de>) -> Result<P>,
    ) -> Result<P> {
        self.note(kind, 0)?;
        self.notes.input.as_mut().map_or(Ok(filler), |input| take(&mut input.source))
    }

    /// Like [`primitive`](Walker::primitive), for a string or a byte string.
    fn slice(&mut self, kind: Name, filler: fn(usize) -> &'static [u8]) -> Result<&'de [u8]> {
        self.note(kind, 0)?;
        let Some(input) = &mut self.notes.input else {
            return Ok(filler(self.notes.offer(self.path)));
        };
        let length = input.source.take_unsigned()?;
        input.source.take_bytes(length)
    }

    fn text(&mut self) -> Result<&'de str> {
        let bytes = self.slice("string", fillers::text)?;
        std::str::from_utf8(bytes)
            .map_err(|error| Stop::corrupt(format!("a string is not UTF-8: {error}")))
    }

    /// Records a request for a sequence or a map, and returns its length. A made-up collection has
    /// length 1, because one element is enough to reveal the type of all elements.
    fn length(&mut self, kind: Name) -> Result<u64> {
        self.note(kind, 0)?;
        self.notes.input.as_mut().map_or(Ok(1), |input| input.take_length())
    }

    /// Returns how many of a struct's fields to keep, counting their aliases too. Fields are only
    /// ever appended, so an older version of the struct has just the first few of its current
    /// fields. The number comes from the encoded value if we are reading one, and otherwise from
    /// the version of the type that is being described.
    fn kept(&mut self, definition: Definition) -> usize {
        match &mut self.notes.input {
            Some(input) => input.fields_of(definition, &self.notes.older),
            None => self.notes.older.kept(definition),
        }
    }

    /// Deserializes the field, element or other nested value at `path`.
    #[inline(never)]
    fn part<S: DeserializeSeed<'de>>(&mut self, path: Path, seed: S) -> Result<S::Value> {
        let value = seed.deserialize(self.below(path));
        if value.is_ok() {
            self.notes.offered = None;
        }
        value.map_err(Stop::in_enclosing_value)
    }

    fn note(&mut self, kind: Name, detail: u64) -> Result<()> {
        self.note_named(kind, detail, kind)
    }

    fn note_named(&mut self, kind: Name, detail: u64, name: Name) -> Result<()> {
        if let Some(input) = &mut self.notes.input {
            return input.note(kind, detail, self.depth);
        }
        self.notes.offered = None;
        self.notes.requests += 1;
        self.notes.recursive |= self.depth > DEPTH_MAX;
        if self.exploring {
            self.notes.is_too_deep |= self.depth > DEPTH_MAX;
        }
        if self.depth > DEPTH_MAX || self.notes.requests > REQUESTS_MAX {
            return Err(Stop::end_of_walk());
        }
        if self.exploring && !self.notes.facts.contains_key(&self.path) {
            let fact = Hash::new().text(kind).number(detail).finish();
            self.notes.facts.insert(self.path, (fact, name));
            self.notes.discoveries += 1;
            self.notes.edits += 1;
        }
        if self.notes.name.is_none() {
            self.notes.name = Some(kind.to_owned());
        }
        Ok(())
    }

    /// Handles a request for a struct or an enum. It records the request, and then calls `body` to
    /// build the value. The walker that `body` receives has a path that starts afresh at this
    /// struct or enum, so the parts get the same paths wherever the type occurs.
    #[inline(never)]
    fn container<V: Visitor<'de>>(
        &mut self,
        kind: Name,
        name: Name,
        parts: Names,
        visitor: V,
        body: impl FnOnce(Walker<'_, 'de>, V) -> Result<V::Value>,
    ) -> Result<V::Value> {
        let inside = self.enter(kind, name, parts, type_name::<V>(), size_of::<V::Value>())?;
        let number = inside.path.container;
        let value = body(inside, visitor);
        self.close(number);
        value
    }

    /// [Opens](Walker::open) a struct or an enum, and returns the walker for its parts.
    fn enter(
        &mut self,
        kind: Name,
        name: Name,
        parts: Names,
        visitor: Name,
        size: usize,
    ) -> Result<Walker<'_, 'de>> {
        let definition = Definition { name, parts, variant: None, is_enum: kind == "enum" };
        let (number, exploring) = self.open(kind, definition, visitor, size)?;
        let (path, depth) = (Path::inside(number), self.depth_after_step());
        Ok(Walker { notes: self.notes, path, exploring, depth })
    }

    fn close(&mut self, number: u32) {
        if self.notes.input.is_none() {
            self.notes.container(number).open -= 1;
        }
    }

    /// Records that the walk enters a struct or an enum, whose value takes `size` bytes in memory.
    /// Returns the number that identifies this type in paths, and whether to record its parts. They
    /// are recorded only at its first occurrence in a walk, so that recursion comes to an end.
    fn open(
        &mut self,
        kind: Name,
        definition: Definition,
        visitor: Name,
        size: usize,
    ) -> Result<(u32, bool)> {
        let name = definition.name;
        if self.notes.input.is_some() {
            self.note(kind, Hash::new().text(name).finish())?;
            return Ok((0, false));
        }
        let parts = &definition.parts[..self.notes.older.kept(definition)];
        if self.notes.name.is_none() {
            self.notes.name = Some(name.to_owned());
            self.notes.is_named = true;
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

    /// Remembers that the fields or variants of `definition` are described under the current path,
    /// so that their types can be looked up after the last walk.
    fn note_definition(&mut self, definition: Definition) {
        if self.exploring && !definition.parts.is_empty() {
            self.notes.definitions.entry(definition).or_insert(self.path);
        }
    }

    /// Makes up the fields of a struct or variant, normally in order. A field that rejects its
    /// made-up value hides all the fields after it, so later walks pass the fields by name instead,
    /// which lets them put that field last.
    #[inline(never)]
    fn fields<V: Visitor<'de>>(mut self, definition: Definition, visitor: V) -> Result<V::Value> {
        let count = self.expect_fields(definition);
        let edits_before = self.notes.edits;
        let value = if let Some(order) = self.order_by_name(count) {
            let (walker, fields) = (Walker { notes: self.notes, ..self }, definition.parts);
            visitor.visit_map(ByName { walker, fields, order, next: 0 })
        } else {
            let walker = self.at(self.path);
            visitor.visit_seq(InOrder { walker, step: Step::Field, next: 0, count })
        };
        if value.is_ok() {
            self.expect_no_more(Step::Field);
        }
        value.map_err(|stop| self.note_rejection(stop, definition, count, edits_before))
    }

    /// Records that the fields of `definition` follow, and returns their number.
    fn expect_fields(&mut self, definition: Definition) -> usize {
        self.note_definition(definition);
        let count = self.kept(definition);
        let count = self.notes.older.without_aliases(definition, count);
        self.expect(Step::Field, count);
        count
    }

    /// Handles the error of a struct that could not be built because a field rejected its value. If
    /// this attempt revealed nothing new about the type, repeating it would fail in the same way,
    /// so the next walk passes the fields by name, in a different order.
    fn note_rejection(
        &mut self,
        stop: Stop,
        definition: Definition,
        count: usize,
        edits_before: u64,
    ) -> Stop {
        let notes = &mut *self.notes;
        if self.exploring && notes.edits == edits_before && notes.by_name.insert(self.path) {
            notes.edits += 1;
        }
        let stop = stop.in_older_struct(definition, count);
        notes.lacks_default |= count < definition.parts.len() && stop.lacks_default();
        stop
    }

    /// Returns the order in which to pass a struct's fields by name, with those that have rejected
    /// a value last. Returns `None` if the fields are passed by position.
    fn order_by_name(&self, count: usize) -> Option<Vec<usize>> {
        let rejected =
            |field: &usize| self.notes.rejected.contains_key(&self.path.step(Step::Field, *field));
        self.notes.by_name.contains(&self.path).then(|| {
            let (last, first): (Vec<usize>, Vec<usize>) = (0..count).partition(rejected);
            first.into_iter().chain(last).collect()
        })
    }

    /// Chooses a variant of the current enum. An encoded value dictates the choice. While
    /// exploring, we take the first variant that is neither fully described nor known to fail. In
    /// all other cases we take a variant that is known to end the enum's recursion.
    fn choose_variant(&mut self, definition: Definition) -> Result<Attempt> {
        if let Some(input) = &mut self.notes.input {
            let variant = input.take_variant(definition)?;
            return Ok(Attempt { variant, path: self.path, finite_variant: None, edits_before: 0 });
        }
        let older = &self.notes.older;
        let count = older.without_aliases(definition, older.kept(definition));
        let number = self.path.container;
        let path = |variant: u32| Path::inside(number).step(Step::Variant, variant as usize);
        let finite_variant = self.notes.container(number).finite_variant;
        let alone = self.notes.container(number).open == 1;

        let mut choice = finite_variant;
        if self.exploring || (finite_variant.is_none() && alone) {
            self.exploring = true;
            self.note_definition(definition);
            self.expect(Step::Variant, count);
            let notes = &self.notes;
            let open = (0..count as u32)
                .find(|&v| !notes.done.contains(&path(v)) && !notes.is_still_rejected(path(v)));
            choice = open.or(finite_variant);
        }
        let variant = choice.ok_or_else(Stop::end_of_walk)?;
        let edits_before = self.notes.edits;
        Ok(Attempt { variant, path: path(variant), finite_variant, edits_before })
    }

    /// Records whether a value of the chosen variant could be made up. The first variant that
    /// succeeds is remembered as the way to end the enum's recursion. A variant that succeeds
    /// without revealing anything new is fully described, so later walks move on to the next.
    fn note_variant(&mut self, attempt: &Attempt, made: bool) {
        let Attempt { variant, path, finite_variant, edits_before } = *attempt;
        let notes = &mut *self.notes;
        if notes.input.is_some() {
            return;
        }
        if !made {
            if self.exploring {
                notes.note_rejected_path(path, edits_before);
            }
            return;
        }
        let container = self.path.container;
        if finite_variant.is_none() && notes.container(container).finite_variant.is_none() {
            notes.container(container).finite_variant = Some(variant);
            notes.discoveries += 1;
            notes.edits += 1;
        }
        if self.exploring && notes.edits == edits_before && notes.done.insert(path) {
            notes.edits += 1;
        }
    }

    /// Calls `body` to make up a part that a value can do without, such as the content of an
    /// `Option`. If the type rejects the part, a later walk leaves it out to reach what follows.
    #[inline(never)]
    fn optional_part<T>(
        &mut self,
        path: Path,
        body: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let edits_before = self.notes.edits;
        let value = body(self);
        if value.is_err() {
            self.notes.note_rejected_path(path, edits_before);
        }
        value
    }

    /// Whether to provide the optional part at `path`. A made-up value includes the part only while
    /// exploring, and only if the type is not known to reject it.
    fn wants(&self, path: Path) -> bool {
        self.notes.input.is_some() || (self.exploring && !self.notes.is_still_rejected(path))
    }

    /// Records a request for an `Option`, and returns whether to answer with `Some`.
    fn is_some(&mut self, content: Path) -> Result<bool> {
        let is_some = self.primitive("option", true, Source::take)?;
        self.expect(Step::Some, 1);
        Ok(is_some && self.wants(content))
    }

    /// Passes the `count` elements of a tuple to `visitor`.
    fn elements<V: Visitor<'de>>(mut self, count: usize, visitor: V) -> Result<V::Value> {
        self.expect(Step::Element, count);
        let walker = Walker { notes: self.notes, ..self };
        let value = visitor.visit_seq(InOrder { walker, step: Step::Element, next: 0, count });
        if value.is_ok() {
            self.expect_no_more(Step::Element);
        }
        value
    }
}

/// Made-up numbers are 1, because many types reject 0.
macro_rules! primitives {
    ($($method:ident $kind:literal $visit:ident($value:expr)),* $(,)?) => {
        $(
            fn $method<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
                visitor.$visit(self.primitive($kind, $value, Source::take)?)
            }
        )*
    };
}

impl<'de> Deserializer<'de> for Walker<'_, 'de> {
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
    }

    fn deserialize_str<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        visitor.visit_borrowed_str(self.text()?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        visitor.visit_borrowed_bytes(self.slice("bytes", fillers::bytes)?)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_unit<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        self.note("unit", 0)?;
        visitor.visit_unit()
    }

    fn deserialize_option<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        let path = self.path.step(Step::Some, 0);
        if self.is_some(path)? {
            self.optional_part(path, |walker| visitor.visit_some(walker.below(path)))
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
        let left = self.length("sequence")?;
        visitor.visit_seq(Elements { walker: self, left })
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
        let left = self.length("map")?;
        visitor.visit_map(Elements { walker: self, left })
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
        self.container("enum", name, variants, visitor, |mut walker, visitor| {
            let attempt = walker.choose_variant(definition)?;
            let variant = attempt.variant;
            let choice = Choice { walker: walker.at(attempt.path), definition, variant };
            let value = visitor.visit_enum(choice);
            walker.note_variant(&attempt, value.is_ok());
            value
        })
    }

    fn deserialize_any<V: Visitor<'de>>(mut self, _visitor: V) -> Result<V::Value> {
        self.note(ANY_KIND, 0)?;
        self.notes.unsupported = Some(NOT_SELF_DESCRIBING);
        Err(Stop::end_of_walk())
    }

    serde::forward_to_deserialize_any! { identifier ignored_any }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Gives a visitor the elements of a tuple, or the fields of a struct, in their declared order.
struct InOrder<'n, 'de> {
    walker: Walker<'n, 'de>,
    step: Step,
    next: usize,
    count: usize,
}

impl<'de> SeqAccess<'de> for InOrder<'_, 'de> {
    type Error = Stop;

    #[inline(never)]
    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if self.next == self.count {
            return Ok(None);
        }
        let path = self.walker.path.step(self.step, self.next);
        self.next += 1;
        self.walker.part(path, seed).map(Some)
    }
}

/// Gives a visitor the fields of a struct as a map from names to values, which allows any order.
struct ByName<'n, 'de> {
    walker: Walker<'n, 'de>,
    fields: Names,
    order: Vec<usize>,
    /// The position in `order` of the next field to pass.
    next: usize,
}

impl<'de> MapAccess<'de> for ByName<'_, 'de> {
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
            self.walker.optional_part(path, |walker| walker.part(path, seed))
        } else {
            self.walker.part(path, seed)
        }
    }
}

/// Gives a visitor the elements of a sequence or the entries of a map. A made-up collection has one
/// element if we are exploring the element's type, and is empty otherwise.
struct Elements<'n, 'de> {
    walker: Walker<'n, 'de>,
    left: u64,
}

impl Elements<'_, '_> {
    /// Whether another element follows. `steps` lists its parts: one for a sequence, two for a map.
    fn has_next(&mut self, steps: &[Step]) -> bool {
        steps.iter().for_each(|step| self.walker.expect(*step, 1));
        let left = self.left;
        self.left = left.saturating_sub(1);
        left > 0 && steps.iter().all(|step| self.walker.wants(self.walker.path.step(*step, 0)))
    }

    /// Whether to make up a map's value without its key. If the type rejects the made-up key, this
    /// is a way to still see the type of the values. Only the second round of walks does so,
    /// because the first must reproduce the fingerprints of early releases.
    fn skips_key(&self) -> bool {
        let notes = &self.walker.notes;
        notes.is_thorough && notes.is_still_rejected(self.walker.path.step(Step::Key, 0))
    }
}

impl<'de> SeqAccess<'de> for Elements<'_, 'de> {
    type Error = Stop;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let path = self.walker.path.step(Step::Element, 0);
        if !self.has_next(&[Step::Element]) {
            return Ok(None);
        }
        self.walker.optional_part(path, |walker| walker.part(path, seed)).map(Some)
    }
}

impl<'de> MapAccess<'de> for Elements<'_, 'de> {
    type Error = Stop;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let key = self.walker.path.step(Step::Key, 0);
        if !self.has_next(&[Step::Key, Step::Value]) {
            return Ok(None);
        }
        self.walker.optional_part(key, |walker| walker.part(key, seed)).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        let path = self.walker.path.step(Step::Value, 0);
        self.walker.optional_part(path, |walker| walker.part(path, seed))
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
        if self.has_next(&[Step::Value]) {
            self.next_value_seed(value)?;
        }
        Ok(None)
    }
}

/// Tells an enum's visitor which variant was chosen, and then provides the variant's content.
struct Choice<'n, 'de> {
    walker: Walker<'n, 'de>,
    /// The name of the enum and the names of its variants.
    definition: Definition,
    variant: u32,
}

impl<'de> EnumAccess<'de> for Choice<'_, 'de> {
    type Error = Stop;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self)> {
        let index: U32Deserializer<Stop> = self.variant.into_deserializer();
        Ok((seed.deserialize(index)?, self))
    }
}

impl<'de> VariantAccess<'de> for Choice<'_, 'de> {
    type Error = Stop;

    fn unit_variant(mut self) -> Result<()> {
        self.walker.note("unit variant", 0)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        let mut walker = self.walker;
        walker.note("newtype variant", 0)?;
        let path = walker.path.step(Step::Content, 0);
        walker.part(path, seed)
    }

    fn tuple_variant<V: Visitor<'de>>(mut self, count: usize, visitor: V) -> Result<V::Value> {
        self.walker.note("tuple variant", count as u64)?;
        self.walker.elements(count, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(mut self, fields: Names, visitor: V) -> Result<V::Value> {
        let Definition { name, parts, .. } = self.definition;
        let variant = parts.get(self.variant as usize).copied();
        let definition = Definition { name, parts: fields, variant, is_enum: false };
        let kept = self.walker.kept(definition);
        let names = Hash::new().names(&fields[..kept]);
        self.walker.note("struct variant", names.finish())?;
        self.walker.fields(definition, visitor)
    }
}
