//! What a gradebook says about the time of a submission.
//!
//! Moodle's grading worksheet and Gradescope's grades have a column with the time, and one that
//! says how late that is by the platform's own deadline.

use super::calendar::{DAY, Moment};
use super::penalty;
use super::term::Due;
use crate::grade::course::Course;
use crate::grade::output::notes;
use crate::grade::output::report::Report;
use crate::grade::students::names::{Label, MOODLE, fold, numbered};
use crate::grade::students::roster::{Person, Roster};

/// What the roster says about a submission.
#[derive(Default)]
pub struct Listed {
    pub time: Option<Moment>,
    /// A note if the roster has a time that cannot be read.
    pub problem: Option<String>,
    /// How many seconds late it is by the platform's deadline for this student.
    pub late_s: Option<u64>,
    /// Whether the platform has granted an extension.
    pub has_extension: bool,
}

/// Looks up a submission in the roster.
pub fn of(course: &Course, report: &Report, due: &Due) -> Listed {
    let Some((roster, person)) = course.roster.as_ref().and_then(|it| author(it, report)) else {
        return Listed::default();
    };
    // A column without the assignment's title may belong to another assignment. It is used only if
    // the submission's number matches, or if there is no number and the roster was given for this
    // assignment.
    let is_about_it = has_same_number(roster, report).unwrap_or(course.has_own_roster());
    let cell = |names: &[&str], known: Option<usize>| {
        let titled = roster.position(&[&(fold(&report.title) + names[0])]);
        let at = titled.or(roster.position(names).or(known).filter(|_| is_about_it))?;
        Some(person.cells[at].as_str()).filter(|cell| !["", "-"].contains(cell))
    };
    let written = cell(
        &["submissiontime", "lastmodifiedsubmission", "submitted", "submittedat"],
        roster.worksheet.as_ref().and_then(|worksheet| worksheet.time),
    );
    let status = cell(&["status", "statut", "estado", "stato"], None).unwrap_or_default();
    let late_s = cell(&["latenesshms"], None).and_then(clock_seconds).or(moodle_seconds(status));
    let time = written.and_then(|text| Moment::parse(text, due.zone)).or_else(|| {
        let seconds = late_s?;
        let text = format!("{seconds} s after the deadline");
        Some(Moment { seconds: due.common_deadline.saturating_add(seconds), text })
    });
    let problem = written.filter(|_| time.is_none()).map(|text| {
        let note = format!("The roster's time \"{text}\" is not understood.");
        notes::with_advice(&note, "write it as 2026-10-09 23:59")
    });
    // In English, Moodle adds "late" to this status whenever the student has missed the deadline.
    let is_punctual = status.starts_with("Submitted for grading") && !status.contains(" late");
    // In any language, the only date in a status is the end of an extension.
    let is_year = |word: &str| word.len() == 4 && word.starts_with("20");
    let has_extension =
        roster.worksheet.is_some() && status.split(|c: char| !c.is_ascii_digit()).any(is_year);
    Listed { time, problem, late_s: late_s.or(is_punctual.then_some(0)), has_extension }
}

/// Whether the platform's number in the name of a submission is the one that the roster has for
/// its author. `None` if either has no such number.
pub fn has_same_number(roster: &Roster, report: &Report) -> Option<bool> {
    let student = uploader(report);
    // The number of a group is not in the worksheet.
    let (_, number) = numbered(&student).filter(|_| roster.group(&student).is_empty())?;
    let (_, person) = author(roster, report).filter(|(_, it)| !it.submission.is_empty())?;
    let is_platforms = match roster.worksheet {
        Some(_) => report.is_from_moodle() || report.upload.contains(MOODLE),
        None => student.starts_with("submission_"),
    };
    let is_same = person.submission == number;
    (is_platforms || is_same).then_some(is_same)
}

/// The student or group in the name of the submitted file.
fn uploader(report: &Report) -> String {
    let is_old = report.upload.is_empty();
    Label::of(if is_old { penalty::untimed(&report.state) } else { &report.upload }, true).student
}

/// The row of the student who uploaded a submission. All members of a group have the same time.
fn author<'a>(roster: &'a Roster, report: &Report) -> Option<(&'a Roster, &'a Person)> {
    let student = uploader(report);
    let group = roster.group(&student).first().copied();
    let alone = || {
        let mut found = [&student, &report.name].into_iter().map(|name| roster.find(name));
        found.find(|found| found.len() == 1).map(|found| found[0])
    };
    Some((roster, &roster.people[group.or_else(alone)?]))
}

/// The seconds of `26:05:00`.
fn clock_seconds(text: &str) -> Option<u64> {
    let parts: Option<Vec<u32>> = text.split(':').map(|part| part.parse().ok()).collect();
    let [hours, minutes, seconds] = parts?[..] else { return None };
    Some(3600 * u64::from(hours) + 60 * u64::from(minutes) + u64::from(seconds))
}

/// The seconds of `Submitted for grading - 2 days 3 hours late`.
fn moodle_seconds(status: &str) -> Option<u64> {
    let words: Vec<&str> = status.split_once(" late")?.0.split_whitespace().collect();
    let units = [("day", DAY), ("hour", 3600), ("min", 60), ("sec", 1)];
    let seconds = words.windows(2).filter_map(|pair| {
        let (_, unit) = units.iter().find(|(name, _)| pair[1].starts_with(name))?;
        Some(u64::from(pair[0].parse::<u32>().ok()?) * unit)
    });
    Some(seconds.sum()).filter(|seconds| *seconds > 0)
}
