//! The state that is kept between the walks over one type. A *walk* is one run of the type's
//! `Deserialize` on made-up values (see the [parent module](super)). Each walk adds the requests
//! that it sees, and notes which values the type rejected, so that the next walk gets further.
//!
//! Two counters decide when to stop and when to try again:
//!
//! * `changes` counts everything that can make the next walk differ from this one. Once a walk
//!   changes nothing, more walks are pointless, and the *round* of walks ends.
//! * `discoveries` counts only the changes that may get a walk past an earlier rejection. In
//!   `enum Tree { Fork(Box<Tree>, u8), Leaf }`, `Fork` fails at first, because no `Tree` is known
//!   to put inside it. Finding `Leaf` is a discovery, so `Fork` is then tried again.

use std::collections::{BTreeMap, BTreeSet};

use super::containers::Containers;
use super::fillers::FillerOffers;
use super::path::Path;
use super::replay::Replay;
use super::structure::Structure;
use super::{REQUESTS_MAX, TypeName};
use crate::schema::evolution::Version;

/// How hard a round of walks tries to get past the values that a type rejects.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Round {
    /// The first round only avoids the rejected positions, as early releases did.
    #[default]
    Shallow,
    /// The second also offers other strings and bytes, and requests a map's value without its key.
    Thorough,
}

/// The type's rejection of a made-up value. It would recur until the next discovery.
struct Rejection {
    discoveries_before: u64,
}

/// A moment during a walk, with which to ask later whether the state has changed since.
#[derive(Clone, Copy)]
pub(super) struct Checkpoint {
    changes: u64,
}

/// A part that later walks treat differently if no value of it can be built.
#[derive(Clone, Copy)]
pub(super) enum Avoidable {
    /// Later walks leave it out, as they can a variant or the content of an `Option`.
    Optional(Path),
    /// Later walks pass the fields of this struct by name.
    Struct(Path),
    /// Later walks do the same, because this part is not being explored.
    Unexplored,
}

/// A part that the current walk has entered and not yet left.
#[derive(Clone, Copy)]
pub(super) struct OpenPart {
    part: Avoidable,
    entered: Checkpoint,
    /// The number of open parts around it.
    depth: usize,
}

/// What the walks have found out about the type as a whole.
#[derive(Default)]
pub(super) struct Properties {
    /// The name of the type itself, which the very first request reveals.
    pub(super) name: Option<TypeName>,
    /// The size in memory of the largest struct or enum, in bytes. It is used to estimate how much
    /// stack a value needs.
    pub(super) largest_size: usize,
    /// Whether a struct or enum in the type can contain another value of itself.
    pub(super) is_recursive: bool,
    /// Whether the version that is being described lacks a field that has no default.
    pub(super) lacks_default: bool,
    /// The reason why the format cannot represent the type, if a walk has found one.
    pub(super) unsupported_reason: Option<&'static str>,
    /// Whether a walk hit the depth limit while it was recording requests, which means that the
    /// deeper parts are missing from the description.
    pub(super) is_too_deep: bool,
}

/// What all walks so far have found out about the type.
#[derive(Default)]
pub(super) struct TraceState<'de> {
    // What is being described.
    /// The version of the type. It says which of the last fields or variants are to be ignored.
    pub(super) version: Version,
    /// The encoded value from which requests are answered. `None` if the answers are made up.
    pub(super) replay: Option<Replay<'de>>,

    // The description so far.
    pub(super) structure: Structure,
    pub(super) containers: Containers,
    pub(super) properties: Properties,

    // What the next walk should do differently.
    round: Round,
    /// The enum variants that are described completely, so that later walks can choose others.
    finished_variants: BTreeSet<Path>,
    /// The latest rejection at each position.
    rejections: BTreeMap<Path, Rejection>,
    /// Structs whose fields are passed by name, because one of them rejected its value.
    structs_by_name: BTreeSet<Path>,
    /// The made-up string or bytes (the *filler*) for each position that takes one.
    pub(super) fillers: FillerOffers,
    /// The parts around the current position, outermost first. After a panic, they are the parts
    /// that an error would have passed through.
    open_parts: Vec<OpenPart>,

    // Progress. The top of this file explains the first two counters.
    changes: u64,
    discoveries: u64,
    /// The number of requests in this round, which [`REQUESTS_MAX`] limits.
    requests: u64,
}

impl<'de> TraceState<'de> {
    pub(super) fn new(version: Version) -> TraceState<'de> {
        TraceState { version, ..TraceState::default() }
    }

    /// Resets whatever the previous walk may have left behind when it failed.
    pub(super) fn start_walk(&mut self) {
        self.fillers.clear_pending();
        self.containers.start_walk();
    }

    pub(super) fn round(&self) -> Round {
        self.round
    }

    /// Starts the second round of walks. It keeps the recorded requests, but forgets what was
    /// finished or rejected, so that every position is tried again.
    pub(super) fn start_thorough_round(&mut self) {
        self.round = Round::Thorough;
        self.requests = 0;
        self.finished_variants.clear();
        self.rejections.clear();
        self.structs_by_name.clear();
    }

    /// Whether the type has parts that no walk has reached.
    pub(super) fn has_hidden_parts(&self) -> bool {
        self.properties.is_too_deep
            || self.is_out_of_requests()
            || self.structure.has_unreached_parts()
    }

    pub(super) fn count_request(&mut self) {
        self.requests += 1;
    }

    pub(super) fn is_out_of_requests(&self) -> bool {
        self.requests > REQUESTS_MAX
    }

    pub(super) fn checkpoint(&self) -> Checkpoint {
        Checkpoint { changes: self.changes }
    }

    pub(super) fn has_changed_since(&self, checkpoint: Checkpoint) -> bool {
        self.changes != checkpoint.changes
    }

    /// Counts a discovery after which it is worth retrying the rejected positions: a new request, a
    /// variant that ends an enum's recursion, or another string or byte string to offer.
    pub(super) fn count_discovery(&mut self) {
        self.discoveries += 1;
        self.changes += 1;
    }

    /// Called after a failed walk. If the type rejected a made-up string or bytes, the next walk
    /// offers the next candidate there. The first round always keeps the first candidate.
    pub(super) fn change_rejected_filler(&mut self) {
        if self.round == Round::Shallow {
            return;
        }
        let has_new_filler = self.fillers.try_replace_pending();
        if has_new_filler {
            self.count_discovery();
        }
    }

    pub(super) fn was_ever_rejected(&self, path: Path) -> bool {
        self.rejections.contains_key(&path)
    }

    /// Whether the type has rejected the value at `path`, and nothing has been discovered since.
    pub(super) fn is_still_rejected(&self, path: Path) -> bool {
        self.rejections
            .get(&path)
            .is_some_and(|latest| latest.discoveries_before == self.discoveries)
    }

    /// Records that the walk begins to build a value of `part`.
    pub(super) fn open_part(&mut self, part: Avoidable) -> OpenPart {
        let opened = OpenPart { part, entered: self.checkpoint(), depth: self.open_parts.len() };
        self.open_parts.push(opened);
        opened
    }

    /// Records that a value of the part has been built.
    pub(super) fn accept_part(&mut self, opened: OpenPart) {
        self.open_parts.truncate(opened.depth);
    }

    /// Records that no value of the part could be built.
    pub(super) fn reject_part(&mut self, OpenPart { part, entered, depth }: OpenPart) {
        self.open_parts.truncate(depth);
        match part {
            Avoidable::Optional(path) => self.record_rejection(path, entered),
            // If this attempt revealed nothing new, repeating it would fail in the same way.
            Avoidable::Struct(path) if !self.has_changed_since(entered) => {
                self.switch_to_fields_by_name(path);
            }
            Avoidable::Struct(_) | Avoidable::Unexplored => {}
        }
    }

    /// Records after a panic what an error would have recorded on its way out.
    pub(super) fn reject_open_parts(&mut self) {
        while let Some(&innermost) = self.open_parts.last() {
            self.reject_part(innermost);
        }
    }

    /// Records that the type rejected the made-up value at `path`, so that later walks avoid it. If
    /// the failed attempt still revealed something new, another attempt may get further, so nothing
    /// is recorded.
    fn record_rejection(&mut self, path: Path, before_attempt: Checkpoint) {
        if !self.has_changed_since(before_attempt) && !self.is_still_rejected(path) {
            self.rejections.insert(path, Rejection { discoveries_before: self.discoveries });
            self.changes += 1;
        }
    }

    /// Makes later walks pass the fields of the struct at `path` by name, which allows any order.
    fn switch_to_fields_by_name(&mut self, path: Path) {
        if self.structs_by_name.insert(path) {
            self.changes += 1;
        }
    }

    pub(super) fn passes_fields_by_name(&self, path: Path) -> bool {
        self.structs_by_name.contains(&path)
    }

    /// Records that the variant at `path` is described completely.
    pub(super) fn finish_variant(&mut self, path: Path) {
        if self.finished_variants.insert(path) {
            self.changes += 1;
        }
    }

    /// Whether the variant at `path` is neither described completely nor known to fail.
    pub(super) fn is_variant_worth_exploring(&self, path: Path) -> bool {
        !self.finished_variants.contains(&path) && !self.is_still_rejected(path)
    }
}
