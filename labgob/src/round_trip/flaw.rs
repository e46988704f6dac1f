//! Finds the field or variant that does not survive a round trip, by comparing what the type's
//! `Deserialize` has read with what its `Serialize` has written.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::error::{Name, without_modules};
use crate::trace::{ANY_KIND, Hash, Traced};

const RESULT: Name = "Result";

/// Why values of a type cannot be stored safely. The message names the field or variant at fault,
/// and how to fix it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("`{place}` {problem}")]
pub struct Flaw {
    place: String,
    problem: String,
}

/// A struct, a variant, or one of their fields. The default is the checked type itself.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) of: Name,
    pub(super) variant: Option<Name>,
    pub(super) field: Option<Name>,
}

impl Place {
    fn of(name: Name, variant: Option<Name>) -> Place {
        Place { of: name, variant, field: None }
    }

    pub(super) fn field(self, name: Name) -> Place {
        Place { field: Some(name), ..self }
    }

    /// The location inside the struct or enum `name`, which occurs at this location. A `Result`
    /// does not count as a separate location, because the user cannot change its definition.
    pub(super) fn enter(self, name: Name, variant: Option<Name>) -> Place {
        if name == RESULT { self } else { Place::of(name, variant) }
    }

    fn has(self, problem: impl Into<String>) -> Flaw {
        Flaw { place: self.to_string(), problem: problem.into() }
    }

    /// Reports a flaw that storing the value as JSON would also fix. The advice differs for the
    /// checked type itself, which has no field to annotate.
    fn has_unless_json(self, problem: &str) -> Flaw {
        let how = if self == Place::default() {
            "wrapping it in `labgob_json::Json` or in a struct with one field marked"
        } else {
            "marking the field that holds it"
        };
        self.has(format!(
            "{problem}, or store it as JSON by {how} `#[serde(with = \"labgob_json\")]`"
        ))
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.of)?;
        self.variant.map_or(Ok(()), |variant| write!(f, "::{variant}"))?;
        self.field.map_or(Ok(()), |field| write!(f, ".{field}"))
    }
}

/// What one value has read or written, in order.
#[derive(Default)]
pub(super) struct Log {
    pub(super) items: Vec<Item>,
    pub(super) structs: Vec<Fields>,
    /// Set if the value used a serde feature that the format does not support.
    pub(super) flaw: Option<Flaw>,
}

/// One encoded item: a number, a string, a length, or the tag of an option or enum.
pub(super) struct Item {
    pub(super) place: Place,
    pub(super) kind: Name,
    /// For an enum, the index of the variant. For other items, a number that stands for the value,
    /// and that can be compared only with numbers from the same log.
    pub(super) value: u64,
}

pub(super) const VARIANT: Name = "an enum";

/// One value of a struct, or of a variant with named fields.
pub(super) struct Fields {
    pub(super) owner: Place,
    /// The names of the fields. When they come from `Deserialize`, they include aliases.
    pub(super) names: Vec<Name>,
    /// For each field, the result of [`Log::hash_since`].
    pub(super) values: Vec<Option<u64>>,
}

impl Log {
    /// A hash of the items from position `start` on, or `None` if there are none.
    pub(super) fn hash_since(&self, start: usize) -> Option<u64> {
        let items = &self.items[start..];
        let hash = items.iter().fold(Hash::new(), |hash, item| hash.number(item.value));
        (!items.is_empty()).then(|| hash.finish())
    }

    /// Pairs the n-th occurrence of each struct in this log with its n-th occurrence in `written`.
    fn pairs<'l>(&'l self, written: &'l Log) -> impl Iterator<Item = (&'l Fields, &'l Fields)> {
        let mut unpaired: Vec<&Fields> = written.structs.iter().collect();
        self.structs.iter().filter_map(move |read| {
            let partner = unpaired.iter().position(|written| written.owner == read.owner)?;
            Some((read, unpaired.remove(partner)))
        })
    }
}

impl Flaw {
    /// Blames the checked type, whose Rust name is `name`, if the flaw names no part of it.
    pub(super) fn or_in(mut self, name: &str) -> Flaw {
        if self.place.is_empty() {
            self.place = without_modules(name);
        }
        self
    }

    pub(super) fn self_describing(place: Place) -> Flaw {
        place.has_unless_json(
            "needs a self-describing format, as `serde_json::Value`, `Decimal` and serde's \
             `untagged`, `tag` and `flatten` do; use a plain struct or enum",
        )
    }

    pub(super) fn unknown_length(place: Place) -> Flaw {
        place.has_unless_json(
            "is written as a map or sequence of unknown length, as with serde's `flatten`; use a \
             plain struct or collection",
        )
    }

    pub(super) fn left_out(place: Place) -> Flaw {
        place.has(
            "is left out of some values, which the decoder cannot notice; remove its \
             `skip_serializing_if`",
        )
    }

    fn never_read(place: Place) -> Flaw {
        place.has("is written but never read; replace its `skip_deserializing` with `skip`")
    }

    /// Searches the structure that `trace` has found for a part that needs a self-describing
    /// format.
    pub(super) fn in_trace(traced: &Traced) -> Option<Flaw> {
        let mut definitions = traced.definitions.iter().filter(|(it, _)| it.name != RESULT);
        let named = definitions.find_map(|(definition, types)| {
            let part = definition.parts[types.iter().position(|of| of.contains(ANY_KIND))?];
            Some(if definition.is_enum {
                Place::of(definition.name, Some(part))
            } else {
                Place::of(definition.name, definition.variant).field(part)
            })
        });
        traced.needs_self_description.then(|| Flaw::self_describing(named.unwrap_or_default()))
    }

    /// Explains why a value did not survive the round trip, given what its `Deserialize` has `read`
    /// and what its `Serialize` has `written`.
    pub(super) fn explain(read: &Log, written: &Log) -> Flaw {
        let in_fields = read.pairs(written).find_map(|(read, written)| {
            let only_in = |one: &Fields, other: &Fields| {
                let has_more =
                    one.values.iter().flatten().count() > other.values.iter().flatten().count();
                let name = one.names.iter().find(|name| !other.names.contains(name));
                name.filter(|_| has_more).map(|name| one.owner.field(name))
            };
            let never_written =
                "is read but never written; replace its `skip_serializing` with `skip`";
            let never_written = only_in(read, written).map(|place| place.has(never_written));
            never_written.or_else(|| only_in(written, read).map(Flaw::never_read))
        });
        let in_items = || read.items.iter().zip(&written.items).find_map(Flaw::between);
        in_fields.or_else(in_items).unwrap_or_else(|| {
            let surplus =
                read.items.get(written.items.len()).or(written.items.get(read.items.len()));
            surplus.map_or_else(Place::default, |item| item.place).has_unless_json(
                "is not read in the way it is written; make its `Serialize` and `Deserialize` \
                 agree",
            )
        })
    }

    fn between((read, written): (&Item, &Item)) -> Option<Flaw> {
        if read.kind != written.kind {
            return Some(written.place.has_unless_json(&format!(
                "is written as {} but read as {}; make its `Serialize` and `Deserialize` agree",
                written.kind, read.kind
            )));
        }
        (read.kind == VARIANT && read.value != written.value).then(|| {
            written.place.has(format!(
                "is written as variant {} but read as variant {}, which happens after a variant \
                 with `skip` or `skip_deserializing`; move that variant to the end of the enum",
                written.value, read.value
            ))
        })
    }
}

/// Finds a field that is written but never read. Decoding can still succeed if another field is
/// read but never written, so we look for a name that `Serialize` uses and `Deserialize` does not
/// know. A field that was merely renamed has such a name too, but its value varies with the input,
/// whereas a field that is never read has the same value in all samples.
#[derive(Default)]
pub(super) struct UnreadFields(BTreeMap<Place, Suspect>);

#[derive(Default)]
struct Suspect {
    /// The values that were read at the field's position, and the values that the field has
    /// written.
    inputs: BTreeSet<u64>,
    outputs: BTreeSet<u64>,
    /// Whether its struct writes more fields than it reads.
    is_surplus: bool,
}

impl UnreadFields {
    pub(super) fn note(&mut self, read: &Log, written: &Log) {
        for (read, written) in read.pairs(written) {
            // An unknown field that takes no bytes, such as a `PhantomData`, does no harm.
            let counts =
                |(name, value): &(Name, &Option<u64>)| value.is_some() || read.names.contains(name);
            let fields = written.names.iter().copied().zip(&written.values);
            let is_surplus = fields.filter(counts).count() > read.values.len();
            for (at, name) in written.names.iter().enumerate() {
                if !read.names.contains(name) {
                    let suspect = self.0.entry(written.owner.field(name)).or_default();
                    suspect.inputs.extend(read.values.get(at).copied().flatten());
                    suspect.outputs.extend(written.values[at]);
                    suspect.is_surplus |= is_surplus;
                }
            }
        }
    }

    pub(super) fn flaw(&self) -> Option<Flaw> {
        let is_unread =
            |it: &Suspect| it.outputs.len() == 1 && (it.is_surplus || it.inputs.len() > 1);
        self.0.iter().find(|(_, it)| is_unread(it)).map(|(place, _)| Flaw::never_read(*place))
    }
}
