//! What the walks over one type have found, and what they must avoid.

use std::collections::{BTreeMap, BTreeSet};

use super::hash::Hash;
use super::witness::Input;
use super::{REQUESTS_MAX, fillers};
use crate::evolution::{Definition, Older};

/// A position in the description of a type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Path {
    /// 0 is the root, which contains only the type itself.
    pub(super) container: u32,
    /// Hash of the steps from the container to here.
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

/// The facts about the type from all walks so far.
#[derive(Default)]
pub(super) struct Notes<'de> {
    /// The definitions that have fewer parts than today.
    pub(super) older: Older,
    /// The structs, enums and variants with named fields that were found, each with its path.
    pub(super) definitions: BTreeMap<Definition, Path>,
    pub(super) lacks_default: bool,
    /// The request at each path: its hash, and its name for messages. Only the hashes enter the
    /// fingerprint.
    pub(super) facts: BTreeMap<Path, (u64, &'static str)>,
    /// The number of each container. The key is the Rust name of its visitor, its serde name, and
    /// the hash of its description. The Rust name distinguishes types that have the same serde
    /// name, such as `Pair<u8>` and `Pair<u16>`; it does not enter the fingerprint.
    pub(super) numbers: BTreeMap<(&'static str, &'static str, u64), u32>,
    /// Container number `n` is at index `n - 1`.
    pub(super) containers: Vec<Container>,
    /// Variants that were described completely.
    pub(super) done: BTreeSet<Path>,
    /// Paths whose content rejected a made-up value, with the value of `discoveries` at that time.
    /// Another attempt makes sense only after new facts were found.
    pub(super) rejected: BTreeMap<Path, u64>,
    /// Structs whose fields are passed by name, because one of them rejected its value.
    pub(super) by_name: BTreeSet<Path>,
    /// Counts the discoveries so far: facts, finite variants and fillers that are worth a try.
    pub(super) discoveries: u64,
    /// The number of changes to these notes so far.
    pub(super) edits: u64,
    pub(super) walk: u64,
    pub(super) requests: u64,
    /// Size in memory of the largest container.
    pub(super) largest: usize,
    /// Whether a value of a container can contain another value of the same container.
    pub(super) recursive: bool,
    pub(super) name: Option<String>,
    pub(super) unsupported: Option<&'static str>,
    /// How many parts of each kind the value at a path has. A part that is expected but never
    /// visited is hidden. The count is reset to 0 once a struct or tuple has been built
    /// successfully, because serde's count includes the aliases of fields.
    pub(super) expected: BTreeMap<(Path, Step), usize>,
    /// The paths at which a value was requested while exploring.
    pub(super) visited: BTreeSet<Path>,
    /// Whether exploring has reached the depth limit.
    pub(super) is_too_deep: bool,
    /// Whether this is the second round of walks.
    pub(super) is_thorough: bool,
    /// The number of the filler for the string or bytes at a path, if it is not the first one.
    fillers: BTreeMap<Path, usize>,
    /// The path of the last request, if it was for a string or bytes that the type has not accepted
    /// yet.
    pub(super) offered: Option<Path>,
    /// Set if the walk follows a real value instead of making one up.
    pub(super) input: Option<Input<'de>>,
}

#[derive(Default)]
pub(super) struct Container {
    /// The number of values of this container that the current walk has entered and not yet left.
    pub(super) open: u32,
    /// The last walk that described this container.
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

    /// Starts the second round, which keeps the facts and retries all paths.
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

    /// The number of the filler to offer at this path.
    pub(super) fn offer(&mut self, path: Path) -> usize {
        self.offered = Some(path);
        self.fillers.get(&path).copied().unwrap_or(0)
    }

    /// Called after a failed walk. If the type rejected a filler, the next walk offers another one.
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

    /// The type at this path, for messages.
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

    /// Records that the content of `path` rejected its made-up value, so that later walks avoid it.
    /// If this attempt found new facts, another attempt is worthwhile, so nothing is recorded.
    pub(super) fn note_rejected_path(&mut self, path: Path, edits_before: u64) {
        if self.edits == edits_before
            && self.rejected.insert(path, self.discoveries) != Some(self.discoveries)
        {
            self.edits += 1;
        }
    }
}
