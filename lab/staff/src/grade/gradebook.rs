//! The points in the form that a learning platform imports.
//!
//! The file has the roster's own columns for each student, so the platform knows them again. It has
//! the points of this assignment only: an import does not undo what was changed for other ones.

use super::names::fold;
use super::roster::{Column, Roster};

/// Canvas skips a column whose name contains `Final Points`. Under another name, it would offer to
/// make the total an assignment.
const CANVAS_TOTAL: &str = "Term total (Final Points)";

/// The points of a student, as they are written; empty without a grade.
#[derive(Clone, Default)]
pub struct Grades {
    pub points: String,
    pub total: String,
}

/// The rows of the file, with the header. `grades` has an entry for each student of the roster.
pub fn rows(roster: &Roster, title: &str, max_points: f64, grades: &[Grades]) -> Vec<Vec<String>> {
    let all = 0..roster.header.len();
    let is_worksheet = roster.columns.first() == Some(&Some(Column::Submission));
    let worksheet = roster.position(&["grade", "bewertung"]).filter(|_| is_worksheet);
    // The columns that are copied, and the one that has the points of this assignment so far.
    let (kept, old): (Vec<usize>, Option<usize>) = if roster.is_canvas() {
        ((0..=roster.position(&["section"]).unwrap_or(0)).collect(), assignment(roster, title))
    } else if worksheet.is_some() {
        (all.collect(), worksheet)
    } else {
        let names_student = |at: &usize| {
            let column = roster.columns[*at];
            column.is_some_and(|it| ![Column::Repository, Column::Submission].contains(&it))
        };
        (all.filter(names_student).collect(), None)
    };
    let row = |cells: &[String], key: &str, points: &str, total: &str| {
        let mut row: Vec<String> = kept.iter().map(|at| cells[*at].clone()).collect();
        if kept.is_empty() {
            row.push(key.to_owned());
        }
        // An empty cell would erase a grade that was given on the platform.
        let points = old.filter(|_| points.is_empty()).map_or(points, |at| &cells[at]).to_owned();
        match worksheet {
            Some(at) => row[at] = points,
            None => row.push(points),
        }
        row.push(total.to_owned());
        row
    };
    let total = if roster.is_canvas() { CANVAS_TOTAL } else { "Term total" };
    let mut rows = vec![row(&roster.header, "name", if old.is_some() { "" } else { title }, total)];
    if roster.is_canvas() {
        let mut cells = vec![String::new(); roster.header.len()];
        "    Points Possible".clone_into(&mut cells[0]);
        rows.push(row(&cells, "", &format!("{max_points:.2}"), "(read only)"));
    }
    for (person, Grades { points, total }) in roster.people.iter().zip(grades) {
        rows.push(row(&person.cells, &person.key, points, total));
    }
    rows
}

/// The column of Canvas for an assignment, `Lab 3: Raft (1234)`: the one with its title, or else
/// the only one whose title is the same up to the colon.
fn assignment(roster: &Roster, title: &str) -> Option<usize> {
    let with = |form: fn(&str) -> String| {
        let fits = |header: &String| {
            form(header.rsplit_once(" (").map_or(header, |it| it.0)) == form(title)
        };
        let found: Vec<usize> =
            (0..roster.header.len()).filter(|at| fits(&roster.header[*at])).collect();
        (found.len() == 1).then(|| found[0])
    };
    with(fold).or_else(|| with(|title| fold(title.split(':').next().unwrap_or_default())))
}
