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
    /// The ids of the `set`s in `by-hand.csv` that were entered before it first scored this much.
    /// `None` if that grading has no record of them.
    pub earlier_sets: Option<Vec<String>>,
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
    pub(super) fn add_grading(
        known: &mut Vec<Work>,
        number: u64,
        grading: &Report,
        earlier_sets: Option<&[String]>,
    ) {
        let mut add = |hash, folder, report| {
            let earlier_sets = earlier_sets.map(<[String]>::to_vec);
            Work { hash, first_grading: number, folder, report, earlier_sets }.add_to(known);
        };

        if grading.versions.is_empty() {
            add(Work::hash_of(grading), format!("runs/{number}"), outline(grading));
        }

        for version in &grading.versions {
            let report = Report {
                state: version.state.clone(),
                status: version.status,
                sent: Some(version.sent.clone()),
                points_before_late: Some(version.earned),
                ..outline(grading)
            };
            add(version.digest.clone(), version.folder.clone(), report);
        }
    }

    fn add_to(mut self, known: &mut Vec<Work>) {
        let is_same = |old: &Work| old.hash == self.hash && old.report.title == self.report.title;
        let Some(old) = known.iter_mut().find(|old| is_same(old)) else { return known.push(self) };
        if old.report.status == Status::Graded && self.report.earned() <= old.report.earned() {
            self.earlier_sets.clone_from(&old.earlier_sets);
        }
        if self.report.status == Status::Graded || old.report.status != Status::Graded {
            *old = Work { first_grading: old.first_grading, ..self };
        }
    }
}

/// See [`Work::report`]. The tests of all gradings of a class would take too much memory.
pub(super) fn outline(report: &Report) -> Report {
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
