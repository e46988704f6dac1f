//! A deserializer that makes up one value from a sequence of choices.
//!
//! Each request of the type is a choice among a few options: which variant, whether a collection
//! has an element, which number. Option 0 is the smallest value (`None`, empty, zero, the first
//! variant), because that is what `skip_serializing_if` usually tests for.
//!
//! The caller dictates the first choices, and gives defaults for the rest. Afterwards it can
//! inspect the choices that were made and the part that the type has rejected, to plan the next
//! value.
//!
//! For `Option<(bool, bool)>`, dictating `[1, 1]` yields `Some((true, false))`: option 1 for the
//! `Option`, option 1 for the first `bool`, and the default for the second.
//!
//! This file makes the choices, and tracks the position in the type as a stack of [`Frame`]s. The
//! submodules implement serde's traits on top of it.

mod compound;
mod deserializer;

use std::any::type_name;
use std::collections::BTreeMap;
use std::ops::Range;

use super::transcript::{Item, Location, Transcript};
use crate::error::{Failure, Result};
use crate::schema::names::Name;
use crate::schema::trace::Hash;

/// The deepest nesting of a made-up value. It must fit the stack of a simulated task.
const FRAMES_MAX: usize = 64;

/// A position in the type, as a hash of two things: the path inside the nearest struct or enum, and
/// the field that holds this struct or enum. The rest of the path is left out, so that even a
/// recursive type has only finitely many sites.
///
/// In `struct Line { from: Point, to: Point }`, `from.x` and `to.x` are two sites, but all `Line`s
/// share these two, wherever they occur.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Site(u64);

/// The default option for each site at which the type rejects option 0.
pub(super) type Defaults = BTreeMap<Site, usize>;

/// The answer to one request of the type.
#[derive(Clone, Copy)]
pub(super) struct Choice {
    pub(super) site: Site,
    /// The option that was taken, which is less than `option_count`.
    pub(super) option: usize,
    pub(super) option_count: usize,
    pub(super) effect: Effect,
}

impl Choice {
    /// The options after the one that was taken.
    pub(super) fn later_options(&self) -> Range<usize> {
        self.option + 1..self.option_count
    }
}

/// What a choice decides.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// It only selects a number or a string.
    Scalar,
    /// It decides which parts of the type follow, as the choice of a variant does.
    Shape,
}

/// A part of the value that is being made up.
#[derive(Clone, Copy)]
pub(super) struct Frame {
    /// The name of the part, for messages.
    location: Location,
    /// Identifies the field that holds the enclosing struct or enum, such as `Line.from`.
    holder_path: Hash,
    /// Identifies the position inside that struct or enum, such as `Point.x`.
    inner_path: Hash,
    /// The number of choices that were made before this part began.
    pub(super) first_choice: usize,
    /// For an optional part, such as the content of a `Some`, the index of the choice that made the
    /// part exist. Changing that choice avoids the part if the type rejects it.
    pub(super) caused_by: Option<usize>,
}

impl Frame {
    pub(super) fn site(&self) -> Site {
        Site(self.holder_path.number(self.inner_path.finish()).finish())
    }
}

/// Answers the requests of a `Deserialize` for one value, and records its answers.
pub(super) struct Generator<'p> {
    /// The options to take for the first choices. Later choices take their defaults.
    pub(super) dictated: &'p [usize],
    defaults: &'p Defaults,
    /// The choices so far, in order.
    pub(super) choices: Vec<Choice>,
    /// The open parts, outermost first. After an error, the last one is the part that failed.
    pub(super) frames: Vec<Frame>,
    /// What the type has read, for comparison with what the value will write.
    pub(super) transcript: Transcript,
    /// Whether the last choice was an alias rather than a variant. serde lists both together.
    pub(super) chose_alias: bool,
}

impl<'p> Generator<'p> {
    pub(super) fn new(dictated: &'p [usize], defaults: &'p Defaults) -> Generator<'p> {
        let root = Frame {
            location: Location::WHOLE_TYPE,
            holder_path: Hash::new(),
            inner_path: Hash::new(),
            first_choice: 0,
            caused_by: None,
        };
        Generator {
            dictated,
            defaults,
            choices: Vec::new(),
            frames: vec![root],
            transcript: Transcript::default(),
            chose_alias: false,
        }
    }

    /// The innermost open part.
    pub(super) fn current_frame(&self) -> Frame {
        *self.frames.last().expect("the root is never closed")
    }

    /// Chooses one of `option_count` options for an item of this `kind`, and records the choice.
    fn choose(&mut self, kind: Name, option_count: usize, effect: Effect) -> Result<usize> {
        let frame = self.current_frame();
        let site = frame.site();
        let option = match self.dictated.get(self.choices.len()) {
            Some(&option) => option,
            None => self.defaults.get(&site).copied().unwrap_or(0),
        };
        if option >= option_count || self.would_recurse_forever(site) {
            return Err(Failure::end_of_walk());
        }

        self.choices.push(Choice { site, option, option_count, effect });
        self.transcript.items.push(Item { location: frame.location, kind, value: option as u64 });
        Ok(option)
    }

    /// Chooses between `false`, which is option 0, and `true`.
    fn choose_bool(&mut self, kind: Name, effect: Effect) -> Result<bool> {
        Ok(self.choose(kind, 2, effect)? == 1)
    }

    /// Whether the default option at `site` has led back to `site`, as in a recursive enum.
    /// Dictated choices do not count, because there are only finitely many of them.
    fn would_recurse_forever(&self, site: Site) -> bool {
        self.frames
            .iter()
            .filter_map(|frame| frame.caused_by)
            .any(|index| index >= self.dictated.len() && self.choices[index].site == site)
    }

    /// The frame for part `index` of the current value, such as a field or an element of a tuple.
    fn part_frame(&self, index: usize) -> Frame {
        let frame = self.current_frame();
        let inner_path = frame.inner_path.number(index as u64);
        Frame { inner_path, first_choice: self.choices.len(), caused_by: None, ..frame }
    }

    /// The frame for the only content of the `Some` or the collection that was just chosen.
    fn content_frame(&self) -> Frame {
        self.optional_frame(0)
    }

    /// The frame for a part that exists because of the last choice, such as variant `index`.
    fn optional_frame(&self, index: usize) -> Frame {
        Frame { caused_by: Some(self.choices.len() - 1), ..self.part_frame(index) }
    }

    /// The frame for a named type. The type of its visitor distinguishes types with the same name.
    fn container_frame<V>(&self, name: Name) -> Frame {
        self.container_frame_for(type_name::<V>(), name)
    }

    /// The part of `container_frame` that need not be compiled for each type.
    fn container_frame_for(&self, visitor_name: Name, name: Name) -> Frame {
        let holder = self.current_frame();
        Frame {
            location: holder.location.enter(name, None),
            holder_path: holder.inner_path,
            inner_path: Hash::new().text(visitor_name).text(name),
            first_choice: self.choices.len(),
            caused_by: None,
        }
    }

    /// Runs `body` inside `frame`. After an error the frame stays open, to show what was rejected.
    fn within_frame<T>(
        &mut self,
        frame: Frame,
        body: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let depth = self.open(frame)?;
        let value = body(self);
        if value.is_ok() {
            self.frames.truncate(depth);
        }
        value
    }

    /// Opens a part, and returns the number of those around it.
    fn open(&mut self, frame: Frame) -> Result<usize> {
        let depth = self.frames.len();
        if depth == FRAMES_MAX {
            return Err(Failure::end_of_walk());
        }
        self.frames.push(frame);
        Ok(depth)
    }
}
