//! The structure of a type, as far as it has been discovered.
//!
//! labgob runs the type's `Deserialize` on made-up values several times. Each run is a *walk*, and
//! each request that `Deserialize` makes is recorded as a *fact* about one position in the type.
//! `struct Entry { command: Vec<u8> }` has three facts: the root is the struct `Entry`, its first
//! field is a sequence, and the element of that sequence is a `u8`. The fingerprint and the stored
//! description of the type are both computed from these facts.

use std::collections::{BTreeMap, BTreeSet};

use super::hash::Hash;
use super::path::{Path, Step};
use crate::schema::evolution::{AliasCounts, Definition};
use crate::schema::names::Name;

/// The kinds of requests for which descriptions have a notation of their own. Like all kinds, they
/// are hashed into fingerprints, and must never be reworded.
pub(super) mod kind {
    pub(crate) const OPTION: &str = "option";
    pub(crate) const SEQUENCE: &str = "sequence";
    pub(crate) const MAP: &str = "map";
    pub(crate) const UNIT_VARIANT: &str = "unit variant";
    pub(crate) const NEWTYPE_VARIANT: &str = "newtype variant";
    pub(crate) const STRUCT_VARIANT: &str = "struct variant";
}

/// What `Deserialize` asks for at one position.
#[derive(Clone, Copy)]
pub(super) struct Request {
    /// A kind of value, such as "u64", "tuple" or "struct".
    pub(super) kind: Name,
    /// Whatever else distinguishes the type, such as a tuple's length.
    pub(super) detail: u64,
    /// What descriptions call the type: the name of a struct or enum, and otherwise its kind.
    pub(super) name: Name,
}

impl Request {
    /// What the request contributes to the fingerprint.
    fn hash(&self) -> u64 {
        Hash::new().text(self.kind).number(self.detail).finish()
    }
}

/// The facts about one type, and what is needed to tell whether any are missing.
#[derive(Default)]
pub(super) struct Structure {
    facts: BTreeMap<Path, Request>,
    /// The structs, enums and variants with named fields that were found, each with its path.
    definitions: BTreeMap<Definition, Path>,
    /// How many fields, elements or variants the value at a path should have.
    expected_parts: BTreeMap<(Path, Step), usize>,
    /// The positions that a walk has reached while it was recording requests.
    reached: BTreeSet<Path>,
}

impl Structure {
    pub(super) fn has_fact(&self, path: Path) -> bool {
        self.facts.contains_key(&path)
    }

    pub(super) fn add_fact(&mut self, path: Path, request: Request) {
        self.facts.insert(path, request);
    }

    /// Remembers that the fields or variants of `definition` are described under `path`, so that
    /// their types can be looked up after the last walk.
    pub(super) fn add_definition(&mut self, definition: Definition, path: Path) {
        if !definition.parts.is_empty() {
            self.definitions.entry(definition).or_insert(path);
        }
    }

    /// Records that the value at `path` has `count` parts, all of which the walks should reach.
    pub(super) fn expect_parts(&mut self, path: Path, step: Step, count: usize) {
        self.expected_parts.entry((path, step)).or_insert(count);
    }

    pub(super) fn mark_reached(&mut self, path: Path) {
        self.reached.insert(path);
    }

    /// Expects no more parts of the value at `path`. The count given to `expect_parts` may have
    /// been too high, because serde includes the aliases of fields, which no walk ever reaches.
    pub(super) fn mark_all_parts_reached(&mut self, path: Path, step: Step) {
        // The entry must stay, or the next walk would expect the parts again.
        self.expected_parts.insert((path, step), 0);
    }

    /// Whether an expected part was never reached, so that the fingerprint is incomplete.
    pub(super) fn has_unreached_parts(&self) -> bool {
        self.expected_parts.iter().any(|(&(path, step), &count)| {
            (0..count).any(|index| !self.reached.contains(&path.indexed_step(step, index)))
        })
    }

    pub(super) fn definitions(&self) -> BTreeSet<Definition> {
        self.definitions.keys().copied().collect()
    }

    /// Hashes all requests that have been recorded, in the order of their paths.
    pub(super) fn hash_facts(&self) -> Hash {
        self.facts.iter().fold(Hash::new(), |hash, (path, request)| {
            hash.number(path.container.number()).number(path.steps).number(request.hash())
        })
    }

    /// Lists the types of the fields or variants of each definition.
    pub(super) fn part_types(&self) -> BTreeMap<Definition, Vec<String>> {
        let mut part_types = BTreeMap::new();
        for (&definition, path) in &self.definitions {
            let types = path.parts(definition).map(|part| self.type_at(part)).collect();
            part_types.insert(definition, types);
        }
        part_types
    }

    /// Counts the aliases of each definition that has any. serde lists aliases among the names, so
    /// any names beyond the parts that were requested are aliases.
    pub(super) fn count_aliases(&self) -> AliasCounts {
        let mut aliases = AliasCounts::new();
        for (&definition, path) in &self.definitions {
            let from_the_end = path.parts(definition).rev();
            let count = from_the_end.take_while(|&part| !self.has_fact(part)).count();
            if count > 0 {
                aliases.insert(definition, count);
            }
        }
        aliases
    }

    /// Formats the type at `path` for descriptions and messages, for example as `Option<u64>`.
    fn type_at(&self, path: Path) -> String {
        let inside = |step| self.type_at(path.step(step));
        match self.facts.get(&path).map_or("?", |request| request.name) {
            kind::OPTION => format!("Option<{}>", inside(Step::Some)),
            kind::SEQUENCE => format!("[{}]", inside(Step::Element)),
            kind::MAP => format!("{{{}: {}}}", inside(Step::Key), inside(Step::Value)),
            kind::NEWTYPE_VARIANT => inside(Step::Content),
            kind::UNIT_VARIANT | kind::STRUCT_VARIANT => String::new(),
            name => name.to_owned(),
        }
    }
}
