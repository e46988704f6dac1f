//! Searches for a made-up value that a type accepts, after it has rejected one.
//!
//! The [`Generator`] makes up a value by choosing a numbered option at each position in the type (a
//! [`Site`]). The first choices are dictated, and the rest follow a table of
//! [`Defaults`]. Option 0 is zero or empty, which a `NonZeroU32` or a `Uuid` rejects. So each
//! rejection yields new *candidates*: tables with other options in or around the rejected part.

use std::collections::BTreeSet;

use super::generator::{Choice, Defaults, Effect, Generator, Site};

/// The maximum number of attempts to make up one value.
const ATTEMPTS_MAX: usize = 2_000;

/// A type's refusal of one part of a made-up value.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rejection {
    pub(super) site: Site,
    /// The type's error message, which is empty after a panic. It is compared, but never shown.
    pub(super) reason: String,
}

/// The state of a depth-first search for the defaults of one value.
pub(super) struct Candidates {
    /// The untried candidates, with the most promising one last.
    stack: Vec<Defaults>,
    rejections: BTreeSet<Rejection>,
    attempts_left: usize,
}

impl Candidates {
    pub(super) fn starting_with(defaults: Defaults) -> Candidates {
        Candidates {
            stack: vec![defaults],
            rejections: BTreeSet::new(),
            attempts_left: ATTEMPTS_MAX,
        }
    }

    /// Returns the next candidate, or `None` if the candidates or the attempts have run out.
    pub(super) fn take_next(&mut self) -> Option<Defaults> {
        self.attempts_left = self.attempts_left.checked_sub(1)?;
        self.stack.pop()
    }

    /// Adds variations of the `defaults` with which the value in `generator` was rejected.
    pub(super) fn add_after_rejection(
        &mut self,
        generator: &Generator<'_>,
        defaults: &Defaults,
        rejection: Rejection,
    ) {
        // If the type has already rejected the same part for the same reason, the last change of
        // defaults did not help, so we derive no further candidates from it.
        let is_new_rejection = self.rejections.insert(rejection);
        if is_new_rejection {
            self.stack.extend(propose_defaults(generator, defaults).into_iter().rev());
        }
    }
}

/// Proposes other default options after the type has rejected a part of the value in `generator`.
/// The most promising proposals come first.
fn propose_defaults(generator: &Generator<'_>, defaults: &Defaults) -> Vec<Defaults> {
    // The dictated choices lead to the part under test, so only later ones may change.
    let first_free = generator.dictated.len();
    let first_rejected = generator.current_frame().first_choice.max(first_free);
    let (scalars, shapes): (Vec<&Choice>, Vec<&Choice>) = generator
        .choices
        .iter()
        .skip(first_rejected)
        .partition(|choice| choice.effect == Effect::Scalar);
    let mut proposals = Vec::new();

    // Change one number or string in the rejected part.
    for choice in &scalars {
        proposals.extend(vary_default(defaults, choice));
    }

    // Move all of them past option 0, for a type that accepts nothing that is zero or empty.
    let mut without_zeros = defaults.clone();
    for choice in &scalars {
        without_zeros.insert(choice.site, choice.option.max(1));
    }
    proposals.push(without_zeros);

    // Change one of its variants or collections.
    for choice in shapes {
        proposals.extend(vary_default(defaults, choice));
    }

    // Avoid the part altogether, by changing one of the choices that led to it, innermost first.
    let causes = generator.frames.iter().rev().filter_map(|frame| frame.caused_by);
    for index in causes.filter(|&index| index >= first_free) {
        proposals.extend(vary_default(defaults, &generator.choices[index]));
    }
    proposals
}

/// Returns a copy of `defaults` for each option after the one that `choice` has taken.
fn vary_default(defaults: &Defaults, choice: &Choice) -> impl Iterator<Item = Defaults> {
    choice.later_options().map(|option| {
        let mut varied = defaults.clone();
        varied.insert(choice.site, option);
        varied
    })
}
