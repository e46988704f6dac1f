//! Collects the fields and variants in an encoded value that an older version of its type lacks.
//!
//! To write a value for an older build, [`encode_as`](super::encode_as) reads its current encoding,
//! and the reader reports the newer parts here. A newer field can simply be removed. A newer
//! variant cannot, so it is an error, unless it lies inside a field that is removed anyway. A field
//! is reported when it ends, and thus after everything inside it.

use std::ops::Range;

use super::Definition;
use crate::Error;
use crate::error::{Cause, Failure, Result};
use crate::schema::names::Name;

/// The parts of a current value that the older version lacks, as far as it has been read.
#[derive(Default)]
pub(super) struct NewerParts {
    /// The structs that are being read, outermost first.
    open_structs: Vec<Definition>,
    /// The fields to remove, in order. None of them is inside another.
    removals: Vec<Removal>,
    /// The new variants, except for those inside a field that will be removed. Those of one enum
    /// have ascending indexes, so the list is no longer than the type has variants.
    new_variants: Vec<NewVariant>,
}

/// One occurrence of a field that the older version lacks.
pub(super) struct Removal {
    pub(super) field: FieldId,
    /// Where the field's bytes are in the value.
    pub(super) range: Range<usize>,
}

/// Identifies a field by its distance from the end of its struct.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FieldId {
    pub(super) owner: Definition,
    fields_after: usize,
}

impl FieldId {
    /// The error for a value that needs this field. A new field has no alias, so it is as far from
    /// the end of the names as from the end of the fields.
    pub(super) fn error(&self) -> Error {
        let field = self.owner.parts[self.owner.parts.len() - 1 - self.fields_after];
        Error::New { name: self.owner.qualified_name(), part: format!("`{field}`") }
    }
}

/// One occurrence of a variant that the older version lacks.
pub(super) struct NewVariant {
    pub(super) definition: Definition,
    pub(super) index: usize,
    pub(super) name: Name,
    /// The position just after the variant's index.
    pub(super) position: usize,
}

impl NewVariant {
    /// The error to report if the variant stays in the value.
    pub(super) fn error(&self) -> Failure {
        Cause::NewVariant { type_name: self.definition.name, variant: self.name }.into()
    }
}

impl NewerParts {
    pub(super) fn begin_struct(&mut self, definition: Definition) {
        self.open_structs.push(definition);
    }

    pub(super) fn end_struct(&mut self) {
        self.open_structs.pop();
    }

    /// Records a newer variant, unless the same or a later one of its enum is recorded. A field
    /// that takes that one with it has not ended yet, so it contains this one too.
    pub(super) fn add_variant(&mut self, variant: NewVariant) {
        if variant.index >= self.variants_needed(variant.definition) {
            self.new_variants.push(variant);
        }
    }

    /// How many variants the enum `definition` must have to include the newer ones in the value. It
    /// is 0 if the value has none.
    fn variants_needed(&self, definition: Definition) -> usize {
        let last = self.new_variants.iter().rfind(|variant| variant.definition == definition);
        last.map_or(0, |variant| variant.index + 1)
    }

    /// Records that `range` holds a newer field of the innermost open struct.
    pub(super) fn add_field(&mut self, fields_after: usize, range: Range<usize>) {
        let Some(&owner) = self.open_structs.last() else { return };

        // Whatever was found inside the field disappears with it.
        while self.removals.last().is_some_and(|inner| inner.range.start >= range.start) {
            self.removals.pop();
        }
        while self.new_variants.last().is_some_and(|inner| inner.position > range.start) {
            self.new_variants.pop();
        }

        self.removals.push(Removal { field: FieldId { owner, fields_after }, range });
    }

    /// Returns the fields to remove, or an error if a newer variant would remain.
    pub(super) fn into_removals(self) -> Result<Vec<Removal>> {
        match self.new_variants.into_iter().next() {
            Some(variant) => Err(variant.error()),
            None => Ok(self.removals),
        }
    }
}
