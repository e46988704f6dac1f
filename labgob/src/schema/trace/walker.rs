//! The deserializer that discovers the structure of a type. The type's `Deserialize` requests one
//! part after another ("a `u64`", "a sequence"), and [`Walker`] records each request and answers it
//! with a made-up value. One such call of `Deserialize` is a *walk*. The [parent module](super)
//! explains why a type needs several walks.
//!
//! A walker can also take its answers from an encoded value. [`Mode`] lists the ways it works.
//!
//! This file handles primitives, options and collections. `containers.rs`, `fields.rs` and
//! `variants.rs` handle structs and enums, and `deserializer.rs` implements serde's trait. What is
//! recorded and answered shapes the fingerprints of stored data, so it must never change.

use super::path::{Path, Step};
use super::state::{Avoidable, OpenPart, TraceState};
use super::structure::{Request, kind};
use super::{DEPTH_MAX, TypeName, fillers};
use crate::bytes::Source;
use crate::depth;
use crate::error::{Cause, Failure, Result};
use crate::schema::names::Name;

/// The detail of a request whose kind says everything, such as "u64".
const NO_DETAIL: u64 = 0;

/// What a walker does with requests, and how it answers them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// It adds the requests to the type's structure, and makes up answers that reveal all parts.
    Exploring,
    /// It only counts the requests, and makes up the shortest answers, because this walk has seen
    /// the enclosing struct or enum before.
    Filling,
    /// It hashes the requests in order, and answers them from the encoded value in
    /// [`TraceState::replay`]. This mode lasts for the whole walk.
    Replaying,
}

/// A deserializer for one position in a type, such as the second field of `Entry`.
pub(crate) struct Walker<'s, 'de> {
    pub(super) state: &'s mut TraceState<'de>,
    pub(super) path: Path,
    pub(super) mode: Mode,
    /// The nesting depth of this position. While an encoded value is replayed, levels are counted
    /// as the decoder counts them, so that both apply the same limit. Otherwise every step from the
    /// root counts as a level.
    depth: usize,
}

impl<'s, 'de> Walker<'s, 'de> {
    /// Returns the walker for the type itself, with which a walk begins.
    pub(super) fn root(state: &'s mut TraceState<'de>) -> Walker<'s, 'de> {
        let mode = if state.replay.is_some() { Mode::Replaying } else { Mode::Exploring };
        Walker { state, path: Path::ROOT, mode, depth: 0 }
    }

    /// Returns another walker for the same position, to give away while this one is kept.
    pub(super) fn reborrow(&mut self) -> Walker<'_, 'de> {
        Walker { state: self.state, ..*self }
    }

    pub(super) fn is_exploring(&self) -> bool {
        self.mode == Mode::Exploring
    }

    pub(super) fn is_replaying(&self) -> bool {
        self.mode == Mode::Replaying
    }

    /// Returns the walker for a part that the decoder counts as one more level of nesting, such as
    /// a field, and records that the part was reached.
    pub(super) fn enter_nested(&mut self, path: Path) -> Walker<'_, 'de> {
        let depth = self.depth + 1;
        Walker { depth, ..self.enter_inline(path) }
    }

    /// Returns the walker for a part that the decoder does not count as a level, such as the
    /// content of a newtype, and records that the part was reached.
    pub(super) fn enter_inline(&mut self, path: Path) -> Walker<'_, 'de> {
        if self.is_exploring() {
            self.state.structure.mark_reached(path);
        }
        self.walker_at(path)
    }

    /// Returns a walker for `path` without recording anything. See `depth` for how the step counts.
    pub(super) fn walker_at(&mut self, path: Path) -> Walker<'_, 'de> {
        let depth = if self.is_replaying() { self.depth } else { self.depth + 1 };
        Walker { state: self.state, path, mode: self.mode, depth }
    }

    /// Records a request for a primitive value, and returns the answer: the next item of the
    /// encoded value if we are replaying one, and the made-up value `filler` otherwise.
    pub(super) fn answer_primitive<P>(
        &mut self,
        kind: Name,
        filler: P,
        take: fn(&mut Source<'de>) -> Result<P>,
    ) -> Result<P> {
        self.record_request(kind)?;
        match &mut self.state.replay {
            Some(replay) => take(&mut replay.source),
            None => Ok(filler),
        }
    }

    /// Like [`answer_primitive`](Walker::answer_primitive), for a string or a byte string.
    pub(super) fn answer_slice(
        &mut self,
        kind: Name,
        filler: fn(usize) -> &'static [u8],
    ) -> Result<&'de [u8]> {
        self.record_request(kind)?;
        match &mut self.state.replay {
            Some(replay) => replay.source.take_slice(),
            None => Ok(filler(self.state.fillers.offer(self.path))),
        }
    }

    /// Like [`answer_slice`](Walker::answer_slice), for a string, which must be valid UTF-8.
    pub(super) fn answer_text(&mut self) -> Result<&'de str> {
        let bytes = self.answer_slice("string", fillers::text)?;
        std::str::from_utf8(bytes)
            .map_err(|error| Failure::corrupt(format!("a string is not UTF-8: {error}")))
    }

    /// Records a request for a sequence or a map, and returns its length. A made-up collection has
    /// length 1, because one element is enough to reveal the type of all elements.
    pub(super) fn answer_length(&mut self, kind: Name) -> Result<u64> {
        self.record_request(kind)?;
        match &mut self.state.replay {
            Some(replay) => replay.take_length(),
            None => Ok(1),
        }
    }

    /// Records a request for an `Option`, and returns whether to answer with `Some`.
    pub(super) fn answer_option(&mut self) -> Result<bool> {
        self.record_request(kind::OPTION)?;
        self.expect_part(Step::Some);
        match &mut self.state.replay {
            Some(replay) => replay.source.take(),
            None => Ok(self.should_provide(Step::Some)),
        }
    }

    /// Whether to provide the optional part to which `step` leads.
    pub(super) fn should_provide(&self, step: Step) -> bool {
        match self.mode {
            Mode::Exploring => !self.state.is_still_rejected(self.path.step(step)),
            Mode::Filling => false,
            Mode::Replaying => true,
        }
    }

    /// Records a request for a value of this `kind`, such as "u64".
    pub(super) fn record_request(&mut self, kind: Name) -> Result<()> {
        self.record_detailed_request(kind, NO_DETAIL)
    }

    /// Records a request whose `kind` does not say everything, such as "tuple". `detail` is
    /// whatever else distinguishes the type, such as the length of the tuple.
    pub(super) fn record_detailed_request(&mut self, kind: Name, detail: u64) -> Result<()> {
        self.record(Request { kind, detail, name: kind })
    }

    /// Records any request, in the way that the mode calls for.
    pub(super) fn record(&mut self, request: Request) -> Result<()> {
        match &mut self.state.replay {
            Some(_) if self.depth > depth::limit() => Err(Cause::TooDeep.into()),
            Some(replay) => {
                replay.witness.add_request(request.kind, request.detail);
                Ok(())
            }
            None => self.record_for_made_up_value(request),
        }
    }

    fn record_for_made_up_value(&mut self, request: Request) -> Result<()> {
        // The type asks for more, so it has accepted the previous answer.
        self.state.fillers.clear_pending();
        self.state.count_request();
        self.enforce_limits()?;

        if self.is_exploring() && !self.state.structure.has_fact(self.path) {
            self.state.structure.add_fact(self.path, request);
            self.state.count_discovery();
        }

        // A type that is not a struct or an enum is named after its first request.
        self.state.properties.name.get_or_insert(TypeName::Kind(request.kind));
        Ok(())
    }

    /// Ends the walk if it has become too long, or so deep that we take the type to be recursive.
    fn enforce_limits(&mut self) -> Result<()> {
        if self.depth > DEPTH_MAX {
            self.state.properties.is_recursive = true;
            self.state.properties.is_too_deep |= self.is_exploring();
            return Err(Failure::end_of_walk());
        }
        if self.state.is_out_of_requests() {
            return Err(Failure::end_of_walk());
        }
        Ok(())
    }

    /// Opens a part whose rejection counts only where it is being explored.
    pub(super) fn open_if_exploring(&mut self, part: Avoidable) -> OpenPart {
        let part = if self.is_exploring() { part } else { Avoidable::Unexplored };
        self.state.open_part(part)
    }

    /// Records that the value at this position has `count` parts. If no walk reaches one of them,
    /// we know that the description of the type is incomplete.
    pub(super) fn expect_parts(&mut self, step: Step, count: usize) {
        if self.is_exploring() {
            self.state.structure.expect_parts(self.path, step, count);
        }
    }

    /// Like [`expect_parts`](Walker::expect_parts), for the only part of its kind.
    pub(super) fn expect_part(&mut self, step: Step) {
        self.expect_parts(step, 1);
    }

    /// Records that the struct or tuple at this position was built successfully, so all its parts
    /// have been reached.
    pub(super) fn mark_all_parts_reached(&mut self, step: Step) {
        if self.is_exploring() {
            self.state.structure.mark_all_parts_reached(self.path, step);
        }
    }
}
