//! Builds and tests the versions of a submission, and saves the results as a new grading.
//!
//! A repository may have several versions, one for each late day, of which the one with the most
//! points after its late penalty counts. Each then gets a folder of its own:
//!
//! ```text
//!   ada/runs/3/               Ada's third grading: the only version, or a copy of the best one
//!   ada/runs/3/versions/1/    the oldest version
//! ```

use std::path::Path;

use anyhow::Result;

use super::{Contender, Task};
use crate::grade::Grader;
use crate::grade::lateness::due::Due;
use crate::grade::lateness::versions;
use crate::grade::output::report::{Report, Status};
use crate::grade::output::results;
use crate::grade::scoring::tree::Build;
use crate::grade::work::intake::Submission;

impl Grader {
    /// Returns the final report. `preliminary` is the report before any test has run.
    pub(super) fn test_contenders(
        &self,
        task: &Task,
        contenders: Vec<Contender>,
        preliminary: Report,
    ) -> Result<Report> {
        let folder = self.results.begin_grading(task.name)?;
        if let Some(due) = &task.due
            && contenders.len() > 1
        {
            return self.grade_versions(task, due, contenders, preliminary, &folder);
        }
        self.grade_only_version(task, &contenders[0].candidate.submission, preliminary, &folder)
    }

    /// Grades a version that competes with no other, directly in `folder`.
    fn grade_only_version(
        &self,
        task: &Task,
        submission: &Submission,
        mut report: Report,
        folder: &Path,
    ) -> Result<Report> {
        // With `--again`, the report lists the versions of the earlier grading, although only the
        // best one is repeated. We set that list aside until this version has a grade again.
        let versions = std::mem::take(&mut report.versions);
        report.add_up();
        self.save_files(submission, &report, folder)?;
        self.build_and_test(task, submission, &mut report, folder)?;

        if !versions.is_empty() && report.status == Status::Graded {
            report.versions = versions;
            update_own_version(&mut report, &task.relative_folder(folder));
            report.write(folder)?;
        }
        Ok(report)
    }

    /// Grades the versions of a repository that can win, each in a folder of its own, and copies
    /// the best one to `folder`.
    fn grade_versions(
        &self,
        task: &Task,
        due: &Due,
        mut contenders: Vec<Contender>,
        preliminary: Report,
        folder: &Path,
    ) -> Result<Report> {
        let folder_of = |index: usize| folder.join(format!("versions/{}", index + 1));
        let mut versions = preliminary.versions.clone();
        // An interruption must not leave a grade that ignores some of the versions.
        Report { status: Status::Unfinished, versions: Vec::new(), ..preliminary.clone() }
            .write(folder)?;

        // The least late versions go first, because a good result there spares testing the others.
        for index in versions::by_preference(&versions, due) {
            let Contender { candidate, report } = &mut contenders[index];
            let submission = &candidate.submission;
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
            Report { regraded: preliminary.regraded, ..task.best_report(&contenders, versions) };
        report.write(&best)?;
        results::copy_grading(&best, folder)?;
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

impl Task<'_> {
    /// A folder of a grading, relative to that of the student.
    fn relative_folder(&self, folder: &Path) -> String {
        let student = self.args.out.join(self.name);
        folder.trim_prefix(student).display().to_string()
    }
}

/// Updates the entry in `report.versions` for the version that the report itself describes.
fn update_own_version(report: &mut Report, folder: &str) {
    let earned = report.earned();
    for version in report.versions.iter_mut().filter(|version| version.digest == report.digest) {
        version.earned = earned;
        version.folder = folder.to_owned();
    }
}
