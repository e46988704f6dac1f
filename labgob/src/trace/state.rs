//! The state that is kept between the walks over one type. A *walk* is one run of the type's
//! `Deserialize` on made-up values (see the [parent module](super)). Each walk adds the requests
//! that it sees, and notes which values the type rejected, so that the next walk gets further.

use std::collections::{BTreeMap, BTreeSet};

use super::hash::Hash;
use super::witness::Input;
use super::{REQUESTS_MAX, fillers};
use crate::error::Name;
use crate::evolution::{Definition, Version};

/// A position in a type, such as "the element of the second field of `Entry`". It is relative to
/// the nearest enclosing struct or enum, which we call its *container*.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Path {
    /// The number of the enclosing struct or enum. 0 is the root, which contains only the type
    /// itself.
    pub(super) container: u32,
    /// A hash of the steps (field, element, and so on) that lead from the container to here.
    pub(super) steps: u64,
}

impl Path {
    pub(super) const ROOT: Path = Path { container: 0, steps: 0 };

    /// The position at which all paths inside this container start.
    pub(super) fn inside(container: u32) -> Path {
        Path { container, steps: 0 }
    }

    /// The position of a part of the value here, such as its field `index`.
    pub(super) fn step(self, kind: Step, index: usize) -> Path {
        let hash = Hash::new().number(self.steps).number(kind as u64).number(index as u64);
        Path { steps: hash.finish(), ..self }
    }

    /// The positions of the fields or variants of `definition`, if it is described here.
    fn parts(self, definition: Definition) -> impl DoubleEndedIterator<Item = Path> {
        let step = if definition.is_enum { Step::Variant } else { Step::Field };
        (0..definition.parts.len()).map(move |index| self.step(step, index))
    }
}

/// A way from a value to one of its parts. The numbers enter fingerprints, and must not change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    Some = 1,
    Element = 2,
    Key = 3,
    Value = 4,
    Field = 5,
    Variant = 6,
    /// To the value inside a newtype struct or a newtype variant.
    Content = 7,
}

/// The request that `Deserialize` has made at one position.
pub(super) struct Fact {
    /// Identifies the request. Only this enters the fingerprint.
    pub(super) hash: u64,
    /// The name of the requested struct or enum, or a kind such as "u64" or "sequence".
    pub(super) name: Name,
}

/// Identifies a struct or an enum within one process.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ContainerKey {
    /// The Rust name of its visitor. It distinguishes types that have the same serde name, such as
    /// `Pair<u8>` and `Pair<u16>`, and does not enter the fingerprint.
    pub(super) visitor_name: Name,
    pub(super) serde_name: Name,
    /// A hash of its name and of the names of its parts.
    pub(super) names_hash: u64,
}

/// What the walks know about one struct or enum.
#[derive(Default)]
pub(super) struct Container {
    /// The number of values of this container that the current walk has entered and not yet left.
    pub(super) open_values: u32,
    /// The number of the last walk that recorded its parts. A walk records them only once.
    pub(super) last_explored_in: u64,
    /// For an enum, a variant that is known not to contain the same enum again.
    pub(super) finite_variant: Option<u32>,
}

/// What all walks so far have found out about the type.
#[derive(Default)]
pub(super) struct TraceState<'de> {
    // What is being described.
    /// The version of the type. It says which of the last fields or variants are to be ignored.
    pub(super) version: Version,
    /// The encoded value from which requests are answered. `None` if the answers are made up.
    pub(super) input: Option<Input<'de>>,

    // The description so far.
    pub(super) facts: BTreeMap<Path, Fact>,
    /// The structs, enums and variants with named fields that were found, each with its path.
    pub(super) definitions: BTreeMap<Definition, Path>,
    /// Containers are numbered from 1, in the order of their first occurrence.
    container_numbers: BTreeMap<ContainerKey, u32>,
    /// Container number `n` is at index `n - 1`.
    containers: Vec<Container>,
    /// The name of the type itself, which the very first request reveals.
    pub(super) name: Option<String>,
    /// Whether `name` is that of a struct or an enum, rather than a kind such as "sequence".
    pub(super) is_named: bool,
    /// The size in memory of the largest struct or enum, in bytes. It is used to estimate how much
    /// stack a value needs.
    pub(super) largest_size: usize,
    /// Whether a struct or enum in the type can contain another value of itself.
    pub(super) is_recursive: bool,
    /// Whether `version` lacks a field that has no default.
    pub(super) lacks_default: bool,
    /// The reason why the format cannot represent the type, if a walk has found one.
    pub(super) unsupported: Option<&'static str>,

    // Whether the description is complete.
    /// How many fields, elements or variants the value at a path should have. If a walk never
    /// visits one of them, the fingerprint is incomplete. serde's count includes the aliases of
    /// fields, which are never visited, so it is reset to 0 once a struct or tuple has been built.
    pub(super) expected_parts: BTreeMap<(Path, Step), usize>,
    /// The positions that a walk has reached while it was recording requests.
    pub(super) visited: BTreeSet<Path>,
    /// Whether a walk hit the depth limit while it was recording requests, which means that the
    /// deeper parts are missing from the description.
    pub(super) is_too_deep: bool,

    // What the next walk should do differently.
    /// Whether this is the second round of walks, which tries harder to get past rejections: it
    /// offers other strings and bytes, and requests a map's value without its key.
    pub(super) is_thorough: bool,
    /// The enum variants that are described completely, so that later walks can choose others.
    pub(super) finished_variants: BTreeSet<Path>,
    /// The positions at which the type rejected a made-up value, each with the value of
    /// `discoveries` at that time. Another attempt would fail in the same way until that counter
    /// has increased.
    pub(super) rejected: BTreeMap<Path, u64>,
    /// Structs whose fields are passed by name, because one of them rejected its value.
    pub(super) structs_by_name: BTreeSet<Path>,
    /// For each position that takes a string or bytes, the index of the candidate in [`fillers`] to
    /// offer next. A position without an entry gets the first candidate.
    fillers: BTreeMap<Path, usize>,
    /// The position of the last request, if it was for a string or bytes that the type has not
    /// accepted yet. If the walk fails now, that value is taken to be the cause.
    pub(super) pending_filler: Option<Path>,

    // Progress.
    /// The number of calls of [`count_discovery`](TraceState::count_discovery).
    discoveries: u64,
    /// The number of changes to this state so far. A walk that leaves it the same has made no
    /// progress, which ends the round of walks.
    pub(super) edits: u64,
    /// The number of the current walk, counting from 1.
    pub(super) current_walk: u64,
    /// The number of requests in this round, which [`REQUESTS_MAX`] limits.
    pub(super) requests: u64,
}

impl<'de> TraceState<'de> {
    pub(super) fn new(version: Version) -> TraceState<'de> {
        TraceState { version, ..TraceState::default() }
    }

    /// Resets whatever the previous walk may have left behind when it failed.
    pub(super) fn start_walk(&mut self) {
        self.current_walk += 1;
        self.pending_filler = None;
        for container in &mut self.containers {
            container.open_values = 0;
        }
    }

    /// Starts the second round of walks. It keeps the recorded requests, but forgets what was
    /// finished or rejected, so that every position is tried again.
    pub(super) fn start_thorough_round(&mut self) {
        self.is_thorough = true;
        self.requests = 0;
        self.finished_variants.clear();
        self.rejected.clear();
        self.structs_by_name.clear();
    }

    /// Whether the type has parts that no walk has reached.
    pub(super) fn has_hidden_parts(&self) -> bool {
        if self.is_too_deep || self.requests > REQUESTS_MAX {
            return true;
        }
        self.expected_parts.iter().any(|(&(path, step), &count)| {
            (0..count).any(|index| !self.visited.contains(&path.step(step, index)))
        })
    }

    /// Counts a discovery after which it is worth retrying the rejected positions: a new request, a
    /// variant that ends an enum's recursion, or another string or byte string to offer.
    pub(super) fn count_discovery(&mut self) {
        self.discoveries += 1;
        self.edits += 1;
    }

    /// Returns the index of the made-up string or bytes to offer at `path`, and remembers the
    /// position in case the type rejects the value.
    pub(super) fn offer_filler(&mut self, path: Path) -> usize {
        self.pending_filler = Some(path);
        self.fillers.get(&path).copied().unwrap_or(0)
    }

    /// Called after a failed walk. If the type rejected a made-up string or bytes, the next walk
    /// offers the next candidate there. The first round always keeps the first candidate.
    pub(super) fn change_rejected_filler(&mut self) {
        if !self.is_thorough {
            return;
        }
        let Some(path) = self.pending_filler else { return };

        let filler = self.fillers.entry(path).or_default();
        if *filler + 1 < fillers::COUNT {
            *filler += 1;
            self.count_discovery();
        }
    }

    /// Returns the number of a container, and assigns the next one if the container is new.
    pub(super) fn register_container(&mut self, key: ContainerKey) -> u32 {
        let next_number = self.containers.len() as u32 + 1;
        let number = *self.container_numbers.entry(key).or_insert(next_number);
        if number == next_number {
            self.containers.push(Container::default());
        }
        number
    }

    pub(super) fn container(&mut self, number: u32) -> &mut Container {
        &mut self.containers[number as usize - 1]
    }

    /// Hashes all requests that have been recorded, in the order of their paths.
    pub(super) fn hash_facts(&self) -> Hash {
        self.facts.iter().fold(Hash::new(), |hash, (path, fact)| {
            hash.number(u64::from(path.container)).number(path.steps).number(fact.hash)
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
    pub(super) fn count_aliases(&self) -> Vec<(Definition, usize)> {
        let mut aliases = Vec::new();
        for (&definition, path) in &self.definitions {
            let from_the_end = path.parts(definition).rev();
            let count = from_the_end.take_while(|part| !self.facts.contains_key(part)).count();
            if count > 0 {
                aliases.push((definition, count));
            }
        }
        aliases
    }

    /// Formats the type at `path` for descriptions and messages, for example as `Option<u64>`.
    fn type_at(&self, path: Path) -> String {
        let inside = |step| self.type_at(path.step(step, 0));
        match self.facts.get(&path).map_or("?", |fact| fact.name) {
            "option" => format!("Option<{}>", inside(Step::Some)),
            "sequence" => format!("[{}]", inside(Step::Element)),
            "map" => format!("{{{}: {}}}", inside(Step::Key), inside(Step::Value)),
            "newtype variant" => inside(Step::Content),
            "unit variant" | "struct variant" => String::new(),
            name => name.to_owned(),
        }
    }

    /// Whether the type has rejected the value at `path`, and nothing has been discovered since.
    pub(super) fn is_still_rejected(&self, path: Path) -> bool {
        self.rejected.get(&path) == Some(&self.discoveries)
    }

    /// Records that the type rejected the made-up value at `path`, so that later walks avoid it. If
    /// the failed attempt still revealed something new, another attempt may get further, so nothing
    /// is recorded.
    pub(super) fn record_rejection(&mut self, path: Path, edits_before: u64) {
        if self.edits == edits_before && !self.is_still_rejected(path) {
            self.rejected.insert(path, self.discoveries);
            self.edits += 1;
        }
    }
}
