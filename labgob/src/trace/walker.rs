//! The deserializer that discovers the structure of a type. The type's `Deserialize` requests one
//! part after another ("a `u64`", "a sequence"), and [`Walker`] records each request and answers it
//! with a made-up value. One such call of `Deserialize` is a *walk*. The [parent module](super)
//! explains why a type needs several walks.
//!
//! A walker is in one of three modes:
//!
//! | mode | when | requests are | answers are |
//! |---|---|---|---|
//! | *exploring* | by default | added to the type's structure | made up to reveal all parts |
//! | *filling* | in a struct or enum that this walk has seen | counted | as short as possible |
//! | *reading* | if `state.input` is an encoded value | hashed in order | taken from that value |
//!
//! This file handles primitives, options and collections. `containers.rs`, `fields.rs` and
//! `variants.rs` handle structs and enums, and `deserializer.rs` implements serde's trait. What is
//! recorded and answered shapes the fingerprints of stored data, so it must never change.

use super::path::{Path, Step};
use super::state::TraceState;
use super::structure::kind;
use super::{DEPTH_MAX, fillers};
use crate::bytes::Source;
use crate::error::{Failure, Result};
use crate::names::Name;

/// A deserializer for one position in a type, such as the second field of `Entry`.
pub(crate) struct Walker<'s, 'de> {
    pub(super) state: &'s mut TraceState<'de>,
    pub(super) path: Path,
    /// Whether requests are added to the type's structure. It is false while filling or reading.
    pub(super) is_exploring: bool,
    /// The nesting depth of this position. While an encoded value is being read, levels are counted
    /// as the decoder counts them, so that both apply the same limit. Otherwise every step from the
    /// root counts as a level.
    depth: usize,
}

impl<'s, 'de> Walker<'s, 'de> {
    /// Returns the walker for the type itself, with which a walk begins.
    pub(super) fn root(state: &'s mut TraceState<'de>) -> Walker<'s, 'de> {
        let is_exploring = state.input.is_none();
        Walker { state, path: Path::ROOT, is_exploring, depth: 0 }
    }

    /// Returns another walker for the same position, to give away while this one is kept.
    pub(super) fn reborrow(&mut self) -> Walker<'_, 'de> {
        Walker { state: self.state, ..*self }
    }

    pub(super) fn is_reading(&self) -> bool {
        self.state.input.is_some()
    }

    /// Returns the walker for a part that the decoder counts as one more level of nesting, such as
    /// a field, and records that the part was reached.
    pub(super) fn one_level_down(&mut self, path: Path) -> Walker<'_, 'de> {
        let depth = self.depth + 1;
        Walker { depth, ..self.on_same_level(path) }
    }

    /// Returns the walker for a part that the decoder does not count as a level, such as the
    /// content of a newtype, and records that the part was reached.
    pub(super) fn on_same_level(&mut self, path: Path) -> Walker<'_, 'de> {
        if self.is_exploring {
            self.state.structure.mark_reached(path);
        }
        self.step_to(path)
    }

    /// Returns a walker for `path` without recording anything. See `depth` for how the step counts.
    pub(super) fn step_to(&mut self, path: Path) -> Walker<'_, 'de> {
        let depth = if self.is_reading() { self.depth } else { self.depth + 1 };
        Walker { state: self.state, path, is_exploring: self.is_exploring, depth }
    }

    /// Records a request for a primitive value, and returns the answer: the next item of the
    /// encoded value if we are reading one, and the made-up value `filler` otherwise.
    pub(super) fn answer_primitive<P>(
        &mut self,
        kind: Name,
        filler: P,
        take: fn(&mut Source<'de>) -> Result<P>,
    ) -> Result<P> {
        self.record_request(kind)?;
        match &mut self.state.input {
            Some(input) => take(&mut input.source),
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
        let Some(input) = &mut self.state.input else {
            return Ok(filler(self.state.offer_filler(self.path)));
        };
        let length = input.source.take_unsigned()?;
        input.source.take_bytes(length)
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
        match &mut self.state.input {
            Some(input) => input.take_length(),
            None => Ok(1),
        }
    }

    /// Whether to provide the optional part at `path`. A made-up value includes the part only while
    /// exploring, and only if the type is not known to reject it.
    pub(super) fn should_provide(&self, path: Path) -> bool {
        self.is_reading() || (self.is_exploring && !self.state.is_still_rejected(path))
    }

    /// Records a request for an `Option`, and returns whether to answer with `Some`.
    pub(super) fn answer_option(&mut self, content: Path) -> Result<bool> {
        let is_some = self.answer_primitive(kind::OPTION, true, Source::take)?;
        self.expect_parts(Step::Some, 1);
        Ok(is_some && self.should_provide(content))
    }

    /// Records a request for a value of this `kind`, such as "u64".
    pub(super) fn record_request(&mut self, kind: Name) -> Result<()> {
        self.record_detailed_request(kind, 0)
    }

    /// Records a request whose `kind` does not say everything, such as "tuple". `detail` is
    /// whatever else distinguishes the type, such as the length of the tuple.
    pub(super) fn record_detailed_request(&mut self, kind: Name, detail: u64) -> Result<()> {
        self.record_named_request(kind, detail, kind)
    }

    /// Records a request for a type that descriptions call `name`.
    pub(super) fn record_named_request(
        &mut self,
        kind: Name,
        detail: u64,
        name: Name,
    ) -> Result<()> {
        if let Some(input) = &mut self.state.input {
            return input.record_request(kind, detail, self.depth);
        }

        // The type asks for more, so it has accepted the previous answer.
        self.state.mark_filler_accepted();
        self.state.count_request();
        self.check_limits()?;

        if self.is_exploring {
            let is_new = self.state.structure.add_fact(self.path, kind, detail, name);
            if is_new {
                self.state.count_discovery();
            }
        }

        // A type that is not a struct or an enum is named after its first request.
        self.state.properties.name.get_or_insert_with(|| kind.to_owned());
        Ok(())
    }

    /// Ends the walk if it has become too deep or too long.
    fn check_limits(&mut self) -> Result<()> {
        if self.depth > DEPTH_MAX {
            self.state.properties.is_recursive = true;
            self.state.properties.is_too_deep |= self.is_exploring;
            return Err(Failure::end_of_walk());
        }
        if self.state.is_out_of_requests() {
            return Err(Failure::end_of_walk());
        }
        Ok(())
    }

    /// Records that the value at this position has `count` parts. If no walk reaches one of them,
    /// we know that the description of the type is incomplete.
    pub(super) fn expect_parts(&mut self, step: Step, count: usize) {
        if self.is_exploring {
            self.state.structure.expect_parts(self.path, step, count);
        }
    }

    /// Records that the struct or tuple at this position was built successfully, so all its parts
    /// have been reached.
    pub(super) fn mark_all_parts_reached(&mut self, step: Step) {
        if self.is_exploring {
            self.state.structure.mark_all_parts_reached(self.path, step);
        }
    }
}
