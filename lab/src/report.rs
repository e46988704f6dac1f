//! The result of a sweep, as JSON between machines and as text for people.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use runner::some_of;
use serde::{Deserialize, Serialize};

use crate::causes::{Failure, by_cause};
use crate::interval::wilson;
use crate::seed_slice::SeedSlice;
use crate::{command, typed};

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
    pub first: u64,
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
    pub ops: u64,
    pub virtual_s: f64,
    /// CPU time of the runs; 0 if the system does not measure it.
    pub cpu_s: f64,
}

impl TestReport {
    /// Records that these ranges of seeds were run.
    pub fn add_seeds(&mut self, ranges: impl IntoIterator<Item = (u64, u64)>) {
        self.seeds.extend(ranges);
        self.seeds.sort_unstable();
        self.seeds.dedup_by(|next, earlier| {
            let joined = earlier.1.checked_add(1) == Some(next.0);
            if joined {
                earlier.1 = next.1;
            }
            joined
        });
    }

    /// The first range of seeds that both reports contain.
    fn overlap(&self, other: &TestReport) -> Option<(u64, u64)> {
        self.seeds.iter().find_map(|mine| {
            let common = |theirs: &(u64, u64)| (mine.0.max(theirs.0), mine.1.min(theirs.1));
            other.seeds.iter().map(common).find(|(first, last)| first <= last)
        })
    }
}

impl Report {
    pub fn new(backend: &str, profile: &str) -> Report {
        let (backend, profile) = (backend.to_owned(), profile.to_owned());
        Report { format: FORMAT, backend, profile, ..Report::default() }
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
            let mut seeds = 0_u64;
            let mut before = None;
            for &(first, last) in &test.seeds {
                let size = last.checked_sub(first).and_then(|size| size.checked_add(1));
                let sum = size.and_then(|size| seeds.checked_add(size));
                let in_order = before.is_none_or(|before| before < first);
                let (Some(sum), true) = (sum, in_order) else {
                    bail!(
                        "{name}: the seeds {first} to {last} are out of order or overlap an earlier range"
                    );
                };
                (seeds, before) = (sum, Some(last));
            }
            let failures = self.failures_of(test);
            let failed: BTreeSet<u64> = failures.clone().map(|failure| failure.seed).collect();
            let count = failures.count() as u64;
            if test.runs != seeds || test.passed.checked_add(count) != Some(seeds) {
                let (runs, passed) = (test.runs, test.passed);
                bail!("{name}: {runs} runs, {passed} passed, {count} failures, but {seeds} seeds");
            }
            let has = |seed: &u64| test.seeds.iter().any(|it| (it.0..=it.1).contains(seed));
            if failed.len() as u64 != count || !failed.iter().all(has) {
                bail!("{name}: a failure is listed twice, or under a seed that was not run");
            }
        }
        if let Some(failure) =
            self.failures.iter().find(|failure| !names.contains(&(&failure.package, &failure.test)))
        {
            bail!("{} has failed, but was not run", failure.test);
        }
        let sum = |of: fn(&TestReport) -> u64| {
            self.tests.iter().try_fold(0_u64, |sum, test| sum.checked_add(of(test)))
        };
        let sums = [sum(|test| test.runs), sum(|test| test.rpcs), sum(|test| test.ops)];
        let times = self.tests.iter().flat_map(|test| [test.virtual_s, test.cpu_s]);
        let sound = times.chain([self.wall_s]).all(|time| (0.0..1e12).contains(&time));
        if sums.contains(&None) || !sound {
            bail!("its sums are too large, or a time is negative");
        }
        Ok(())
    }

    fn failures_of(&self, test: &TestReport) -> impl Iterator<Item = &Failure> + Clone {
        let name = (test.package.clone(), test.test.clone());
        self.failures.iter().filter(move |it| it.package == name.0 && it.test == name.1)
    }

    pub fn write(&self, path: &Path) -> Result<()> {
        let mut text = serde_json::to_string_pretty(self)?;
        text.push('\n');
        std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
    }

    /// Adds up reports. Their names are used in errors.
    pub fn merge(reports: Vec<(String, Report)>) -> Result<Report> {
        let mut all = reports.into_iter();
        let Some((first_name, mut sum)) = all.next() else { bail!("which reports?") };
        let mut names = vec![(first_name.clone(), sum.clone())];
        sum.part = None;
        for (name, report) in all {
            let differs = |what: &str, mine: &str, theirs: &str| {
                format!(
                    "{first_name} and {name} cannot be merged: {what} {mine} and {what} {theirs}"
                )
            };
            let code = |code: &Option<String>| code.clone().unwrap_or_else(|| "unknown".to_owned());
            if sum.code != report.code {
                bail!(differs("code", &code(&sum.code), &code(&report.code)));
            }
            if sum.backend != report.backend {
                bail!(differs("back end", &sum.backend, &report.backend));
            }
            if sum.profile != report.profile {
                bail!(differs("profile", &sum.profile, &report.profile));
            }
            for (other, earlier) in &names {
                if let Some((test, (first, last))) = earlier.overlap(&report) {
                    bail!(
                        "{other} and {name} overlap: both have {test} under seeds {first} to {last}"
                    );
                }
            }
            sum.add(report.clone());
            sum.check().with_context(|| format!("the sum with {name} is inconsistent"))?;
            names.push((name, report));
        }
        Ok(sum)
    }

    fn overlap(&self, other: &Report) -> Option<(String, (u64, u64))> {
        self.tests.iter().find_map(|mine| {
            let theirs = other.tests.iter().find(|theirs| same_test(mine, theirs))?;
            Some((mine.test.clone(), mine.overlap(theirs)?))
        })
    }

    fn add(&mut self, other: Report) {
        self.complete &= other.complete;
        if self.scope != other.scope {
            self.scope = None;
        }
        self.wall_s += other.wall_s;
        for theirs in other.tests {
            let Some(mine) = self.tests.iter_mut().find(|mine| same_test(mine, &theirs)) else {
                self.tests.push(theirs);
                continue;
            };
            mine.runs = mine.runs.saturating_add(theirs.runs);
            mine.passed = mine.passed.saturating_add(theirs.passed);
            mine.rpcs = mine.rpcs.saturating_add(theirs.rpcs);
            mine.ops = mine.ops.saturating_add(theirs.ops);
            mine.virtual_s += theirs.virtual_s;
            mine.cpu_s += theirs.cpu_s;
            mine.add_seeds(theirs.seeds);
        }
        for (name, count) in other.marks {
            let sum = self.marks.entry(name).or_default();
            *sum = sum.saturating_add(count);
        }
        self.failures.extend(other.failures);
        self.failures
            .sort_by(|a, b| (&a.package, &a.test, a.seed).cmp(&(&b.package, &b.test, b.seed)));
    }

    /// The summary: the failures by cause, each with a command that repeats one of them; one line
    /// for each test; the total.
    pub fn text(&self) -> String {
        let mut text = String::new();
        self.write_causes(&mut text);
        if !text.is_empty() {
            text.push('\n');
        }
        self.write_tests(&mut text);
        if !self.marks.is_empty() {
            self.write_marks(&mut text);
        }
        self.write_total(&mut text);
        text
    }

    fn write_causes(&self, text: &mut String) {
        // Writing to a string cannot fail.
        for (cause, failures) in by_cause(&self.failures) {
            let _ = writeln!(text, "\n{} × {cause}", failures.len());
            let first = failures[0];
            if !first.what.is_empty() {
                let _ = writeln!(text, "    such as: {}", first.what);
            }
            let mut by_test: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
            for failure in &failures {
                by_test.entry(&failure.test).or_default().push(failure.seed);
            }
            for (test, seeds) in by_test {
                let _ = writeln!(text, "    {test}: {}", some_of(&seeds));
            }
            for line in &first.detail {
                let _ = writeln!(text, "    | {line}");
            }
            let _ = writeln!(text, "    {}", self.replay_command(first));
        }
    }

    fn write_tests(&self, text: &mut String) {
        let width = self.tests.iter().map(|test| test.test.len()).max().unwrap_or(0);
        for test in &self.tests {
            let _ = write!(text, "{:width$}  {:>6} runs", test.test, test.runs);
            match test.runs - test.passed {
                0 => text.push_str(", all passed"),
                failed => {
                    let _ = write!(text, ", {failed} FAILED");
                }
            }
            let _ = writeln!(text, "; {} RPCs, {:.1} s virtual", test.rpcs, test.virtual_s);
        }
    }

    fn write_marks(&self, text: &mut String) {
        let never: Vec<&str> =
            self.marks.iter().filter(|(_, count)| **count == 0).map(|it| it.0.as_str()).collect();
        let (all, reached) = (self.marks.len(), self.marks.len() - never.len());
        let _ = writeln!(
            text,
            "{reached} of {all} coverage points reached{}",
            if never.is_empty() { "" } else { "; never reached:" }
        );
        for name in never.iter().take(SHOWN_MARKS) {
            let _ = writeln!(text, "    {name}");
        }
        if let Some(more @ 1..) = never.len().checked_sub(SHOWN_MARKS) {
            let _ = writeln!(text, "    and {more} more: {} lists all", typed("json", "FILE"));
        }
    }

    fn write_total(&self, text: &mut String) {
        let (runs, passed) = (self.runs(), self.passed());
        let (low, high) = wilson(passed, runs);
        let rate = if runs == 0 { 0.0 } else { passed as f64 / runs as f64 };
        let _ = write!(
            text,
            "{}: {passed} of {runs} runs passed: {:.3} % (95 % confidence: {:.3} % to {:.3} %)",
            if self.is_pass() { "PASS" } else { "FAIL" },
            rate * 100.0,
            low * 100.0,
            high * 100.0
        );
        if !self.complete {
            text.push_str("; ended before all seeds were run");
        }
        text.push('\n');
        let sum = |of: fn(&TestReport) -> f64| self.tests.iter().map(of).sum::<f64>();
        let (rpcs, cpu) = (sum(|test| test.rpcs as f64), sum(|test| test.cpu_s));
        let _ = write!(
            text,
            "{rpcs:.0} RPCs, {:.0} s virtual, {:.1} s wall",
            sum(|test| test.virtual_s),
            self.wall_s
        );
        if cpu > 0.0 {
            let _ = write!(text, "; {:.0} RPCs per CPU second", rpcs / cpu);
        }
        text.push('\n');
    }

    fn replay_command(&self, failure: &Failure) -> String {
        let (lab, test, seed) = (&failure.lab, &failure.test, failure.seed);
        if self.backend == "threads" {
            let options = [("test", test.as_str()), ("backend", "threads")];
            return command(&format!("test-{lab}"), &format!("test {lab}"), &options);
        }
        let seed = seed.to_string();
        let mut options = vec![("lab", lab.as_str()), ("test", test), ("seed", &seed)];
        options.extend(failure.trace_hash.as_deref().map(|hash| ("expect", hash)));
        command("replay", "replay", &options)
    }
}

/// How many unreached coverage points a summary lists. Listing all would be noise, because a sweep
/// of one part reaches few of the other parts' points.
const SHOWN_MARKS: usize = 3;

fn same_test(a: &TestReport, b: &TestReport) -> bool {
    (&a.package, &a.test) == (&b.package, &b.test)
}
