//! Recognises the grading worksheet of a Moodle assignment, in any language.
//!
//! Moodle translates the header, but always writes the columns in this order:
//!
//! ```text
//!   Identifier        [name, …]   Status   [Group]   Grade   Maximum   …   Submitted       …
//!   Participant 501   Ada Byron   …        Red               100.00        Friday, 20 …
//! ```
//!
//! So a column whose name is unknown is found by its position and its cells. The names are missing
//! if marking is anonymous. A participant's number is valid for one assignment only.

use super::names::{fold, is_number};
use crate::grade::sheet::{self, Row, Sheet};

pub const IDENTIFIER_COLUMN: usize = 0;
/// The position of the names, unless marking is anonymous.
pub const NAME_COLUMN: usize = 1;
/// At least the identifier, the status and the grade precede the maximum.
const MIN_COLUMNS_BEFORE_MAXIMUM: usize = 3;

// The known translations of the header, without case, accents and punctuation.
const GRADE_NAMES: &[&str] = &["grade", "bewertung", "note"];
const MAXIMUM_NAMES: &[&str] = &["maximumgrade", "bestwertung", "notemaximale"];
const TIME_NAMES: &[&str] =
    &["lastmodifiedsubmission", "zuletztgeandertabgabe", "dernieremodificationtravailremis"];
const GROUP_NAMES: &[&str] = &["group", "gruppe", "groupe", "grupo", "gruppo", "groep"];
const SCALE_NAMES: &[&str] = &["scale", "skala", "bareme"];

/// The positions of a worksheet's columns; `None` for those that were not found.
#[derive(Debug)]
pub struct Worksheet {
    pub grade: Option<usize>,
    pub maximum: Option<usize>,
    /// The time of the submission.
    pub time: Option<usize>,
    /// The student's group, in an assignment with group submissions.
    pub group: Option<usize>,
    /// Whether grades are the words of a scale instead of points.
    pub has_scale: bool,
    /// The columns after the grade that Moodle can do without, such as feedback and online text.
    pub optional: Vec<usize>,
}

impl Worksheet {
    /// Finds the columns, or returns `None` if the sheet is not a worksheet.
    pub fn of(sheet: &Sheet) -> Option<Worksheet> {
        let table = Participants::of(sheet)?;
        let maximum = table.column_named(MAXIMUM_NAMES).or_else(|| table.guess_maximum_column());
        let time = table.column_named(TIME_NAMES).or_else(|| table.guess_time_column(maximum?));
        let grade = table.column_named(GRADE_NAMES).or_else(|| maximum?.checked_sub(1));

        let has_moodle_header =
            table.column_named(&["identifier"]) == Some(IDENTIFIER_COLUMN) && grade.is_some();
        let has_moodle_layout = maximum.is_some() && time.is_some();
        if !(table.has_known_identifiers() || has_moodle_header || has_moodle_layout) {
            return None;
        }

        let group = table.column_named(GROUP_NAMES);
        let has_scale = table.column_named(SCALE_NAMES).is_some();
        let optional = grade.map(|grade| table.optional_columns(grade)).unwrap_or_default();
        Some(Worksheet { grade, maximum, time, group, has_scale, optional })
    }
}

/// The part of a sheet that looks like Moodle's list of participants.
struct Participants<'a> {
    header: &'a [String],
    /// The rows that begin with an identifier. There is at least one.
    rows: Vec<&'a Row>,
}

impl Participants<'_> {
    /// Selects the rows of participants. The staff may have added others, such as `Average`, but a
    /// sheet in which those are the majority is no worksheet.
    fn of(sheet: &Sheet) -> Option<Participants<'_>> {
        let (rows, other_rows): (Vec<&Row>, Vec<&Row>) =
            sheet.rows.iter().partition(|row| is_identifier(&row.cells[IDENTIFIER_COLUMN]));
        if rows.is_empty() || rows.len() < other_rows.len() {
            return None;
        }
        Some(Participants { header: &sheet.header, rows })
    }

    fn column_named(&self, names: &[&str]) -> Option<usize> {
        self.header.iter().position(|cell| names.contains(&fold(cell).as_str()))
    }

    fn cells(&self, column: usize) -> impl Iterator<Item = &str> {
        self.rows.iter().map(move |row| row.cells[column].as_str())
    }

    /// Whether the identifiers are in a known language, as `Teilnehmer/in501` is.
    fn has_known_identifiers(&self) -> bool {
        let identifier = &self.rows[0].cells[IDENTIFIER_COLUMN];
        ["Participant", "Teilnehmer"].iter().any(|word| identifier.starts_with(word))
    }

    /// Finds the column that has the same points, such as `100,00`, in every row. The search runs
    /// from the right, because all grades may happen to be equal too.
    fn guess_maximum_column(&self) -> Option<usize> {
        (MIN_COLUMNS_BEFORE_MAXIMUM..self.header.len()).rfind(|&column| {
            let first = &self.rows[0].cells[column];
            may_be_maximum(first) && self.cells(column).all(|cell| cell == first)
        })
    }

    /// Finds the time of the submission, which precedes the time of its grade. A single column of
    /// times could be either, and is not used.
    fn guess_time_column(&self, maximum: usize) -> Option<usize> {
        // The column after the maximum says whether the grade can be changed.
        let candidates = (maximum + 1..self.header.len()).skip(1);
        let times: Vec<usize> = candidates.filter(|&column| self.has_times(column)).collect();
        match times[..] {
            [submitted, _graded, ..] => Some(submitted),
            _ => None,
        }
    }

    /// The columns after the grade, except the times of the submission and of the grade. Moodle
    /// refuses a worksheet without the latter, and writes a dash where it has no time.
    fn optional_columns(&self, grade: usize) -> Vec<usize> {
        let is_time = |cell: &str| cell == "-" || (cell.contains(':') && cell.contains("20"));
        let later = grade + 1..self.header.len();
        let times: Vec<usize> =
            later.clone().filter(|&column| self.cells(column).all(is_time)).take(2).collect();
        later.filter(|column| !times.contains(column)).collect()
    }

    /// Whether a column has times such as `9. lokakuuta 2026, 23:59`, or dashes in their place.
    fn has_times(&self, column: usize) -> bool {
        self.cells(column).all(|cell| ["", "-"].contains(&cell) || cell.contains(':'))
            && !self.cells(column).all(str::is_empty)
    }
}

/// Whether a cell is a word followed by a number, like `Participant 501`.
fn is_identifier(cell: &str) -> bool {
    cell.ends_with(|c: char| c.is_ascii_digit()) && !is_number(cell)
}

/// Whether a cell is like `100.00`. Moodle writes points with decimals, so a plain integer such as
/// `2026` is something else.
fn may_be_maximum(cell: &str) -> bool {
    let is_plain_integer = is_number(cell);
    !is_plain_integer && sheet::parse_number(cell).is_some_and(|points| points > 0.0)
}
