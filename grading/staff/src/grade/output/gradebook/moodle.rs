//! Finds the column for the points in a Moodle worksheet.
//!
//! Moodle exports a worksheet for each assignment, but its contents do not say for which one. So
//! we refuse to fill in a worksheet that may belong to another assignment. Each error tells the
//! staff how to settle the doubt.

use super::{Evidence, Gradebook, TOLERANCE};
use crate::grade::sheet;
use crate::grade::students::names::fold;
use crate::grade::students::roster::Column;
use crate::grade::students::worksheet::Worksheet;

impl Gradebook<'_> {
    /// The columns that go back to Moodle, with the one for the `points`.
    ///
    /// Moodle imports feedback too, so escaping `-2 for style` would change what the student reads.
    /// We leave such a column out instead, and Moodle then keeps what it has.
    pub(super) fn returned_columns(&self, points: usize) -> Vec<usize> {
        let roster = self.roster;
        let is_left_out = |column: usize| {
            roster.columns[column].is_some_and(Column::is_added_by_staff)
                || roster.altered_columns.contains(&roster.header[column])
        };
        (0..roster.header.len())
            .filter(|&column| column == points || !is_left_out(column))
            .collect()
    }

    /// The column for the grades in a worksheet of Moodle, if that belongs to this assignment.
    pub(super) fn worksheet_column(&self, worksheet: &Worksheet) -> Result<usize, String> {
        const DOWNLOAD: &str = "Download this assignment's worksheet and give it as --roster";
        if self.evidence == Evidence::OtherNumbers {
            return Err(format!(
                "the roster is the worksheet of another assignment, because its participants have \
                 other numbers than the submissions. {DOWNLOAD}"
            ));
        }
        if worksheet.has_scale {
            return Err("Moodle grades this assignment on a scale. Change its grade type to \
                        points, and download the worksheet again"
                .to_owned());
        }

        // By naming the column, the staff also confirms that this is the right worksheet.
        if let Some(name) = &self.target.column {
            let found = self.roster.column_named(&[&fold(name)]);
            return found
                .ok_or_else(|| format!("the worksheet has no column \"{name}\" (--column)"));
        }

        let column = worksheet
            .grade
            .ok_or("the worksheet's column for grades was not recognised. Name it with --column")?;
        let doubt = match self.evidence {
            Evidence::Missing => "it is the roster of the whole term",
            Evidence::Given if self.has_other_grades(column) => "it already has other grades",
            _ => return Ok(column),
        };
        Err(format!(
            "the worksheet may belong to another assignment, because {doubt}. {DOWNLOAD}, or \
             confirm this one with --column \"{}\"",
            self.roster.header[column]
        ))
    }

    /// Whether a column has a grade that an earlier import of our points would not explain.
    fn has_other_grades(&self, column: usize) -> bool {
        self.roster.people.iter().zip(self.grades).any(|(person, grades)| {
            let ours = self.scaled(grades);
            let theirs = sheet::parse_number(&person.cells[column]);
            theirs.is_some_and(|theirs| ours.is_none_or(|ours| (ours - theirs).abs() > TOLERANCE))
        })
    }
}
