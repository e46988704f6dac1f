//! Checks that the report of a sweep (a run of tests under many seeds) agrees with itself.
//!
//! Reports are read from files, which may be damaged or edited. The main invariant is that, for
//! each test, `runs = number of seeds = passed + skipped + listed failures`.

use std::collections::BTreeSet;

use anyhow::{Result, bail};

use super::causes::Failure;
use super::gaps::Source;
use super::report::{Report, TestReport};

/// A time of this many seconds or more can only come from a damaged file.
const MAX_SECONDS: f64 = 1e12;

impl Report {
    /// Returns the first contradiction in the report as an error.
    pub(super) fn check(&self) -> Result<()> {
        let mut names = BTreeSet::new();
        for test in &self.tests {
            let name = &test.test;
            if !names.insert((&test.package, name)) {
                bail!("{name} is listed twice");
            }
            test.check(&self.failures)?;
        }
        if let Some(failure) =
            self.failures.iter().find(|failure| !names.contains(&(&failure.package, &failure.test)))
        {
            bail!("{} has failed, but was not run", failure.test);
        }

        if !self.sources().iter().all(Source::is_valid) {
            bail!("its part or its range of seeds cannot exist");
        }
        self.check_magnitudes()
    }

    /// Checks that the counters can be added up without overflow, and that the times are plausible.
    fn check_magnitudes(&self) -> Result<()> {
        let sum = |field: fn(&TestReport) -> u64| {
            self.tests.iter().try_fold(0_u64, |sum, test| sum.checked_add(field(test)))
        };
        let sums = [sum(|test| test.runs), sum(|test| test.rpcs), sum(|test| test.ops)];
        let times = self.tests.iter().flat_map(|test| [test.virtual_s, test.cpu_s]);
        let times_are_plausible =
            times.chain([self.wall_s]).all(|time| (0.0..MAX_SECONDS).contains(&time));
        if sums.contains(&None) || !times_are_plausible {
            bail!("its sums are too large, or a time is negative");
        }
        Ok(())
    }
}

impl TestReport {
    /// Checks that each seed has passed, was skipped, or appears exactly once in `all_failures`.
    fn check(&self, all_failures: &[Failure]) -> Result<()> {
        let TestReport { package, test: name, runs, passed, skipped, .. } = self;
        let seeds = self.count_seeds()?;
        let failed_seeds: Vec<u64> = all_failures
            .iter()
            .filter(|failure| failure.package == *package && failure.test == *name)
            .map(|failure| failure.seed)
            .collect();

        let failed = failed_seeds.len() as u64;
        let accounted = passed.checked_add(*skipped).and_then(|sum| sum.checked_add(failed));
        if *runs != seeds || accounted != Some(seeds) {
            bail!(
                "{name}: {runs} runs, {passed} passed, {skipped} skipped, {failed} failures, but \
                 {seeds} seeds"
            );
        }

        let has_duplicates = BTreeSet::from_iter(&failed_seeds).len() != failed_seeds.len();
        let was_run = |seed| self.seeds.iter().any(|&(first, last)| (first..=last).contains(seed));
        if has_duplicates || !failed_seeds.iter().all(was_run) {
            bail!("{name}: a failure is listed twice, or under a seed that was not run");
        }
        Ok(())
    }

    /// The number of seeds. Fails unless the ranges are sorted and disjoint.
    fn count_seeds(&self) -> Result<u64> {
        let mut count = 0;
        let mut previous_last = None;
        for &(first, last) in &self.seeds {
            let is_in_order = previous_last.is_none_or(|previous| previous < first);
            count = match add_range_size(count, first, last) {
                Some(sum) if is_in_order => sum,
                _ => bail!(
                    "{}: the seeds {first} to {last} are out of order or overlap an earlier range",
                    self.test
                ),
            };
            previous_last = Some(last);
        }
        Ok(count)
    }
}

/// `count` plus the size of `first..=last`. `None` if the range is reversed or the sum overflows.
fn add_range_size(count: u64, first: u64, last: u64) -> Option<u64> {
    let size = last.checked_sub(first)?.checked_add(1)?;
    count.checked_add(size)
}
