//! Finds the column for the points in a gradebook of Canvas.
//!
//! Canvas has a column for each assignment, with a header such as `Lab 3: Raft (1234)`. An import
//! into the wrong one would overwrite other grades, so we ask the staff whenever several may be
//! meant. Titles are compared in *folded* form, that is, without case, accents and punctuation.

use super::Gradebook;
use crate::grade::students::names::fold;

/// The columns that describe a student. Canvas refuses a file with any other before `Section`.
const STUDENT_COLUMNS: [&str; 9] = [
    "student",
    "lastname",
    "firstname",
    "id",
    "sisuserid",
    "sisloginid",
    "integrationid",
    "rootaccount",
    "section",
];

impl Gradebook<'_> {
    /// Those of [`STUDENT_COLUMNS`] that the roster has, up to the column `section`.
    pub(super) fn canvas_student_columns(&self, section: usize) -> Vec<usize> {
        let header = &self.roster.header;
        (0..=section)
            .filter(|&column| STUDENT_COLUMNS.contains(&fold(&header[column]).as_str()))
            .collect()
    }

    /// Searches the columns from `first` on. Returns `None` if the gradebook should add a column,
    /// about which Canvas asks during the import.
    pub(super) fn canvas_column(
        &self,
        first: usize,
        remarks: &mut Vec<String>,
    ) -> Result<Option<usize>, String> {
        let wanted = self.column_name();
        let exact = self.columns_where(first, |header| has_title(header, wanted));
        let found = match exact[..] {
            [column] => Some(column),
            // A name that the staff has given with `--column` is taken literally.
            [] if self.target.column.is_some() => None,
            [] => self.column_with_short_title(first)?,
            _ => return Err(self.ambiguity_error(&exact)),
        };

        let has_assignments = first < self.roster.header.len();
        if found.is_none() && has_assignments {
            remarks.push(format!(
                "Canvas has no column \"{wanted}\", so the gradebook adds one. If the assignment \
                 has another name there, give it as --column."
            ));
        }
        Ok(found)
    }

    /// Finds the column `Lab 3` for the title `Lab 3: Raft`. Fails if a column such as `Lab 3
    /// report` may be meant instead.
    fn column_with_short_title(&self, first: usize) -> Result<Option<usize>, String> {
        let short_title = fold(self.title.split(':').next().unwrap_or_default());
        let similar = self.columns_where(first, |header| mentions(header, &short_title));
        match similar[..] {
            [] => Ok(None),
            [column] if canvas_title(&self.roster.header[column]) == short_title => {
                Ok(Some(column))
            }
            _ => Err(self.ambiguity_error(&similar)),
        }
    }

    fn columns_where(&self, first: usize, accepts: impl Fn(&str) -> bool) -> Vec<usize> {
        let header = &self.roster.header;
        (first..header.len()).filter(|&column| accepts(&header[column])).collect()
    }

    fn ambiguity_error(&self, candidates: &[usize]) -> String {
        let header = &self.roster.header;
        let names: Vec<String> =
            candidates.iter().map(|&column| format!("\"{}\"", header[column])).collect();
        format!(
            "it is not certain which column of Canvas is \"{}\": {}. Name it with --column",
            self.column_name(),
            names.join(" or ")
        )
    }
}

/// The folded title in a header of Canvas, without its id: `lab3raft` for `Lab 3: Raft (1234)`.
fn canvas_title(header: &str) -> String {
    fold(header.rsplit_once(" (").map_or(header, |(title, _id)| title))
}

/// Whether a header has this title, which may be given as `Lab 3` or as `Lab 3 (1234)`.
fn has_title(header: &str, title: &str) -> bool {
    [canvas_title(header), fold(header)].contains(&fold(title))
}

/// Whether a header contains a folded title: `Lab 1 report` mentions `lab1`, but `Lab 12` does not.
fn mentions(header: &str, title: &str) -> bool {
    canvas_title(header)
        .split_once(title)
        .is_some_and(|(_, rest)| !rest.starts_with(|c: char| c.is_ascii_digit()))
}
