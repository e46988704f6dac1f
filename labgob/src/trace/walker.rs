//! The deserializer that discovers the structure of a type. The type's `Deserialize` requests one
//! part after another ("a `u64`", "a sequence"), and [`Walker`] records each request and answers it
//! with a made-up value. One such call of `Deserialize` is a *walk*. The [parent module](super)
//! explains why a type needs several walks.
//!
//! This file decides what to record and what to answer, and [`deserializer`](super::deserializer)
//! connects it to serde's traits. Both decisions shape the fingerprints of stored data, so they
//! must never change.

use super::hash::Hash;
use super::state::{ContainerKey, Fact, Path, Step, TraceState};
use super::{DEPTH_MAX, REQUESTS_MAX, fillers};
use crate::bytes::Source;
use crate::error::{Failure, Name, Result};
use crate::evolution::Definition;

/// A deserializer for one position in a type, such as the second field of `Entry`. It normally
/// answers requests with made-up values. If `state.input` holds an encoded value, it answers with
/// the data of that value instead, so that the structure of a real value can be hashed.
pub(crate) struct Walker<'s, 'de> {
    pub(super) state: &'s mut TraceState<'de>,
    pub(super) path: Path,
    /// Whether this part of the type is being explored, which means that its requests are added to
    /// the type's description. It is false inside a struct or enum that this walk has already
    /// described: there we only need some value to continue with, so we make up the shortest. It is
    /// also false while an encoded value is being read.
    pub(super) is_exploring: bool,
    /// The nesting depth of this position. While an encoded value is being read, levels are counted
    /// as the decoder counts them, so that both apply the same limit. Otherwise every step from the
    /// root counts as a level.
    depth: usize,
}

/// An attempt to make up a value of one enum variant. It remembers the state from before the
/// attempt, so that `record_attempt` can tell what the attempt has discovered.
pub(super) struct Attempt {
    pub(super) variant: u32,
    pub(super) path: Path,
    /// A variant that was already known, before this attempt, to end the recursion of the enum,
    /// such as `Leaf` in a tree. `None` if no value of the enum had been built yet.
    finite_variant: Option<u32>,
    /// The value of `TraceState::edits` before this attempt. If the counter is the same afterwards,
    /// the attempt has discovered nothing.
    edits_before: u64,
}

impl<'s, 'de> Walker<'s, 'de> {
    /// Returns the walker for the type itself, with which a walk begins.
    pub(super) fn root(state: &'s mut TraceState<'de>) -> Walker<'s, 'de> {
        let is_exploring = state.input.is_none();
        Walker { state, path: Path::ROOT, is_exploring, depth: 0 }
    }

    /// Returns another walker for the same position, to give away while this one is kept.
    pub(super) fn reborrow(&mut self) -> Walker<'_, 'de> {
        Walker { state: self.state, ..*self }
    }

    /// Returns the walker for the part at `path`, and records that the part was reached.
    pub(super) fn walker_at(&mut self, path: Path) -> Walker<'_, 'de> {
        if self.is_exploring {
            self.state.visited.insert(path);
        }
        let depth = self.depth_after_step();
        Walker { state: self.state, path, is_exploring: self.is_exploring, depth }
    }

    /// Like [`walker_at`](Walker::walker_at), returns a walker for the part at `path`. Use it for
    /// parts that the decoder counts as one more level of nesting.
    pub(super) fn walker_below(&mut self, path: Path) -> Walker<'_, 'de> {
        let depth = self.depth + 1;
        Walker { depth, ..self.walker_at(path) }
    }

    /// The depth after a step that the decoder does not count as a level.
    fn depth_after_step(&self) -> usize {
        if self.state.input.is_some() { self.depth } else { self.depth + 1 }
    }

    /// Records that the value at this position has `count` parts. If no walk reaches one of them,
    /// we know that the description of the type is incomplete.
    pub(super) fn expect_parts(&mut self, step: Step, count: usize) {
        if self.is_exploring {
            self.state.expected_parts.entry((self.path, step)).or_insert(count);
        }
    }

    /// Records that the struct or tuple at this position was built successfully, so all its parts
    /// have been reached. The count given to `expect_parts` may have been too high, because serde
    /// includes the aliases of fields in it.
    pub(super) fn mark_all_parts_reached(&mut self, step: Step) {
        if self.is_exploring {
            self.state.expected_parts.insert((self.path, step), 0);
        }
    }

    /// Records a request for a primitive value, and returns the answer: the next item of the
    /// encoded value if we are reading one, and the made-up value `filler` otherwise.
    pub(super) fn answer_primitive<P>(
        &mut self,
        kind: Name,
        filler: P,
        take: fn(&mut Source<'de>) -> Result<P>,
    ) -> Result<P> {
        self.record_request(kind, 0)?;
        match &mut self.state.input {
            Some(input) => take(&mut input.source),
            None => Ok(filler),
        }
    }

    /// Like [`answer_primitive`](Walker::answer_primitive), for a string or a byte string.
    pub(super) fn answer_slice(
        &mut self,
        kind: Name,
        filler: fn(usize) -> &'static [u8],
    ) -> Result<&'de [u8]> {
        self.record_request(kind, 0)?;
        let Some(input) = &mut self.state.input else {
            return Ok(filler(self.state.offer_filler(self.path)));
        };
        let length = input.source.take_unsigned()?;
        input.source.take_bytes(length)
    }

    /// Like [`answer_slice`](Walker::answer_slice), for a string, which must be valid UTF-8.
    pub(super) fn answer_text(&mut self) -> Result<&'de str> {
        let bytes = self.answer_slice("string", fillers::text)?;
        std::str::from_utf8(bytes)
            .map_err(|error| Failure::corrupt(format!("a string is not UTF-8: {error}")))
    }

    /// Records a request for a sequence or a map, and returns its length. A made-up collection has
    /// length 1, because one element is enough to reveal the type of all elements.
    pub(super) fn answer_length(&mut self, kind: Name) -> Result<u64> {
        self.record_request(kind, 0)?;
        match &mut self.state.input {
            Some(input) => input.take_length(),
            None => Ok(1),
        }
    }

    /// Returns how many of a struct's fields to keep, counting their aliases too. Fields are only
    /// ever appended, so an older version of the struct has just the first few of its current
    /// fields. The number comes from the encoded value if we are reading one, and otherwise from
    /// the version of the type that is being described.
    pub(super) fn name_count(&mut self, definition: Definition) -> usize {
        match &mut self.state.input {
            Some(input) => input.record_struct(definition, &self.state.version),
            None => self.state.version.name_count(definition),
        }
    }

    /// Records a request for a value of this `kind`, such as "u64" or "tuple". `detail` is whatever
    /// else distinguishes the type, such as the length of a tuple, or 0 if there is nothing.
    pub(super) fn record_request(&mut self, kind: Name, detail: u64) -> Result<()> {
        self.record_named_request(kind, detail, kind)
    }

    /// Records a request for a type that descriptions call `name`. Ends the walk if it has become
    /// too deep or too long.
    fn record_named_request(&mut self, kind: Name, detail: u64, name: Name) -> Result<()> {
        let state = &mut *self.state;
        if let Some(input) = &mut state.input {
            return input.record_request(kind, detail, self.depth);
        }

        // The type asks for more, so it has accepted the previous answer.
        state.pending_filler = None;

        state.requests += 1;
        if self.depth > DEPTH_MAX {
            state.is_recursive = true;
            state.is_too_deep |= self.is_exploring;
            return Err(Failure::end_of_walk());
        }
        if state.requests > REQUESTS_MAX {
            return Err(Failure::end_of_walk());
        }

        if self.is_exploring && !state.facts.contains_key(&self.path) {
            let hash = Hash::new().text(kind).number(detail).finish();
            state.facts.insert(self.path, Fact { hash, name });
            state.count_discovery();
        }
        if state.name.is_none() {
            state.name = Some(kind.to_owned());
        }
        Ok(())
    }

    /// Records a request for a *container*, a struct or an enum whose value takes `size` bytes in
    /// memory. Returns the walker for its parts. That walker's path starts afresh at the container,
    /// so the parts get the same paths wherever the type occurs.
    pub(super) fn enter_container(
        &mut self,
        kind: Name,
        definition: Definition,
        visitor_name: Name,
        size: usize,
    ) -> Result<Walker<'_, 'de>> {
        let depth = self.depth_after_step();
        if self.state.input.is_some() {
            // An encoded value is hashed in the order of its requests, so paths do not matter.
            self.record_request(kind, Hash::new().text(definition.name).finish())?;
            return Ok(Walker { state: self.state, path: Path::ROOT, is_exploring: false, depth });
        }

        let number = self.record_container(kind, definition, visitor_name)?;
        self.state.largest_size = self.state.largest_size.max(size);

        // The parts are explored only at the first occurrence in a walk, so that recursion ends.
        let current_walk = self.state.current_walk;
        let container = self.state.container(number);
        let is_inside_itself = container.open_values > 0;
        let is_first_in_walk = container.last_explored_in != current_walk && !is_inside_itself;
        container.open_values += 1;
        if self.is_exploring {
            container.last_explored_in = current_walk;
        }
        self.state.is_recursive |= is_inside_itself;

        let is_exploring = self.is_exploring && is_first_in_walk;
        Ok(Walker { state: self.state, path: Path::inside(number), is_exploring, depth })
    }

    /// Records that a value of the container `number` has ended, with or without an error.
    pub(super) fn leave_container(&mut self, number: u32) {
        if self.state.input.is_none() {
            self.state.container(number).open_values -= 1;
        }
    }

    /// Records which container is at this position. Returns the number that identifies it in paths.
    fn record_container(
        &mut self,
        kind: Name,
        definition: Definition,
        visitor_name: Name,
    ) -> Result<u32> {
        let serde_name = definition.name;
        if self.state.name.is_none() {
            self.state.name = Some(serde_name.to_owned());
            self.state.is_named = true;
        }

        let part_names = &definition.parts[..self.state.version.name_count(definition)];
        let names_hash = Hash::new().text(serde_name).names(part_names).finish();
        let number =
            self.state.register_container(ContainerKey { visitor_name, serde_name, names_hash });

        let detail = Hash::new().number(names_hash).number(u64::from(number)).finish();
        self.record_named_request(kind, detail, serde_name)?;
        Ok(number)
    }

    /// Remembers that the fields or variants of `definition` are described under the current path,
    /// so that their types can be looked up after the last walk.
    fn record_definition(&mut self, definition: Definition) {
        if self.is_exploring && !definition.parts.is_empty() {
            self.state.definitions.entry(definition).or_insert(self.path);
        }
    }

    /// Records that the fields of `definition` follow, and returns their number.
    pub(super) fn expect_fields(&mut self, definition: Definition) -> usize {
        self.record_definition(definition);
        let count = self.name_count(definition);
        let count = self.state.version.without_aliases(definition, count);
        self.expect_parts(Step::Field, count);
        count
    }

    /// Handles the error of a struct that could not be built because a field rejected its value. If
    /// this attempt revealed nothing new about the type, repeating it would fail in the same way,
    /// so the next walk passes the fields by name, in a different order.
    pub(super) fn record_struct_rejection(
        &mut self,
        failure: Failure,
        definition: Definition,
        count: usize,
        edits_before: u64,
    ) -> Failure {
        let state = &mut *self.state;
        let is_stuck = self.is_exploring && state.edits == edits_before;
        if is_stuck && state.structs_by_name.insert(self.path) {
            state.edits += 1;
        }

        let failure = failure.in_older_struct(definition, count);
        state.lacks_default |= count < definition.parts.len() && failure.lacks_default();
        failure
    }

    /// Returns the order in which to pass a struct's fields by name, with those that have rejected
    /// a value last. Returns `None` if the fields are passed by position.
    pub(super) fn order_by_name(&self, count: usize) -> Option<Vec<usize>> {
        if !self.state.structs_by_name.contains(&self.path) {
            return None;
        }
        let (rejected, others): (Vec<usize>, Vec<usize>) = (0..count).partition(|&field| {
            self.state.rejected.contains_key(&self.path.step(Step::Field, field))
        });
        Some([others, rejected].concat())
    }

    /// Chooses a variant of the current enum. An encoded value dictates the choice. While
    /// exploring, we take the first variant that is neither fully described nor known to fail. In
    /// all other cases we take a variant that is known to end the enum's recursion.
    pub(super) fn choose_variant(&mut self, definition: Definition) -> Result<Attempt> {
        if let Some(input) = &mut self.state.input {
            let variant = input.take_variant(definition)?;
            return Ok(Attempt { variant, path: self.path, finite_variant: None, edits_before: 0 });
        }

        // If no finite variant is known yet, the outermost value of the enum must look for one,
        // even in a part of the type that is not being explored.
        let container = self.state.container(self.path.container);
        let finite_variant = container.finite_variant;
        if finite_variant.is_none() && container.open_values == 1 {
            self.is_exploring = true;
        }

        let mut choice = finite_variant;
        if self.is_exploring {
            let count = self.state.version.part_count(definition);
            self.record_definition(definition);
            self.expect_parts(Step::Variant, count);
            choice = self.first_unexplored_variant(count).or(finite_variant);
        }

        let variant = choice.ok_or_else(Failure::end_of_walk)?;
        let path = self.variant_path(variant);
        Ok(Attempt { variant, path, finite_variant, edits_before: self.state.edits })
    }

    /// The first of the enum's `count` variants that is neither fully described nor known to fail.
    fn first_unexplored_variant(&self, count: usize) -> Option<u32> {
        (0..count as u32).find(|&variant| {
            let path = self.variant_path(variant);
            !self.state.finished_variants.contains(&path) && !self.state.is_still_rejected(path)
        })
    }

    fn variant_path(&self, variant: u32) -> Path {
        Path::inside(self.path.container).step(Step::Variant, variant as usize)
    }

    /// Records whether a value of the chosen variant could be made up. The first variant that
    /// succeeds is remembered as the way to end the enum's recursion. A variant that succeeds
    /// without revealing anything new is fully described, so later walks move on to the next.
    pub(super) fn record_attempt(&mut self, attempt: &Attempt, has_succeeded: bool) {
        let Attempt { variant, path, finite_variant, edits_before } = *attempt;
        let state = &mut *self.state;
        if state.input.is_some() {
            return;
        }
        if !has_succeeded {
            if self.is_exploring {
                state.record_rejection(path, edits_before);
            }
            return;
        }

        let container = state.container(self.path.container);
        if finite_variant.is_none() && container.finite_variant.is_none() {
            container.finite_variant = Some(variant);
            state.count_discovery();
        }

        let is_fully_described = self.is_exploring && state.edits == edits_before;
        if is_fully_described && state.finished_variants.insert(path) {
            state.edits += 1;
        }
    }

    /// Whether to provide the optional part at `path`. A made-up value includes the part only while
    /// exploring, and only if the type is not known to reject it.
    pub(super) fn should_provide(&self, path: Path) -> bool {
        self.state.input.is_some() || (self.is_exploring && !self.state.is_still_rejected(path))
    }

    /// Records a request for an `Option`, and returns whether to answer with `Some`.
    pub(super) fn answer_option(&mut self, content: Path) -> Result<bool> {
        let is_some = self.answer_primitive("option", true, Source::take)?;
        self.expect_parts(Step::Some, 1);
        Ok(is_some && self.should_provide(content))
    }
}
