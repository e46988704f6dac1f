//! Grades one submission: reads it, finds out how late it is, builds it and runs its tests.
//!
//! An archive has one version of the student's files. A repository may have several that compete,
//! one for each late day, and the best result after its penalty counts. A version is a
//! [`Candidate`] while we hold its files, and is recorded in the report as a [`Version`].

use std::path::Path;

use anyhow::{Result, bail};

use super::Grader;
use super::args::GradeArgs;
use super::course::Course;
use super::lateness::due::Due;
use super::lateness::versions::{self, Version};
use super::lateness::{arrival, penalty, state_text};
use super::output::report::{Report, Status};
use super::output::results;
use super::scoring::tree::{Build, Tree};
use super::students::inbox::{Entry, Upload};
use super::work::attempts::{self, Attempt};
use super::work::choice::{Assignment, Candidate};
use super::work::intake::{self, Submission};

/// A submission, and all that its grading depends on.
pub struct Task<'a> {
    pub name: &'a str,
    pub entry: &'a Entry,
    /// This student's deadline and late days, or `None` without a term file.
    pub due: Option<Due>,
    pub course: &'a Course,
    pub tree: &'a Tree,
    pub args: &'a GradeArgs,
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

    /// A folder of a grading, relative to that of the student.
    fn relative_folder(&self, folder: &Path) -> String {
        let student = self.args.out.join(self.name);
        folder.strip_prefix(student).unwrap_or(folder).display().to_string()
    }
}

/// What has become of a submission.
pub struct Outcome {
    pub report: Report,
    /// Whether the report was saved as a new grading. Otherwise the results are unchanged.
    pub is_new: bool,
}

impl Grader {
    /// Grades a submission as far as possible.
    pub(super) fn grade_submission(&self, task: &Task) -> Result<Outcome> {
        let Task { name, args, .. } = *task;
        let previous = self.results.counted.get(name);

        // Read the files, and the facts that all versions have in common.
        let mut common = Report { members: task.entry.members.clone(), ..self.new_report(name) };
        let candidates = match previous {
            Some(previous) if args.again.is_some() => {
                self.restore_facts(&previous.report, &mut common)?;
                task.read_saved_files(&common).map(|candidate| vec![candidate])
            }
            _ => self.read_candidates(task, &mut common),
        };
        let candidates = match candidates {
            Ok(candidates) => candidates,
            Err(problem) => {
                common.problem = format!("the submission {problem:#}.");
                common.write(&self.results.begin_grading(name)?)?;
                return Ok(Outcome { report: common, is_new: true });
            }
        };

        // Decide, without building anything, whether the previous grading can stay.
        let reports: Vec<Report> =
            candidates.iter().map(|candidate| self.untested_report(&common, candidate)).collect();
        let mut report = self.preliminary_report(task, &candidates, &reports);
        if let Some(previous) = previous {
            let newest = previous.newest_report();
            if args.new
                && newest.status != Status::Unfinished
                && self.is_unchanged(task, newest, &report)
            {
                return Ok(Outcome { report: newest.clone(), is_new: false });
            }
            report.regraded = self.describe_changes(&previous.report, &report);
            // If `--read-only` finds no forbidden names, the existing grade stays as it is.
            let is_rejected = report.status == Status::Rejected;
            if args.read_only && !is_rejected && previous.report.status == Status::Graded {
                return Ok(Outcome { report, is_new: false });
            }
        }

        let folder = self.results.begin_grading(name)?;
        let report = match &task.due {
            Some(due) if candidates.len() > 1 => {
                self.grade_versions(task, due, &candidates, reports, report, &folder)?
            }
            _ => self.grade_only_version(task, &candidates[0].submission, report, &folder)?,
        };
        Ok(Outcome { report, is_new: true })
    }

    /// Reads the versions that compete, and writes into the report what they have in common.
    fn read_candidates(&self, task: &Task, report: &mut Report) -> Result<Vec<Candidate>> {
        let Task { entry, due, tree, .. } = task;
        report.state = entry.uploads.iter().map(Upload::name).collect::<Vec<_>>().join(", ");
        report.notes.clone_from(&entry.notes);

        let tags = &self.grade_file.tags();
        let assignment = Assignment { handout: &tree.plan, own: &tree.own, tags };
        // If the term file gives a time under `arrived`, commit dates do not matter, so the
        // repository is graded like an archive.
        let has_arrived = due.as_ref().is_some_and(|due| due.arrived.is_some());
        let by_commits = due.as_ref().filter(|_| !has_arrived);
        let Attempt { mut chosen, upload } =
            attempts::read(&entry.uploads, &assignment, by_commits)?;

        report.upload = upload.name();
        report.platform_late_s = upload.late_s;
        report.notes.extend(chosen.notes);
        if has_arrived || upload.time.is_some() {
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

    /// The report of a version after the search for forbidden names. `common` has the fields that
    /// all versions share.
    fn untested_report(&self, common: &Report, candidate: &Candidate) -> Report {
        let Submission { findings, ignored, .. } = &candidate.submission;
        let is_rejected = findings.iter().any(|finding| self.grade_file.rejects(finding));
        Report {
            state: candidate.state.clone(),
            sent: candidate.time.clone(),
            digest: candidate.submission.digest(),
            findings: findings.clone(),
            ignored: ignored.clone(),
            costs: self.grade_file.costs(findings),
            status: if is_rejected { Status::Rejected } else { Status::Unfinished },
            ..common.clone()
        }
    }

    /// The report of a submission before any test has run. `reports` has one for each candidate.
    fn preliminary_report(
        &self,
        task: &Task,
        candidates: &[Candidate],
        reports: &[Report],
    ) -> Report {
        if let [only] = reports {
            let mut report = only.clone();
            task.apply_penalty(&mut report);
            return report;
        }

        let versions = candidates.iter().zip(reports).map(|(candidate, report)| Version {
            state: report.state.clone(),
            digest: report.digest.clone(),
            sent: report.sent.clone().unwrap_or_default(),
            is_work: candidate.is_work,
            status: report.status,
            ..Version::default()
        });
        self.best_report(task, reports, versions.collect())
    }

    /// The report of the version that counts, with the list of all versions.
    fn best_report(&self, task: &Task, reports: &[Report], versions: Vec<Version>) -> Report {
        let best = task.due.as_ref().map_or(0, |due| versions::best(&versions, due));
        let mut report = Report { versions, ..reports[best].clone() };
        task.apply_penalty(&mut report);
        report
    }
}

// Building and testing.
impl Grader {
    /// Grades a version that competes with no other, directly in `folder`.
    fn grade_only_version(
        &self,
        task: &Task,
        submission: &Submission,
        mut report: Report,
        folder: &Path,
    ) -> Result<Report> {
        // `--again` repeats only the version that counts, so the other versions stay in the earlier
        // grading.
        let versions = std::mem::take(&mut report.versions);
        report.add_up();
        self.save_files(submission, &report, folder)?;
        self.build_and_test(task, submission, &mut report, folder)?;

        if !versions.is_empty() && report.status == Status::Graded {
            report.versions = versions;
            let earned = report.earned();
            for version in
                report.versions.iter_mut().filter(|version| version.digest == report.digest)
            {
                version.earned = earned;
                version.folder = task.relative_folder(folder);
            }
            report.write(folder)?;
        }
        Ok(report)
    }

    /// Grades the versions of a repository that can win, each in a folder of its own, and copies
    /// the best one to `folder`. `preliminary` is the report before any test has run.
    fn grade_versions(
        &self,
        task: &Task,
        due: &Due,
        candidates: &[Candidate],
        mut reports: Vec<Report>,
        preliminary: Report,
        folder: &Path,
    ) -> Result<Report> {
        let folder_of = |index: usize| folder.join(format!("versions/{}", index + 1));
        let mut versions = preliminary.versions.clone();
        // An interruption must not leave a grade that ignores some of the versions.
        Report { status: Status::Unfinished, versions: Vec::new(), ..preliminary.clone() }
            .write(folder)?;

        for index in versions::by_preference(&versions, due) {
            let submission = &candidates[index].submission;
            let report = &mut reports[index];
            task.apply_penalty(report);
            self.save_files(submission, report, &folder_of(index))?;
            if versions::may_win(&versions, index, report.max_points, due) {
                self.build_and_test(task, submission, report, &folder_of(index))?;
            }

            let version = &mut versions[index];
            version.status = report.status;
            version.earned = report.earned();
            version.folder = task.relative_folder(&folder_of(index));
        }

        let best = folder_of(versions::best(&versions, due));
        let report =
            Report { regraded: preliminary.regraded, ..self.best_report(task, &reports, versions) };
        report.write(&best)?;
        results::copy(&best, folder)?;
        Ok(report)
    }

    /// Saves the graded files and a first report, so that an interrupted grading shows as
    /// unfinished.
    fn save_files(&self, submission: &Submission, report: &Report, folder: &Path) -> Result<()> {
        results::save_inputs(folder, &submission.files, &self.grade_file.text)?;
        report.write(folder)
    }

    /// Builds a version and runs its tests, unless it is rejected or only to be read.
    fn build_and_test(
        &self,
        task: &Task,
        submission: &Submission,
        report: &mut Report,
        folder: &Path,
    ) -> Result<()> {
        if report.status == Status::Rejected || task.args.read_only {
            return Ok(());
        }

        let begin = labrt::now();
        let built = task.tree.build(submission)?;
        report.build_s = begin.elapsed().as_secs_f64();

        match built {
            Build::Succeeded(tests) => {
                self.check_items(&tests)?;
                let stage = self.run_tests(&tests, report, folder)?;
                self.draw_timelines(&stage, report, folder)?;
            }
            Build::Failed { output } => {
                report.status = Status::Unbuilt;
                report.problem = output;
            }
        }
        report.write(folder)
    }
}

// Comparing with the previous grading.
impl Grader {
    /// Whether `--new` may skip a submission, because grading it again would repeat `previous`.
    fn is_unchanged(&self, task: &Task, previous: &Report, report: &Report) -> bool {
        let seconds = |report: &Report| report.sent.as_ref().map(|time| time.seconds);
        let has_new_time = report.versions.is_empty()
            && report.sent.is_some()
            && seconds(report) != seconds(previous);
        work_and_lateness(previous) == work_and_lateness(report)
            && !has_new_time
            && notes_on_files(previous) == notes_on_files(report)
            && previous.release.ends_with(&self.grade_file.digest)
            && !task.due.as_ref().is_some_and(|due| versions::needs_grading(previous, due))
    }

    /// For `--again`: copies the facts that the saved files do not contain, such as the time of
    /// submission, from the earlier report.
    fn restore_facts(&self, previous: &Report, report: &mut Report) -> Result<()> {
        if self.key.as_ref().is_some_and(|key| previous.has_other_key(key)) {
            bail!(
                "--again: {} was graded with another key, so this one cannot repeat it. To change \
                 the key, grade the submission anew",
                previous.name
            );
        }

        let previous = previous.clone();
        *report = Report {
            state: previous.state,
            members: previous.members,
            notes: previous.notes,
            late: previous.late,
            late_days: previous.late_days,
            late_cost: previous.late_cost,
            upload: previous.upload,
            sent: previous.sent,
            platform_late_s: previous.platform_late_s,
            versions: previous.versions,
            deadline: previous.deadline,
            commit_times: previous.commit_times,
            deadline_notes: previous.deadline_notes,
            ..report.clone()
        };
        Ok(())
    }

    /// One sentence for each setting that differs from the previous grading.
    fn describe_changes(&self, previous: &Report, report: &Report) -> Vec<String> {
        let mut changes = Vec::new();
        if self.key.as_ref().is_some_and(|key| previous.has_other_key(key)) {
            changes.push("used another key".to_owned());
        }
        if previous.title != report.title {
            changes.push(format!("was for the assignment {}", previous.title));
        }

        let lateness = |report: &Report| (report.late_days, report.late_cost);
        if previous.digest == report.digest && lateness(previous) != lateness(report) {
            let late = if previous.late.is_empty() { "on time" } else { &previous.late };
            changes.push(format!("counted the same files as {late}"));
        }

        // New files with an unchanged time suggest that the roster or the term file is out of date.
        let sent = state_text::sent_time(&report.state);
        let has_same_time = sent.is_some() && sent == state_text::sent_time(&previous.state);
        if previous.digest != report.digest && has_same_time {
            changes.push("had other files with the same time of arrival".to_owned());
        }

        let sentence =
            |change| format!("The previous grading ({}) {change}.", previous.points_text());
        changes.into_iter().map(sentence).collect()
    }
}

/// For comparing two gradings: the hash of each version's files, and a text on how late it is.
fn work_and_lateness(report: &Report) -> Vec<(&String, &String)> {
    match &report.versions[..] {
        [] => vec![(&report.digest, &report.late)],
        versions => versions.iter().map(|version| (&version.digest, &version.sent.text)).collect(),
    }
}

/// The notes that do not depend on the term file.
fn notes_on_files(report: &Report) -> Vec<&String> {
    report.notes.iter().filter(|note| !report.deadline_notes.contains(note)).collect()
}
