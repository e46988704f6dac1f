//! Older definitions of a type, whose values can still be read and written.
//!
//! A type *grows* when variants are appended to an enum or fields to a struct. Values encoded
//! before that carry the fingerprint of the older definition, and a hash cannot be inverted, so the
//! decoder guesses. It fingerprints the type as if some structs or enums had only their first few
//! fields or variants ([`Version`]), and compares the result with the value's fingerprint. The
//! guesses come from a [`Description`] stored with the data, or from a [`search`].
//!
//! Once the version is known, [`reading`] decodes its values, and [`downgrade`] writes them.
//! [`shallow`] reads the logs and snapshots that releases up to 0.1.4 stored with incomplete
//! fingerprints.

mod change;
mod combinations;
mod description;
mod downgrade;
mod guess;
mod newer_parts;
mod reading;
mod search;
mod shallow;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::schema::names::{Name, Names};
pub use change::Change;
pub use description::Description;
pub use downgrade::{NewFields, RequestType, convert, encode_as};
pub(crate) use reading::{FieldCounts, ReadOutcome, ReadValue, VersionState};
pub(crate) use search::Search;
#[cfg(test)]
pub(crate) use search::forget_descriptions;
use shallow::Shallow;

/// A struct, an enum, or a variant with named fields, as serde describes it.
///
/// Stored data lists definitions in their derived order, so do not reorder the fields.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Definition {
    /// The name of the struct or enum.
    pub(crate) name: Name,
    /// Set if this describes the fields of one variant of the enum.
    pub(crate) variant: Option<Name>,
    /// The names of the fields, or of the variants of an enum. serde includes their aliases, so
    /// there can be more names than parts.
    pub(crate) parts: Names,
    pub(crate) is_enum: bool,
}

impl Definition {
    #[inline]
    pub(crate) fn of_struct(name: Name, fields: Names) -> Definition {
        Definition { name, variant: None, parts: fields, is_enum: false }
    }

    #[inline]
    pub(crate) fn of_enum(name: Name, variants: Names) -> Definition {
        Definition { name, variant: None, parts: variants, is_enum: true }
    }

    /// The definition of this enum's variant `index`, which has the named `fields`.
    #[inline]
    pub(crate) fn struct_variant(&self, index: usize, fields: Names) -> Definition {
        let variant = self.parts.get(index).copied();
        Definition { name: self.name, variant, parts: fields, is_enum: false }
    }

    /// `Name`, or `Name::Variant`.
    fn qualified_name(&self) -> String {
        match self.variant {
            Some(variant) => format!("{}::{variant}", self.name),
            None => self.name.to_owned(),
        }
    }
}

/// The number of `#[serde(alias)]` names in each definition that has any.
pub(crate) type AliasCounts = BTreeMap<Definition, usize>;

/// One version of a type, described by how it differs from the current one. The default is the
/// current version itself.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Version {
    /// The structs and enums that had fewer fields or variants than they have now.
    truncations: Vec<Truncation>,
    aliases: AliasCounts,
    /// Whether a field that was added since this version has no default. Values of this version
    /// then cannot be read, but recognising them lets the error name the field.
    lacks_default: bool,
    /// Whether each value begins with a hash of its own structure (a
    /// [witness](crate::schema::trace::witness)), because the fingerprint does not cover the whole
    /// type.
    pub(crate) has_witness: bool,
    /// Set if the values carry the less complete fingerprint that releases up to 0.1.4 computed for
    /// this version.
    shallow: Option<Arc<Shallow>>,
}

/// States that a definition had only the first `name_count` of its current names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Truncation {
    definition: Definition,
    name_count: usize,
}

impl Version {
    /// Changes this version so that `definition` has only its first `name_count` names.
    pub(crate) fn with_name_count(mut self, definition: Definition, name_count: usize) -> Version {
        self.truncations.retain(|truncation| truncation.definition != definition);
        if name_count < definition.parts.len() {
            self.truncations.push(Truncation { definition, name_count });
        }
        self
    }

    /// Applies [`with_name_count`](Version::with_name_count) for each of the `truncations`.
    fn with_truncations(mut self, truncations: impl IntoIterator<Item = Truncation>) -> Version {
        for Truncation { definition, name_count } in truncations {
            self = self.with_name_count(definition, name_count);
        }
        self
    }

    /// Returns how many names `definition` had in this version, including aliases.
    pub(crate) fn name_count(&self, definition: Definition) -> usize {
        self.truncations
            .iter()
            .find(|truncation| truncation.definition == definition)
            .map_or(definition.parts.len(), |truncation| truncation.name_count)
    }

    /// Returns how many fields or variants of `definition` a visitor may be given in this version.
    pub(crate) fn part_count(&self, definition: Definition) -> usize {
        self.without_aliases(definition, self.name_count(definition))
    }

    /// Returns how many of the names of `definition` are aliases.
    fn alias_count(&self, definition: Definition) -> usize {
        self.aliases.get(&definition).copied().unwrap_or(0)
    }

    /// Converts a number of names to a number of fields or variants.
    ///
    /// Suppose that serde lists `["form", "shape", "size", "colour"]`, where `form` is an alias of
    /// `shape`. The version before `colour` had three names, but only two fields. All aliases
    /// belong to the older version, since a type cannot gain any as it grows. The full number of
    /// names is returned unchanged, because a visitor stops by itself after its last part.
    pub(crate) fn without_aliases(&self, definition: Definition, name_count: usize) -> usize {
        let is_truncated = name_count < definition.parts.len();
        if is_truncated {
            name_count.saturating_sub(self.alias_count(definition))
        } else {
            name_count
        }
    }
}
