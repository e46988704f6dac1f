//! Type descriptions to store with the data, so that a later build can tell how a type has grown,
//! and can name any incompatible change.
//!
//! A type consists of *definitions*: its structs, enums, and variants with named fields. The
//! *parts* of a definition are its fields or variants, and it *grows* when parts are appended.
//! Fingerprints decide whether two builds are compatible. A description only suggests which older
//! [`Version`]s to fingerprint, and explains a mismatch.

use std::collections::BTreeSet;
use std::fmt;
use std::iter::zip;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::change::{Change, explain_incompatibility};
use super::{Definition, Version};
use crate::schema::fingerprint::Fingerprint;
use crate::schema::trace::trace;
use crate::schema::type_info::TypeInfo;

/// Several definitions can have the same name. This limits how many ways of matching them between
/// two builds are tried.
const GUESSES_MAX: usize = 256;

/// The schema of a type in one build of a program: its fingerprint, and the names and types of all
/// its fields and variants. Store it with your data, so that a later build can
/// [`check`](Description::check) that it can still read the data.
///
/// ```
/// # use serde::{Deserialize, Serialize};
/// # let stored = { #[derive(Deserialize)] enum Colour { Red, Green } labgob::Description::of::<Colour>() };
/// #[derive(Serialize, Deserialize)]
/// enum Colour { Red, Blue }
///
/// // `stored` was created when a colour was red or green.
/// let change = labgob::Description::of::<Colour>().check(&stored).unwrap_err();
/// assert_eq!(change.to_string(), "`Green` is missing in Colour");
/// ```
#[derive(Clone, Serialize, Deserialize)]
pub struct Description {
    pub fingerprint: Fingerprint,
    /// The name and the parts of each struct, enum, and variant with named fields. The tuple is
    /// part of the stored format.
    pub(super) definitions: Vec<(String, Vec<Part>)>,
    /// The cached analysis of the type. `None` if the description was read from storage.
    #[serde(skip)]
    pub(super) type_info: Option<&'static TypeInfo>,
}

impl fmt::Debug for Description {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Description").field(&self.fingerprint).field(&self.definitions).finish()
    }
}

/// A field or a variant. This struct is stored, so its names must not change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Part {
    pub(super) name: String,
    /// The type of the part. Empty for a variant without content.
    pub(super) of: String,
}

impl Description {
    /// Describes `T`.
    pub fn of<T: DeserializeOwned + 'static>() -> Description {
        Description::from_type_info(TypeInfo::of::<T>())
    }

    fn from_type_info(type_info: &'static TypeInfo) -> Description {
        let mut definitions = Vec::new();
        for (definition, part_types) in trace(type_info.walk).definitions {
            let parts = zip(definition.parts, part_types)
                .map(|(&name, part_type)| Part { name: name.to_owned(), of: part_type })
                .collect();
            definitions.push((definition.qualified_name(), parts));
        }
        Description { fingerprint: type_info.fingerprint, definitions, type_info: Some(type_info) }
    }

    /// Checks that this type can decode values that another build encoded with the definition
    /// `stored`. `self` must come from [`Description::of`] in this process, not from storage.
    ///
    /// After a successful check, this process can read and write values of the older definition, no
    /// matter how many of its structs and enums have grown since.
    ///
    /// # Errors
    /// The first incompatible [`Change`].
    pub fn check(&self, stored: &Description) -> Result<(), Change> {
        let Some(type_info) = self.type_info else {
            return Err(explain_incompatibility(self, stored));
        };
        if stored.fingerprint == type_info.fingerprint {
            return Ok(());
        }

        let guesses = guess_older_versions(stored, type_info);
        match type_info.learn_described_version(stored.fingerprint, guesses) {
            Some(version) if !version.lacks_default => Ok(()),
            _ => Err(explain_incompatibility(self, stored)),
        }
    }

    /// Converts a [shallow](Fingerprint::shallow_of) fingerprint of this type, or of an older
    /// definition, to the full one. Any other fingerprint is returned unchanged.
    /// [`encode_as`](crate::encode_as) writes the same fields for both, but only the full one rules
    /// out [`Error::Ambiguous`](crate::Error::Ambiguous). `self` must come from [`Description::of`]
    /// in this process.
    pub fn in_full(&self, fingerprint: Fingerprint) -> Fingerprint {
        match self.type_info {
            Some(type_info) => type_info.full_fingerprint(fingerprint),
            None => fingerprint,
        }
    }

    /// The parts of each definition with this name.
    pub(super) fn definitions_named(&self, name: &str) -> Vec<&[Part]> {
        self.definitions
            .iter()
            .filter(|(other_name, _)| other_name == name)
            .map(|(_, parts)| parts.as_slice())
            .collect()
    }
}

/// Lists the older versions of `current_type` that `stored` may describe. A type
/// grows only by appending parts, so a version is given by each definition's number of parts.
fn guess_older_versions(stored: &Description, current_type: &TypeInfo) -> Vec<Version> {
    let mut guesses = vec![Version::default()];
    let mut missing_definitions = Vec::new();
    for definition in trace(current_type.walk).definitions.into_keys() {
        let part_counts = possible_part_counts(stored, definition);
        if part_counts.is_empty() {
            missing_definitions.push(definition);
        } else {
            guesses = expand_guesses(&guesses, definition, &part_counts);
        }
    }

    // A struct or enum can be missing from the description because it is new, because the
    // analysis did not reach it, or because it was empty. So also try it without any parts.
    for mut guess in guesses.clone() {
        for &definition in &missing_definitions {
            guess = guess.with_name_count(definition, 0);
        }
        guesses.push(guess);
    }
    guesses
}

/// How many parts `definition` may have had when `stored` was written. It may have grown
/// from any stored definition that has the same name and a prefix of its parts.
fn possible_part_counts(stored: &Description, definition: Definition) -> BTreeSet<usize> {
    let mut counts = BTreeSet::new();
    for parts in stored.definitions_named(&definition.qualified_name()) {
        let part_names: Vec<&str> = parts.iter().map(|part| part.name.as_str()).collect();
        if definition.parts.starts_with(&part_names) {
            counts.insert(parts.len());
        }
    }
    counts
}

/// Combines each guess with each possible number of parts of `definition`, the largest first.
/// Returns at most [`GUESSES_MAX`] combinations.
fn expand_guesses(
    guesses: &[Version],
    definition: Definition,
    part_counts: &BTreeSet<usize>,
) -> Vec<Version> {
    let mut combinations = Vec::new();
    for guess in guesses {
        for &count in part_counts.iter().rev() {
            combinations.push(guess.clone().with_name_count(definition, count));
            if combinations.len() == GUESSES_MAX {
                return combinations;
            }
        }
    }
    combinations
}
