//! Provides the elements of a sequence or a map while a [`Walker`] discovers a type.
//!
//! One made-up element reveals the type of all elements. If the type rejects it, the next *walk*
//! (run of the type's `Deserialize`) leaves the collection empty, to reach whatever follows it.
//! Even an empty collection tells the walker to *expect* its parts, so that we notice if no walk
//! ever reaches them. In that case the first [`Round`] of walks is followed by a more thorough one.

use std::ops::Range;

use serde::de::{DeserializeSeed, MapAccess, SeqAccess};

use super::path::Step;
use super::state::Round;
use super::walker::Walker;
use crate::error::{Failure, Result};

/// Gives a visitor the elements of a sequence or the entries of a map.
pub(super) struct Collection<'s, 'de> {
    walker: Walker<'s, 'de>,
    /// The indexes of the elements that the visitor has not requested yet.
    indexes: Range<u64>,
}

impl<'s, 'de> Collection<'s, 'de> {
    /// `length` is 1 for a made-up collection, and the real length for an encoded one.
    pub(super) fn new(walker: Walker<'s, 'de>, length: u64) -> Collection<'s, 'de> {
        Collection { walker, indexes: 0..length }
    }

    /// Provides the next element, or the value of the next entry without its key.
    fn next_part<S: DeserializeSeed<'de>>(
        &mut self,
        step: Step,
        seed: S,
    ) -> Result<Option<S::Value>> {
        self.walker.expect_part(step);
        let Some(_index) = self.indexes.next() else { return Ok(None) };
        if !self.walker.should_provide(step) {
            return Ok(None);
        }
        self.walker.walk_optional_part(self.walker.path.step(step), seed).map(Some)
    }

    /// Whether to make up a map's value without its key. If the type rejects the made-up key, this
    /// is a way to still see the type of the values.
    fn should_skip_key(&self) -> bool {
        let Walker { state, path, .. } = &self.walker;
        match state.round() {
            // This round must reproduce the fingerprints of early releases, which never did so.
            Round::Shallow => false,
            Round::Thorough => state.is_still_rejected(path.step(Step::Key)),
        }
    }
}

impl<'de> SeqAccess<'de> for Collection<'_, 'de> {
    type Error = Failure;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        self.next_part(Step::Element, seed)
    }
}

impl<'de> MapAccess<'de> for Collection<'_, 'de> {
    type Error = Failure;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        self.walker.expect_part(Step::Key);
        self.walker.expect_part(Step::Value);
        let Some(_index) = self.indexes.next() else { return Ok(None) };

        // A visitor that gets a key will request its value, so we provide both or neither.
        if !self.walker.should_provide(Step::Key) || !self.walker.should_provide(Step::Value) {
            return Ok(None);
        }
        self.walker.walk_optional_part(self.walker.path.step(Step::Key), seed).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        self.walker.walk_optional_part(self.walker.path.step(Step::Value), seed)
    }

    fn next_entry_seed<K: DeserializeSeed<'de>, V: DeserializeSeed<'de>>(
        &mut self,
        key_seed: K,
        value_seed: V,
    ) -> Result<Option<(K::Value, V::Value)>> {
        if self.should_skip_key() {
            // Walk the value to record its type, but leave the map empty, since there is no key.
            self.next_part(Step::Value, value_seed)?;
            return Ok(None);
        }

        let Some(key) = self.next_key_seed(key_seed)? else { return Ok(None) };
        self.next_value_seed(value_seed).map(|value| Some((key, value)))
    }
}
