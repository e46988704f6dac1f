//! The result of a sweep, which is stored as JSON so that the results of machines can be merged.
//!
//! A report records exactly which seeds each test has run under. A merge can therefore refuse to
//! count a run twice.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use serde::{Deserialize, Serialize};

use super::causes::Failure;
use super::seed_slice::SeedSlice;

/// A time of this many seconds or more can only come from a damaged file.
const MAX_SECONDS: f64 = 1e12;

/// The version of the JSON format. Increase it if the meaning of a field changes.
const FORMAT: u32 = 1;

/// The report of a sweep, of one part of it, or of several sweeps together.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Report {
    pub format: u32,
    /// The version of the code, if git knows it.
    pub code: Option<String>,
    pub backend: String,
    pub profile: String,
    /// The tests and seeds of the whole sweep; `None` for merged reports of different sweeps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
    /// The part of the sweep; `None` for a whole sweep and for merged reports.
    pub part: Option<SeedSlice>,
    /// Whether every seed was run.
    pub complete: bool,
    /// Wall-clock time in seconds. In merged reports, the sum.
    pub wall_s: f64,
    pub tests: Vec<TestReport>,
    pub failures: Vec<Failure>,
    /// How often each coverage point was reached, over all runs.
    pub marks: BTreeMap<String, u64>,
}

/// The tests and seeds of a sweep, including all its parts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope {
    /// The parts of the labs, or the crates.
    pub lab: String,
    /// The filter on test names.
    pub test: Option<String>,
    /// The first seed.
    pub first: u64,
    /// The number of seeds.
    pub seeds: u64,
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.lab)?;
        if let Some(test) = &self.test {
            write!(f, " {test}")?;
        }
        write!(f, ", seeds {} to {}", self.first, self.first + self.seeds.saturating_sub(1))
    }
}

/// The results of one test under all its seeds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TestReport {
    pub package: String,
    pub test: String,
    pub lab: String,
    /// The seeds that were run, as inclusive ranges. They are sorted, and neither overlap nor
    /// touch.
    pub seeds: Vec<(u64, u64)>,
    pub runs: u64,
    pub passed: u64,
    pub rpcs: u64,
    /// The number of client operations.
    pub ops: u64,
    /// Simulated time, in seconds.
    pub virtual_s: f64,
    /// CPU time of the runs; 0 if the system does not measure it.
    pub cpu_s: f64,
}

impl TestReport {
    /// Records that these ranges of seeds were run.
    pub fn add_seeds(&mut self, ranges: impl IntoIterator<Item = (u64, u64)>) {
        self.seeds.extend(ranges);
        self.seeds.sort_unstable();

        // Merge each range into the one before it, if the two touch.
        self.seeds.dedup_by(|(next_first, next_last), (_, last)| {
            let is_adjacent = last.checked_add(1) == Some(*next_first);
            if is_adjacent {
                *last = *next_last;
            }
            is_adjacent
        });
    }

    /// Adds the results of the same test under other seeds.
    fn add(&mut self, other: TestReport) {
        self.runs = self.runs.saturating_add(other.runs);
        self.passed = self.passed.saturating_add(other.passed);
        self.rpcs = self.rpcs.saturating_add(other.rpcs);
        self.ops = self.ops.saturating_add(other.ops);
        self.virtual_s += other.virtual_s;
        self.cpu_s += other.cpu_s;
        self.add_seeds(other.seeds);
    }

    /// The first range of seeds that both reports contain.
    fn overlap(&self, other: &TestReport) -> Option<(u64, u64)> {
        self.seeds.iter().find_map(|&(own_first, own_last)| {
            other
                .seeds
                .iter()
                .map(|&(first, last)| (first.max(own_first), last.min(own_last)))
                .find(|(first, last)| first <= last)
        })
    }

    /// The number of seeds. Fails unless the ranges are sorted and disjoint.
    fn count_seeds(&self) -> Result<u64> {
        let mut count = 0_u64;
        let mut previous_last = None;
        for &(first, last) in &self.seeds {
            let is_in_order = previous_last.is_none_or(|previous| previous < first);
            let size = last.checked_sub(first).and_then(|distance| distance.checked_add(1));
            match size.and_then(|size| count.checked_add(size)) {
                Some(sum) if is_in_order => count = sum,
                _ => bail!(
                    "{}: the seeds {first} to {last} are out of order or overlap an earlier range",
                    self.test
                ),
            }
            previous_last = Some(last);
        }
        Ok(count)
    }

    /// Checks that each seed has either passed or appears exactly once in `all_failures`.
    fn check(&self, all_failures: &[Failure]) -> Result<()> {
        let TestReport { package, test: name, runs, passed, .. } = self;
        let seeds = self.count_seeds()?;
        let failed_seeds: Vec<u64> = all_failures
            .iter()
            .filter(|failure| failure.package == *package && failure.test == *name)
            .map(|failure| failure.seed)
            .collect();

        let failed = failed_seeds.len() as u64;
        if *runs != seeds || passed.checked_add(failed) != Some(seeds) {
            bail!("{name}: {runs} runs, {passed} passed, {failed} failures, but {seeds} seeds");
        }

        let has_duplicates = BTreeSet::from_iter(&failed_seeds).len() != failed_seeds.len();
        let was_run = |seed| self.seeds.iter().any(|&(first, last)| (first..=last).contains(seed));
        if has_duplicates || !failed_seeds.iter().all(was_run) {
            bail!("{name}: a failure is listed twice, or under a seed that was not run");
        }
        Ok(())
    }
}

/// A report, with the name of its file for error messages.
pub struct ReportFile {
    pub name: String,
    pub report: Report,
}

impl ReportFile {
    pub fn read_all(paths: &[PathBuf]) -> Result<Vec<ReportFile>> {
        paths
            .iter()
            .map(|path| {
                Ok(ReportFile { name: path.display().to_string(), report: Report::read(path)? })
            })
            .collect()
    }

    /// Checks that both sweeps have tested the same code in the same way.
    fn check_same_build(&self, other: &ReportFile) -> Result<()> {
        let refuse = |setting: &str, left: &str, right: &str| {
            let names = format!("{} and {}", self.name, other.name);
            bail!("{names} cannot be merged: {setting} {left} and {setting} {right}")
        };

        let (left, right) = (&self.report, &other.report);
        if left.code != right.code {
            refuse(
                "code",
                left.code.as_deref().unwrap_or("unknown"),
                right.code.as_deref().unwrap_or("unknown"),
            )
        } else if left.backend != right.backend {
            refuse("back end", &left.backend, &right.backend)
        } else if left.profile != right.profile {
            refuse("profile", &left.profile, &right.profile)
        } else {
            Ok(())
        }
    }

    /// Checks that no run is in both reports.
    fn check_disjoint(&self, other: &ReportFile) -> Result<()> {
        for test in &self.report.tests {
            let counterpart = other.report.tests.iter().find(|other| same_test(test, other));
            if let Some((first, last)) = counterpart.and_then(|other| test.overlap(other)) {
                bail!(
                    "{} and {} overlap: both have {} under seeds {first} to {last}",
                    self.name,
                    other.name,
                    test.test
                );
            }
        }
        Ok(())
    }
}

impl Report {
    pub fn new(backend: &str, profile: &str) -> Report {
        Report {
            format: FORMAT,
            backend: backend.to_owned(),
            profile: profile.to_owned(),
            ..Report::default()
        }
    }

    pub fn runs(&self) -> u64 {
        self.tests.iter().map(|test| test.runs).sum()
    }

    pub fn passed(&self) -> u64 {
        self.tests.iter().map(|test| test.passed).sum()
    }

    /// Whether at least one run was made and all runs passed.
    pub fn is_pass(&self) -> bool {
        self.failures.is_empty() && self.runs() > 0 && self.passed() == self.runs()
    }

    /// Reads a report, and checks its format and its consistency.
    pub fn read(path: &Path) -> Result<Report> {
        let name = path.display();
        let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {name}"))?;
        let report: Report = serde_json::from_str(&text)
            .with_context(|| format!("{name} is not a report of a sweep"))?;
        if report.format != FORMAT {
            bail!(
                "{name} is a report of format {}, this program reads format {FORMAT}",
                report.format
            );
        }
        report.check().with_context(|| format!("{name} is inconsistent"))?;
        Ok(report)
    }

    /// Checks that the figures agree with each other, because the file may have been edited.
    fn check(&self) -> Result<()> {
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

    pub fn write(&self, path: &Path) -> Result<()> {
        let mut text = serde_json::to_string_pretty(self)?;
        text.push('\n');
        std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
    }

    /// Adds up the reports of sweeps that have run the same build under different seeds or tests.
    pub fn merge(files: &[ReportFile]) -> Result<Report> {
        let Some(first) = files.first() else { bail!("which reports?") };
        let mut sum = Report { part: None, ..first.report.clone() };

        for (position, file) in files.iter().enumerate().skip(1) {
            first.check_same_build(file)?;
            for earlier in &files[..position] {
                earlier.check_disjoint(file)?;
            }
            sum.add(file.report.clone());
            sum.check().with_context(|| format!("the sum with {} is inconsistent", file.name))?;
        }
        Ok(sum)
    }

    /// Adds the runs of `other`, which must not be in this report yet.
    fn add(&mut self, other: Report) {
        self.complete &= other.complete;
        if self.scope != other.scope {
            self.scope = None;
        }
        self.wall_s += other.wall_s;

        for added in other.tests {
            match self.tests.iter_mut().find(|total| same_test(total, &added)) {
                Some(total) => total.add(added),
                None => self.tests.push(added),
            }
        }

        for (name, count) in other.marks {
            let sum = self.marks.entry(name).or_default();
            *sum = sum.saturating_add(count);
        }
        self.failures.extend(other.failures);
        self.sort_failures();
    }

    /// Puts the failures into an order that does not depend on which worker finished first.
    pub fn sort_failures(&mut self) {
        self.failures
            .sort_by(|a, b| (&a.package, &a.test, a.seed).cmp(&(&b.package, &b.test, b.seed)));
    }
}

fn same_test(a: &TestReport, b: &TestReport) -> bool {
    (&a.package, &a.test) == (&b.package, &b.test)
}
