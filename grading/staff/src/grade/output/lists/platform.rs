//! `gradebook.csv`: matches the results of the class to the students of the roster.
//!
//! A learning platform imports one grade for each student of its own roster. This file collects
//! those grades, and [`Gradebook`] lays them out in the platform's format.

use super::{GRADEBOOK, Lists, Row, join_names};
use crate::grade::lateness::arrival;
use crate::grade::output::gradebook::{Evidence, Gradebook, Grades};
use crate::grade::sheet::decimal;
use crate::grade::students::roster::{Person, Roster};

/// A student's result in this assignment, with her total for the term.
#[derive(Clone, Copy)]
struct RowWithTotal<'a> {
    row: &'a Row<'a>,
    max_points: f64,
    total: f64,
}

impl Lists<'_> {
    /// The rows of the file, or why it is unclear where the points belong. `totals` has the total
    /// of the term for each of `rows`.
    pub(super) fn gradebook(
        &self,
        roster: &Roster,
        rows: &[Row],
        totals: &[f64],
        remarks: &mut Vec<String>,
    ) -> Result<Vec<Vec<String>>, String> {
        let mut by_person = vec![Vec::new(); roster.people.len()];
        for (row, &total) in rows.iter().zip(totals) {
            if let Some(position) = row.member.person {
                by_person[position].push(RowWithTotal {
                    row,
                    max_points: self.max_points_of(row),
                    total,
                });
            }
        }

        let mut grades = Vec::new();
        for (person, results) in roster.people.iter().zip(by_person) {
            grades.push(grades_of(person, &results, remarks));
        }

        let gradebook = Gradebook {
            roster,
            title: self.title,
            max_points: self.max_points,
            target: self.course.target(),
            evidence: self.evidence(roster, rows, remarks),
            grades: &grades,
        };
        gradebook.rows(remarks)
    }

    /// What shows that the roster was exported for this assignment. Platforms put a submission's
    /// number both into its file name and into the roster, so a single mismatch disproves it.
    fn evidence(&self, roster: &Roster, rows: &[Row], remarks: &mut Vec<String>) -> Evidence {
        let mut has_match = false;
        let mut mismatches = Vec::new();
        for row in rows {
            match row.report().and_then(|report| arrival::has_same_number(roster, report)) {
                Some(true) => has_match = true,
                Some(false) => mismatches.push(&row.member.name),
                None => {}
            }
        }

        // Gradescope gives each new attempt a new number.
        if has_match && !mismatches.is_empty() {
            remarks.push(format!(
                "The roster describes other submissions than those that were graded, so its times \
                 are ignored for: {}. Download both again, and grade with --new.",
                join_names(mismatches.iter().copied())
            ));
        }

        if !mismatches.is_empty() {
            Evidence::OtherNumbers
        } else if has_match {
            Evidence::SameNumbers
        } else if self.course.has_own_roster() {
            Evidence::Given
        } else {
            Evidence::Missing
        }
    }
}

/// The grades of a student. If she has several results, the staff has to decide which one counts.
fn grades_of(person: &Person, results: &[RowWithTotal], remarks: &mut Vec<String>) -> Grades {
    if let [only] = results {
        return Grades {
            points: only.row.adjusted.points,
            max_points: only.max_points,
            total: decimal(Some(only.total)),
        };
    }

    remarks.push(format!(
        "{} has several results ({}), and so no points in {GRADEBOOK}. Move all folders but one \
         away.",
        person.key,
        join_names(results.iter().map(|result| &result.row.member.graded_as))
    ));
    Grades::default()
}
