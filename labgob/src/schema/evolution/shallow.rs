//! Reads the logs and snapshots of early releases, whose fingerprints do not cover all structs.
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

use std::collections::BTreeSet;
use std::iter::zip;
use std::sync::Arc;

use super::guess::{Guess, TrialLog};
use super::reading::{Purpose, ReadOutcome, ReadValue, VersionState};
use super::{Definition, Truncation, Version};
use crate::bytes::Source;
use crate::error::Cause;
use crate::schema::fingerprint::Fingerprint;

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

/// Decodes the body of a value with a shallow fingerprint, by the rules at the top of this file.
/// `read_value` is called once for each reading, and keeps the value from one that fits.
pub(super) fn read_shallow(
    version: &Version,
    shallow: &Arc<Shallow>,
    body: &Source<'_>,
    limit: usize,
    read_value: &mut ReadValue<'_>,
) -> ReadOutcome {
    let mut trials = Trials { version, shallow, body, read_value, guess: Guess::default() };
    let current = trials.try_guess(limit);
    if current.fit.is_some() {
        return current.outcome;
    }

    match trials.try_older_versions(&current, limit.min(EMPTY_ELEMENTS_MAX)) {
        Verdict::NothingFits => current.outcome,
        Verdict::Unambiguous => {
            ReadOutcome { result: Ok(()), offset: body.position() + body.remaining() }
        }
        Verdict::Ambiguous(definition) => {
            let cause = Cause::Ambiguous(definition.name);
            ReadOutcome { result: Err(cause.into()), offset: body.position() }
        }
    }
}

/// The trial readings of one value.
struct Trials<'a, 'r> {
    /// The version of the type, as far as the fingerprint determines it.
    version: &'a Version,
    shallow: &'a Arc<Shallow>,
    body: &'a Source<'a>,
    read_value: &'a mut ReadValue<'r>,
    /// The numbers of fields for the uncovered structs. At first, these are the current numbers.
    guess: Guess,
}

/// The result of reading the value with one guess.
struct Reading {
    outcome: ReadOutcome,
    /// What the reading takes from the budget, in bytes.
    cost: usize,
    /// Set if the reading has used up exactly the bytes of the value.
    fit: Option<Fit>,
}

/// What all readings together say about a value.
enum Verdict {
    NothingFits,
    Unambiguous,
    /// The number of fields of this struct could not be determined.
    Ambiguous(Definition),
}

impl Trials<'_, '_> {
    /// Reads the value with the present guess, which learns from that what to vary next.
    fn try_guess(&mut self, max_empty_elements: usize) -> Reading {
        let version = self.version.clone().with_truncations(self.guess.truncations.iter().copied());
        let mut log = TrialLog::new(Arc::clone(self.shallow));
        let state = VersionState { version: &version, purpose: Purpose::Trial(&mut log) };
        let outcome = state.read(self.body.clone(), max_empty_elements, self.read_value);
        self.guess.learn(&log);

        let bytes_read = outcome.offset - self.body.position();
        let fits = outcome.result.is_ok() && bytes_read == self.body.remaining();
        let fit = fits.then(|| Fit {
            layout: log.layout.finish(),
            truncations: self.guess.truncations.clone(),
        });
        Reading { outcome, cost: bytes_read + COST_PER_READING, fit }
    }

    /// Reads the value with each remaining guess, after the reading with the `current` version.
    fn try_older_versions(&mut self, current: &Reading, max_empty_elements: usize) -> Verdict {
        let budget = self.body.remaining().saturating_mul(PASSES_MAX).saturating_add(SPARE_BYTES);
        let mut spent = current.cost;
        let mut first_fit = current.fit.clone();

        while let Some(shortened_struct) = self.guess.advance() {
            if spent >= budget {
                return Verdict::Ambiguous(shortened_struct);
            }
            let reading = self.try_guess(max_empty_elements);
            spent = spent.saturating_add(reading.cost);

            let Some(fit) = reading.fit else { continue };
            match &first_fit {
                None => first_fit = Some(fit),
                Some(first) if first.layout != fit.layout => return first.blame_difference(&fit),
                Some(_) => {}
            }
        }
        if first_fit.is_some() { Verdict::Unambiguous } else { Verdict::NothingFits }
    }
}

/// How a reading has fitted the value.
#[derive(Clone)]
struct Fit {
    /// A hash of where each struct starts and ends.
    layout: u64,
    /// The guessed number of fields of each uncovered struct.
    truncations: Vec<Truncation>,
}

impl Fit {
    /// Blames the first struct for which the two readings have guessed different numbers of fields.
    fn blame_difference(&self, other: &Fit) -> Verdict {
        match zip(&self.truncations, &other.truncations).find(|(own, other)| own != other) {
            Some((own, _)) => Verdict::Ambiguous(own.definition),
            None => Verdict::Unambiguous,
        }
    }
}
