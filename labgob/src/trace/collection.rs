//! Provides the elements of a sequence or a map while a [`Walker`] discovers a type.
//!
//! One made-up element reveals the type of all elements. If the type rejects it, the next *walk*
//! (run of the type's `Deserialize`) leaves the collection empty, to reach whatever follows it.

use serde::de::{DeserializeSeed, MapAccess, SeqAccess};

use super::path::Step;
use super::walker::Walker;
use crate::error::{Failure, Result};

/// Gives a visitor the elements of a sequence or the entries of a map. A made-up collection has one
/// element if we are exploring the element's type, and is empty otherwise.
pub(super) struct Collection<'s, 'de> {
    pub(super) walker: Walker<'s, 'de>,
    /// The number of elements that are left: at most 1, unless an encoded value is being read.
    pub(super) remaining: u64,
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
