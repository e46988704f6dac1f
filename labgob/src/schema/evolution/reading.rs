//! Reads a value with an older version of its type.
//!
//! The ordinary [`Reader`] does the work, but consults a [`VersionState`] at each struct and enum.
//! This serves three purposes:
//!
//! * To *decode* an old value, the reader gives each struct only the fields that it had back then,
//!   and serde fills in the defaults of the others.
//! * To *downgrade* a current value for an older build, the reader passes on all fields, and
//!   reports where the newer ones are, so that their bytes can be removed.
//! * In data that releases up to 0.1.4 stored, fingerprints leave out some structs, so it is read
//!   by *trial*: the reader uses a guessed version, and logs the structs that it meets.

use std::ops::Range;

use serde::de::DeserializeOwned;

use super::guess::TrialLog;
use super::newer_parts::{NewVariant, NewerParts};
use super::shallow::read_shallow;
use super::{Definition, Version};
use crate::NO_LIMIT;
use crate::bytes::Source;
use crate::deserialize::Reader;
use crate::error::{Cause, Failure, Result};
use crate::schema::trace::witness::Witness;
use crate::schema::type_info::TypeInfo;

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
            return read_shallow(self, shallow, &body, limit, read_value);
        }

        if !self.has_witness {
            return VersionState::for_decoding(self).read(body, limit, read_value);
        }

        match self.take_exact_version(type_info, &mut body, limit) {
            Ok(version) => VersionState::for_decoding(&version).read(body, limit, read_value),
            Err(failure) => ReadOutcome { result: Err(failure), offset: body.position() },
        }
    }

    /// Consumes the hash of the value's structure (the witness) with which `body` begins. It
    /// reveals the number of fields of each struct that the fingerprint cannot cover.
    fn take_exact_version(
        &self,
        type_info: &TypeInfo,
        body: &mut Source<'_>,
        limit: usize,
    ) -> Result<Version> {
        let witness = Witness::take(body)?;
        // The witness itself does not count against the limit.
        if body.remaining() > limit {
            return Err(Cause::OverLimit.into());
        }
        witness.identify_version(type_info.walk, self, body.clone())
    }
}

/// Finds the fields and variants in a current `value` that `version` lacks.
pub(super) fn find_newer_parts(
    version: &Version,
    value: &[u8],
    read_value: &mut ReadValue<'_>,
) -> Result<NewerParts> {
    let mut newer_parts = NewerParts::default();
    let state = VersionState { version, purpose: Purpose::Downgrade(&mut newer_parts) };
    state.read(Source::new(value, 0), NO_LIMIT, read_value).result?;
    Ok(newer_parts)
}

/// The reader's extra state while it reads a value with an older version.
pub(crate) struct VersionState<'a> {
    pub(super) version: &'a Version,
    pub(super) purpose: Purpose<'a>,
}

/// Why a value is read, and where the findings go. The top of this file explains the cases.
pub(super) enum Purpose<'a> {
    Decode,
    Downgrade(&'a mut NewerParts),
    Trial(&'a mut TrialLog),
}

/// How many fields of a struct the input contains.
pub(crate) struct FieldCounts {
    /// The number of fields in the older version.
    pub(crate) kept: usize,
    /// The number of newer fields that follow them. It is 0 unless a value is being downgraded.
    pub(crate) to_remove: usize,
}

impl VersionState<'_> {
    fn for_decoding(version: &Version) -> VersionState<'_> {
        VersionState { version, purpose: Purpose::Decode }
    }

    /// Calls `read_value` with a reader that consults this state.
    pub(super) fn read(
        self,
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
        let kept = self.version.part_count(definition);
        let to_remove = match &mut self.purpose {
            Purpose::Decode => 0,
            Purpose::Downgrade(newer_parts) => {
                newer_parts.begin_struct(definition);
                definition.parts.len() - self.version.name_count(definition)
            }
            Purpose::Trial(log) => {
                log.begin_struct(definition);
                0
            }
        };
        FieldCounts { kept, to_remove }
    }

    /// Records which bytes the current struct has consumed, and its error, if any.
    pub(crate) fn end_struct(
        &mut self,
        definition: Definition,
        range: Range<usize>,
        error: Option<&Failure>,
    ) {
        match &mut self.purpose {
            Purpose::Decode => {}
            Purpose::Downgrade(newer_parts) => newer_parts.end_struct(),
            Purpose::Trial(log) => log.end_struct(definition, range, error),
        }
    }

    /// Records that a visitor has requested more parts than the value has.
    pub(crate) fn record_missing_part(&mut self) {
        if let Purpose::Trial(log) = &mut self.purpose {
            log.record_missing_part();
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
        if index < self.version.part_count(definition) {
            return Ok(());
        }
        // The aliases belong to the older variants, and so precede the name of a newer one.
        let name_index = index.saturating_add(self.version.alias_count(definition));
        let Some(&name) = definition.parts.get(name_index) else { return Ok(()) };

        let variant = NewVariant { definition, index, name, position };
        let Purpose::Downgrade(newer_parts) = &mut self.purpose else {
            return Err(variant.error());
        };
        // This is not an error yet, because the variant may be inside a field that will be removed.
        newer_parts.add_variant(variant);
        Ok(())
    }

    /// Records that `range` holds a field of the current struct that the older version lacks.
    pub(crate) fn mark_for_removal(&mut self, fields_after: usize, range: Range<usize>) {
        if let Purpose::Downgrade(newer_parts) = &mut self.purpose {
            newer_parts.add_field(fields_after, range);
        }
    }
}
