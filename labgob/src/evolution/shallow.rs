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
use std::ops::Range;
use std::sync::Arc;

use serde::de::DeserializeOwned;

use super::{Definition, Older, OlderState, Read, discard};
use crate::bytes::Source;
use crate::error::{Cause, Stop};
use crate::fingerprint::{self, Fingerprint, TypeInfo};
use crate::trace::Hash;
use crate::{Decoder, NO_LIMIT};

/// All trial readings of a value together may read this many times its size, plus [`SPARE_BYTES`].
/// If that budget runs out, the value is reported as ambiguous.
const PASSES_MAX: usize = 100;
/// The extra budget for small values. It is enough for 10,000 readings of a 32-byte value.
const SPARE_BYTES: usize = 1 << 20;
/// The fixed cost of one reading, in bytes of the budget.
const READING_BYTES: usize = 64;

/// The maximum number of zero-sized elements in all readings but the first. It is low because a
/// wrong reading may mistake any number for a length.
const EMPTY_ELEMENTS_MAX: usize = 1 << 16;

/// What is known about a shallow fingerprint.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Shallow {
    /// The structs and enums whose fields and variants are included in the fingerprint.
    pub(super) covered: BTreeSet<Definition>,
    /// The fingerprint that this release computes for the same type, assuming that the structs and
    /// enums outside `covered` have not changed.
    pub(super) full: Fingerprint,
}

/// What one trial decoding has found out about the structs that the fingerprint leaves out.
pub(crate) struct ReadingLog {
    shallow: Arc<Shallow>,
    /// The uncovered structs, in the order of their first occurrence.
    structs: Vec<Definition>,
    /// A hash of where each struct starts and ends. It shows whether two readings split the bytes
    /// in the same way.
    positions: Hash,
    /// Whether the current struct has requested a field that the value lacks.
    pub(crate) is_short: bool,
    /// The struct at which the reading failed, because the value lacks a field that has no default.
    lacks_default: Option<Definition>,
}

impl ReadingLog {
    pub(crate) fn begin_struct(&mut self, definition: Definition) {
        if !self.shallow.covered.contains(&definition) && !self.structs.contains(&definition) {
            self.structs.push(definition);
        }
    }

    /// Records which bytes the struct has consumed, and its error, if any.
    pub(crate) fn end_struct(&mut self, of: Definition, bytes: Range<usize>, error: Option<&Stop>) {
        if std::mem::take(&mut self.is_short) && error.is_some_and(Stop::is_wrong_length) {
            self.lacks_default = Some(of);
        }
        if !bytes.is_empty() {
            self.positions = self.positions.number(bytes.start as u64).number(bytes.end as u64);
        }
    }
}

/// A guessed number of fields for each uncovered struct, in the order in which the readings met
/// them.
type Counts = Vec<(Definition, usize)>;

/// The state of a depth-first search for the number of fields that each uncovered struct had. It
/// starts with the number that the struct has now, and counts down.
#[derive(Default)]
struct Guess {
    counts: Counts,
    /// A lower bound on each struct's number of fields, because a field without a default must have
    /// been there from the start.
    least: BTreeMap<Definition, usize>,
}

impl Guess {
    /// Adds the structs that the last reading met for the first time, and any lower bound that it
    /// found.
    fn learn(&mut self, reading_log: &ReadingLog) {
        let new = reading_log.structs.iter().skip(self.counts.len());
        self.counts.extend(new.map(|definition| (*definition, definition.parts.len())));
        let lacking = self.counts.iter().find(|(of, _)| Some(*of) == reading_log.lacks_default);
        self.least.extend(lacking.map(|(of, count)| (*of, count + 1)));
    }

    /// Advances to the next guess. Returns `false` if none is left.
    fn advance(&mut self) -> bool {
        while let Some((of, count)) = self.counts.pop() {
            if count > self.least.get(&of).copied().unwrap_or(0) {
                self.counts.push((of, count - 1));
                return true;
            }
        }
        false
    }
}

/// Whether `encoded` has a shallow fingerprint and also fits a version of `T` with fewer fields.
/// Release 0.1.5 refuses such a value even if the current version of `T` fits, so avoid sending
/// such values to that release.
#[doc(hidden)]
pub fn is_ambiguous<T: DeserializeOwned + 'static>(encoded: &[u8]) -> bool {
    fits_fewer_fields(fingerprint::known::<T>(), encoded, &mut discard::<T>)
}

fn fits_fewer_fields(known: &TypeInfo, encoded: &[u8], read: &mut Read<'_>) -> bool {
    let open_struct = || {
        let found = Fingerprint::of_value(encoded).filter(|found| *found != known.fingerprint)?;
        let older = known.older(found)?;
        let (start, end) = Decoder::with_limit(encoded, NO_LIMIT).frame(Fingerprint::BYTES).ok()?;
        older.try_readings(older.shallow.as_ref()?, start..end, &mut |past| {
            let body = Source::new(&encoded[..end], start);
            let (value, offset) = past.read(body, EMPTY_ELEMENTS_MAX, read);
            Some((value.is_ok() && offset == end, offset))
        })
    };
    known.stack.run(open_struct).is_some()
}

impl Older {
    /// [`read`](Older::read) for a shallow fingerprint.
    pub(super) fn read_shallow(
        &self,
        shallow: &Arc<Shallow>,
        body: &Source<'_>,
        limit: usize,
        read: &mut Read<'_>,
    ) -> (Result<(), Stop>, usize) {
        let (start, end) = (body.position(), body.position() + body.left());
        let mut outcome = None;
        let ambiguous = self.try_readings(shallow, start..end, &mut |past| {
            let is_todays = outcome.is_none();
            let limit = if is_todays { limit } else { limit.min(EMPTY_ELEMENTS_MAX) };
            let (value, offset) = past.read(body.clone(), limit, read);
            let fits = value.is_ok() && offset == end;
            if fits || is_todays {
                outcome = Some((value, offset));
            }
            (!(fits && is_todays)).then_some((fits, offset))
        });
        match ambiguous {
            Some(definition) => (Err(Cause::Ambiguous(definition.name).into()), start),
            None => outcome.expect("there is a first reading"),
        }
    }

    /// Calls `read` for each guess, beginning with the current numbers of fields. `read` returns
    /// whether the value fits and where the reading has stopped, or `None` to end the search.
    /// Returns a struct whose number of fields could not be determined, if there is one.
    fn try_readings(
        &self,
        shallow: &Arc<Shallow>,
        body: Range<usize>,
        read: &mut dyn FnMut(&mut OlderState) -> Option<(bool, usize)>,
    ) -> Option<Definition> {
        let mut bytes_left = body.len().saturating_mul(PASSES_MAX).saturating_add(SPARE_BYTES);
        let mut guess = Guess::default();
        let mut fitting: Option<(u64, Counts)> = None;
        loop {
            let older = guess.counts.iter().fold(self.clone(), |it, (of, n)| it.with(*of, *n));
            let mut past = OlderState::new(older);
            past.reading_log = Some(ReadingLog {
                shallow: Arc::clone(shallow),
                structs: Vec::new(),
                positions: Hash::new(),
                is_short: false,
                lacks_default: None,
            });
            let (fits, offset) = read(&mut past)?;
            let reading_log = past.reading_log.expect("a reading keeps its trail");
            guess.learn(&reading_log);
            if fits {
                let positions = reading_log.positions.finish();
                let (first, counts) = fitting.get_or_insert((positions, guess.counts.clone()));
                if *first != positions {
                    let differing = counts.iter().zip(&guess.counts).find(|(a, b)| a != b);
                    return differing.map(|((definition, _), _)| *definition);
                }
            }
            if !guess.advance() {
                return None;
            }
            bytes_left = bytes_left.saturating_sub(offset - body.start + READING_BYTES);
            if bytes_left == 0 {
                return guess.counts.last().map(|(definition, _)| *definition);
            }
        }
    }
}
