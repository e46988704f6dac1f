//! Finds out which earlier version of a type wrote a value, given the value's fingerprint.
//!
//! A struct or enum *grows* when fields or variants are appended to it. A fingerprint is a hash, so
//! it does not reveal what has grown since. The search therefore guesses earlier versions ("`Entry`
//! had only its first two fields") and computes their fingerprints. It first tries the versions
//! that are known from a stored [`Description`](super::Description), then those in which a single
//! struct or enum was shorter, and then combinations of several. Every guess might match the
//! fingerprint of an unrelated type by chance, so their number is limited.
//!
//! The type is passed around as a [`Walk`]: a pointer to a function that runs its `Deserialize`,
//! from which [`trace_version`] computes the fingerprint of any version.
//!
//! Each type's search has a lock of its own. Code that also needs [`DESCRIBED_VERSIONS`] takes that
//! lock second.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, MutexGuard, PoisonError};

use super::combinations::likely_combinations;
use super::{AliasCounts, Shallow, Truncation, Version};
use crate::schema::fingerprint::Fingerprint;
use crate::schema::trace::{Walk, trace, trace_version};
use crate::schema::type_info::TypeInfo;

/// The maximum length of [`DESCRIBED_VERSIONS`]. Each release adds one element for each type that
/// has grown.
const DESCRIBED_VERSIONS_MAX: usize = 256;

#[expect(clippy::disallowed_types, reason = "never held across a switch point")]
pub(super) type Mutex<T> = std::sync::Mutex<T>;

/// The earlier versions that stored descriptions have revealed to this process. They are tried for
/// every type, because other types may contain the same structs. For example, what we learn about
/// the request in a log entry also helps to decode the RPC that carries that request.
static DESCRIBED_VERSIONS: Mutex<Vec<Version>> = Mutex::new(Vec::new());

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Adds `version` to [`DESCRIBED_VERSIONS`], if it is new and there is room.
fn share_with_other_types(version: &Version) {
    let mut described = lock(&DESCRIBED_VERSIONS);
    if described.len() < DESCRIBED_VERSIONS_MAX && !described.contains(version) {
        described.push(version.clone());
    }
}

/// Empties [`DESCRIBED_VERSIONS`], so that a test does not profit from earlier descriptions.
#[cfg(test)]
pub(crate) fn forget_descriptions() {
    lock(&DESCRIBED_VERSIONS).clear();
}

/// The search for the earlier versions of one type. It pauses when it finds the requested
/// fingerprint, and resumes from there when an unknown one is requested.
#[derive(Default)]
pub(crate) struct Search {
    progress: Mutex<Progress>,
}

/// The guesses that a [`Search`] has tried, and those that remain.
#[derive(Default)]
struct Progress {
    /// The versions of the type that have been tried so far, keyed by fingerprint. A version
    /// appears twice if releases up to 0.1.4 computed a different, less complete fingerprint for it
    /// (its *shallow* fingerprint).
    versions: BTreeMap<Fingerprint, Arc<Version>>,
    /// The number of serde aliases in each struct or enum of the current type that has any. serde
    /// lists aliases among the real names, so every guess needs these numbers to discount them.
    aliases: AliasCounts,
    /// The number of elements of [`DESCRIBED_VERSIONS`] that were tried.
    described_versions_tried: usize,
    phase: Phase,
}

/// What a search tries next, once it has tried all the described versions.
#[derive(Default)]
enum Phase {
    /// It shortens each struct or enum alone. The results determine the combinations.
    #[default]
    SingleDefinitions,
    /// It shortens several at once.
    Combinations { untried: VecDeque<Version> },
}

/// A search has no guess left.
struct Exhausted;

/// Whether the current type can decode the values of a guessed version.
#[derive(PartialEq, Eq)]
enum Readability {
    Readable,
    /// A field that was added since that version has no default.
    LacksDefault,
}

impl TypeInfo {
    /// Returns the version of this type that has `fingerprint`, searching for it if necessary.
    /// Returns `None` if no guess matches.
    #[cold]
    pub(crate) fn find_version(&self, fingerprint: Fingerprint) -> Option<Arc<Version>> {
        let mut progress = lock(&self.search.progress);
        progress.ensure_started(self.walk);
        while !progress.versions.contains_key(&fingerprint) {
            progress.advance(self.walk).ok()?;
        }
        progress.versions.get(&fingerprint).cloned()
    }

    /// Converts a [shallow](Fingerprint::shallow_of) fingerprint of any version of this type to the
    /// full one. Other fingerprints are returned unchanged.
    pub(super) fn full_fingerprint(&self, fingerprint: Fingerprint) -> Fingerprint {
        match self.find_version(fingerprint).as_deref() {
            Some(Version { shallow: Some(shallow), .. }) => shallow.full,
            _ => fingerprint,
        }
    }

    /// Whether values with this fingerprint can be decoded as this type.
    pub(crate) fn can_read(&self, fingerprint: Fingerprint) -> bool {
        fingerprint == self.fingerprint
            || self.find_version(fingerprint).is_some_and(|version| !version.lacks_default)
    }

    /// Finds the version with `fingerprint` among the `guesses` from a description, and adds it to
    /// [`DESCRIBED_VERSIONS`], so that the searches for other types try it too.
    pub(super) fn learn_described_version(
        &self,
        fingerprint: Fingerprint,
        guesses: Vec<Version>,
    ) -> Option<Arc<Version>> {
        let mut progress = lock(&self.search.progress);
        progress.ensure_started(self.walk);
        let mut guesses = guesses.into_iter();
        while !progress.versions.contains_key(&fingerprint) {
            progress.try_guess(self.walk, guesses.next()?);
        }

        let version = &progress.versions[&fingerprint];
        share_with_other_types(version);
        Some(Arc::clone(version))
    }
}

impl Progress {
    /// Records the aliases and the current version of the type, unless that has been done before.
    fn ensure_started(&mut self, walk: Walk) {
        if self.versions.is_empty() {
            self.aliases = trace(walk).aliases;
            self.try_guess(walk, Version::default());
        }
    }

    /// Takes the next step in the order given at the top of this file.
    fn advance(&mut self, walk: Walk) -> Result<(), Exhausted> {
        let described = lock(&DESCRIBED_VERSIONS).get(self.described_versions_tried).cloned();
        if let Some(described) = described {
            self.described_versions_tried += 1;
            self.try_guess(walk, described);
            return Ok(());
        }

        match &mut self.phase {
            Phase::SingleDefinitions => {
                let decodable = self.try_single_definitions(walk);
                self.phase = Phase::Combinations { untried: likely_combinations(&decodable) };
            }
            Phase::Combinations { untried } => {
                let combination = untried.pop_front().ok_or(Exhausted)?;
                self.try_guess(walk, combination);
            }
        }
        Ok(())
    }

    /// Tries every way of shortening a single struct or enum. Returns the guesses in which all the
    /// removed fields have defaults, because only their values can be decoded. The fingerprints of
    /// the other guesses are recorded too, so that an error can name the field without a default.
    fn try_single_definitions(&mut self, walk: Walk) -> Vec<Truncation> {
        let mut decodable = Vec::new();
        for definition in trace(walk).definitions.into_keys() {
            // An enum keeps at least one variant, because otherwise no value could have been
            // written.
            let min_count = if definition.is_enum { 1 } else { 0 };
            for name_count in (min_count..definition.parts.len()).rev() {
                let guess = Version::default().with_name_count(definition, name_count);
                if self.try_guess(walk, guess) == Readability::Readable {
                    decodable.push(Truncation { definition, name_count });
                }
            }
        }
        decodable
    }

    /// Computes the fingerprints of the version `guess` and adds them to `versions`.
    fn try_guess(&mut self, walk: Walk, guess: Version) -> Readability {
        // The guess may come from another type, so only its numbers of parts are kept.
        let guess = Version { aliases: self.aliases.clone(), shallow: None, ..guess };
        let traced = trace_version(walk, guess.clone());
        let lacks_default = traced.lacks_default;
        let version = Version { lacks_default, has_witness: traced.has_hidden_parts, ..guess };

        let shallow_differs = traced.shallow_fingerprint != traced.fingerprint;
        if shallow_differs && !self.versions.contains_key(&traced.shallow_fingerprint) {
            let shallow = Shallow { covered: traced.shallow_definitions, full: traced.fingerprint };
            self.add_shallow(walk, traced.shallow_fingerprint, shallow, version.clone());
        }
        self.versions.entry(traced.fingerprint).or_insert_with(|| Arc::new(version));
        if lacks_default { Readability::LacksDefault } else { Readability::Readable }
    }

    /// Records the shallow `fingerprint`, which releases up to 0.1.4 computed for `version`. That
    /// fingerprint leaves out some structs, so all guesses that differ only in those structs share
    /// it. Only the first such guess is recorded, so we begin with the one that leaves them
    /// unchanged. The decoder later works out from each value how many fields they had.
    fn add_shallow(
        &mut self,
        walk: Walk,
        fingerprint: Fingerprint,
        shallow: Shallow,
        version: Version,
    ) {
        let mut simplest = version.clone();
        simplest.truncations.retain(|truncation| shallow.covered.contains(&truncation.definition));
        if simplest != version {
            // This may come back here, but with fewer truncations each time, so the recursion ends.
            self.try_guess(walk, simplest);
        }

        let version = Version { has_witness: false, shallow: Some(Arc::new(shallow)), ..version };
        self.versions.entry(fingerprint).or_insert_with(|| Arc::new(version));
    }
}
