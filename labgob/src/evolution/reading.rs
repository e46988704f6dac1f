//! Reads a value with an older version of its type.
//!
//! The ordinary [`Reader`] does the work, but consults a [`VersionState`] at each struct and enum.
//! This serves two purposes:
//!
//! * To *decode* an old value, the reader gives each struct only the fields that it had back then,
//!   and serde fills in the defaults of the others.
//! * To *downgrade* a current value for an older build, the reader passes on all fields, and
//!   reports where the newer ones are, so that their bytes can be removed.

use std::ops::Range;

use serde::de::DeserializeOwned;

use super::shallow::TrialLog;
use super::{Definition, Version};
use crate::NO_LIMIT;
use crate::bytes::Source;
use crate::deserialize::Reader;
use crate::error::{Cause, Failure, Result};
use crate::trace::witness;
use crate::type_info::TypeInfo;

/// Reads a value of one type. This module takes such a function instead of a type parameter, so
/// that it is compiled once, and not for every type of every program.
pub(crate) type ReadValue<'a> = dyn FnMut(&mut Reader<'_>) -> Result<()> + 'a;

/// A [`ReadValue`] for callers that need only the layout of the bytes, and not the value.
pub(super) fn read_and_drop<T: DeserializeOwned>(reader: &mut Reader<'_>) -> Result<()> {
    T::deserialize(reader).map(drop)
}

/// How an attempt to read a value has ended.
pub(crate) struct ReadOutcome {
    pub(crate) result: Result<()>,
    /// The position at which the value ends, or at which the error was found.
    pub(crate) offset: usize,
}

impl Version {
    /// Decodes a body that was encoded with this version, and may have up to `limit` bytes.
    pub(crate) fn read(
        &self,
        type_info: &TypeInfo,
        mut body: Source<'_>,
        limit: usize,
        read_value: &mut ReadValue<'_>,
    ) -> ReadOutcome {
        // The fingerprints of early releases do not determine the version, so several are tried.
        if let Some(shallow) = &self.shallow {
            return self.read_shallow(shallow, &body, limit, read_value);
        }

        // A witness before the value describes the structs that the fingerprint cannot cover.
        let exact_version = if self.has_witness {
            witness::check(type_info.walk, self, &mut body, limit)
        } else {
            Ok(self.clone())
        };
        match exact_version {
            Ok(version) => VersionState::new(version).read(body, limit, read_value),
            Err(failure) => ReadOutcome { result: Err(failure), offset: body.position() },
        }
    }
}

/// The reader's extra state while it reads a value with an older version.
pub(crate) struct VersionState {
    version: Version,
    /// Set while a value is being downgraded.
    downgrade: Option<Downgrade>,
    /// Set during a trial reading of a value from release 0.1.4 or earlier, whose fingerprint
    /// leaves out some structs. It records what is learned about those.
    pub(super) trial_log: Option<TrialLog>,
}

/// The parts of a current value that the older version lacks, as far as it has been read.
#[derive(Default)]
struct Downgrade {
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
    cause: Cause,
}

/// How many fields of a struct the input contains.
pub(crate) struct FieldCounts {
    /// The number of fields in the older version.
    pub(crate) kept: usize,
    /// The number of newer fields that follow them. It is 0 unless a value is being downgraded.
    pub(crate) to_remove: usize,
}

impl VersionState {
    /// Creates the state for decoding a value of `version`.
    pub(super) fn new(version: Version) -> VersionState {
        VersionState { version, downgrade: None, trial_log: None }
    }

    /// Finds the fields of a current `value` that `version` lacks. Fails if the rest of the value
    /// uses a variant that `version` lacks.
    pub(super) fn find_new_fields(
        version: Version,
        value: &[u8],
        read_value: &mut ReadValue<'_>,
    ) -> Result<Vec<Removal>> {
        let mut state = VersionState::new(version);
        state.downgrade = Some(Downgrade::default());
        state.read(Source::new(value, 0), NO_LIMIT, read_value).result?;

        let downgrade = state.downgrade.expect("it was set above");
        match downgrade.new_variants.into_iter().next() {
            Some(variant) => Err(variant.cause.into()),
            None => Ok(downgrade.removals),
        }
    }

    /// Calls `read_value` with a reader that consults this state.
    pub(super) fn read(
        &mut self,
        value: Source<'_>,
        limit: usize,
        read_value: &mut ReadValue<'_>,
    ) -> ReadOutcome {
        let mut reader = Reader::new(value, limit);
        reader.version_state = Some(self);
        let result = read_value(&mut reader);
        ReadOutcome { result, offset: reader.position() }
    }

    /// Records that a struct begins, and returns how many fields to read.
    pub(crate) fn begin_struct(&mut self, definition: Definition) -> FieldCounts {
        if let Some(trial_log) = &mut self.trial_log {
            trial_log.begin_struct(definition);
        }

        let mut counts = FieldCounts { kept: self.version.part_count(definition), to_remove: 0 };
        if let Some(downgrade) = &mut self.downgrade {
            downgrade.open_structs.push(definition);
            counts.to_remove = definition.parts.len() - self.version.name_count(definition);
        }
        counts
    }

    /// Records which bytes the current struct has consumed, and its error, if any.
    pub(crate) fn end_struct(
        &mut self,
        definition: Definition,
        range: Range<usize>,
        error: Option<&Failure>,
    ) {
        if let Some(downgrade) = &mut self.downgrade {
            downgrade.open_structs.pop();
        }
        if let Some(trial_log) = &mut self.trial_log {
            trial_log.end_struct(definition, range, error);
        }
    }

    /// Records that a visitor has requested more parts than the value has.
    pub(crate) fn record_missing_part(&mut self) {
        if let Some(trial_log) = &mut self.trial_log {
            trial_log.has_missing_part = true;
        }
    }

    /// Checks that the variant `index` of an enum is not newer than this version. `position` is
    /// just after the index in the input. An index that no version knows is left to the type's
    /// visitor.
    pub(crate) fn check_variant(
        &mut self,
        definition: Definition,
        index: usize,
        position: usize,
    ) -> Result<()> {
        let new_indexes = self.version.part_count(definition)..definition.parts.len();
        if !new_indexes.contains(&index) {
            return Ok(());
        }

        let cause =
            Cause::NewVariant { type_name: definition.name, variant: definition.parts[index] };
        let Some(downgrade) = &mut self.downgrade else { return Err(cause.into()) };
        // This is not an error yet, because the variant may be inside a field that will be removed.
        downgrade.new_variants.push(NewVariant { position, cause });
        Ok(())
    }

    /// Records that `range` holds a field of the current struct that the older version lacks.
    pub(crate) fn mark_for_removal(&mut self, fields_after: usize, range: Range<usize>) {
        let Some(downgrade) = &mut self.downgrade else { return };
        let Some(&owner) = downgrade.open_structs.last() else { return };

        // Whatever was found inside the field disappears with it.
        while downgrade.removals.pop_if(|inner| inner.range.start >= range.start).is_some() {}
        while downgrade.new_variants.pop_if(|inner| inner.position > range.start).is_some() {}

        downgrade.removals.push(Removal { field: FieldId { owner, fields_after }, range });
    }
}
