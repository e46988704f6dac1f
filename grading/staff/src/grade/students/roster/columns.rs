//! Finds out what the columns of a roster mean.
//!
//! Columns are recognised by their names, in the languages and spellings of [`COLUMNS`]. Other
//! columns are ignored.

use crate::grade::sheet::{Row, Sheet};
use crate::grade::students::names::fold;
use crate::grade::students::worksheet::{self, Worksheet};

/// The meaning of a column.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Column {
    Name,
    FirstName,
    LastName,
    Login,
    Email,
    /// A permanent student number.
    Id,
    /// A further name under which the student submits.
    Alias,
    /// Moodle's or Gradescope's number of one submission.
    Submission,
    Repository,
}

/// The names of each column, separated by spaces, and without case, accents and punctuation.
const COLUMNS: [(Column, &str); 9] = [
    (Column::Name, "name fullname student studentname vollstandigername nomcomplet nombrecompleto"),
    (Column::FirstName, "firstname first givenname forename vorname prenom nombre"),
    (Column::LastName, "lastname last surname familyname nachname nom nomdefamille apellidos"),
    (Column::Login, "login loginid sisloginid username user netid anmeldename benutzername"),
    (Column::Email, "email emailaddress mail emailadresse adressedecourriel direcciondecorreo"),
    (
        Column::Id,
        "id sid studentid idnumber sisuserid userid studentnumber idnummer matrikelnummer",
    ),
    (Column::Alias, "alias github githubusername gitlab gitlabusername"),
    (Column::Submission, "identifier submissionid"),
    (
        Column::Repository,
        "repository repo url git giturl repourl repositoryurl studentrepositoryurl",
    ),
];

impl Column {
    /// The meaning of a cell of the header, such as `E-mail address`.
    pub(super) fn named(header: &str) -> Option<Column> {
        let header = fold(header);
        let (column, _) =
            COLUMNS.iter().find(|(_, names)| names.split(' ').any(|name| name == header))?;
        Some(*column)
    }

    /// Whether no platform exports such a column.
    pub fn is_added_by_staff(self) -> bool {
        matches!(self, Column::Alias | Column::Repository)
    }
}

/// The sheet with the columns that the staff has added at its end, or `None` if they are there.
pub(super) fn with_added_columns_last(sheet: &Sheet) -> Option<Sheet> {
    let mut order = Vec::from_iter(0..sheet.header.len());
    order.sort_by_cached_key(|&column| {
        Column::named(&sheet.header[column]).is_some_and(Column::is_added_by_staff)
    });
    if order.is_sorted() {
        return None;
    }

    let reorder = |cells: &[String]| order.iter().map(|&column| cells[column].clone()).collect();
    let rows = sheet.rows.iter().map(|row| Row { line: row.line, cells: reorder(&row.cells) });
    Some(Sheet { header: reorder(&sheet.header), rows: rows.collect() })
}

/// The meaning of each column of a sheet. `worksheet` is present if the sheet is one of Moodle's.
pub(super) fn identify(sheet: &Sheet, worksheet: Option<&Worksheet>) -> Vec<Option<Column>> {
    let mut columns: Vec<_> = sheet.header.iter().map(|cell| Column::named(cell)).collect();
    if let Some(worksheet) = worksheet {
        columns[worksheet::IDENTIFIER_COLUMN] = Some(Column::Submission);
        // Addresses show that marking is not anonymous, so there is a column of names too.
        if let Some(email) = find_email_column(sheet, worksheet) {
            columns[worksheet::NAME_COLUMN].get_or_insert(Column::Name);
            columns[email].get_or_insert(Column::Email);
        }
    }
    columns
}

/// Finds the addresses in a worksheet whose language is unknown, for example under the Finnish
/// header `Sähköpostiosoite`. They lie between the name and the grade.
fn find_email_column(sheet: &Sheet, worksheet: &Worksheet) -> Option<usize> {
    (worksheet::NAME_COLUMN + 1..worksheet.grade?)
        .find(|&column| sheet.rows.iter().all(|row| row.cells[column].contains('@')))
}
