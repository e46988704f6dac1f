//! The state that is kept between the walks over one type. A *walk* is one run of the type's
//! `Deserialize` on made-up values (see the [parent module](super)). Each walk adds the requests
//! that it sees, and notes which values the type rejected, so that the next walk gets further.

use std::collections::{BTreeMap, BTreeSet};

use super::hash::Hash;
use super::witness::Input;
use super::{REQUESTS_MAX, fillers};
use crate::evolution::{Definition, Older};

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

    pub(super) fn inside(container: u32) -> Path {
        Path { container, steps: 0 }
    }

    pub(super) fn step(self, kind: Step, number: usize) -> Path {
        let hash = Hash::new().number(self.steps).number(kind as u64).number(number as u64);
        Path { steps: hash.finish(), ..self }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    Some = 1,
    Element,
    Key,
    Value,
    Field,
    Variant,
    Content,
}

/// What all walks so far have found out about the type.
#[derive(Default)]
pub(super) struct Notes<'de> {
    /// The version of the type to describe. It lists the structs and enums whose last fields or
    /// variants are to be ignored, and is empty for the current version.
    pub(super) older: Older,
    /// The structs, enums and variants with named fields that were found, each with its path.
    pub(super) definitions: BTreeMap<Definition, Path>,
    pub(super) lacks_default: bool,
    /// The request that `Deserialize` made at each position, as a hash and as a name for messages.
    /// Only the hashes enter the fingerprint.
    pub(super) facts: BTreeMap<Path, (u64, &'static str)>,
    /// The number of each container. The key is the Rust name of its visitor, its serde name, and
    /// the hash of its description. The Rust name distinguishes types that have the same serde
    /// name, such as `Pair<u8>` and `Pair<u16>`; it does not enter the fingerprint.
    pub(super) numbers: BTreeMap<(&'static str, &'static str, u64), u32>,
    /// Container number `n` is at index `n - 1`.
    pub(super) containers: Vec<Container>,
    /// The enum variants that are described completely, so that later walks can choose others.
    pub(super) done: BTreeSet<Path>,
    /// The positions at which the type rejected a made-up value, each with the value of
    /// `discoveries` at that time. Another attempt would fail in the same way until that counter
    /// has increased.
    pub(super) rejected: BTreeMap<Path, u64>,
    /// Structs whose fields are passed by name, because one of them rejected its value.
    pub(super) by_name: BTreeSet<Path>,
    /// Counts the discoveries after which it is worth retrying a position whose value was rejected:
    /// a new request, a variant that ends an enum's recursion, or another string or byte string to
    /// offer.
    pub(super) discoveries: u64,
    /// The number of changes to this state so far. A walk that leaves it the same has made no
    /// progress, which ends the round of walks.
    pub(super) edits: u64,
    pub(super) walk: u64,
    pub(super) requests: u64,
    /// The size in memory of the largest struct or enum, in bytes. It is used to estimate how much
    /// stack a value needs.
    pub(super) largest: usize,
    /// Whether a struct or enum in the type can contain another value of itself.
    pub(super) recursive: bool,
    pub(super) name: Option<String>,
    /// Whether `name` is that of a struct or an enum, rather than a kind such as "sequence".
    pub(super) is_named: bool,
    pub(super) unsupported: Option<&'static str>,
    /// How many fields, elements or variants the value at a path should have. If a walk never
    /// visits one of them, the fingerprint is incomplete. serde's count includes the aliases of
    /// fields, which are never visited, so it is reset to 0 once a struct or tuple has been built.
    pub(super) expected: BTreeMap<(Path, Step), usize>,
    /// The positions that a walk has reached while it was recording requests.
    pub(super) visited: BTreeSet<Path>,
    /// Whether a walk hit the depth limit while it was recording requests, which means that the
    /// deeper parts are missing from the description.
    pub(super) is_too_deep: bool,
    /// Whether this is the second round of walks, which tries harder to get past rejections: it
    /// offers other strings and bytes, and requests a map's value without its key.
    pub(super) is_thorough: bool,
    /// For each position that takes a string or bytes, the index of the candidate in [`fillers`] to
    /// offer next. A position without an entry gets the first candidate.
    fillers: BTreeMap<Path, usize>,
    /// The position of the last request, if it was for a string or bytes that the type has not
    /// accepted yet. If the walk fails now, that value is taken to be the cause.
    pub(super) offered: Option<Path>,
    /// The encoded value from which requests are answered. `None` if the answers are made up.
    pub(super) input: Option<Input<'de>>,
}

#[derive(Default)]
pub(super) struct Container {
    /// The number of values of this container that the current walk has entered and not yet left.
    pub(super) open: u32,
    /// The number of the last walk that recorded the parts of this struct or enum. A walk records
    /// them only once.
    pub(super) walk: u64,
    /// For an enum, a variant that is known not to contain the same enum again.
    pub(super) finite_variant: Option<u32>,
}

impl<'de> Notes<'de> {
    pub(super) fn new(older: Older) -> Notes<'de> {
        Notes { older, ..Notes::default() }
    }

    pub(super) fn start_walk(&mut self) {
        self.walk += 1;
        self.offered = None;
        for container in &mut self.containers {
            container.open = 0;
        }
    }

    /// Starts the second round of walks. It keeps the recorded requests, but forgets what was
    /// finished or rejected, so that every position is tried again.
    pub(super) fn start_thorough_round(&mut self) {
        self.is_thorough = true;
        self.requests = 0;
        self.done.clear();
        self.rejected.clear();
        self.by_name.clear();
    }

    /// Whether the type has parts that no walk has reached.
    pub(super) fn has_hidden_parts(&self) -> bool {
        let is_hidden = |(&(path, step), &count): (&(Path, Step), &usize)| {
            (0..count).any(|part| !self.visited.contains(&path.step(step, part)))
        };
        self.is_too_deep || self.requests > REQUESTS_MAX || self.expected.iter().any(is_hidden)
    }

    /// Returns the index of the made-up string or bytes to offer at `path`, and remembers the
    /// position in case the type rejects the value.
    pub(super) fn offer(&mut self, path: Path) -> usize {
        self.offered = Some(path);
        self.fillers.get(&path).copied().unwrap_or(0)
    }

    /// Called after a failed walk. If the type rejected a made-up string or bytes, the next walk
    /// offers the next candidate there. The first round always keeps the first candidate.
    pub(super) fn change_rejected_filler(&mut self) {
        let Some(path) = self.offered.filter(|_| self.is_thorough) else { return };
        let filler = self.fillers.entry(path).or_default();
        if *filler + 1 < fillers::COUNT {
            *filler += 1;
            self.discoveries += 1;
            self.edits += 1;
        }
    }

    pub(super) fn container(&mut self, number: u32) -> &mut Container {
        &mut self.containers[number as usize - 1]
    }

    /// Formats the type at `path` for messages, for example as `Option<u64>`.
    pub(super) fn type_at(&self, path: Path) -> String {
        let inside = |step| self.type_at(path.step(step, 0));
        match self.facts.get(&path).map_or("?", |(_, name)| name) {
            "option" => format!("Option<{}>", inside(Step::Some)),
            "sequence" => format!("[{}]", inside(Step::Element)),
            "map" => format!("{{{}: {}}}", inside(Step::Key), inside(Step::Value)),
            "newtype variant" => inside(Step::Content),
            "unit variant" | "struct variant" => String::new(),
            name => name.to_owned(),
        }
    }

    pub(super) fn is_still_rejected(&self, path: Path) -> bool {
        self.rejected.get(&path) == Some(&self.discoveries)
    }

    /// Records that the type rejected the made-up value at `path`, so that later walks avoid it. If
    /// the failed attempt still revealed something new, another attempt may get further, so nothing
    /// is recorded.
    pub(super) fn note_rejected_path(&mut self, path: Path, edits_before: u64) {
        if self.edits == edits_before
            && self.rejected.insert(path, self.discoveries) != Some(self.discoveries)
        {
            self.edits += 1;
        }
    }
}
