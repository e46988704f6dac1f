//! Finds the slices that are missing from merged reports.
//!
//! Each report says which sweep it is a slice of. All seeds of that sweep must then be in some
//! finished report of the same tests. Seeds are compared instead of the numbers of slices, so slice
//! 1/2 together with 3/4 and 4/4 leaves no gap.

use std::fmt;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::report::Scope;
use super::seed_slice::SeedSlice;
use super::settings::RunSettings;

/// What one `lab sweep` was to run. A merged report lists these, so that it can be merged again.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Source {
    /// `None` in some reports of earlier releases.
    pub scope: Option<Scope>,
    /// `None` for a whole sweep.
    pub part: Option<SeedSlice>,
    pub complete: bool,
    pub settings: RunSettings,
}

impl Source {
    /// Whether its slice exists, and its seeds fit their type. The other methods rely on this.
    pub fn is_valid(&self) -> bool {
        let seeds_fit = |scope: &Scope| scope.first.checked_add(scope.seeds).is_some();
        let slice = self.slice();
        (1..=slice.of).contains(&slice.number) && self.scope.as_ref().is_none_or(seeds_fit)
    }

    fn slice(&self) -> SeedSlice {
        self.part.unwrap_or(SeedSlice { number: 1, of: 1 })
    }

    /// The seeds of the whole sweep. If they are unknown, any range will do to compare slices.
    fn sweep_seeds(&self) -> Range<u64> {
        self.scope.as_ref().map_or(0..u64::MAX, |scope| scope.first..scope.first + scope.seeds)
    }

    fn own_seeds(&self) -> Range<u64> {
        let sweep = self.sweep_seeds();
        self.slice().seeds(sweep.start, sweep.end - sweep.start).into()
    }

    /// The number of the slice that has this seed of the sweep.
    fn slice_with(&self, seed: u64) -> u64 {
        let sweep = self.sweep_seeds();
        let scaled = u128::from(seed - sweep.start + 1) * u128::from(self.slice().of);
        let number = scaled.div_ceil(u128::from(sweep.end - sweep.start));
        u64::try_from(number).expect("not more than the number of slices")
    }

    fn has_tests_of(&self, other: &Source) -> bool {
        match (&self.scope, &other.scope) {
            (Some(own), Some(other)) => own.lab == other.lab && own.test == other.test,
            (None, None) => self.part.is_some() && other.part.is_some(),
            _ => false,
        }
    }
}

/// The slices of one sweep that are absent or unfinished. It displays as `part 3, 7 to 9 of 16`.
pub struct Gap {
    /// The sweep, if the reports belong to several.
    scope: Option<Scope>,
    slice_count: u64,
    /// Inclusive ranges of their numbers, which are sorted and do not touch.
    numbers: Vec<(u64, u64)>,
}

/// The gap of each sweep in slices that has one.
pub fn find(sources: &[Source]) -> Vec<Gap> {
    let mut sweeps: Vec<&Source> = Vec::new();
    for source in sources.iter().filter(|source| source.part.is_some()) {
        match sweeps.iter_mut().find(|sweep| sweep.scope == source.scope) {
            // The smallest slices name a gap most exactly.
            Some(sweep) if sweep.slice().of < source.slice().of => *sweep = source,
            Some(_) => {}
            None => sweeps.push(source),
        }
    }
    sweeps.into_iter().filter_map(|sweep| gap_of(sweep, sources)).collect()
}

fn gap_of(sweep: &Source, sources: &[Source]) -> Option<Gap> {
    let mut numbers: Vec<(u64, u64)> = Vec::new();
    for seeds in missing_seeds(sweep, sources) {
        let first = sweep.slice_with(seeds.start);
        let last = sweep.slice_with(seeds.end - 1);
        match numbers.last_mut() {
            Some((_, previous)) if first - *previous <= 1 => *previous = last,
            _ => numbers.push((first, last)),
        }
    }

    if numbers.is_empty() {
        return None;
    }
    let is_one_of_several = sources.iter().any(|source| source.scope != sweep.scope);
    let scope = sweep.scope.clone().filter(|_| is_one_of_several);
    Some(Gap { scope, slice_count: sweep.slice().of, numbers })
}

/// The seeds of `sweep` that no finished source has, in order.
fn missing_seeds(sweep: &Source, sources: &[Source]) -> Vec<Range<u64>> {
    let finished = sources.iter().filter(|source| source.complete && source.has_tests_of(sweep));
    let mut covered: Vec<Range<u64>> = finished.map(Source::own_seeds).collect();
    covered.sort_by_key(|seeds| seeds.start);

    let mut missing = Vec::new();
    let mut remaining = sweep.sweep_seeds();
    for seeds in covered {
        missing.push(remaining.start..seeds.start.min(remaining.end));
        remaining.start = remaining.start.max(seeds.end);
    }
    missing.push(remaining);
    missing.retain(|seeds| !seeds.is_empty());
    missing
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |&(first, last): &(u64, u64)| match last - first {
            0 => first.to_string(),
            1 => format!("{first}, {last}"),
            _ => format!("{first} to {last}"),
        };
        let numbers: Vec<String> = self.numbers.iter().map(describe).collect();
        write!(f, "part {} of {}", numbers.join(", "), self.slice_count)?;

        match &self.scope {
            Some(scope) => write!(f, " ({scope})"),
            None => Ok(()),
        }
    }
}
