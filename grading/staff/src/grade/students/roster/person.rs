//! Turns the rows of a roster into students, each with a unique key.
//!
//! A student can be found by an *id*, which is a login, an address or a number, or else by a
//! *spelling* of her name. Spellings are folded, that is, without case, accents and punctuation.

use anyhow::{Result, bail};

use super::keys::{make_keys_unique, name_after_repositories};
use super::{Column, POINTS_POSSIBLE, Roster};
use crate::grade::sheet::Row;
use crate::grade::students::names::{RepositoryPath, fold, is_number, safe_name};
use crate::grade::students::worksheet::IDENTIFIER_COLUMN;

/// A student.
#[derive(Debug, Default)]
pub struct Person {
    /// The name of the folder for the results: the login, or else the address, number or name.
    pub key: String,
    /// The full name; may be empty.
    pub name: String,
    /// The git URL; may be empty.
    pub repository: String,
    /// The digits of [`Column::Submission`].
    pub submission: String,
    /// The row of the roster.
    pub cells: Vec<String>,
    /// Logins, addresses and numbers, as [`normalise_id`] writes them.
    pub(super) ids: Vec<String>,
    /// The student's name in both orders, and the short forms of addresses, all folded.
    pub(super) spellings: Vec<String>,
    /// The line of the roster, for error messages.
    pub(super) line: usize,
}

/// Reads the students in `rows`. Of `roster`, only the columns and the platform are used.
pub(super) fn read_people(roster: &Roster, rows: &[Row]) -> Result<Vec<Person>> {
    let mut people = Vec::new();
    for row in rows {
        people.extend(RosterRow { roster, row }.person()?);
    }
    name_after_repositories(&mut people);
    make_keys_unique(people)
}

/// A row, with the roster that says what its cells mean.
struct RosterRow<'a> {
    roster: &'a Roster,
    row: &'a Row,
}

impl RosterRow<'_> {
    /// The student in this row, or `None` for the other rows of a gradebook.
    fn person(&self) -> Result<Option<Person>> {
        let name = self.full_name();
        let ids = self.ids()?;
        let repository = self.value(Column::Repository);

        let is_no_student = is_header_row(&name, &ids)
            || is_summary_row(&name, &ids)
            || self.is_test_student(&name);
        if is_no_student && repository.is_empty() {
            return Ok(None);
        }

        Ok(Some(Person {
            key: safe_name(ids.first().copied().unwrap_or(&name)),
            spellings: self.spellings(&name, &ids),
            name,
            repository: repository.to_owned(),
            submission: self.value(Column::Submission).replace(|c: char| !c.is_ascii_digit(), ""),
            cells: self.row.cells.clone(),
            ids: ids.into_iter().map(normalise_id).collect(),
            line: self.row.line,
        }))
    }

    /// The cells with this meaning, except for empty ones, into which Moodle writes a dash.
    fn values(&self, wanted: Column) -> impl Iterator<Item = &str> {
        self.roster
            .columns
            .iter()
            .zip(&self.row.cells)
            .filter(move |(column, _)| **column == Some(wanted))
            .map(|(_, cell)| cell.as_str())
            .filter(|cell| !["", "-"].contains(cell))
    }

    /// The first of [`Self::values`], or an empty text.
    fn value(&self, wanted: Column) -> &str {
        self.values(wanted).next().unwrap_or_default()
    }

    /// The name as the roster has it, or `Byron, Ada` if it is spread over two columns.
    fn full_name(&self) -> String {
        let parts = [Column::FirstName, Column::LastName, Column::Name];
        let name = match parts.map(|column| self.value(column)) {
            // With anonymous marking, `Participant 501` is the only name that a student has.
            ["", "", ""] if self.roster.worksheet.is_some() => {
                self.row.cells[IDENTIFIER_COLUMN].clone()
            }
            ["", "", name] => name.to_owned(),
            // The column `Name` already has the whole name.
            [first, "", name] if name.contains(first) => name.to_owned(),
            // In a header such as `Vorname, Name`, the second column has only the last name.
            [first, "", last] => format!("{last}, {first}"),
            [first, last, _] => format!("{last}, {first}"),
        };
        name.trim_matches([',', ' ']).split_whitespace().collect::<Vec<_>>().join(" ")
    }

    /// The ids, with the best key first. Fails for a number such as `1.23E+11`, which lacks digits.
    fn ids(&self) -> Result<Vec<&str>> {
        let mut ids: Vec<&str> =
            self.values(Column::Login).chain(self.values(Column::Email)).collect();
        for number in self.values(Column::Id) {
            if number.to_uppercase().contains("E+") {
                bail!(
                    "line {}: a spreadsheet has rounded the number {number}. Format the column as \
                     text",
                    self.row.line
                );
            }
            ids.push(without_zero_fraction(number));
        }
        ids.extend(self.values(Column::Alias));
        Ok(ids)
    }

    /// What a file may call this student: `byronada`, `adabyron`, or `ab` for `ab@example.org`.
    fn spellings(&self, name: &str, ids: &[&str]) -> Vec<String> {
        // The name in its own order, with first and last name swapped, and with sorted words.
        let (front, back) = name.split_once(',').or(name.rsplit_once(' ')).unwrap_or((name, ""));
        let mut spellings = vec![fold(name), fold(back) + &fold(front), sorted_words(name)];

        // Her logins and the user names of her addresses, her repository, and `Participant 501`.
        let users = ids.iter().filter(|id| !is_number(id)).filter_map(|id| id.split('@').next());
        spellings.extend(users.map(fold));
        spellings.push(fold(RepositoryPath::of(self.value(Column::Repository)).name));
        if self.roster.worksheet.is_some() {
            spellings.push(fold(&self.row.cells[IDENTIFIER_COLUMN]));
        }

        spellings.retain(|spelling| !spelling.is_empty());
        spellings
    }

    /// Whether this is `Student, Test`, whom Canvas adds for previews.
    fn is_test_student(&self, name: &str) -> bool {
        self.roster.is_canvas && fold(name) == "studenttest"
    }
}

/// Whether a row continues the header, as Canvas's `Points Possible` and its nameless row about
/// muted assignments do.
fn is_header_row(name: &str, ids: &[&str]) -> bool {
    ids.is_empty() && ["", POINTS_POSSIBLE].contains(&fold(name).as_str())
}

/// Whether a row sums up the others, as `Total,,25` does. `Sum Wong` is a student.
fn is_summary_row(name: &str, ids: &[&str]) -> bool {
    let letters = fold(name).replace(char::is_numeric, "");
    ["total", "totals", "sum", "count", "average"].contains(&letters.as_str())
        && ids.iter().all(|id| is_number(id))
}

/// An id as it is compared. `007` equals `7`, because spreadsheets drop leading zeros.
pub(super) fn normalise_id(text: &str) -> String {
    let number = without_zero_fraction(text);
    if is_number(number) {
        number.trim_start_matches('0').to_owned()
    } else {
        safe_name(text).to_lowercase()
    }
}

/// `1234` for `1234.0`, which is how some programs write the integers of a column with empty cells.
fn without_zero_fraction(number: &str) -> &str {
    match number.split_once(['.', ',']) {
        Some((integer, "0" | "00")) if is_number(integer) => integer,
        _ => number,
    }
}

/// The folded words of a name, sorted, so that `King Byron, Ada` equals `Ada_Byron_King`.
pub(super) fn sorted_words(name: &str) -> String {
    let mut words: Vec<String> = name.split([' ', ',', '_']).map(fold).collect();
    words.sort();
    words.concat()
}
