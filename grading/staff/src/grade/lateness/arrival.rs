//! Reads the time of a submission from the roster, if the roster is a learning platform's
//! gradebook.
//!
//! Moodle's grading worksheet and Gradescope's grades have a column with the time, and one that
//! says how late that is by the platform's own deadline.

use super::calendar::{DAY, HOUR, MINUTE, Moment};
use super::due::Due;
use super::state_text;
use crate::grade::course::Course;
use crate::grade::output::notes;
use crate::grade::output::report::Report;
use crate::grade::students::names::{Label, Origin, fold, split_number};
use crate::grade::students::roster::{Person, Roster};

// The names of columns, without case, accents and punctuation.
const TIME_NAMES: &[&str] =
    &["submissiontime", "lastmodifiedsubmission", "submitted", "submittedat"];
const STATUS_NAMES: &[&str] = &["status", "statut", "estado", "stato"];
const LATENESS_NAMES: &[&str] = &["latenesshms"];

/// What the roster says about a submission.
#[derive(Default)]
pub struct Arrival {
    pub time: Option<Moment>,
    /// Holds a note for the report if the roster has a time that cannot be parsed.
    pub problem: Option<String>,
    /// How many seconds late the submission is, by the platform's deadline for this student.
    pub late_s: Option<u64>,
    /// Whether the platform has granted an extension.
    pub has_extension: bool,
}

/// Looks up a submission in the roster.
pub fn from_roster(course: &Course, report: &Report, due: &Due) -> Arrival {
    let Some(roster) = &course.roster else { return Arrival::default() };
    from_source(Source { roster, is_own: course.has_own_roster() }, report, due)
}

/// The roster of an assignment, as a source of times.
#[derive(Clone, Copy)]
pub struct Source<'a> {
    pub roster: &'a Roster,
    /// Whether it was given for this assignment, and not for the whole term.
    pub is_own: bool,
}

/// Like [`from_roster`], for any assignment.
pub fn from_source(source: Source, report: &Report, due: &Due) -> Arrival {
    let Some(row) = AuthorRow::find(source, report) else { return Arrival::default() };
    let status = row.cell(STATUS_NAMES).unwrap_or_default();
    let late_s = row.cell(LATENESS_NAMES).and_then(clock_seconds).or(moodle_seconds(status));

    let time_text = row.time_column().and_then(|column| row.text_in(column));
    let stated_time = time_text.and_then(|text| Moment::parse(text, due.zone));
    let time = stated_time.or(late_s.map(|seconds| after_deadline(due, seconds)));
    let problem = if time.is_none() { time_text.map(unreadable_time_note) } else { None };

    Arrival {
        time,
        problem,
        late_s: late_s.or(shows_on_time(status).then_some(0)),
        has_extension: row.roster.worksheet.is_some() && shows_extension(status),
    }
}

/// Stands in for a missing or unreadable time: the platform's lateness, counted from our deadline.
fn after_deadline(due: &Due, late_s: u64) -> Moment {
    Moment {
        seconds: due.common_deadline.saturating_add(late_s),
        text: format!("{late_s} s after the deadline"),
    }
}

fn unreadable_time_note(text: &str) -> String {
    let note = format!("The roster's time \"{text}\" is not understood.");
    notes::with_advice(&note, "write it as 2026-10-09 23:59")
}

/// The roster's row for the author of a submission.
struct AuthorRow<'a> {
    roster: &'a Roster,
    person: &'a Person,
    /// The title of the assignment.
    title: &'a str,
    /// Whether columns that name no assignment are about this one.
    is_for_assignment: bool,
}

impl<'a> AuthorRow<'a> {
    fn find(source: Source<'a>, report: &'a Report) -> Option<AuthorRow<'a>> {
        let Source { roster, is_own } = source;
        let person = author(roster, report)?;

        // A column such as "Submitted" does not name its assignment, so the roster might have been
        // exported for another one. Platforms number each submission, and put that number both in
        // the file name and in the roster. We trust such a column if the two numbers are equal or,
        // if they cannot be compared, if the roster was given for this assignment alone.
        let is_for_assignment = has_same_number(roster, report).unwrap_or(is_own);
        Some(AuthorRow { roster, person, title: &report.title, is_for_assignment })
    }

    /// The column with the time of submission. In a worksheet, it is also known by its position.
    fn time_column(&self) -> Option<usize> {
        let by_position = self.roster.worksheet.as_ref().and_then(|worksheet| worksheet.time);
        self.column(TIME_NAMES, by_position)
    }

    /// The first of these columns that exists:
    ///
    /// 1. the assignment's title followed by the first of `names`, as in `Lab 3 - Submission Time`;
    /// 2. any of `names`, or else `fallback`, provided that the roster is for this assignment.
    fn column(&self, names: &[&str], fallback: Option<usize>) -> Option<usize> {
        let titled = fold(self.title) + names[0];
        match self.roster.column_named(&[&titled]) {
            None if self.is_for_assignment => self.roster.column_named(names).or(fallback),
            column => column,
        }
    }

    fn cell(&self, names: &[&str]) -> Option<&'a str> {
        self.text_in(self.column(names, None)?)
    }

    /// The cell in a column, or `None` if it is empty.
    fn text_in(&self, column: usize) -> Option<&'a str> {
        match self.person.cells[column].as_str() {
            "" | "-" => None,
            cell => Some(cell),
        }
    }
}

/// Whether a status is like `Submitted for grading - 2 hours early`. In English, Moodle adds "late"
/// whenever the student has missed the deadline.
fn shows_on_time(status: &str) -> bool {
    status.starts_with("Submitted for grading") && !status.contains(" late")
}

/// Whether a status is like `Extension granted until: 12 October 2026`. Moodle puts a date there
/// for no other reason, so looking for a year detects an extension in any language.
fn shows_extension(status: &str) -> bool {
    let is_year = |word: &str| word.len() == 4 && word.starts_with("20");
    status.split(|c: char| !c.is_ascii_digit()).any(is_year)
}

/// Whether the submission number in the name of the uploaded file equals the number in the author's
/// row of the roster. If so, the roster describes this very submission. Returns `None` if the file
/// name or the row has no number from the platform.
pub fn has_same_number(roster: &Roster, report: &Report) -> Option<bool> {
    let student = uploader(report);
    // A group's file is named with the group's number, which the worksheet does not list, so there
    // is nothing to compare.
    if !roster.group(&student).is_empty() {
        return None;
    }
    let (_, number) = split_number(&student)?;
    let person = author(roster, report).filter(|person| !person.submission.is_empty())?;

    if person.submission == number {
        return Some(true);
    }

    // Different numbers prove something only if the same platform has issued both.
    let is_from_same_platform = if roster.worksheet.is_some() {
        [report.origin(), Origin::of(&report.upload)].contains(&Origin::Moodle)
    } else {
        student.starts_with("submission_") // Gradescope's name for a folder.
    };
    if is_from_same_platform { Some(false) } else { None }
}

/// The student or group in the name of the submitted file.
fn uploader(report: &Report) -> String {
    // Earlier releases recorded the file only as part of `state`.
    let file =
        if report.upload.is_empty() { state_text::untimed(&report.state) } else { &report.upload };
    Label::of_folder(file).student
}

/// Finds the roster's row for the student who uploaded a submission. For a group, this is the first
/// member's row, because all members have the same submission time.
fn author<'a>(roster: &'a Roster, report: &Report) -> Option<&'a Person> {
    let student = uploader(report);
    if let Some(&first_member) = roster.group(&student).first() {
        return Some(&roster.people[first_member]);
    }
    for name in [&student, &report.name] {
        if let [position] = roster.find(name)[..] {
            return Some(&roster.people[position]);
        }
    }
    None
}

/// Converts a duration such as `26:05:00` (hours, minutes, seconds) to seconds.
fn clock_seconds(text: &str) -> Option<u64> {
    let parts: Option<Vec<u32>> = text.split(':').map(|part| part.parse().ok()).collect();
    let [hours, minutes, seconds] = parts?[..] else { return None };
    Some(HOUR * u64::from(hours) + MINUTE * u64::from(minutes) + u64::from(seconds))
}

/// Returns the lateness in seconds from a Moodle status such as `Submitted for grading - 2 days 3
/// hours late`.
fn moodle_seconds(status: &str) -> Option<u64> {
    let (before_late, _) = status.split_once(" late")?;
    let words: Vec<&str> = before_late.split_whitespace().collect();
    let units = [("day", DAY), ("hour", HOUR), ("min", MINUTE), ("sec", 1)];

    let terms = words.array_windows().filter_map(|[number, unit]| {
        let (_, unit_s) = units.iter().find(|(name, _)| unit.starts_with(name))?;
        Some(u64::from(number.parse::<u32>().ok()?) * unit_s)
    });
    let seconds = terms.sum();
    (seconds > 0).then_some(seconds)
}
