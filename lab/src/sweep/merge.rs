//! `lab merge`: combines the reports of several sweeps, or of the slices of one, into a verdict.
//!
//! A *sweep* runs tests under a range of seeds, and a *slice* is one machine's share of that range.
//! A combined pass rate means something only if all reports come from the same build and no run is
//! counted twice, so anything else is refused. The slices of one sweep must also agree in their
//! servers' [settings](super::settings).

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};

use super::gaps::{self, Source};
use super::report::{Report, ReportFile, TestReport};
use super::slices;
use crate::binaries::are_interchangeable;
use crate::cli::output_file::check_replaceable;

/// Merges the reports in these files or in one directory, prints the result and writes it to
/// `json`. Returns whether the runs passed, and no slice is missing.
pub fn merge(paths: &[PathBuf], json: Option<&Path>) -> Result<bool> {
    let is_folder = matches!(paths, [path] if path.is_dir());
    let files = if is_folder { slices::read(&paths[0])? } else { ReportFile::read_all(paths)? };

    for file in &files {
        file.check_has_ended()?;
    }

    let mut merged = Report::merge(&files)?;
    let gaps = gaps::find(&merged.merged_from);
    merged.complete = gaps.is_empty() && merged.merged_from.iter().all(|source| source.complete);

    if let Some(path) = json {
        let kind = "an earlier merge of these runs";
        check_replaceable("json", path, kind, |content| merged.supersedes(content))?;
    }

    if !merged.settings.is_empty() {
        println!("settings: {}", merged.settings);
    }
    print!("{}", merged.text());
    for gap in &gaps {
        println!("MISSING: {gap}");
    }

    if let Some(path) = json {
        merged.write(path)?;
    }
    Ok(merged.is_pass())
}

/// Checks that the slices of each sweep were run under the same settings.
fn check_same_settings(files: &[ReportFile]) -> Result<()> {
    // The first slice of each sweep, with the name of its file.
    let mut firsts: Vec<(&str, Source)> = Vec::new();
    for ReportFile { name, report } in files {
        for source in report.sources().into_iter().filter(|source| source.scope.is_some()) {
            let found = firsts.iter().find(|(_, first)| first.scope == source.scope);
            let Some((first_name, first)) = found else {
                firsts.push((name, source));
                continue;
            };
            if let Some(setting) = first.settings.conflict_with(&source.settings) {
                bail!(
                    "{first_name} and {name} cannot be merged: they are parts of one sweep, but \
                     differ in {setting}; run one of them again"
                );
            }
        }
    }
    Ok(())
}

impl Report {
    /// Adds up the reports of sweeps that have run the same build under different seeds or tests.
    fn merge(files: &[ReportFile]) -> Result<Report> {
        let Some(first) = files.first() else { bail!("which reports?") };
        let mut sum =
            Report { part: None, merged_from: first.report.sources(), ..first.report.clone() };

        for (position, file) in files.iter().enumerate().skip(1) {
            first.check_same_build(file)?;
            for earlier in &files[..position] {
                earlier.check_disjoint(file)?;
            }
            sum.add(file.report.clone());
            sum.check().with_context(|| format!("the sum with {} is inconsistent", file.name))?;
        }
        check_same_settings(files)?;
        Ok(sum)
    }

    /// Whether `content` is a merged report, all of whose tests and seeds this one has too.
    fn supersedes(&self, content: &[u8]) -> bool {
        let Ok(earlier) = serde_json::from_slice::<Report>(content) else { return false };
        let is_covered = |test: &TestReport| {
            self.tests.iter().any(|own| same_test(own, test) && own.has_seeds_of(test))
        };
        !earlier.merged_from.is_empty() && earlier.tests.iter().all(is_covered)
    }

    /// Adds the runs of `other`, which must not be in this report yet.
    fn add(&mut self, other: Report) {
        self.merged_from.extend(other.sources());
        self.settings.add(&other.settings);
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
}

impl ReportFile {
    /// Refuses the empty report that a sweep writes at its start. That of a slice is accepted,
    /// because it shows as a gap, which another report may fill.
    fn check_has_ended(&self) -> Result<()> {
        let report = &self.report;
        let is_whole_sweep = report.part.is_none() && report.merged_from.is_empty();
        if is_whole_sweep && !report.complete && report.runs() == 0 {
            bail!("{} has no runs: its sweep is still running, or must be repeated", self.name);
        }
        Ok(())
    }

    /// Checks that both sweeps have tested the same code in the same way.
    fn check_same_build(&self, other: &ReportFile) -> Result<()> {
        let (left, right) = (&self.report, &other.report);
        let (setting, left_value, right_value) = if left.code != right.code {
            ("code", code_version(left), code_version(right))
        } else if left.backend != right.backend {
            ("back end", left.backend.as_str(), right.backend.as_str())
        } else if !are_interchangeable(&left.profile, &right.profile) {
            ("profile", left.profile.as_str(), right.profile.as_str())
        } else {
            return Ok(());
        };

        let names = format!("{} and {}", self.name, other.name);
        bail!("{names} cannot be merged: {setting} {left_value} and {setting} {right_value}")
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

impl TestReport {
    /// Adds the results of the same test under other seeds.
    fn add(&mut self, other: TestReport) {
        self.runs = self.runs.saturating_add(other.runs);
        self.passed = self.passed.saturating_add(other.passed);
        self.skipped = self.skipped.saturating_add(other.skipped);
        self.skip_reason = self.skip_reason.take().max(other.skip_reason);
        self.rpcs = self.rpcs.saturating_add(other.rpcs);
        self.ops = self.ops.saturating_add(other.ops);
        self.virtual_s += other.virtual_s;
        self.cpu_s += other.cpu_s;
        self.add_seeds(other.seeds);
    }

    fn has_seeds_of(&self, other: &TestReport) -> bool {
        other.seeds.iter().all(|&(first, last)| {
            self.seeds.iter().any(|&(own_first, own_last)| own_first <= first && last <= own_last)
        })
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
}

fn same_test(a: &TestReport, b: &TestReport) -> bool {
    (&a.package, &a.test) == (&b.package, &b.test)
}

fn code_version(report: &Report) -> &str {
    report.code.as_deref().unwrap_or("unknown")
}
