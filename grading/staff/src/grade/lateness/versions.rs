//! Decides which version of a repository counts, and which versions are worth testing.
//!
//! A *version* is a commit that competes for the grade: the last one before the deadline, or the
//! last one of a late day. The one with the most points after its late penalty counts. Testing is
//! expensive, so a version that cannot win is skipped.

use serde::{Deserialize, Serialize};

use super::calendar::Moment;
use super::due::Due;
use super::penalty::points_after;
use crate::grade::output::notes::{BEST_VERSION, count};
use crate::grade::output::report::{Report, Status};

/// One of the commits of a repository that compete for the grade.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Version {
    /// Describes the commit, as [`Report::state`] does.
    pub state: String,
    /// The hash of its graded files.
    pub digest: String,
    pub sent: Moment,
    /// Whether the student changed this assignment's files on the day of this version, and no later
    /// version went back to an earlier one. [`best`] prefers such versions while none has a grade.
    pub is_work: bool,
    /// The outcome of grading this version, which is `Unfinished` until its tests have run.
    pub status: Status,
    /// The points that this version has earned, before the late penalty.
    pub earned: f64,
    /// The folder with this version's files and report, relative to the student's folder.
    pub folder: String,
}

impl Version {
    /// When it counts as submitted, in seconds since 1970. The term file overrides the commit.
    fn time(&self, due: &Due) -> u64 {
        due.arrived.as_ref().unwrap_or(&self.sent).seconds
    }

    /// Returns the points after the late penalty, or `None` if this version has no grade.
    fn points(&self, due: &Due) -> Option<f64> {
        (self.status == Status::Graded).then(|| points_after(self.earned, due.cost(self.time(due))))
    }
}

/// Returns the index of the version that counts. `versions` must be sorted by time.
pub fn best(versions: &[Version], due: &Due) -> usize {
    best_graded(versions, due).or_else(|| most_promising(versions, due)).unwrap_or(0)
}

/// The version with the most points after its penalty. [`by_preference`] breaks ties.
fn best_graded(versions: &[Version], due: &Due) -> Option<usize> {
    // `max_by` returns the last of equal elements, so the preferred version must come last.
    by_preference(versions, due)
        .rev()
        .filter_map(|index| Some((index, versions[index].points(due)?)))
        .max_by(|(_, one), (_, other)| one.total_cmp(other))
        .map(|(index, _)| index)
}

/// The version that counts while none has a grade. Among those with new work, it is the newest
/// without a penalty, or else the newest that can still earn points, or else simply the newest.
fn most_promising(versions: &[Version], due: &Due) -> Option<usize> {
    let newest_first = || (0..versions.len()).rev().filter(|&index| versions[index].is_work);
    let time = |index: usize| versions[index].time(due);

    let without_penalty = newest_first().find(|&index| due.days_late(time(index)) <= due.days_left);
    let with_points = newest_first().find(|&index| due.cost(time(index)) < 1.0);
    without_penalty.or(with_points).or(newest_first().next())
}

/// The positions of the versions: fewer late days first, and the newest first within a day.
pub fn by_preference(versions: &[Version], due: &Due) -> std::vec::IntoIter<usize> {
    let mut indices = Vec::from_iter((0..versions.len()).rev());
    indices.sort_by_key(|index| due.days_late(versions[*index].time(due)));
    indices.into_iter()
}

/// Whether a version is untested and could still change the grade, so that its tests have to
/// run. A late version is skipped if even full marks, less its penalty, would not beat the best
/// result so far.
pub fn may_win(versions: &[Version], index: usize, max_points: f64, due: &Due) -> bool {
    let best_case = points_after(max_points, due.cost(versions[index].time(due)));
    let best = best(versions, due);
    versions[index].status == Status::Unfinished
        && (index == best || best_case > versions[best].points(due).unwrap_or(0.0))
}

/// Whether the repository must be graded again, because a change to the term file may have made an
/// untested commit the one that counts.
pub fn needs_grading(report: &Report, due: &Due) -> bool {
    let Report { versions, commit_times, max_points, .. } = report;
    let commit_dates_are_overridden = due.arrived.is_some() && !commit_times.is_empty();
    let skipped_version_may_win = report.status == Status::Graded
        && (0..versions.len()).any(|index| may_win(versions, index, *max_points, due));
    commit_dates_are_overridden || skipped_version_may_win || has_new_candidate(report, due)
}

/// Only the last commit of each day was a candidate. If the deadline has moved, a day may now end
/// between two commits that used to share a day, and the first of them becomes a candidate.
fn has_new_candidate(report: &Report, due: &Due) -> bool {
    let times = &report.commit_times;
    times.iter().zip(times.iter().skip(1)).any(|(&earlier, &later)| {
        let separates = |deadline| day_ends_between(deadline, earlier, later);
        separates(due.deadline) && !report.deadline.is_some_and(separates)
    })
}

/// Whether the version that counts may no longer compete, because the deadline has moved and a day
/// no longer ends after it.
pub fn may_have_lost_candidate(report: &Report, due: &Due) -> bool {
    let (Some(sent), Some(old_deadline)) = (&report.sent, report.deadline) else { return false };
    let times = &report.commit_times;
    times.iter().zip(times.iter().skip(1)).any(|(&earlier, &later)| {
        earlier >= sent.seconds
            && day_ends_between(old_deadline, earlier, later)
            && !day_ends_between(due.deadline, earlier, later)
    })
}

fn day_ends_between(deadline: u64, earlier: u64, later: u64) -> bool {
    Due::days(deadline, earlier) != Due::days(deadline, later)
}

/// The note that lists the versions of a repository with their results.
pub fn describe(report: &Report, due: &Due) -> String {
    let all: Vec<String> =
        report.versions.iter().map(|version| describe_version(version, report, due)).collect();
    format!("{BEST_VERSION}, after penalties: {}.", all.join("; "))
}

/// For example, `commit … (2 days late, penalty 10 %): 81.00 points, which count`.
fn describe_version(version: &Version, report: &Report, due: &Due) -> String {
    let time = version.time(due);
    let late = match due.days_late(time) {
        0 => "on time".to_owned(),
        days => format!("{} late, penalty {:.0} %", count(days, "day"), 100.0 * due.cost(time)),
    };
    let result = match (version.points(due), version.status) {
        (Some(points), _) if version.digest == report.digest => {
            format!("{points:.2} points, which count")
        }
        (Some(points), _) => format!("{points:.2} points"),
        (None, Status::Unfinished) if report.status == Status::Graded => "not tested".into(),
        (None, Status::Unfinished) => "not tested yet".to_owned(),
        (None, status) => status.label().to_owned(),
    };
    format!("{} ({late}): {result}", version.state)
}

#[cfg(test)]
mod tests {
    use super::super::calendar::DAY;
    use super::*;

    /// Runs the tests of the versions as the grader does, where `earned` has their results.
    /// Returns the versions, and how many of them were tested.
    fn contest(days: &[u64], earned: &[f64], due: &Due) -> (Vec<Version>, usize) {
        let version = |day: &u64| Version {
            sent: Moment { seconds: day * DAY, text: String::new() },
            is_work: true,
            status: Status::Unfinished,
            ..Version::default()
        };
        let mut versions = Vec::from_iter(days.iter().map(version));
        let mut tested = 0;
        for (index, earned) in earned.iter().enumerate() {
            if may_win(&versions, index, 100.0, due) {
                versions[index].status = Status::Graded;
                versions[index].earned = *earned;
                tested += 1;
            }
        }
        (versions, tested)
    }

    #[test]
    fn skipping_versions_never_changes_the_winner() {
        let due = Due { days_left: 1, day_cost: 0.25, ..Due::default() };
        let days = [0, 1, 2, 4, 9];
        // What remains on those days, if the first late day is free and each other costs a quarter.
        let shares = [1.0, 1.0, 0.75, 0.25, 0.0];

        // Try all ways to give five versions one of four results, by counting in base 4.
        let results = [0.0, 20.0, 75.0, 100.0];
        for case in 0..4_usize.pow(5) {
            let earned = [0, 1, 2, 3, 4].map(|digit| results[case / 4_usize.pow(digit) % 4]);
            let points: Vec<f64> =
                earned.iter().zip(shares).map(|(points, share)| points * share).collect();
            let most = points.iter().copied().fold(0.0, f64::max);

            let (versions, tested) = contest(&days, &earned, &due);
            let earliest = points.iter().position(|points| *points == most);
            assert_eq!(Some(best(&versions, &due)), earliest, "{earned:?}");
            // Nothing beats full points on time, and the last version can never win.
            assert!(tested <= if earned[0] == 100.0 { 1 } else { 4 }, "{earned:?}");
        }
    }
}
