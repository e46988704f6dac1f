//! Collects the fields and variants in an encoded value that an older version of its type lacks.
//!
//! To write a value for an older build, [`encode_as`](super::encode_as) reads its current encoding,
//! and the reader reports the newer parts here. A newer field can simply be removed. A newer
//! variant cannot, so it is an error, unless it lies inside a field that is removed anyway. A field
//! is reported when it ends, and thus after everything inside it.

use std::ops::Range;

use super::Definition;
use crate::error::{Cause, Result};

/// The parts of a current value that the older version lacks, as far as it has been read.
#[derive(Default)]
pub(super) struct NewerParts {
    /// The structs that are being read, outermost first.
    open_structs: Vec<Definition>,
    /// The fields to remove, in order. None of them is inside another.
    removals: Vec<Removal>,
    /// The new variants, except for those inside a field that will be removed.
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
    owner: Definition,
    fields_after: usize,
}

/// One occurrence of a variant that the older version lacks.
struct NewVariant {
    /// The position just after the variant's index.
    position: usize,
    /// The error to report if the variant stays in the value.
    cause: Cause,
}

impl NewerParts {
    pub(super) fn begin_struct(&mut self, definition: Definition) {
        self.open_structs.push(definition);
    }

    pub(super) fn end_struct(&mut self) {
        self.open_structs.pop();
    }

    /// Records a newer variant whose index ends at `position`.
    pub(super) fn add_variant(&mut self, position: usize, cause: Cause) {
        self.new_variants.push(NewVariant { position, cause });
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
            Some(variant) => Err(variant.cause.into()),
            None => Ok(self.removals),
        }
    }
}
