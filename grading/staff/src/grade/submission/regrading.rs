//! Compares a submission with the student's previous grading.
//!
//! The staff grades into one results folder many times. `--new` skips the submissions that have not
//! changed, `--read-only` only searches the sources for forbidden names, and `--again` repeats a
//! grading from its saved files. All comparisons use a *preliminary* report, which has the files'
//! hashes and the lateness but no test results, so that nothing has to be built for them.

use anyhow::{Result, bail};

use super::Task;
use crate::grade::Grader;
use crate::grade::lateness::{state_text, versions};
use crate::grade::output::notes;
use crate::grade::output::report::{Report, Status};
use crate::grade::output::results::Counted;
use crate::grade::students::names::Label;

impl Grader {
    /// The report to print if the previous grading can stay, or `None` if a new one is needed.
    pub(super) fn report_without_regrading<'a>(
        &self,
        task: &Task,
        previous: &'a Counted,
        preliminary: &'a Report,
    ) -> Option<&'a Report> {
        let newest = previous.newest_report();
        if task.args.new && self.is_up_to_date(task, newest) && is_same_work(newest, preliminary) {
            return Some(newest);
        }

        // If `--read-only` finds no forbidden names, the existing grade stays as it is.
        let keeps_grade = task.args.read_only
            && preliminary.status != Status::Rejected
            && previous.report.status == Status::Graded;
        keeps_grade.then_some(preliminary)
    }

    /// Whether a grading has finished, and still holds under the current grade file and deadline.
    fn is_up_to_date(&self, task: &Task, previous: &Report) -> bool {
        let has_same_grade_file = previous.release.ends_with(&self.grade_file.digest);
        let untested_commit_may_count =
            task.due.as_ref().is_some_and(|due| versions::needs_grading(previous, due));
        previous.status != Status::Unfinished && has_same_grade_file && !untested_commit_may_count
    }

    /// For `--again`: copies the facts that the saved files do not contain, such as the time of
    /// submission, from the earlier report.
    pub(super) fn restore_facts(&self, previous: &Report, report: &mut Report) -> Result<()> {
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
            handout_release: previous.handout_release,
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
    pub(super) fn describe_changes(&self, previous: &Report, report: &Report) -> Vec<String> {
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

/// Whether both reports describe the same files, submitted at the same time.
pub fn is_same_work(previous: &Report, preliminary: &Report) -> bool {
    let seconds = |report: &Report| report.sent.as_ref().map(|time| time.seconds);
    // With several versions, `sent` is the time of the winner, which is unknown before testing.
    let has_new_time = preliminary.versions.is_empty()
        && preliminary.sent.is_some()
        && seconds(preliminary) != seconds(previous);

    // An extension may hide Canvas's mark for now, and be withdrawn later.
    let is_marked_late = |report: &Report| Label::of_file(&report.upload).is_late;

    !has_new_time
        && is_marked_late(previous) == is_marked_late(preliminary)
        && work_and_lateness(previous) == work_and_lateness(preliminary)
        && notes_on_files(previous) == notes_on_files(preliminary)
}

/// For comparing two gradings: the hash of each version's files, and a text on how late it is.
fn work_and_lateness(report: &Report) -> Vec<(&String, &String)> {
    match &report.versions[..] {
        [] => vec![(&report.digest, &report.late)],
        versions => versions.iter().map(|version| (&version.digest, &version.sent.text)).collect(),
    }
}

/// The notes for the staff that do not depend on the term file.
fn notes_on_files(report: &Report) -> Vec<&String> {
    let for_staff = report.notes.iter().filter(|note| notes::needs_review(note));
    for_staff.filter(|note| !report.deadline_notes.contains(note)).collect()
}
