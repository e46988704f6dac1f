//! `lab grade --gallery`: do typical mistakes lose points, and in the right part?
//!
//! The bugs of `maintenance/gallery/` are graded like submissions. `[bugs]` in the `grade.toml`
//! names the part in which each must lose points. So a `grade.toml` with too few seeds is noticed
//! before students are graded with it.
//!
//! Some bugs are planted in our own Raft, and others in the Raft of the *course track*, in which
//! students write all of Raft themselves.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, bail};
use handout::Track;
use handout::bugs::{Bug, Kind};
use handout::gallery::{Raft, all_bugs, black_box};
use handout::plant::VARIABLE;
use lab::binaries::{OPTIMISED, Selection, Test, workspace};
use lab::parts::PARTS;

use super::Grader;
use super::output::report::Report;
use super::scoring::grade_file::GradeFile;

impl Grader {
    /// Grades the bugs whose names contain `name`: those of `[bugs]` if there are some, or else all
    /// that break something graded. Prints where each loses points.
    ///
    /// Returns whether each one loses points, and does so where `[bugs]` says.
    pub(super) fn grade_bugs(&mut self, name: &str) -> Result<bool> {
        let root = workspace()?;
        check_listed_bugs_exist(&self.grade_file, &all_bugs(&root)?)?;

        let mut graded = 0;
        let mut as_expected = 0;
        for raft in [Raft::Own, Raft::Course] {
            let bugs = raft.bugs(&root)?;
            let is_wanted = |bug: &Bug| bug.id.contains(name) && is_graded(bug, &self.grade_file);
            let chosen: Vec<usize> =
                (0..bugs.len()).filter(|&number| is_wanted(&bugs[number])).collect();
            if chosen.is_empty() {
                continue;
            }
            let tests = build_tests(&root, raft, &bugs, &chosen)?;

            for number in chosen {
                let bug = &bugs[number];
                self.switch_on(number, &bugs, raft)?;
                let report = self.grade_bug(bug, &tests)?;

                let expected_part = self.grade_file.bugs.get(&bug.id).map(String::as_str);
                let losses = Losses::of(&report, expected_part);
                losses.print(&report);
                graded += 1;
                if losses.are_as_expected() {
                    as_expected += 1;
                }
            }
        }

        if graded == 0 {
            bail!("maintenance/gallery/ has no such bug in the graded parts");
        }
        println!("{as_expected} of {graded} bugs lose points where they should");
        Ok(as_expected == graded)
    }

    /// Activates `bugs[number]` in the test processes that start from now on. All bugs are compiled
    /// into the tests, and an environment variable lists the active ones.
    fn switch_on(&mut self, number: usize, bugs: &[Bug], raft: Raft) -> Result<()> {
        // In the course track, the invariant checker cannot see inside a submission. For a fair
        // trial, a second switch hides the inside of our own Raft from it too.
        let switches = if self.grade_file.track == Track::Course && raft == Raft::Own {
            format!("{number},{}", black_box(bugs)?)
        } else {
            number.to_string()
        };
        self.sandbox.variables = vec![(VARIABLE, switches)];
        Ok(())
    }

    /// Runs the tests of the packages that a bug affects, and saves the result under its name.
    fn grade_bug(&mut self, bug: &Bug, tests: &[Test]) -> Result<Report> {
        let affected: Vec<Test> =
            tests.iter().filter(|test| bug.tests.contains(&test.package)).cloned().collect();
        let mut report = self.new_report(&bug.id);
        self.run_tests(&affected, &mut report, &self.results.begin_grading(&bug.id)?)?;
        self.results.end_grading(&bug.id)?;
        Ok(report)
    }
}

fn check_listed_bugs_exist(grade_file: &GradeFile, gallery: &[Bug]) -> Result<()> {
    for id in grade_file.bugs.keys() {
        if !gallery.iter().any(|bug| bug.id == *id) {
            bail!("the grade file names the bug {id}, which maintenance/gallery/ does not have");
        }
    }
    Ok(())
}

/// Plants all `bugs`, and builds the lab tests of the packages that the `chosen` ones affect.
fn build_tests(root: &Path, raft: Raft, bugs: &[Bug], chosen: &[usize]) -> Result<Vec<Test>> {
    let packages: BTreeSet<&String> =
        chosen.iter().flat_map(|&number| &bugs[number].tests).collect();
    let selection = Selection::Packages(packages.into_iter().cloned().collect());
    let built = selection.build_labs_with(OPTIMISED, raft.cargo_test(root, bugs)?)?;
    let for_sweep = true;
    let mut tests = selection.tests(&built.binaries, None, for_sweep)?;

    // The grade file selects tests by their part, which a selection of packages does not set.
    for test in &mut tests {
        let part = PARTS.iter().find(|part| test.name().contains(&part.filter));
        test.part = part.map_or("-", |part| &part.name).to_owned();
    }
    Ok(tests)
}

/// Whether the grade file lists a bug or, if it lists none, grades a part that the bug breaks.
fn is_graded(bug: &Bug, grade_file: &GradeFile) -> bool {
    if bug.kind != Kind::Bug {
        return false;
    }
    if !grade_file.bugs.is_empty() {
        return grade_file.bugs.contains_key(&bug.id);
    }
    PARTS
        .iter()
        .filter(|part| grade_file.items.iter().any(|item| item.pattern() == part.name))
        .any(|part| bug.tests.iter().any(|package| part.packages.contains(package)))
}

/// Where a bug has lost points.
struct Losses<'a> {
    parts: BTreeSet<&'a str>,
    /// The part in which it should have lost points, if it has lost none there.
    missed_part: Option<&'a str>,
}

impl<'a> Losses<'a> {
    fn of(report: &'a Report, expected_part: Option<&'a str>) -> Self {
        let lost = report.tests.iter().filter(|test| test.points < test.max_points);
        let parts: BTreeSet<&str> = lost.map(|test| test.part.as_str()).collect();
        let missed_part = expected_part
            .filter(|expected| !parts.iter().any(|part| part.eq_ignore_ascii_case(expected)));
        Losses { parts, missed_part }
    }

    fn are_as_expected(&self) -> bool {
        !self.parts.is_empty() && self.missed_part.is_none()
    }

    fn print(&self, report: &Report) {
        let list = Vec::from_iter(self.parts.iter().copied()).join(", ");
        let verdict = match self.missed_part {
            _ if self.parts.is_empty() => "loses nothing".to_owned(),
            Some(part) => format!("loses in {list}, not in {part}"),
            None => format!("loses in {list}"),
        };
        let Report { name, points, max_points, .. } = report;
        println!("{name:36} {points:6.2} of {max_points:.2}: {verdict}");
    }
}
