//! Lists guesses at an older version of a type in which several structs or enums were shorter.
//!
//! A [`Truncation`] says that one struct or enum had only its first few fields or variants. There
//! are far too many combinations of truncations for the [search](super::search) to try them all, so
//! the likely ones come first:
//!
//! 1. Combinations of few truncations: all pairs, then all triples, and so on.
//! 2. Combinations of a low *weight*, which measures how much they remove. Each struct or enum that
//!    loses `n` parts multiplies the weight by `n + 1`. For example, removing one field from a
//!    struct and two variants from an enum has the weight 2 × 3 = 6.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use super::{Truncation, Version};

/// The maximum number of combinations. Each might match an unrelated type's fingerprint by chance.
const COMBINATIONS_MAX: usize = 10_000;

/// How many combinations are chosen by their length, before the rest are chosen by their weight.
const SHORT_COMBINATIONS: usize = 500;

/// The weight of the smallest combination, in which two structs or enums each lose one part.
const WEIGHT_MIN: usize = 2 * 2;

/// Lists the most likely guesses that combine several of the `truncations`, which must be sorted by
/// their definition.
pub(super) fn likely_combinations(truncations: &[Truncation]) -> VecDeque<Version> {
    let mut list = Combinations::new(truncations);
    list.add_by_length();

    // Double the permitted weight until all combinations are listed or the list is full.
    let mut weight_max = WEIGHT_MIN;
    loop {
        let left_out = list.add_by_weight(&mut Vec::new(), weight_max);
        if left_out == 0 || list.is_full() {
            return list.guesses;
        }
        weight_max = weight_max.saturating_mul(2);
    }
}

/// The factor by which `truncation` multiplies the weight of a combination.
fn weight_of(truncation: Truncation) -> usize {
    let lost_parts = truncation.definition.parts.len() - truncation.name_count;
    lost_parts + 1
}

/// Builds the list of guesses that shorten several structs or enums. Each combination is
/// represented by a list of ascending indexes into `truncations`.
struct Combinations<'g> {
    truncations: &'g [Truncation],
    /// The combinations that are already among the `guesses`.
    seen: BTreeSet<Vec<usize>>,
    guesses: VecDeque<Version>,
}

impl Combinations<'_> {
    fn new(truncations: &[Truncation]) -> Combinations<'_> {
        Combinations { truncations, seen: BTreeSet::new(), guesses: VecDeque::new() }
    }

    fn is_full(&self) -> bool {
        self.seen.len() >= COMBINATIONS_MAX
    }

    /// Adds a combination if it is new. Single truncations have been tried before, and are ignored.
    fn add(&mut self, combination: &[usize]) {
        if combination.len() > 1 && self.seen.insert(combination.to_vec()) {
            let truncations = combination.iter().map(|index| self.truncations[*index]);
            self.guesses.push_back(Version::default().with_truncations(truncations));
        }
    }

    /// Returns the indexes into `truncations` that can extend `combination`. They belong to later
    /// structs and enums only, so that none is shortened twice in one guess.
    fn extensions_of(&self, combination: &[usize]) -> Range<usize> {
        let Some(&last) = combination.last() else { return 0..self.truncations.len() };
        let last_definition = self.truncations[last].definition;
        let first = self.truncations.partition_point(|other| other.definition <= last_definition);
        first..self.truncations.len()
    }

    /// Adds all pairs, then all triples, and so on, up to [`SHORT_COMBINATIONS`].
    fn add_by_length(&mut self) {
        let mut shorter = VecDeque::from([Vec::new()]);
        while let Some(combination) = shorter.pop_front() {
            for index in self.extensions_of(&combination) {
                if self.seen.len() == SHORT_COMBINATIONS {
                    return;
                }
                let longer = [&combination[..], &[index]].concat();
                self.add(&longer);
                shorter.push_back(longer);
            }
        }
    }

    /// Adds all extensions of `combination` that multiply its weight by at most `weight_max`.
    /// Returns how often it left out an extension, because of its weight or for lack of room.
    fn add_by_weight(&mut self, combination: &mut Vec<usize>, weight_max: usize) -> u64 {
        let mut left_out = 0;
        for index in self.extensions_of(combination) {
            let weight = weight_of(self.truncations[index]);
            if weight > weight_max || self.is_full() {
                left_out += 1;
                continue;
            }

            combination.push(index);
            self.add(combination);
            left_out += self.add_by_weight(combination, weight_max / weight);
            combination.pop();
        }
        left_out
    }
}
