//! Provides the fields of a struct or a tuple while a [`Walker`] discovers a type.
//!
//! A *walk* runs the type's `Deserialize` on made-up values, and is *exploring* wherever it records
//! the requests. It normally passes fields in order. But if `port` rejects its value in
//! `struct Server { port: Port, name: String }`, the walk ends before it has seen `name`. Later
//! walks therefore pass the fields by name, which lets them put `port` last. A tuple has no names,
//! so there is no such remedy for it.
//!
//! The generic functions run only once for each type, so inlining them would waste build time.

use std::collections::VecDeque;
use std::ops::Range;

use serde::de::value::StrDeserializer;
use serde::de::{DeserializeSeed, IntoDeserializer, MapAccess, SeqAccess, Visitor};

use super::path::Step;
use super::state::{Avoidable, OpenPart};
use super::walker::Walker;
use crate::error::{Failure, Result};
use crate::schema::evolution::Definition;
use crate::schema::names::Names;

impl<'de> Walker<'_, 'de> {
    /// Passes the fields of a struct or variant to `visitor`.
    #[inline(never)]
    pub(super) fn walk_fields<V: Visitor<'de>>(
        mut self,
        definition: Definition,
        visitor: V,
    ) -> Result<V::Value> {
        let count = self.expect_fields(definition);
        let opened = self.open_if_exploring(Avoidable::Struct(self.path));

        let value = if self.state.passes_fields_by_name(self.path) {
            let indexes = self.fields_with_rejected_last(count);
            let walker = self.reborrow();
            visitor.visit_map(FieldsByName { walker, names: definition.parts, indexes })
        } else {
            let walker = self.enter_inline(self.path);
            visitor.visit_seq(PartsInOrder { walker, step: Step::Field, indexes: 0..count })
        };

        if value.is_ok() {
            self.state.accept_part(opened);
            self.mark_all_parts_reached(Step::Field);
        }
        value.map_err(|failure| self.record_struct_rejection(failure, definition, count, opened))
    }

    /// Passes the `count` elements of a tuple to `visitor`.
    pub(super) fn walk_tuple<V: Visitor<'de>>(
        mut self,
        count: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.expect_parts(Step::Element, count);
        let walker = self.reborrow();
        let value =
            visitor.visit_seq(PartsInOrder { walker, step: Step::Element, indexes: 0..count });
        if value.is_ok() {
            self.mark_all_parts_reached(Step::Element);
        }
        value
    }

    /// Returns how many names of a struct to keep, counting aliases too. Fields are only ever
    /// appended, so an older version of the struct has just the first few. If an encoded value is
    /// being replayed, it decides the number, and each call adds the names to its hash.
    pub(super) fn record_field_names(&mut self, definition: Definition) -> usize {
        match &mut self.state.replay {
            Some(replay) => replay.witness.add_struct(definition, &self.state.version).field_count,
            None => self.state.version.name_count(definition),
        }
    }

    /// Records that the fields of `definition` follow, and returns their number.
    fn expect_fields(&mut self, definition: Definition) -> usize {
        if self.is_exploring() {
            self.state.structure.add_definition(definition, self.path);
        }
        let name_count = self.record_field_names(definition);
        let field_count = self.state.version.without_aliases(definition, name_count);
        self.expect_parts(Step::Field, field_count);
        field_count
    }

    /// Returns the indexes of a struct's fields in the order in which to pass them by name.
    fn fields_with_rejected_last(&self, field_count: usize) -> VecDeque<usize> {
        let mut indexes: Vec<usize> = (0..field_count).collect();
        indexes.sort_by_key(|&index| {
            self.state.was_ever_rejected(self.path.indexed_step(Step::Field, index))
        });
        indexes.into()
    }

    /// Records that a struct could not be built from `field_count` fields. Returns the error to
    /// pass on.
    fn record_struct_rejection(
        &mut self,
        failure: Failure,
        definition: Definition,
        field_count: usize,
        opened: OpenPart,
    ) -> Failure {
        self.state.reject_part(opened);

        let failure = failure.in_older_struct(definition, field_count);
        let is_older_version = field_count < definition.parts.len();
        if is_older_version && failure.lacks_default() {
            self.state.properties.lacks_default = true;
        }
        failure
    }
}

/// Gives a visitor the elements of a tuple, or the fields of a struct, in their declared order.
struct PartsInOrder<'s, 'de> {
    walker: Walker<'s, 'de>,
    /// Whether the parts are fields or elements.
    step: Step,
    /// The indexes of the parts that are still to be passed.
    indexes: Range<usize>,
}

impl<'de> SeqAccess<'de> for PartsInOrder<'_, 'de> {
    type Error = Failure;

    #[inline(never)]
    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let Some(index) = self.indexes.next() else { return Ok(None) };
        let path = self.walker.path.indexed_step(self.step, index);
        self.walker.walk_part(path, seed).map(Some)
    }
}

/// Gives a visitor the fields of a struct as a map from names to values, which allows any order.
struct FieldsByName<'s, 'de> {
    walker: Walker<'s, 'de>,
    names: Names,
    /// The indexes of the fields that are still to be passed, in that order.
    indexes: VecDeque<usize>,
}

impl<'de> MapAccess<'de> for FieldsByName<'_, 'de> {
    type Error = Failure;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let Some(&index) = self.indexes.front() else { return Ok(None) };
        let name: StrDeserializer<'_, Failure> = self.names[index].into_deserializer();
        seed.deserialize(name).map(Some)
    }

    #[inline(never)]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        let index = self.indexes.pop_front().ok_or_else(Failure::end_of_walk)?;
        let path = self.walker.path.indexed_step(Step::Field, index);
        if self.walker.is_exploring() {
            // This records a rejection, which moves the field to the end in the next walk.
            self.walker.walk_optional_part(path, seed)
        } else {
            self.walker.walk_part(path, seed)
        }
    }
}
