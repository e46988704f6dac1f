//! Reads values whose fingerprint does not cover all their structs.
//!
//! Releases up to 0.1.4 gave `BTreeMap<Uuid, T>` the same fingerprint for every `T`. We call such a
//! fingerprint *shallow*, and the structs that it leaves out *uncovered*. A value with a shallow
//! fingerprint does not reveal how many fields `T` had. If the current version of `T` fits the
//! bytes, the decoder uses it, because data whose types have not changed must be read as before.
//! Otherwise fields have been appended to `T`, and the decoder makes one trial *reading* for each
//! number of fields that the uncovered structs may have had:
//!
//! | readings that use up exactly the bytes of the value | result |
//! |---|---|
//! | none | the error from reading with the current version |
//! | one, or several that split the bytes in the same way | the value |
//! | several that differ | [`Error::Ambiguous`](crate::Error::Ambiguous) |

use std::collections::{BTreeMap, BTreeSet};
use std::iter::zip;
use std::ops::Range;
use std::sync::Arc;

use serde::de::DeserializeOwned;

use super::reading::{ReadOutcome, ReadValue, VersionState, read_and_drop};
use super::{Definition, Truncation, Version};
use crate::bytes::Source;
use crate::error::{Cause, Failure};
use crate::fingerprint::Fingerprint;
use crate::trace::Hash;
use crate::type_info::TypeInfo;
use crate::{Decoder, NO_LIMIT};

/// All trial readings of a value together may read this many times its size, plus [`SPARE_BYTES`].
/// If that budget runs out, the value is reported as ambiguous.
const PASSES_MAX: usize = 100;
/// The extra budget for small values. It is enough for 10,000 readings of a 32-byte value.
const SPARE_BYTES: usize = 1 << 20;
/// The fixed cost of one reading, in bytes of the budget.
const COST_PER_READING: usize = 64;

/// The maximum number of zero-sized elements in all readings but the first. It is low because a
/// wrong reading may mistake any number for a length.
const EMPTY_ELEMENTS_MAX: usize = 1 << 16;

/// What is known about a shallow fingerprint.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Shallow {
    /// The structs and enums whose fields and variants are included in the fingerprint.
    pub(super) covered: BTreeSet<Definition>,
    /// The fingerprint that this release computes for the same type, assuming that the structs and
    /// enums outside `covered` have not changed.
    pub(super) full: Fingerprint,
}

/// What one trial decoding has found out about the structs that the fingerprint leaves out.
pub(super) struct TrialLog {
    shallow: Arc<Shallow>,
    /// The uncovered structs, in the order of their first occurrence.
    structs: Vec<Definition>,
    /// A hash of where each struct starts and ends. It shows whether two readings split the bytes
    /// in the same way.
    layout: Hash,
    /// Whether the current struct has requested a field that the value lacks.
    pub(super) has_missing_part: bool,
    /// The struct at which the reading failed, because the value lacks a field that has no default.
    lacks_default: Option<Definition>,
}

impl TrialLog {
    fn new(shallow: Arc<Shallow>) -> TrialLog {
        TrialLog {
            shallow,
            structs: Vec::new(),
            layout: Hash::new(),
            has_missing_part: false,
            lacks_default: None,
        }
    }

    /// Records a struct if it is uncovered and has not occurred before.
    pub(super) fn begin_struct(&mut self, definition: Definition) {
        if !self.shallow.covered.contains(&definition) && !self.structs.contains(&definition) {
            self.structs.push(definition);
        }
    }

    /// Records which bytes the struct has consumed, and its error, if any.
    pub(super) fn end_struct(
        &mut self,
        definition: Definition,
        range: Range<usize>,
        error: Option<&Failure>,
    ) {
        let had_missing_part = std::mem::take(&mut self.has_missing_part);
        if had_missing_part && error.is_some_and(Failure::has_too_few_parts) {
            self.lacks_default = Some(definition);
        }
        if !range.is_empty() {
            self.layout = self.layout.number(range.start as u64).number(range.end as u64);
        }
    }
}

/// The state of a depth-first search for the number of fields that each uncovered struct had. It
/// starts with the number that the struct has now, and counts down.
#[derive(Default)]
struct Guess {
    /// The guessed number of fields for each struct, in the order in which the readings met them.
    truncations: Vec<Truncation>,
    /// A lower bound on each struct's number of fields, because a field without a default must have
    /// been there from the start.
    lower_bounds: BTreeMap<Definition, usize>,
}

impl Guess {
    /// Adds the structs that the last reading met for the first time, and any lower bound that it
    /// found.
    fn learn(&mut self, log: &TrialLog) {
        for &definition in log.structs.iter().skip(self.truncations.len()) {
            self.truncations.push(Truncation { definition, name_count: definition.parts.len() });
        }

        let too_short =
            self.truncations.iter().find(|guessed| Some(guessed.definition) == log.lacks_default);
        if let Some(too_short) = too_short {
            self.lower_bounds.insert(too_short.definition, too_short.name_count + 1);
        }
    }

    /// Advances to the next guess. Returns `false` if none is left.
    fn advance(&mut self) -> bool {
        while let Some(Truncation { definition, name_count }) = self.truncations.pop() {
            let lower_bound = self.lower_bounds.get(&definition).copied().unwrap_or(0);
            if name_count > lower_bound {
                self.truncations.push(Truncation { definition, name_count: name_count - 1 });
                return true;
            }
        }
        false
    }
}

/// The result of one trial reading.
enum Trial {
    /// The caller takes this reading, whatever the others would yield.
    Accepted,
    /// The reading has used up exactly the bytes of the value.
    Fits,
    /// The reading has failed, or has ended too early, at this position.
    Mismatch { offset: usize },
}

/// A reading that fits the value.
struct Fit {
    /// See [`TrialLog::layout`].
    layout: u64,
    truncations: Vec<Truncation>,
}

/// Whether `encoded` has a shallow fingerprint and also fits a version of `T` with fewer fields.
/// Release 0.1.5 refuses such a value even if the current version of `T` fits, so avoid sending
/// such values to that release.
#[doc(hidden)]
pub fn is_ambiguous<T: DeserializeOwned + 'static>(encoded: &[u8]) -> bool {
    let type_info = TypeInfo::of::<T>();
    let read_value = &mut read_and_drop::<T>;
    type_info.stack.run(|| find_ambiguous_struct(type_info, encoded, read_value)).is_some()
}

/// Tries all readings of `encoded`, and returns a struct on which they disagree. Returns `None` for
/// anything but a complete frame with a shallow fingerprint of this type.
fn find_ambiguous_struct(
    type_info: &TypeInfo,
    encoded: &[u8],
    read_value: &mut ReadValue<'_>,
) -> Option<Definition> {
    let fingerprint = Fingerprint::of_value(encoded)?;
    if fingerprint == type_info.fingerprint {
        return None;
    }
    let version = type_info.find_version(fingerprint)?;
    let shallow = version.shallow.as_ref()?;
    let Range { start, end } = Decoder::with_limit(encoded, NO_LIMIT).body_range().ok()?;

    version.try_readings(shallow, start..end, &mut |state| {
        let body = Source::new(&encoded[..end], start);
        let ReadOutcome { result, offset } = state.read(body, EMPTY_ELEMENTS_MAX, read_value);
        if result.is_ok() && offset == end { Trial::Fits } else { Trial::Mismatch { offset } }
    })
}

impl Version {
    /// Decodes the body of a value with a shallow fingerprint, by the rules at the top of this
    /// file.
    pub(super) fn read_shallow(
        &self,
        shallow: &Arc<Shallow>,
        body: &Source<'_>,
        limit: usize,
        read_value: &mut ReadValue<'_>,
    ) -> ReadOutcome {
        let start = body.position();
        let end = start + body.remaining();

        // This is the outcome of a reading that fits, or else that of the current version.
        let mut best_outcome = None;
        let ambiguous_struct = self.try_readings(shallow, start..end, &mut |state| {
            let is_current_version = best_outcome.is_none();
            let limit = if is_current_version { limit } else { limit.min(EMPTY_ELEMENTS_MAX) };
            let outcome = state.read(body.clone(), limit, read_value);

            let offset = outcome.offset;
            if outcome.result.is_err() || offset != end {
                best_outcome.get_or_insert(outcome);
                return Trial::Mismatch { offset };
            }
            best_outcome = Some(outcome);
            if is_current_version { Trial::Accepted } else { Trial::Fits }
        });

        match ambiguous_struct {
            Some(definition) => {
                ReadOutcome { result: Err(Cause::Ambiguous(definition.name).into()), offset: start }
            }
            None => best_outcome.expect("there is a first reading"),
        }
    }

    /// Calls `try_reading` for each guess, beginning with the current numbers of fields. Returns a
    /// struct whose number of fields could not be determined, if there is one.
    fn try_readings(
        &self,
        shallow: &Arc<Shallow>,
        body: Range<usize>,
        try_reading: &mut dyn FnMut(&mut VersionState) -> Trial,
    ) -> Option<Definition> {
        let mut budget = body.len().saturating_mul(PASSES_MAX).saturating_add(SPARE_BYTES);
        let mut guess = Guess::default();
        let mut first_fit = None;
        loop {
            let version = self.clone().with_truncations(guess.truncations.iter().copied());
            let mut state = VersionState::new(version);
            state.trial_log = Some(TrialLog::new(Arc::clone(shallow)));
            let trial = try_reading(&mut state);
            let bytes_read = match trial {
                Trial::Accepted => return None,
                Trial::Fits => body.len(),
                Trial::Mismatch { offset } => offset - body.start,
            };
            let log = state.trial_log.expect("it was set above");
            guess.learn(&log);

            // Two readings that fit must split the bytes in the same way.
            if matches!(trial, Trial::Fits) {
                let layout = log.layout.finish();
                let first = first_fit
                    .get_or_insert_with(|| Fit { layout, truncations: guess.truncations.clone() });
                if first.layout != layout {
                    return zip(&first.truncations, &guess.truncations)
                        .find(|(earlier, later)| earlier != later)
                        .map(|(earlier, _)| earlier.definition);
                }
            }

            if !guess.advance() {
                return None;
            }
            budget = budget.saturating_sub(bytes_read + COST_PER_READING);
            if budget == 0 {
                return guess.truncations.last().map(|untried| untried.definition);
            }
        }
    }
}
