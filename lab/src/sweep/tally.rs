//! Builds the report of a sweep from its runs, as the worker processes finish them.
//!
//! Meanwhile the user sees the progress, and the first few failures of each cause. A *mark* is a
//! coverage point: a place in the code that counts how often it is reached.

use std::collections::{BTreeMap, BTreeSet};

use runner::Cause;

use super::causes::Failure;
use super::report::{Report, TestReport};
use crate::binaries::Test;
use crate::drive::{Listener, Outcome};
use crate::progress::Progress;

/// The number of failures of one cause that are printed as they occur. The summary counts all of
/// them.
const MAX_LISTED_PER_CAUSE: u32 = 5;

/// Adds up the results of the runs.
pub(super) struct Tally {
    report: Report,
    /// The sums so far, by package and test name.
    tests: BTreeMap<(String, String), TestReport>,
    /// How often each cause has occurred.
    cause_counts: BTreeMap<Cause, u32>,
    /// The paths of the tests that take no seeds, so that the user is told of each only once.
    tests_without_seeds: BTreeSet<String>,
    progress: Progress,
    runs: u64,
}

impl Tally {
    /// Starts from a `report` that has no runs yet.
    pub(super) fn new(report: Report, total_runs: u64) -> Tally {
        Tally {
            report,
            tests: BTreeMap::new(),
            cause_counts: BTreeMap::new(),
            tests_without_seeds: BTreeSet::new(),
            progress: Progress::new(total_runs),
            runs: 0,
        }
    }

    /// Removes the progress line, and returns the report.
    pub(super) fn finish(mut self) -> Report {
        self.progress.finish();
        self.report.tests = self.tests.into_values().collect();
        self.report.sort_failures();
        self.report
    }

    fn add_failure(&mut self, failure: Failure) {
        let count = self.cause_counts.entry(failure.cause()).or_default();
        *count += 1;
        if *count <= MAX_LISTED_PER_CAUSE {
            self.progress.print(&format!("FAIL {}", failure.line()));
        } else if *count == MAX_LISTED_PER_CAUSE + 1 {
            self.progress.print("     further failures of this cause are counted but not listed");
        }
        self.report.failures.push(failure);
    }
}

impl Listener for Tally {
    fn run(&mut self, test: &Test, seed: u64, outcome: Outcome) {
        self.runs += 1;
        let key = (test.package.clone(), test.name().to_owned());
        let sums = self.tests.entry(key).or_insert_with(|| TestReport {
            package: test.package.clone(),
            test: test.name().to_owned(),
            lab: test.part.clone(),
            ..TestReport::default()
        });

        sums.runs += 1;
        sums.add_seeds([(seed, seed)]);
        let run = &outcome.run;
        for (name, count) in &run.marks {
            *self.report.marks.entry(name.clone()).or_default() += count;
        }
        sums.rpcs += run.rpcs;
        sums.ops += run.ops;
        sums.virtual_s += run.virtual_s.unwrap_or(0.0);
        sums.cpu_s += run.cpu_s.unwrap_or(0.0);

        let skip_reason = run.skipped.first().cloned();
        match Failure::of(test, seed, outcome) {
            Some(failure) => self.add_failure(failure),
            None if skip_reason.is_some() => {
                sums.skipped += 1;
                // The choice must not depend on which worker finishes first.
                sums.skip_reason = sums.skip_reason.take().max(skip_reason);
            }
            None => sums.passed += 1,
        }
    }

    fn marks(&mut self, names: Vec<String>) {
        for name in names {
            self.report.marks.entry(name).or_default();
        }
    }

    fn not_a_lab_test(&mut self, test: &Test) {
        if self.tests_without_seeds.insert(test.path.clone()) {
            self.progress
                .print(&format!("{} is not a lab test, so it does not use seeds", test.path));
        }
    }

    fn tick(&mut self, seconds_left: f64) {
        self.progress.show(self.runs, self.report.failures.len() as u64, seconds_left);
    }
}
