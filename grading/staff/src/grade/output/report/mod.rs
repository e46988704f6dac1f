//! The result of a submission. It is stored as `report.json`, from which all tables are made.
//! [`describe`] puts it into words, and [`formats`] renders the files that the student gets, which
//! docs/reference/grader.md lists.
//!
//! The points are computed in three steps:
//!
//! ```text
//!   earned = the points of all tests - costs    broken rules for the source code cost points
//!   points = earned × (1 - late_cost)           redone when the term file's deadlines change
//!   points = points ± manual adjustments        only in the copy that the student gets
//! ```
//!
//! The *term file* has the deadlines of the course, and the *key* is the staff's secret from which
//! the seeds of the graded runs are derived.

mod describe;
mod formats;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use lab::rules::Finding;
use lab::seeds::Key;
use labrt::events::Format;
use serde::{Deserialize, Serialize};

use super::io::write_atomically;
use super::notes;
use crate::grade::lateness::calendar::Moment;
use crate::grade::lateness::penalty;
use crate::grade::lateness::versions::Version;
use crate::grade::scoring::grade_file::Defaults;
use crate::grade::scoring::points::Scored;
use crate::grade::students::names::Origin;

/// Points that are closer than this differ only by floating-point errors.
pub const POINTS_TOLERANCE: f64 = 1e-6;

/// How far the grading of a submission got.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// The file or folder cannot be graded.
    #[default]
    Unreadable,
    /// It breaks a rule.
    Rejected,
    /// The compiler rejects it.
    Unbuilt,
    /// Its tests have not finished, or `--read-only` skipped them.
    Unfinished,
    /// All tests were run.
    Graded,
}

impl Status {
    pub fn label(self) -> &'static str {
        match self {
            Status::Unreadable => "unreadable",
            Status::Rejected => "rejected",
            Status::Unbuilt => "does not build",
            Status::Unfinished => "unfinished",
            Status::Graded => "graded",
        }
    }
}

/// The result of a submission. The fields are the keys of `report.json`, which later releases read,
/// so they may be added but not renamed, nested or given another type. A key that an older file
/// lacks gets its default value. In the text fields, an empty string stands for "none".
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The version of the file format.
    pub format: Format,

    // What was graded, and how far it got.
    /// The assignment.
    pub title: String,
    /// The student or team.
    pub name: String,
    pub status: Status,
    /// Why it could not be graded: the message of the compiler, for example.
    pub problem: String,
    /// What was graded: the name of the file or the commit.
    pub state: String,
    /// The hash of the graded files.
    pub digest: String,
    /// The version of this repository, and the hash of the `grade.toml`.
    pub release: String,
    /// The release of the handout in which the student has worked; empty if it is unknown.
    pub handout_release: String,
    /// Whether the grader's handouts were of another release.
    pub has_other_handout: bool,
    /// The track of the handout; empty in reports of earlier releases.
    pub track: String,
    /// What the settings were that the grade file left out.
    pub defaults: Defaults,

    // The grade.
    /// The result of the computation at the top of this file.
    pub points: f64,
    pub max_points: f64,
    /// Points that broken rules have cost.
    pub costs: f64,

    // Lateness, and the facts from which it is recomputed when the term file changes.
    /// The late days that were used.
    pub late_days: u64,
    /// The share of the points that further days have cost, from 0 to 1.
    pub late_cost: f64,
    /// Explains `late_days` and `late_cost` to the student; empty if the submission was on time.
    pub late: String,
    /// The points before the late penalty, if that has changed since the tests ran.
    pub points_before_late: Option<f64>,
    /// The name of the file or folder that was graded; empty in reports of earlier releases.
    pub upload: String,
    /// When it was submitted, according to git or the platform. `arrived` in the term file is not
    /// recorded here, because it may be changed or removed.
    pub sent: Option<Moment>,
    /// How many seconds late it is according to the platform, which uses this student's own due
    /// date.
    pub platform_late_s: Option<u64>,
    /// The versions of a repository that compete, the oldest first; empty if there is only one.
    pub versions: Vec<Version>,
    /// The deadline that applied when the versions were chosen, in seconds since 1970.
    pub deadline: Option<u64>,
    /// The times of all commits that were considered. They show whether a changed deadline requires
    /// another grading.
    pub commit_times: Vec<u64>,

    // Notes, and the circumstances of the grading.
    /// Those of the `notes` that depend on the term file, and are replaced when it changes.
    pub deadline_notes: Vec<String>,
    /// What the grader chose, guessed or ignored. Each note is one line.
    pub notes: Vec<String>,
    /// How this grading differs from the one before it in a way that may be a mistake of the staff.
    pub regraded: Vec<String>,
    /// The [`fingerprint`] of the key; empty without secret seeds.
    pub key: String,
    /// The staff's manual adjustments with their reasons. Only the copy at the top of a student's
    /// folder has them.
    pub by_hand: String,
    /// The points without those adjustments, if there are any.
    pub points_before_hand: Option<f64>,
    /// The members of a team; empty for a student.
    pub members: Vec<String>,

    // The detailed results.
    /// How broken safety rules have lowered the points; empty if none was broken.
    pub safety: String,
    /// The places where the source breaks a rule.
    pub findings: Vec<Finding>,
    /// The files that do not count, each with the reason.
    pub ignored: Vec<String>,
    /// The files that the handout has solved, and of which the student's own version was graded.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replaced_solutions: Vec<String>,
    pub tests: Vec<Scored>,
    /// Maps each failed test to the page that shows its first failing run.
    pub pictures: BTreeMap<String, String>,
    /// CPU seconds of all runs of all tests.
    pub cpu_s: f64,
    /// Wall-clock seconds of the build.
    pub build_s: f64,
    /// Protections that the sandbox lacks on this machine.
    pub weaknesses: Vec<String>,
}

/// What a term file decides about a report. Unlike [`Report::outcome`], it does not depend on the
/// wording of a release, so it shows whether a grade has changed.
#[derive(Clone, Debug, PartialEq)]
pub struct Standing {
    /// The rounded hundredths of a point, or `None` without a grade.
    hundredths: Option<f64>,
    late_days: u64,
    late_cost: f64,
}

/// Identifies a key, and gives away neither the key nor a seed of a test.
pub fn fingerprint(key: &Key) -> String {
    // No test has an empty name, so this seed is never used for a run.
    format!("{:016x}", key.seed("", "", 0))
}

impl Report {
    /// The release of the tests: [`Report::release`] without the hash of the grade file.
    pub fn code_release(&self) -> &str {
        self.release.split(", ").next().unwrap_or_default()
    }

    /// The hash of the grade file, from [`Report::release`].
    pub fn grade_file_digest(&self) -> &str {
        self.release.rsplit_once(", ").map_or("", |(_, digest)| digest)
    }

    /// Computes the points and the CPU time from the tests.
    pub fn add_up(&mut self) {
        let earned = if self.tests.is_empty() { 0.0 } else { self.test_points_less_costs() };
        self.points = penalty::points_after(earned, self.late_cost);
        self.points_before_late = None;
        self.cpu_s = self.tests.iter().flat_map(|test| &test.runs).map(|run| run.cpu_s).sum();
    }

    /// The points before the late penalty and any manual adjustments.
    pub fn earned(&self) -> f64 {
        if let Some(points) = self.points_before_late {
            return points;
        }
        // A report without its tests has only the final points, so work backwards from those.
        if self.tests.is_empty() && self.late_cost < 1.0 {
            return self.points / (1.0 - self.late_cost);
        }
        self.test_points_less_costs()
    }

    /// What remains of the tests' points after the deductions for broken rules.
    fn test_points_less_costs(&self) -> f64 {
        let test_points: f64 = self.tests.iter().map(|test| test.points).sum();
        (test_points - self.costs).max(0.0)
    }

    /// The student, or the members of the team.
    pub fn authors(&self) -> &[String] {
        if self.members.is_empty() { std::slice::from_ref(&self.name) } else { &self.members }
    }

    /// Whether the name of the submission comes from Moodle.
    pub fn origin(&self) -> Origin {
        Origin::of(&self.state)
    }

    /// The part of the result to compare before and after a change to the term file.
    pub fn standing(&self) -> Standing {
        let hundredths = (self.status == Status::Graded).then(|| (100.0 * self.points).round());
        Standing { hundredths, late_days: self.late_days, late_cost: self.late_cost }
    }

    /// Whether its secret seeds were derived from another key.
    pub fn has_other_key(&self, key: &Key) -> bool {
        if !self.key.is_empty() {
            return self.key != fingerprint(key);
        }
        // Earlier releases kept only the seeds.
        self.tests.iter().any(|test| {
            let first = test.runs.iter().find(|run| !run.spec.public);
            first.is_some_and(|run| run.spec.seed != key.seed(&test.package, &test.test, 1))
        })
    }

    /// Writes all files of the submission to its folder.
    pub fn write(&self, folder: &Path) -> Result<()> {
        fs::create_dir_all(folder).with_context(|| folder.display().to_string())?;
        let save = |name: &str, text: String| write_atomically(&folder.join(name), &text);
        save("results.json", serde_json::to_string_pretty(&formats::gradescope(self))? + "\n")?;
        save("junit.xml", formats::junit(self))?;
        save("index.html", formats::page(self))?;
        save("report.json", self.json()?)
    }

    /// The text of `report.json`.
    pub fn json(&self) -> Result<String> {
        Ok(serde_json::to_string_pretty(self)? + "\n")
    }
}

// Notes.
impl Report {
    /// Adds a note that is dropped when the late penalty is next computed.
    pub fn add_deadline_note(&mut self, note: String) {
        self.notes.push(note.clone());
        self.deadline_notes.push(note);
    }

    /// The notes on the submission and on this grading.
    pub fn all_notes(&self) -> impl Iterator<Item = &String> {
        self.notes.iter().chain(&self.regraded)
    }

    /// The notes as the student sees them, a line each.
    fn notes_for_student(&self) -> String {
        let other_handout = if self.has_other_handout { notes::OTHER_HANDOUT } else { "" };
        let all = self.all_notes().map(String::as_str).chain([other_handout, &self.by_hand]);
        let all = all.filter(|note| !note.is_empty());
        all.map(|note| format!("Note: {}\n", notes::for_student(note).replace('\n', " "))).collect()
    }

    /// The notes that may call for an action of the staff, each on one line.
    pub fn notes_for_staff(&self) -> impl Iterator<Item = String> {
        self.all_notes()
            .filter(|note| notes::needs_review(note))
            .map(|note| note.replace('\n', " "))
    }
}
