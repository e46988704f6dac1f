//! Grades one submission: reads it, finds out how late it is, builds it and runs its tests.
//!
//! An archive has one version of the student's files. A repository may have several that compete,
//! one for each late day, and the best result after its penalty counts. A version has three forms:
//!
//! ```text
//!   Candidate ──▶ Contender ──────────────▶ Version
//!   its files     its files and its report  its entry in the final report
//! ```
//!
//! This file reads the versions. [`regrading`] decides whether an earlier grading can stay, and if
//! not, [`testing`] builds and tests them.

mod regrading;
mod testing;

use anyhow::Result;

use super::Grader;
use super::args::GradeArgs;
use super::course::Course;
use super::lateness::due::Due;
use super::lateness::versions::{self, Version};
use super::lateness::{arrival, penalty};
use super::output::report::{Report, Status};
use super::scoring::tree::Tree;
use super::students::inbox::{Entry, Upload};
use super::work::attempts::{self, Attempt};
use super::work::choice::{Assignment, Candidate};
use super::work::intake::{self, Submission};
pub use regrading::is_same_work;

/// A submission, and all that its grading depends on.
pub struct Task<'a> {
    /// The student or team, which is also the name of its results folder.
    pub name: &'a str,
    /// The files that were uploaded.
    pub entry: &'a Entry,
    /// This student's deadline and late days, or `None` without a term file.
    pub due: Option<Due>,
    pub course: &'a Course,
    /// The handout into which the files are copied to build them.
    pub tree: &'a Tree,
    pub args: &'a GradeArgs,
}

/// What has become of a submission.
pub struct Outcome {
    pub report: Report,
    /// Whether the report was saved as a new grading. Otherwise the results are unchanged.
    pub is_new: bool,
}

/// A version that competes for the grade, with the report that its tests will fill in.
struct Contender {
    candidate: Candidate,
    report: Report,
}

impl Contender {
    fn untested_version(&self) -> Version {
        Version {
            state: self.report.state.clone(),
            digest: self.report.digest.clone(),
            sent: self.report.sent.clone().unwrap_or_default(),
            is_work: self.candidate.is_work,
            status: self.report.status,
            ..Version::default()
        }
    }
}

impl Grader {
    /// Grades a submission as far as possible. One that cannot be read gets a report that says why,
    /// so an error is never the student's fault.
    pub(super) fn grade_submission(&self, task: &Task) -> Result<Outcome> {
        // This report collects the facts that all versions have in common.
        let mut common =
            Report { members: task.entry.members.clone(), ..self.new_report(task.name) };
        let candidates = match self.results.counted.get(task.name) {
            Some(previous) if task.args.again.is_some() => {
                self.restore_facts(&previous.report, &mut common)?;
                task.read_saved_files(&common).map(|candidate| vec![candidate])
            }
            _ => self.read_candidates(task, &mut common),
        };

        match candidates {
            Ok(candidates) => self.grade_candidates(task, candidates, &common),
            Err(problem) => {
                let report = Report { problem: format!("the submission {problem:#}."), ..common };
                report.write(&self.results.begin_grading(task.name)?)?;
                Ok(Outcome { report, is_new: true })
            }
        }
    }

    /// Tests the versions of a submission, unless its previous grading can stay.
    fn grade_candidates(
        &self,
        task: &Task,
        candidates: Vec<Candidate>,
        common: &Report,
    ) -> Result<Outcome> {
        let contenders: Vec<Contender> = candidates
            .into_iter()
            .map(|candidate| self.check_rules(candidate, common, task.tree))
            .collect::<Result<_>>()?;
        let mut preliminary = task.preliminary_report(&contenders);

        if let Some(previous) = self.results.counted.get(task.name) {
            preliminary.regraded = self.describe_changes(&previous.report, &preliminary);
            if let Some(report) = self.report_without_regrading(task, previous, &preliminary) {
                return Ok(Outcome { report: report.clone(), is_new: false });
            }
        }

        let report = self.test_contenders(task, contenders, preliminary)?;
        Ok(Outcome { report, is_new: true })
    }

    /// Reads the versions that compete, and writes into the report what they have in common.
    fn read_candidates(&self, task: &Task, report: &mut Report) -> Result<Vec<Candidate>> {
        let Task { entry, due, tree, .. } = task;
        report.state = entry.uploads.iter().map(Upload::name).collect::<Vec<_>>().join(", ");
        report.notes.clone_from(&entry.notes);

        let tags = &self.grade_file.tags();
        let assignment =
            Assignment { handout: &tree.plan, own: &tree.own, expected: &tree.expected, tags };
        // If the term file gives a time under `arrived`, commit dates do not matter, so the
        // repository is graded like an archive.
        let has_time_from_staff = due.as_ref().is_some_and(|due| due.arrived.is_some());
        let due_for_commits = due.as_ref().filter(|_| !has_time_from_staff);
        let Attempt { mut chosen, upload } =
            attempts::read(&entry.uploads, &assignment, due_for_commits)?;

        report.upload = upload.name();
        report.platform_late_s = upload.late_s;
        report.notes.extend(chosen.notes);

        // Commit dates count only if neither the staff nor the platform has given a time.
        if has_time_from_staff || upload.time.is_some() {
            chosen.versions[0].time.clone_from(&upload.time);
        } else {
            report.commit_times = chosen.commit_times;
            report.deadline = due.as_ref().map(|due| due.deadline);
        }

        if due.is_none() && upload.label.is_late {
            let platform = if upload.label.is_from_canvas { "Canvas" } else { "Gradescope" };
            let note =
                format!("{platform} marks it as late. Without a term file, that costs nothing.");
            report.add_deadline_note(note);
        }
        Ok(chosen.versions)
    }

    /// Starts the report of a version from the `common` facts and the rules that its source breaks.
    fn check_rules(&self, candidate: Candidate, common: &Report, tree: &Tree) -> Result<Contender> {
        let Submission { findings, ignored, handout_release, .. } = &candidate.submission;
        // The saved files of `--again` lack the record of their handout.
        let handout_release = handout_release.as_ref().unwrap_or(&common.handout_release);
        let is_rejected = findings.iter().any(|finding| self.grade_file.rejects(finding));
        let report = Report {
            state: candidate.state.clone(),
            sent: candidate.time.clone(),
            digest: candidate.submission.digest(),
            handout_release: handout_release.clone(),
            has_other_handout: !handout_release.is_empty() && handout_release != tree.release()?,
            findings: findings.clone(),
            ignored: ignored.clone(),
            replaced_solutions: tree.replaced_solutions(&candidate.submission),
            costs: self.grade_file.costs(findings),
            status: if is_rejected { Status::Rejected } else { Status::Unfinished },
            ..common.clone()
        };
        Ok(Contender { candidate, report })
    }
}

impl Task<'_> {
    /// For `--again`: reads the files that the earlier grading has saved, which `report` describes.
    fn read_saved_files(&self, report: &Report) -> Result<Candidate> {
        let folder = self.args.out.join(self.name).join("submission");
        Ok(Candidate {
            submission: intake::read(&folder, &self.tree.plan)?,
            state: report.state.clone(),
            time: report.sent.clone(),
            is_work: true,
        })
    }

    /// Computes the penalty, if there is a term file.
    fn apply_penalty(&self, report: &mut Report) {
        if let Some(due) = &self.due {
            penalty::apply(report, due, arrival::from_roster(self.course, report, due));
        }
    }

    /// The report of a submission before any test has run.
    fn preliminary_report(&self, contenders: &[Contender]) -> Report {
        if let [only] = contenders {
            let mut report = only.report.clone();
            self.apply_penalty(&mut report);
            return report;
        }
        self.best_report(contenders, contenders.iter().map(Contender::untested_version).collect())
    }

    /// The report of the version that counts. `versions` has an entry for each contender.
    fn best_report(&self, contenders: &[Contender], versions: Vec<Version>) -> Report {
        let best = self.due.as_ref().map_or(0, |due| versions::best(&versions, due));
        let mut report = Report { versions, ..contenders[best].report.clone() };
        self.apply_penalty(&mut report);
        report
    }
}
