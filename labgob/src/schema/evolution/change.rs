//! Explains to the user why this build cannot read the values that another build has stored.
//!
//! [`Description::check`] comes here once the fingerprints have shown that the types are
//! incompatible. We compare each stored *definition* (a struct, an enum, or a variant with named
//! fields) with the current one, and name the first *part* (field or variant) that differs.

use std::cmp::Reverse;
use std::fmt;
use std::iter::zip;

use super::description::{Description, Part};

/// Why this build cannot read values that were written with another definition of the type.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Change {
    /// The struct, enum or variant `name` used to have more fields or variants at its end than it
    /// has in this build, and `part` is the first of them. Either this build is the older one, or
    /// the part was removed.
    Unknown { name: String, part: String },
    /// Any other incompatible change, described in words.
    Other(String),
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Change::Unknown { name, part } => write!(f, "{name} has no `{part}`"),
            Change::Other(change) => f.write_str(change),
        }
    }
}

/// Finds the reason why the `current` type cannot read the values that `stored` describes.
pub(super) fn explain_incompatibility(current: &Description, stored: &Description) -> Change {
    for (name, old_parts) in &stored.definitions {
        let candidates = current.definitions_named(name);
        let Some(new_parts) = find_counterpart(stored, name, old_parts, &candidates) else {
            return Change::Other(format!("{name} was removed or renamed"));
        };

        // Appending parts is a compatible change.
        if candidates.iter().any(|candidate| candidate.starts_with(old_parts)) {
            continue;
        }
        if let Some(change) = find_changed_part(name, old_parts, new_parts) {
            return change;
        }
    }

    // All definitions look compatible, so the cause is something that they do not record.
    let reason = if current.type_info.is_none() {
        "a stored description cannot check another: use `Description::of`"
    } else {
        "a field or variant has changed its type, or a new field has no `#[serde(default)]`"
    };
    Change::Other(reason.to_owned())
}

/// Chooses the definition of this build that most likely corresponds to the stored definition
/// `name` with `old_parts`. There can be several `candidates`, because serde calls both
/// `get::Args` and `put::Args` just `Args`.
///
/// The candidate that has most of the old parts wins. In a tie, we prefer one that the stored
/// description does not already contain unchanged, and then the one with the fewest parts.
fn find_counterpart<'c>(
    stored: &Description,
    name: &str,
    old_parts: &[Part],
    candidates: &[&'c [Part]],
) -> Option<&'c [Part]> {
    candidates.iter().copied().min_by_key(|candidate| {
        let shared_parts =
            candidate.iter().filter(|new| old_parts.iter().any(|old| old.name == new.name)).count();
        let is_unchanged = stored.definitions_named(name).contains(candidate);
        (Reverse(shared_parts), is_unchanged, candidate.len())
    })
}

/// Describes the first old part of the definition `name` that was removed, moved or given another
/// type. Returns `None` if all old parts are unchanged.
fn find_changed_part(name: &str, old_parts: &[Part], new_parts: &[Part]) -> Option<Change> {
    let old_index = zip(old_parts, new_parts).take_while(|(old, new)| old == new).count();
    let Part { name: part_name, of: old_type } = old_parts.get(old_index)?;

    // If the new definition simply ends here, this build may be the older of the two.
    if old_index == new_parts.len() {
        return Some(Change::Unknown { name: name.to_owned(), part: part_name.clone() });
    }

    let message = match new_parts.iter().position(|part| part.name == *part_name) {
        Some(new_index) if new_index == old_index => {
            let new_type = &new_parts[new_index].of;
            format!("`{part_name}` of {name} was {old_type} and is {new_type}")
        }
        Some(_) => format!("`{part_name}` of {name} has moved"),
        None => format!("`{part_name}` is missing in {name}"),
    };
    Some(Change::Other(message))
}
