//! What a gradebook says about the time of a submission.
//!
//! Moodle's grading worksheet and Gradescope's grades have a column with the time, and one that
//! says how late that is by the platform's own deadline.

use super::calendar::{DAY, Moment};
use super::names::{fold, numbered};
use super::roster::{Person, Roster};
use super::term::Due;

/// When `person` sent the file that is labelled `student`, and a note if that is in doubt.
///
/// A column without the `title` may belong to another assignment. It counts if the number of the
/// submission matches, or if there is no number and the roster `is_of_assignment`.
pub fn of(
    (roster, person): (&Roster, &Person),
    is_of_assignment: bool,
    (title, student): (&str, &str),
    due: &Due,
) -> (Option<Moment>, Option<String>) {
    let number = numbered(student).filter(|_| !person.submission.is_empty());
    let is_about_it = number.map_or(is_of_assignment, |(_, number)| number == person.submission);
    let cell = |names: &[&str]| {
        let titled = roster.position(&[&(fold(title) + names[0])]);
        let at = titled.or(roster.position(names).filter(|_| is_about_it))?;
        Some(person.cells[at].as_str()).filter(|cell| !["", "-"].contains(cell))
    };
    let written = cell(&["submissiontime", "lastmodifiedsubmission", "submitted", "submittedat"]);
    let late_by = cell(&["latenesshms"]).and_then(clock_seconds);
    let late_by = late_by.or(cell(&["status"]).and_then(moodle_seconds));
    if let Some(time) = written.and_then(|text| Moment::parse(text, due.zone)) {
        let is_disputed = late_by == Some(0) && due.days_late(time.seconds) > 0;
        let note = "The platform counts it as in time, but the deadline of the term file counts. \
                    An extension on the platform belongs in that file, too.";
        return (Some(time), is_disputed.then(|| note.to_owned()));
    }
    if let Some(seconds) = late_by {
        let text = format!("{seconds} s after the deadline");
        return (Some(Moment { seconds: due.common_deadline.saturating_add(seconds), text }), None);
    }
    let note = written.map(|text| {
        format!("The roster's time \"{text}\" is not understood. Write it as 2026-10-09 23:59.")
    });
    (None, note)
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
