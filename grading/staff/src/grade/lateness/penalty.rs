//! Late days and penalties, which are derived from the term file whenever they are needed.
//!
//! Grading records facts that no later decision changes: the points that each version of a
//! submission has earned, and when it was submitted. (A version is one of the commits of a
//! repository that compete for the grade.) Deadlines and extensions do change, so [`apply`]
//! recomputes late days and penalties whenever a table of grades is written. It is the only code
//! that turns a time into a penalty, and applying it twice changes nothing.

use serde::{Deserialize, Serialize};

use super::arrival::Arrival;
use super::calendar::{DAY, HOUR, Moment, clocks_may_go_back};
use super::term::Due;
use crate::grade::output::notes::{BEST_VERSION, count, with_advice};
use crate::grade::output::report::{Report, Status};
use crate::grade::students::names::Label;

/// Separates the description of a submission from its time in [`Report::state`], as in
/// `ann.zip, sent 2026-10-09 23:59`.
pub const SENT: &str = ", sent ";
/// Takes the place of that time if there is none.
const UNKNOWN: &str = ", time unknown";
const ENTER_TIME: &str = "enter the time under `arrived` in the term file";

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

/// The points that remain after a penalty of `cost`, from 0 to 1.
pub fn points_after(earned: f64, cost: f64) -> f64 {
    // Round to four decimals, so that floating-point errors do not affect comparisons or the two
    // decimals that are shown.
    (earned * (1.0 - cost) * 1e4).round() / 1e4
}

/// Returns the index of the version that counts. `versions` must be sorted by time.
///
/// That is the version with the most points after its penalty; [`by_preference`] breaks ties. While
/// no version has a grade, we choose among those with `is_work`: the newest without a penalty, or
/// else the newest that can still earn points, or else simply the newest.
pub fn best(versions: &[Version], due: &Due) -> usize {
    // `max_by` returns the last of equal elements, so the preferred version must come last.
    let best_graded = by_preference(versions, due)
        .rev()
        .filter_map(|index| Some((index, versions[index].points(due)?)))
        .max_by(|(_, one), (_, other)| one.total_cmp(other));
    if let Some((index, _)) = best_graded {
        return index;
    }

    let newest = |accepts: &dyn Fn(u64) -> bool| {
        versions.iter().rposition(|version| version.is_work && accepts(version.time(due)))
    };
    newest(&|time| due.days_late(time) <= due.days_left)
        .or_else(|| newest(&|time| due.cost(time) < 1.0))
        .or_else(|| newest(&|_| true))
        .unwrap_or(0)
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
    report.commit_times.windows(2).any(|pair| {
        let day_ends_between =
            |deadline| Due::days(deadline, pair[0]) != Due::days(deadline, pair[1]);
        day_ends_between(due.deadline) && !report.deadline.is_some_and(day_ends_between)
    })
}

/// Computes the late days, the penalty, the points and the notes about them.
///
/// If a change to the term file has made another version the best, the report gets that version's
/// description and points. The caller must then load that version's test results.
pub fn apply(report: &mut Report, due: &Due, arrival: Arrival) {
    let mut earned = report.earned();
    let mut has_new_winner = false;
    if let Some(version) = report.versions.get(best(&report.versions, due)).cloned() {
        has_new_winner = version.digest != report.digest;
        report.state = version.state;
        report.digest = version.digest;
        report.sent = Some(version.sent);
        earned = version.earned;
    }

    let mut notes = Vec::new();
    let time = resolve_time(report, due, &arrival, &mut notes);
    let was_late = report.late_days > 0 || !report.late.is_empty();
    if time.is_none() && report.upload.is_empty() && was_late {
        notes.push(with_advice(
            "An earlier release graded this without recording its time, so the penalty cannot \
             follow the term file.",
            ENTER_TIME,
        ));
    } else {
        let late = time.as_ref().map(|time| due.late(time.seconds)).unwrap_or_default();
        if has_new_winner || late.cost != report.late_cost {
            report.points = points_after(earned, late.cost);
            report.points_before_late = Some(earned);
        }
        report.late_days = late.days;
        report.late_cost = late.cost;
        report.late = late.text;
        report.state = with_time(&report.state, time.as_ref());

        // Canvas gives no times, but it would have marked a late file.
        if time.is_none() && !Label::of_file(&report.upload).is_from_canvas {
            notes.push(with_advice(
                "The time of this submission is unknown, so no late penalty has been computed.",
                "enter it under `arrived` in the term file, or give this assignment's Moodle \
                 worksheet or Gradescope grades as --roster. Then run --table",
            ));
        }
    }

    notes.extend(doubts_about_lateness(report, due, &arrival, time.as_ref()));
    notes.extend(explanations(report, due));
    replace_deadline_notes(report, notes);
}

/// The notes that question whether a submission was really late. They cover all versions, not just
/// the one that counts, because a late version may have lost only through its penalty.
fn doubts_about_lateness(
    report: &Report,
    due: &Due,
    arrival: &Arrival,
    time: Option<&Moment>,
) -> Vec<String> {
    let mut times = time.into_iter().chain(report.versions.iter().map(|version| &version.sent));
    let latest = times.clone().map(|time| time.seconds).max().unwrap_or(0);

    let mut notes = Vec::from_iter(platform_disagrees(report, due, arrival, latest));
    notes.extend(times.find_map(|time| daylight_saving_note(time, due)));
    notes
}

/// The notes that say how the term file has led to this result.
fn explanations(report: &Report, due: &Due) -> Vec<String> {
    let mut notes = due.notes.clone();
    if !report.late.is_empty() {
        notes.extend_from_slice(&due.late_notes);
    }
    if report.late_cost > 0.0 {
        notes.extend(due.team_note.clone());
    }
    if !report.versions.is_empty() {
        notes.push(describe_versions(report, due));
    }
    if needs_grading(report, due) {
        notes.push(with_advice(
            "With the present term file, a commit that has not been tested may count.",
            "grade this repository again with --new",
        ));
    }
    notes
}

/// Replaces the notes of the previous call of [`apply`], and keeps all others.
fn replace_deadline_notes(report: &mut Report, notes: Vec<String>) {
    let old = std::mem::take(&mut report.deadline_notes);
    report.notes.retain(|note| !old.contains(note) && !notes.contains(note));
    report.notes.extend_from_slice(&notes);
    report.deadline_notes = notes;
}

/// A note if the platform seems to have granted an extension that the term file lacks.
fn platform_disagrees(report: &Report, due: &Due, arrival: &Arrival, time: u64) -> Option<String> {
    let days = due.days_late(time);
    let theirs = match arrival.late_s.or(report.platform_late_s).map(|late| late.div_ceil(DAY)) {
        Some(0) if days > 0 => "counts it as on time".to_owned(),
        Some(theirs) if theirs < days => format!("counts it as {} late", count(theirs, "day")),
        None if days > 0 && arrival.has_extension && due.deadline == due.common_deadline => {
            "shows an extension".to_owned()
        }
        _ => return None,
    };

    let note = format!(
        "The platform {theirs}, but the grader's deadline makes it {} late. If you have an \
         extension, tell the staff.",
        count(days, "day")
    );
    Some(with_advice(&note, "enter the extension under `extensions` in the term file"))
}

/// Returns a note if the end of daylight saving time may have cost the student a late day. Late
/// days last 24 hours, so after the clocks go back, a day that used to end at 23:59 ends at 22:59
/// local time. A submission at 23:30 then unexpectedly falls on the next late day.
fn daylight_saving_note(time: &Moment, due: &Due) -> Option<String> {
    let hour_earlier = time.seconds.saturating_sub(HOUR);
    // A time without a zone was parsed with the deadline's UTC offset, so the change of the clocks
    // has not shifted it.
    let is_affected = due.days_late(hour_earlier) < due.days_late(time.seconds)
        && hour_earlier > due.common_deadline
        && !time.is_local()
        && clocks_may_go_back(due.common_deadline, time.seconds);
    is_affected.then(|| {
        let note = format!(
            "A day has 24 hours here, so {} is in the first hour of another late day. If daylight \
             saving time ended after the deadline, the local clock still showed the day before.",
            time.text
        );
        with_advice(&note, "enter a time one hour earlier under `arrived` in the term file")
    })
}

/// Whether the only evidence that a submission is on time is that Canvas has not marked it as late.
pub fn is_on_time_only_by_canvas(report: &Report) -> bool {
    report.state.ends_with(UNKNOWN) && Label::of_file(&report.upload).is_from_canvas
}

/// The time from which lateness is computed; `None` if it is unknown. Also updates `report.sent`.
fn resolve_time(
    report: &mut Report,
    due: &Due,
    arrival: &Arrival,
    notes: &mut Vec<String>,
) -> Option<Moment> {
    if report.upload.is_empty() && report.sent.is_none() {
        read_earlier_release(report, due);
    }

    // If the recorded time came from the roster, take it from there again. The roster's text may be
    // interpreted relative to the deadline or its time zone, and the staff may have corrected
    // either since.
    let is_from_roster =
        |sent: &Moment| arrival.time.as_ref().is_some_and(|time| time.text == sent.text);
    if report.sent.as_ref().is_none_or(is_from_roster) {
        report.sent.clone_from(&arrival.time);
        if due.arrived.is_none() {
            notes.extend(arrival.problem.clone());
        }
    }

    let time = due.arrived.clone().or(report.sent.clone());
    if time.is_none() && Label::of_file(&report.upload).is_late {
        notes.push(with_advice(
            "Canvas marks it as late, without a time, so it counts as one day late.",
            ENTER_TIME,
        ));
        let text = "after the deadline".to_owned();
        return Some(Moment { seconds: due.common_deadline + 1, text });
    }
    time
}

/// Fills in `sent` and `upload` for a report of release 0.1.5 or earlier, which recorded the file
/// and its time only as text in [`Report::state`].
fn read_earlier_release(report: &mut Report, due: &Due) {
    let what = untimed(&report.state);
    let committed = what.strip_prefix("commit ").and_then(|rest| rest.split_once(" of "));
    let committed = committed.and_then(|(_, rest)| rest.split(',').next());
    let text = report.state.rsplit_once(SENT).map(|(_, text)| text).or(committed);
    report.sent = text.and_then(|text| Moment::parse(text, due.zone));

    if report.sent.is_some() || report.late.is_empty() || Label::of_file(what).is_late {
        report.upload = what.to_owned();
    }
}

/// [`Report::state`] with this time at its end, unless it describes a commit of that very time.
fn with_time(state: &str, time: Option<&Moment>) -> String {
    let what = untimed(state);
    match time {
        Some(time) if what.contains(&time.text) => what.to_owned(),
        Some(time) => format!("{what}{SENT}{}", time.text),
        None => format!("{what}{UNKNOWN}"),
    }
}

/// [`Report::state`] without the time at its end.
pub fn untimed(state: &str) -> &str {
    let ends = [UNKNOWN, ", without a date: in time"];
    let timed = state.rsplit_once(SENT).map(|(what, _)| what);
    ends.iter().find_map(|end| state.strip_suffix(end)).or(timed).unwrap_or(state)
}

/// The note that lists the versions of a repository with their results.
fn describe_versions(report: &Report, due: &Due) -> String {
    let describe = |version: &Version| {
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
            (None, status) => status.word().to_owned(),
        };
        format!("{} ({late}): {result}", version.state)
    };

    let all: Vec<String> = report.versions.iter().map(describe).collect();
    format!("{BEST_VERSION}, after penalties: {}.", all.join("; "))
}

#[cfg(test)]
mod tests {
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
        let shares = [1.0, 1.0, 0.75, 0.25, 0.0];

        // Try all ways to give five versions one of four results, with two bits for each version.
        for case in 0..4_usize.pow(5) {
            let earned =
                [0, 1, 2, 3, 4].map(|index| [0.0, 20.0, 75.0, 100.0][case >> (2 * index) & 3]);
            let points: Vec<f64> =
                earned.iter().zip(shares).map(|(points, share)| points * share).collect();
            let most = points.iter().copied().fold(0.0, f64::max);

            let (versions, tested) = contest(&days, &earned, &due);
            let earliest = points.iter().position(|points| *points == most);
            assert_eq!(Some(best(&versions, &due)), earliest, "{earned:?}");
            assert!(tested <= if earned[0] == 100.0 { 1 } else { 4 }, "{earned:?}");
        }
    }
}
