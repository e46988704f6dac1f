//! Finds the field or variant that does not survive a round trip, and words the advice for it.
//!
//! The evidence is a pair of [`Transcript`]s of one made-up value: what the type's `Deserialize`
//! has read, and what its `Serialize` has then written. A transcript lists *items*, such as a
//! number, a length or a variant's index, each with the [`Location`] of its field in the type.

use std::iter::zip;

use super::transcript::{Item, Location, STD_RESULT_NAME, Transcript, kind, pair_structs};
use crate::schema::evolution::Definition;
use crate::schema::names::without_modules;
use crate::schema::trace::{ANY_KIND, Traced};

/// Why values of a type cannot be stored safely. The message names the field or variant at fault,
/// and how to fix it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("`{place}` {problem}")]
pub struct Flaw {
    /// The subject of the message, such as `Request::Put.key`.
    place: String,
    /// The rest of the sentence, including the remedy.
    problem: String,
}

// The messages, one for each cause.
impl Flaw {
    fn new(location: Location, problem: impl Into<String>) -> Flaw {
        Flaw { place: location.to_string(), problem: problem.into() }
    }

    /// Creates a flaw that storing the value as JSON would also fix. The advice differs for the
    /// checked type itself, which has no field to annotate.
    fn with_json_advice(location: Location, problem: &str) -> Flaw {
        let how = if location == Location::WHOLE_TYPE {
            "wrapping it in `labgob_json::Json` or in a struct with one field marked"
        } else {
            "marking the field that holds it"
        };
        let advice = format!("store it as JSON by {how} `#[serde(with = \"labgob_json\")]`");
        Flaw::new(location, format!("{problem}, or {advice}"))
    }

    /// Blames the checked type itself if the flaw names no part of it.
    pub(super) fn or_blame_type(mut self, rust_name: &str) -> Flaw {
        if self.place.is_empty() {
            self.place = without_modules(rust_name);
        }
        self
    }

    pub(super) fn self_describing(location: Location) -> Flaw {
        Flaw::with_json_advice(
            location,
            "needs a self-describing format, as `serde_json::Value`, `Decimal` and serde's \
             `untagged`, `tag` and `flatten` do; use a plain struct or enum",
        )
    }

    pub(super) fn unknown_length(location: Location) -> Flaw {
        Flaw::with_json_advice(
            location,
            "is written as a map or sequence of unknown length, as with serde's `flatten`; use a \
             plain struct or collection",
        )
    }

    pub(super) fn left_out(location: Location) -> Flaw {
        Flaw::new(
            location,
            "is left out of some values, which the decoder cannot notice; remove its \
             `skip_serializing_if`",
        )
    }

    pub(super) fn never_read(location: Location) -> Flaw {
        Flaw::new(
            location,
            "is written but never read; replace its `skip_deserializing` with `skip`",
        )
    }

    fn never_written(location: Location) -> Flaw {
        Flaw::new(location, "is read but never written; replace its `skip_serializing` with `skip`")
    }
}

// Finding the cause of a flaw.
impl Flaw {
    /// Searches the analysed structure of a type for a part that needs a self-describing format.
    pub(super) fn find_in_trace(traced: &Traced) -> Option<Flaw> {
        if !traced.needs_self_description {
            return None;
        }

        for (definition, part_types) in &traced.definitions {
            // The user cannot change `Result`, so it is never blamed.
            if definition.name == STD_RESULT_NAME {
                continue;
            }
            // The analysis calls such a part `ANY_KIND`, which may be nested: `Option<anything>`.
            if let Some(index) = part_types.iter().position(|name| name.contains(ANY_KIND)) {
                return Some(Flaw::self_describing(location_of_part(definition, index)));
            }
        }
        Some(Flaw::self_describing(Location::WHOLE_TYPE))
    }

    /// Explains why a value did not survive the round trip, given what its `Deserialize` has `read`
    /// and what its `Serialize` has `written`.
    pub(super) fn explain(read: &Transcript, written: &Transcript) -> Flaw {
        // A field that only one side knows shifts all later items, so look for one first.
        for (read_struct, written_struct) in pair_structs(read, written) {
            if let Some(field) = read_struct.surplus_field(written_struct) {
                return Flaw::never_written(field);
            }
            if let Some(field) = written_struct.surplus_field(read_struct) {
                return Flaw::never_read(field);
            }
        }

        for (read_item, written_item) in zip(&read.items, &written.items) {
            if let Some(flaw) = Flaw::compare_items(read_item, written_item) {
                return flaw;
            }
        }

        // The common items agree, so blame the first one that only the longer transcript has.
        let surplus = read.items.get(written.items.len()).or(written.items.get(read.items.len()));
        Flaw::with_json_advice(
            surplus.map_or(Location::WHOLE_TYPE, |item| item.location),
            "is not read in the way it is written; make its `Serialize` and `Deserialize` agree",
        )
    }

    /// Returns a flaw if the two sides disagree about an item's kind, or about a variant's index.
    fn compare_items(read: &Item, written: &Item) -> Option<Flaw> {
        if read.kind != written.kind {
            let problem = format!(
                "is written as {} but read as {}; make its `Serialize` and `Deserialize` agree",
                written.kind, read.kind
            );
            return Some(Flaw::with_json_advice(written.location, &problem));
        }
        if read.kind == kind::ENUM && read.value != written.value {
            let problem = format!(
                "is written as variant {} but read as variant {}, which happens after a variant \
                 with `skip` or `skip_deserializing`; move that variant to the end of the enum",
                written.value, read.value
            );
            return Some(Flaw::new(written.location, problem));
        }
        None
    }
}

/// The location of the field or variant with this `index`.
fn location_of_part(definition: &Definition, index: usize) -> Location {
    let part = definition.parts[index];
    if definition.is_enum {
        Location::new(definition.name, Some(part))
    } else {
        Location::new(definition.name, definition.variant).field(part)
    }
}
