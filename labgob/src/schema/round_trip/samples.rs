//! Chooses the *samples*: the made-up values with which a type is tested.
//!
//! Making up a value is a series of choices, each among a few numbered options: which variant,
//! `None` or `Some`, which number. The first value takes the default option at every choice. Each
//! later value repeats the choices of an earlier one up to some point, takes another option there,
//! and continues with defaults. This goes on until each option was taken once at each position in
//! the type (a [`Site`]). The values stay small, so they usually pass a type's validation, and a
//! failure points to the one choice that is new.
//!
//! If the type rejects a value, the defaults inside the rejected part are changed one by one until
//! the type accepts it. That is how a `Uuid` gets its 16 bytes and a recursive enum gets a leaf.

use std::collections::{BTreeSet, VecDeque};

use super::candidates::{Candidates, Rejection};
use super::generator::{Choice, Defaults, Effect, Generator, Site};
use super::recoding::{Sample, SampleResult};
use super::transcript::{Location, Transcript};
use super::unread_fields::UnreadFields;
use super::{Coverage, Flaw};
use crate::Error;

/// The check gives up after this many choices in total, across all values.
const CHOICES_MAX: usize = 500_000;

/// Once the type has accepted a number or a string at some position, this many further values are
/// tested there. Trying every candidate would reach no new part of the type.
const SCALAR_VARIATIONS: usize = 2;

/// Makes up one value and tests it. Passing it as a function pointer keeps the rest of this module
/// non-generic, so that it is compiled only once.
pub(super) type TrySample = fn(&mut Generator<'_>) -> crate::error::Result<Sample>;

/// Tests all samples of one type.
pub(super) fn test_all(try_sample: TrySample) -> Result<Coverage, Flaw> {
    let mut search = Search {
        try_sample,
        targets: VecDeque::from([Target { dictated: Vec::new(), effect: Effect::Shape }]),
        seen: BTreeSet::new(),
        defaults: Defaults::new(),
        choices_made: 0,
        unread: UnreadFields::default(),
        is_unsupported: false,
    };
    search.run()
}

/// A value that is still to be tested.
struct Target {
    /// The options to take at the first choices, which lead to the part of the type that this value
    /// is meant to test. All later choices take their defaults.
    dictated: Vec<usize>,
    /// The effect of the last of those choices, in which this value differs from an earlier one.
    effect: Effect,
}

impl Target {
    /// Whether the type's rejection of the value in `generator` leaves none of its parts untested.
    /// That is so if only a number or a string was new, or if the variant to be tested does not
    /// exist, because serde counts aliases as variants.
    fn is_rejection_harmless(&self, generator: &Generator<'_>) -> bool {
        let targets_alias = generator.chose_alias && generator.choices.len() == self.dictated.len();
        self.effect == Effect::Scalar || targets_alias
    }
}

/// The progress of testing one type.
struct Search {
    try_sample: TrySample,
    targets: VecDeque<Target>,
    /// The positions in the type whose other options have already been queued in `targets`.
    seen: BTreeSet<Site>,
    /// The default options with which the type has accepted the last value.
    defaults: Defaults,
    /// The number of choices made for all values so far, which [`CHOICES_MAX`] limits.
    choices_made: usize,
    /// Evidence of fields that are written but never read, which takes several samples to gather.
    unread: UnreadFields,
    /// Whether the encoder rejects the whole type. The search goes on, to find the cause.
    is_unsupported: bool,
}

impl Search {
    /// Tests the queued values, each of which may queue more, until none is left or one has a flaw.
    fn run(&mut self) -> Result<Coverage, Flaw> {
        let mut coverage = Coverage::Complete;
        while let Some(target) = self.targets.pop_front() {
            if self.test_target(&target)? == Coverage::Partial {
                coverage = Coverage::Partial;
            }
        }

        // No sample has revealed why the encoder rejects the type, so blame it as a whole.
        if self.is_unsupported && coverage == Coverage::Complete {
            return Err(Flaw::self_describing(Location::WHOLE_TYPE));
        }
        match self.unread.find_flaw() {
            Some(flaw) => Err(flaw),
            None => Ok(coverage),
        }
    }

    /// Makes up the value that `target` describes, and tests it. If the type rejects the value, we
    /// search depth-first for other default options that it accepts. Returns [`Coverage::Partial`]
    /// if a part of the type remains untested.
    fn test_target(&mut self, target: &Target) -> Result<Coverage, Flaw> {
        let mut candidates = Candidates::starting_with(self.defaults.clone());
        while self.choices_made < CHOICES_MAX {
            let Some(defaults) = candidates.take_next() else { break };
            let mut generator = Generator::new(&target.dictated, &defaults);
            let rejection = match self.make_sample(&mut generator) {
                Ok(sample) => {
                    let coverage = self.record_sample(sample, &generator.transcript)?;
                    self.add_targets(&generator.choices);
                    self.defaults = defaults;
                    return Ok(coverage);
                }
                Err(rejection) => rejection,
            };

            if let Some(flaw) = generator.transcript.flaw {
                return Err(flaw);
            }
            if target.is_rejection_harmless(&generator) {
                return Ok(Coverage::Complete);
            }
            candidates.add_after_rejection(&generator, &defaults, rejection);
        }
        Ok(Coverage::Partial)
    }

    /// Makes up one value and sends it on a round trip.
    fn make_sample(&mut self, generator: &mut Generator<'_>) -> Result<Sample, Rejection> {
        let outcome = crate::schema::made_up::try_made_up(|| (self.try_sample)(generator));
        // Even a value without any choice takes time, so it counts as one.
        self.choices_made += generator.choices.len() + 1;

        let reason = match outcome {
            Some(Ok(sample)) => return Ok(sample),
            Some(Err(failure)) => failure.to_string(),
            None => String::new(), // it has panicked
        };
        Err(Rejection { site: generator.current_frame().site(), reason })
    }

    /// Looks for a flaw in one sample, whose `Deserialize` has `read` this input. Returns
    /// [`Coverage::Partial`] if it could not be tested because its `Serialize` failed.
    fn record_sample(&mut self, sample: Sample, read: &Transcript) -> Result<Coverage, Flaw> {
        let Sample { result, written } = sample;
        if let Some(flaw) = written.flaw {
            return Err(flaw);
        }
        match result {
            SampleResult::Unchanged => self.unread.add_sample(read, &written),
            SampleResult::Damaged => return Err(Flaw::explain(read, &written)),
            SampleResult::Unwritable(Error::Unsupported { .. }) => self.is_unsupported = true,
            SampleResult::Unwritable(_) => return Ok(Coverage::Partial),
        }
        Ok(Coverage::Complete)
    }

    /// Queues more values to test: for each position in the type that these `choices` are the first
    /// to reach, one value for each of the other options to be tried there.
    fn add_targets(&mut self, choices: &[Choice]) {
        for (index, choice) in choices.iter().enumerate() {
            if !self.seen.insert(choice.site) {
                continue;
            }

            // Going backwards leaves the options in ascending order at the front of the queue.
            for option in alternatives(choice).into_iter().rev() {
                let earlier_options = choices[..index].iter().map(|earlier| earlier.option);
                let dictated = earlier_options.chain([option]).collect();
                let target = Target { dictated, effect: choice.effect };
                // Variants and collections come first, in case the check has to give up.
                match choice.effect {
                    Effect::Shape => self.targets.push_front(target),
                    Effect::Scalar => self.targets.push_back(target),
                }
            }
        }
    }
}

/// The other options that are worth testing after the type has accepted `choice`.
fn alternatives(choice: &Choice) -> Vec<usize> {
    match choice.effect {
        Effect::Shape => (0..choice.option_count).filter(|&other| other != choice.option).collect(),
        Effect::Scalar => choice.later_options().take(SCALAR_VARIATIONS).collect(),
    }
}
