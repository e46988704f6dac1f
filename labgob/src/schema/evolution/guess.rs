//! Enumerates the numbers of fields that the structs in an old value may have had.
//!
//! A [shallow](super::shallow) fingerprint leaves some structs *uncovered*, so the decoder has to
//! guess their numbers of fields, and make a trial *reading* of the value for each guess. If `A`
//! and `B` now have two fields each, the guesses are (2, 2), (2, 1), (2, 0), (1, 2), and so on.
//! Which structs occur in a value depends on the guess, so each reading keeps a [`TrialLog`], from
//! which the [`Guess`] learns what to vary next.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::{Definition, Shallow, Truncation};
use crate::error::Failure;
use crate::schema::trace::Hash;

/// What one trial decoding has found out about the structs that the fingerprint leaves out.
pub(super) struct TrialLog {
    shallow: Arc<Shallow>,
    /// The uncovered structs, in the order of their first occurrence.
    uncovered: Vec<Definition>,
    /// A hash of where each struct starts and ends. It shows whether two readings split the bytes
    /// in the same way.
    pub(super) layout: Hash,
    /// Whether the current struct has requested a field that the value lacks.
    has_missing_part: bool,
    /// The struct at which the reading failed, because the value lacks a field that has no default.
    too_short_struct: Option<Definition>,
}

impl TrialLog {
    pub(super) fn new(shallow: Arc<Shallow>) -> TrialLog {
        TrialLog {
            shallow,
            uncovered: Vec::new(),
            layout: Hash::new(),
            has_missing_part: false,
            too_short_struct: None,
        }
    }

    /// Records a struct if it is uncovered and has not occurred before.
    pub(super) fn begin_struct(&mut self, definition: Definition) {
        if !self.shallow.covered.contains(&definition) && !self.uncovered.contains(&definition) {
            self.uncovered.push(definition);
        }
    }

    pub(super) fn record_missing_part(&mut self) {
        self.has_missing_part = true;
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
            self.too_short_struct = Some(definition);
        }
        if !range.is_empty() {
            self.layout = self.layout.number(range.start as u64).number(range.end as u64);
        }
    }
}

/// The state of a depth-first search for the number of fields that each uncovered struct had. It
/// starts with the number that the struct has now, and counts down.
#[derive(Default)]
pub(super) struct Guess {
    /// The guessed number of fields for each struct, in the order in which the readings met them.
    pub(super) truncations: Vec<Truncation>,
    /// A lower bound on each struct's number of fields, because a field without a default must have
    /// been there from the start.
    lower_bounds: BTreeMap<Definition, usize>,
}

impl Guess {
    /// Adds the structs that the last reading met for the first time, and any lower bound that it
    /// found.
    pub(super) fn learn(&mut self, log: &TrialLog) {
        for &definition in log.uncovered.iter().skip(self.truncations.len()) {
            self.truncations.push(Truncation { definition, name_count: definition.parts.len() });
        }

        let too_short = self
            .truncations
            .iter()
            .find(|guessed| Some(guessed.definition) == log.too_short_struct);
        if let Some(too_short) = too_short {
            self.lower_bounds.insert(too_short.definition, too_short.name_count + 1);
        }
    }

    /// Advances to the next guess, and returns the struct that has lost a field for it. Returns
    /// `None` if no guess is left.
    pub(super) fn advance(&mut self) -> Option<Definition> {
        while let Some(Truncation { definition, name_count }) = self.truncations.pop() {
            let lower_bound = self.lower_bounds.get(&definition).copied().unwrap_or(0);
            if name_count > lower_bound {
                self.truncations.push(Truncation { definition, name_count: name_count - 1 });
                return Some(definition);
            }
        }
        None
    }
}
