//! Finds the older definition that has a fingerprint.
//!
//! A fingerprint does not reveal what has grown, so the search guesses older definitions and
//! computes their fingerprints. It tries growth that is known from a
//! [`Description`](super::Description) first, then growth of a single struct or enum, and then
//! combinations. Every guess might match the fingerprint of an unrelated type by chance, so their
//! number is limited.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, MutexGuard, PoisonError};

use super::{Definition, Older, Shallow};
use crate::fingerprint::{Fingerprint, TypeInfo};
use crate::trace::{Walk, trace, trace_older};

/// The number of combinations of two or more grown definitions that are tried.
const COMBINATIONS_MAX: usize = 10_000;

/// How many of these combinations are chosen because few definitions have grown in them, by any
/// amount. The rest are chosen because the total growth is small.
const SHORT_COMBINATIONS: usize = 500;

/// The maximum length of [`KNOWN_GROWTH`]. Each release adds one element for each type that has
/// grown.
const KNOWN_GROWTH_MAX: usize = 256;

#[expect(clippy::disallowed_types, reason = "never held across a switch point")]
type Mutex<T> = std::sync::Mutex<T>;

/// The growth that is known from descriptions. It also helps to decode other types that contain the
/// same definitions, such as the RPC that carries the request of a log entry.
static KNOWN_GROWTH: Mutex<Vec<Older>> = Mutex::new(Vec::new());

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Forgets the growth that is known from descriptions.
#[cfg(test)]
pub(crate) fn forget_descriptions() {
    lock(&KNOWN_GROWTH).clear();
}

/// The search for one type. It pauses at a match, and resumes when another fingerprint is needed.
#[derive(Default)]
pub(crate) struct Search(Mutex<Progress>);

#[derive(Default)]
struct Progress {
    /// The definitions by fingerprint, full or shallow.
    found: BTreeMap<Fingerprint, Arc<Older>>,
    /// The aliases of today's definition.
    aliases: Vec<(Definition, usize)>,
    /// The number of elements of [`KNOWN_GROWTH`] that were tried.
    known_growth: usize,
    /// The combinations that remain to be tried. `None` until all single definitions have been
    /// tried.
    combinations: Option<VecDeque<Older>>,
}

/// A definition, and the number of parts that it may have had.
type Growth = (Definition, usize);

impl TypeInfo {
    /// The definition of this type with this fingerprint.
    #[cold]
    pub(crate) fn older(&self, fingerprint: Fingerprint) -> Option<Arc<Older>> {
        let mut progress = lock(&self.search.0);
        while !progress.found.contains_key(&fingerprint) && progress.advance(self.walk) {}
        progress.found.get(&fingerprint).cloned()
    }

    /// Whether values with this fingerprint can be decoded as this type.
    pub(crate) fn reads(&self, fingerprint: Fingerprint) -> bool {
        let older = || self.older(fingerprint).is_some_and(|older| !older.lacks_default);
        fingerprint == self.fingerprint || older()
    }

    /// Like [`reads`](TypeInfo::reads), but tries only these guesses. A match is remembered.
    pub(super) fn reads_with_guesses(&self, fingerprint: Fingerprint, guesses: Vec<Older>) -> bool {
        let mut progress = lock(&self.search.0);
        progress.begin(self.walk);
        let mut guesses = guesses.into_iter();
        while !progress.found.contains_key(&fingerprint) {
            let Some(guess) = guesses.next() else { return false };
            progress.try_guess(self.walk, guess);
        }
        let (older, mut known_growth) = (&*progress.found[&fingerprint], lock(&KNOWN_GROWTH));
        if known_growth.len() < KNOWN_GROWTH_MAX && !known_growth.contains(older) {
            known_growth.push(older.clone());
        }
        !older.lacks_default
    }
}

impl Progress {
    /// Records today's definition, unless the search has begun. Returns whether it did.
    fn begin(&mut self, walk: Walk) -> bool {
        let is_new = self.found.is_empty();
        if is_new {
            self.aliases = trace(walk).aliases;
            self.try_guess(walk, Older::default());
        }
        is_new
    }

    /// Tries further guesses. Returns `false` if none is left.
    fn advance(&mut self, walk: Walk) -> bool {
        if self.begin(walk) {
            return true;
        }
        let known_growth = lock(&KNOWN_GROWTH).get(self.known_growth).cloned();
        if let Some(known_growth) = known_growth {
            self.known_growth += 1;
            self.try_guess(walk, known_growth);
        } else if let Some(combinations) = &mut self.combinations {
            let Some(next) = combinations.pop_front() else { return false };
            self.try_guess(walk, next);
        } else {
            self.combinations = Some(combinations(&self.try_single_definitions(walk)));
        }
        true
    }

    /// Tries each possible growth of a single definition, and returns those whose new fields all
    /// have defaults. The others are recorded too, so that an error can name the field without a
    /// default.
    fn try_single_definitions(&mut self, walk: Walk) -> Vec<Growth> {
        let mut allowed = Vec::new();
        for definition in trace(walk).definitions.into_keys() {
            // An enum without variants had no values.
            for parts in (usize::from(definition.is_enum)..definition.parts.len()).rev() {
                if self.try_guess(walk, Older::default().with(definition, parts)) {
                    allowed.push((definition, parts));
                }
            }
        }
        allowed
    }

    /// Records the fingerprints of a guess. Returns whether all new fields have defaults.
    fn try_guess(&mut self, walk: Walk, guess: Older) -> bool {
        let guess = Older { aliases: self.aliases.clone(), shallow: None, ..guess };
        let traced = trace_older(walk, guess.clone());
        let (lacks_default, has_witness) = (traced.lacks_default, traced.has_hidden_parts);
        let older = Older { lacks_default, has_witness, ..guess };
        if traced.shallow != traced.fingerprint && !self.found.contains_key(&traced.shallow) {
            let shallow = Shallow { covered: traced.covered, full: traced.fingerprint };
            self.add_shallow(walk, traced.shallow, shallow, older.clone());
        }
        self.found.entry(traced.fingerprint).or_insert_with(|| Arc::new(older));
        !lacks_default
    }

    /// Records a shallow fingerprint. It says nothing about the definitions that it does not cover,
    /// so their growth is not recorded here. The decoder works it out for each value instead.
    fn add_shallow(&mut self, walk: Walk, of: Fingerprint, shallow: Shallow, older: Older) {
        let mut covered = older.clone();
        covered.grown.retain(|(definition, _)| shallow.covered.contains(definition));
        if covered != older {
            self.try_guess(walk, covered);
        }
        let older = Older { has_witness: false, shallow: Some(Arc::new(shallow)), ..older };
        self.found.entry(of).or_insert_with(|| Arc::new(older));
    }
}

/// Lists the most likely combinations of `growth`, which must be sorted by definition.
fn combinations(growth: &[Growth]) -> VecDeque<Older> {
    let mut list = Combinations { growth, seen: BTreeSet::new(), guesses: VecDeque::new() };
    list.add_short_ones();
    let mut weight_max = 4_usize;
    while list.add_light_ones(&mut Vec::new(), weight_max) && list.seen.len() < COMBINATIONS_MAX {
        weight_max = weight_max.saturating_mul(2);
    }
    list.guesses
}

/// A combination is a list of ascending positions in `growth`.
struct Combinations<'g> {
    growth: &'g [Growth],
    seen: BTreeSet<Vec<usize>>,
    guesses: VecDeque<Older>,
}

impl Combinations<'_> {
    fn add(&mut self, combination: &[usize]) {
        if combination.len() > 1 && self.seen.insert(combination.to_vec()) {
            let growth = combination.iter().map(|at| self.growth[*at]);
            let guess = growth.fold(Older::default(), |older, (of, parts)| older.with(of, parts));
            self.guesses.push_back(guess);
        }
    }

    /// The positions that may follow a combination: those of later definitions.
    fn after(&self, combination: &[usize]) -> std::ops::Range<usize> {
        let first = combination.last().map_or(0, |last| {
            self.growth.partition_point(|(definition, _)| *definition <= self.growth[*last].0)
        });
        first..self.growth.len()
    }

    /// Adds all pairs, then all triples, and so on, up to [`SHORT_COMBINATIONS`].
    fn add_short_ones(&mut self) {
        let mut shorter = VecDeque::from([Vec::new()]);
        while let Some(combination) = shorter.pop_front() {
            for at in self.after(&combination) {
                if self.seen.len() == SHORT_COMBINATIONS {
                    return;
                }
                let longer = [&combination[..], &[at]].concat();
                self.add(&longer);
                shorter.push_back(longer);
            }
        }
    }

    /// Adds all extensions of `combination` up to a maximum weight, where a definition with `n` new
    /// parts multiplies the weight by `n + 1`. Returns whether any heavier ones were left out.
    fn add_light_ones(&mut self, combination: &mut Vec<usize>, weight_max: usize) -> bool {
        let mut has_heavier = false;
        for at in self.after(combination) {
            let (definition, parts) = self.growth[at];
            let weight = definition.parts.len() - parts + 1;
            if weight > weight_max || self.seen.len() >= COMBINATIONS_MAX {
                has_heavier = true;
                continue;
            }
            combination.push(at);
            self.add(combination);
            has_heavier |= self.add_light_ones(combination, weight_max / weight);
            combination.pop();
        }
        has_heavier
    }
}
