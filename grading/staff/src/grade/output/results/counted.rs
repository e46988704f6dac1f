//! Chooses the grading of a submission that counts, and keeps it in step with the term file.
//!
//! A submission may be graded many times. The newest complete grading counts, so a later attempt
//! that fails never takes a grade away. If none is complete, the newest one counts. The student
//! gets its *top copy*, which lies directly in her folder and has the current late penalty.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use super::files::{Grading, REPORT, copy_grading, migrate_legacy_grading, read_report};
use super::work::{Work, outline};
use crate::grade::lateness::arrival::Arrival;
use crate::grade::lateness::calendar::Moment;
use crate::grade::lateness::due::Due;
use crate::grade::lateness::{penalty, versions};
use crate::grade::output::by_hand::{self, Adjusted};
use crate::grade::output::notes::CHANGED_BY_TERM;
use crate::grade::output::report::{Report, Standing, Status};

/// The grading of a submission that counts.
#[derive(Clone, Debug)]
pub struct Counted {
    pub report: Report,
    /// Its number among the gradings of the submission, from 1.
    pub number: u64,
    /// The number of the newest grading, whether or not it counts.
    pub newest_number: u64,
    /// The newest grading after this one that has failed, for example because it did not build.
    pub later_failure: Option<Report>,
    /// The work of all gradings of the submission, including this one.
    pub known_work: Vec<Work>,
    /// The [outlines](Counted::outline) of the gradings that have counted before, oldest first.
    pub superseded: Vec<Report>,
    /// The folder with the files of `report`.
    source: PathBuf,
    /// [`Report::standing`] when it was graded, to detect a change.
    original_standing: Standing,
    /// [`Report::outcome`] when it was graded, to describe a change.
    original_outcome: String,
    /// Whether the term file has made `report` differ from the file in `source`.
    differs_from_source: bool,
}

impl Counted {
    fn new(report: Report, number: u64, source: PathBuf) -> Counted {
        Counted {
            original_standing: report.standing(),
            original_outcome: report.outcome(),
            report,
            number,
            newest_number: number,
            later_failure: None,
            known_work: Vec::new(),
            superseded: Vec::new(),
            source,
            differs_from_source: false,
        }
    }

    /// Reads the gradings of a submission, oldest first, and returns the one that counts.
    pub(super) fn among(gradings: Vec<Grading>) -> Result<Option<Counted>> {
        let mut counted: Option<Counted> = None;
        let mut known_work = Vec::new();
        let mut superseded = Vec::new();
        for Grading { number, folder, .. } in gradings {
            let Some(report) = read_report::<Report>(&folder)? else { continue };
            let earlier_sets = by_hand::read_earlier_sets(&folder);
            Work::add_grading(&mut known_work, number, &report, earlier_sets.as_deref());
            match &mut counted {
                Some(earlier) if earlier.outranks(&report) => earlier.record_later(number, report),
                _ => {
                    let replaced = counted.replace(Counted::new(report, number, folder));
                    superseded.extend(replaced.map(|replaced| replaced.outline()));
                }
            }
        }
        Ok(counted.map(|counted| Counted { known_work, superseded, ..counted }))
    }

    /// The report without its tests, but with its points and the hashes of its versions.
    fn outline(&self) -> Report {
        let report = &self.report;
        Report {
            points: report.points,
            digest: report.digest.clone(),
            versions: report.versions.clone(),
            ..outline(report)
        }
    }

    /// Whether this grading still counts after a `later` one, because only this one is complete.
    fn outranks(&self, later: &Report) -> bool {
        self.report.status == Status::Graded && later.status != Status::Graded
    }

    /// Records a later grading that does not count. An unfinished one is no failure of the student.
    fn record_later(&mut self, number: u64, later: Report) {
        self.newest_number = number;
        if later.status != Status::Unfinished {
            self.later_failure = Some(later);
        }
    }

    /// The report of a later grading that has failed, or else the one that counts.
    pub fn newest_report(&self) -> &Report {
        self.later_failure.as_ref().unwrap_or(&self.report)
    }

    /// Recomputes the late penalty in memory, and returns whether the report has changed.
    pub(super) fn apply_penalty(
        &mut self,
        student_folder: &Path,
        due: &Due,
        arrival: Arrival,
    ) -> Result<bool> {
        if self.report.status == Status::Unreadable {
            return Ok(false);
        }
        let before = TermDependentFields::of(&self.report);

        self.load_best_version(student_folder, due)?;
        penalty::apply(&mut self.report, due, arrival);
        if self.report.standing() != self.original_standing {
            let note = format!("{CHANGED_BY_TERM} It was: {}.", self.original_outcome);
            self.report.add_deadline_note(note);
        }

        let has_changed = TermDependentFields::of(&self.report) != before;
        self.differs_from_source |= has_changed;
        Ok(has_changed)
    }

    /// If another commit of the repository wins under `due`, switches to its files and results.
    fn load_best_version(&mut self, student_folder: &Path, due: &Due) -> Result<()> {
        let Some(best) = self.report.versions.get(versions::best(&self.report.versions, due))
        else {
            return Ok(());
        };
        if best.digest == self.report.digest {
            return Ok(());
        }

        self.source = student_folder.join(&best.folder);
        let best_report: Report = read_report(&self.source)?
            .with_context(|| format!("{}: has no {REPORT}", self.source.display()))?;

        // These fields describe the whole grading rather than one version, so they stay.
        let Report { versions, notes, deadline_notes, regraded, .. } =
            std::mem::take(&mut self.report);
        self.report = Report { versions, notes, deadline_notes, regraded, ..best_report };
        Ok(())
    }

    /// Whether the student's folder already shows this grading with these adjustments. It does not
    /// after an interrupted copy, which leaves no report.
    pub(super) fn matches_top_copy(
        &self,
        student_folder: &Path,
        adjusted: &Adjusted,
    ) -> Result<bool> {
        let report_bytes = |folder: &Path| fs::read(folder.join(REPORT)).ok();
        let expected = match self.revised_report(adjusted) {
            Some(revised) => Some(revised.json()?.into_bytes()),
            None => report_bytes(&self.source),
        };
        Ok(expected == report_bytes(student_folder))
    }

    /// Writes this grading, with these adjustments, to the top of the student's folder.
    pub(super) fn write_top_copy(&self, student_folder: &Path, adjusted: &Adjusted) -> Result<()> {
        migrate_legacy_grading(student_folder)?;
        if self.source != student_folder {
            copy_grading(&self.source, student_folder)?;
        }
        if let Some(revised) = self.revised_report(adjusted) {
            revised.write(student_folder)?;
        }
        Ok(())
    }

    /// The report to show to the student, or `None` if that is the file in `source` as it is.
    fn revised_report(&self, adjusted: &Adjusted) -> Option<Report> {
        let is_adjusted = !adjusted.explanation.is_empty();
        if !self.differs_from_source && !is_adjusted {
            return None;
        }

        let mut report = Report {
            by_hand: adjusted.explanation.clone(),
            points_before_hand: None,
            ..self.report.clone()
        };
        if is_adjusted && let Some(points) = adjusted.points {
            report.points_before_hand = Some(report.points);
            report.points = points;
        }
        Some(report)
    }
}

/// The parts of a report that a change to the term file can affect. Comparing them is much cheaper
/// than comparing whole reports.
#[derive(PartialEq)]
struct TermDependentFields {
    outcome: String,
    state: String,
    notes: Vec<String>,
    sent: Option<Moment>,
}

impl TermDependentFields {
    fn of(report: &Report) -> Self {
        Self {
            outcome: report.outcome(),
            state: report.state.clone(),
            notes: report.notes.clone(),
            sent: report.sent.clone(),
        }
    }
}
