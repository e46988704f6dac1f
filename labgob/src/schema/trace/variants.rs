//! Chooses the variant of an enum while a [`Walker`] discovers a type.
//!
//! A *walk* runs the type's `Deserialize` on made-up values, and sees only one variant of an enum.
//! Where it is *exploring* (recording requests), it takes the first variant that may still reveal
//! something, so successive walks cover them all. Elsewhere any value will do, as long as it ends.
//! There it takes the enum's *finite variant*: the first of which a value could be built, such as
//! `Leaf` in `enum Tree { Fork(Box<Tree>, Box<Tree>), Leaf }`.

use serde::de::value::U32Deserializer;
use serde::de::{DeserializeSeed, EnumAccess, IntoDeserializer, VariantAccess, Visitor};

use super::hash::Hash;
use super::path::{Path, Step};
use super::state::{Avoidable, Checkpoint};
use super::structure::kind;
use super::walker::{Mode, Walker};
use crate::error::{Failure, Result};
use crate::schema::evolution::Definition;
use crate::schema::names::Names;

/// An attempt to build a value of one variant.
struct Attempt {
    variant: u32,
    path: Path,
    /// If the state does not change after this moment, the attempt has revealed nothing.
    start: Checkpoint,
}

impl<'de> Walker<'_, 'de> {
    /// Passes one variant of the current enum to `visitor`, and records how that went.
    pub(super) fn walk_variant<V: Visitor<'de>>(
        mut self,
        definition: Definition,
        visitor: V,
    ) -> Result<V::Value> {
        let attempt = self.begin_attempt(definition)?;
        let opened = self.open_if_exploring(Avoidable::Optional(attempt.path));
        let walker = self.enter_inline(attempt.path);
        let value =
            visitor.visit_enum(ChosenVariant { walker, definition, variant: attempt.variant });
        match value {
            Ok(_) => {
                self.state.accept_part(opened);
                self.record_variant_success(&attempt);
            }
            Err(_) => self.state.reject_part(opened),
        }
        value
    }

    /// Settles on a variant. If an encoded value is being replayed, that decides.
    fn begin_attempt(&mut self, definition: Definition) -> Result<Attempt> {
        let start = self.state.checkpoint();
        if let Some(replay) = &mut self.state.replay {
            let variant = replay.source.take_unsigned()?;
            replay.witness.add_variant(definition, variant)?;
            return Ok(Attempt { variant, path: self.path, start });
        }

        if self.must_find_finite_variant() {
            self.mode = Mode::Exploring;
        }
        let variant_count = self.state.version.part_count(definition);
        if self.is_exploring() {
            self.state.structure.add_definition(definition, self.path);
            self.expect_parts(Step::Variant, variant_count);
        }

        let variant = self.best_variant(variant_count).ok_or_else(Failure::end_of_walk)?;
        Ok(Attempt { variant, path: self.variant_path(variant), start })
    }

    /// If no finite variant is known yet, the outermost value of the enum must look for one, even
    /// in a part of the type that is not being explored.
    fn must_find_finite_variant(&self) -> bool {
        let container = self.state.containers.get(self.path.container);
        container.finite_variant.is_none() && container.is_in_outermost_value()
    }

    /// Returns the next variant to explore, or else the finite variant, if one is known.
    fn best_variant(&self, variant_count: usize) -> Option<u32> {
        let finite_variant = self.state.containers.get(self.path.container).finite_variant;
        if !self.is_exploring() {
            return finite_variant;
        }
        (0..variant_count as u32)
            .find(|&variant| self.state.is_variant_worth_exploring(self.variant_path(variant)))
            .or(finite_variant)
    }

    fn variant_path(&self, variant: u32) -> Path {
        Path::inside(self.path.container).indexed_step(Step::Variant, variant as usize)
    }

    /// Records that a value of the variant was built. If that revealed nothing new, the variant is
    /// fully described, so later walks move on to the next.
    fn record_variant_success(&mut self, attempt: &Attempt) {
        if self.is_replaying() {
            return;
        }

        let container = self.state.containers.get_mut(self.path.container);
        if container.finite_variant.is_none() {
            container.finite_variant = Some(attempt.variant);
            self.state.count_discovery();
        }

        if self.is_exploring() && !self.state.has_changed_since(attempt.start) {
            self.state.finish_variant(attempt.path);
        }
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
        self.walker.record_request(kind::UNIT_VARIANT)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        let mut walker = self.walker;
        walker.record_request(kind::NEWTYPE_VARIANT)?;
        let path = walker.path.step(Step::Content);
        walker.walk_part(path, seed)
    }

    fn tuple_variant<V: Visitor<'de>>(mut self, count: usize, visitor: V) -> Result<V::Value> {
        self.walker.record_detailed_request("tuple variant", count as u64)?;
        self.walker.walk_tuple(count, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(mut self, fields: Names, visitor: V) -> Result<V::Value> {
        let definition = self.definition.struct_variant(self.variant as usize, fields);
        let name_count = self.walker.record_field_names(definition);
        let names = Hash::new().names(&fields[..name_count]);
        self.walker.record_detailed_request(kind::STRUCT_VARIANT, names.finish())?;
        self.walker.walk_fields(definition, visitor)
    }
}
