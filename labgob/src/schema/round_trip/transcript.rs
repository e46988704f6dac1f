//! A *transcript* lists what one value has read in its `Deserialize`, or written in its
//! `Serialize`, and in which field.
//!
//! The two transcripts of a correct type correspond item by item. If a value does not survive a
//! round trip, their first difference shows which field or variant is to blame.

use std::fmt;

use super::Flaw;
use crate::schema::names::Name;
use crate::schema::trace::Hash;

/// serde's name for `Result`. We never blame that enum, because the user cannot change it.
pub(super) const STD_RESULT_NAME: Name = "Result";

/// The kinds of items, in words that fit a message. The kind of a number is its type, such as "u8".
pub(super) mod kind {
    pub(crate) const BOOL: &str = "bool";
    pub(crate) const CHAR: &str = "char";
    pub(crate) const STRING: &str = "a string";
    pub(crate) const BYTES: &str = "bytes";
    pub(crate) const OPTION: &str = "an option";
    pub(crate) const SEQUENCE: &str = "a sequence";
    pub(crate) const MAP: &str = "a map";
    pub(crate) const ENUM: &str = "an enum";
}

/// What one value has read or written, in order.
#[derive(Default)]
pub(super) struct Transcript {
    pub(super) items: Vec<Item>,
    /// The structs in the value, in the order in which they ended.
    pub(super) structs: Vec<StructRecord>,
    /// Set if the value used a serde feature that the format does not support.
    pub(super) flaw: Option<Flaw>,
}

impl Transcript {
    /// A hash of the items from position `start` on, or `None` if there are none.
    pub(super) fn hash_since(&self, start: usize) -> Option<u64> {
        let items = &self.items[start..];
        if items.is_empty() {
            return None;
        }
        Some(items.iter().fold(Hash::new(), |hash, item| hash.number(item.value)).finish())
    }
}

/// Pairs the n-th occurrence of each struct in `read` with its n-th occurrence in `written`.
/// Occurrences without a partner are left out.
pub(super) fn pair_structs<'t>(
    read: &'t Transcript,
    written: &'t Transcript,
) -> Vec<(&'t StructRecord, &'t StructRecord)> {
    let mut pairs = Vec::new();
    let mut unpaired: Vec<&StructRecord> = written.structs.iter().collect();
    for record in &read.structs {
        if let Some(partner) = unpaired.iter().position(|other| other.owner == record.owner) {
            pairs.push((record, unpaired.remove(partner)));
        }
    }
    pairs
}

/// One encoded item: a number, a string, a length, or the tag of an option or enum.
pub(super) struct Item {
    pub(super) location: Location,
    /// What the item is, in words that fit a message, such as "u8" or "a string".
    pub(super) kind: Name,
    /// For an enum, the index of the variant. For other items, a number that stands for the value,
    /// and that can be compared only with numbers from the same side of the round trip.
    pub(super) value: u64,
}

/// One value of a struct, or of a variant with named fields.
pub(super) struct StructRecord {
    /// The struct or variant.
    pub(super) owner: Location,
    /// The names of the fields. When they come from `Deserialize`, they include aliases.
    pub(super) names: Vec<Name>,
    /// A hash of each field's items, or `None` for a field that takes no bytes.
    pub(super) value_hashes: Vec<Option<u64>>,
}

impl StructRecord {
    /// If this record has more non-empty fields than `other`, returns the first that `other` lacks.
    /// A name alone proves nothing, because a field can be renamed on one side only.
    pub(super) fn surplus_field(&self, other: &StructRecord) -> Option<Location> {
        if self.count_non_empty_fields() <= other.count_non_empty_fields() {
            return None;
        }
        let name = self.names.iter().find(|name| !other.names.contains(name))?;
        Some(self.owner.field(name))
    }

    fn count_non_empty_fields(&self) -> usize {
        self.value_hashes.iter().flatten().count()
    }
}

/// A struct, a variant, or one of their fields, such as `Request::Put.key`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Location {
    type_name: Name,
    variant: Option<Name>,
    field: Option<Name>,
}

impl Location {
    /// The checked type itself. It is displayed as an empty string.
    pub(super) const WHOLE_TYPE: Location = Location { type_name: "", variant: None, field: None };

    pub(super) fn new(type_name: Name, variant: Option<Name>) -> Location {
        Location { type_name, variant, field: None }
    }

    /// The location of a field of this struct or variant.
    pub(super) fn field(self, name: Name) -> Location {
        Location { field: Some(name), ..self }
    }

    /// The location inside a struct or enum that occurs here. A `Result` counts as part of the
    /// field that holds it.
    pub(super) fn enter(self, type_name: Name, variant: Option<Name>) -> Location {
        if type_name == STD_RESULT_NAME { self } else { Location::new(type_name, variant) }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.type_name)?;
        if let Some(variant) = self.variant {
            write!(f, "::{variant}")?;
        }
        if let Some(field) = self.field {
            write!(f, ".{field}")?;
        }
        Ok(())
    }
}
