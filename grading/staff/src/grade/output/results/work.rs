//! The different pieces of work that a student's gradings have seen, whether or not they count.
//!
//! Work is identified by its files. So an upload that was graded three times is one piece of work,
//! and a repository has one for each of its versions.

use crate::grade::output::report::{Report, Status};
use crate::grade::work::intake;

/// An upload or a commit, with its newest grade, or else its newest attempt to get one.
#[derive(Clone, Debug)]
pub struct Work {
    /// See [`Work::hash_of`].
    pub hash: String,
    /// The number of the first grading that had it.
    pub first_grading: u64,
    /// The folder with its files and its whole report, relative to the student's folder.
    pub folder: String,
    /// Only the fields that give its points before the late penalty, and determine that penalty.
    pub report: Report,
}

impl Work {
    /// The hash of a report's files. An unreadable upload has none, so its name and problem serve.
    pub fn hash_of(report: &Report) -> String {
        if report.status == Status::Unreadable {
            return intake::digest([(report.state.as_str(), report.problem.as_str())]);
        }
        report.digest.clone()
    }

    /// Adds the work of the grading with this number, which is newer than all in `known`.
    pub(super) fn add_grading(known: &mut Vec<Work>, number: u64, grading: &Report) {
        if grading.versions.is_empty() {
            let hash = Work::hash_of(grading);
            let folder = format!("runs/{number}");
            Work { hash, first_grading: number, folder, report: outline(grading) }.add_to(known);
        }

        for version in &grading.versions {
            let report = Report {
                state: version.state.clone(),
                status: version.status,
                sent: Some(version.sent.clone()),
                points_before_late: Some(version.earned),
                ..outline(grading)
            };
            let hash = version.digest.clone();
            let folder = version.folder.clone();
            Work { hash, first_grading: number, folder, report }.add_to(known);
        }
    }

    fn add_to(self, known: &mut Vec<Work>) {
        let is_same = |old: &Work| old.hash == self.hash && old.report.title == self.report.title;
        let Some(old) = known.iter_mut().find(|old| is_same(old)) else { return known.push(self) };
        if self.report.status == Status::Graded || old.report.status != Status::Graded {
            *old = Work { first_grading: old.first_grading, ..self };
        }
    }
}

/// See [`Work::report`]. The tests of all gradings of a class would take too much memory.
fn outline(report: &Report) -> Report {
    Report {
        title: report.title.clone(),
        name: report.name.clone(),
        members: report.members.clone(),
        status: report.status,
        state: report.state.clone(),
        max_points: report.max_points,
        points_before_late: Some(report.earned()),
        late: report.late.clone(),
        late_cost: report.late_cost,
        upload: report.upload.clone(),
        sent: report.sent.clone(),
        ..Report::default()
    }
}
