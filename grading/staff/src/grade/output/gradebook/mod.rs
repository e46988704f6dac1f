//! The points in the form that a learning platform imports.
//!
//! The file has the roster's own columns for each student, so that the platform recognises them. It
//! has only the points of this assignment, so an import does not undo changes to other assignments.
//!
//! An import overwrites grades without asking. So the file is written only if it is certain which
//! column the points belong in and what its maximum is. Otherwise the staff is asked to name them.
//!
//! [`canvas`] and [`moodle`] find that column in their platform's roster. A *worksheet* is the
//! roster that Moodle exports for one assignment.

mod canvas;
mod moodle;

use serde::{Deserialize, Serialize};

use crate::grade::sheet;
use crate::grade::students::roster::{Column, Person, Roster};

/// Canvas skips a column whose name contains `Final Points`. Under another name, it would offer to
/// make the total an assignment.
const CANVAS_TOTAL: &str = "Term total (Final Points)";

/// Platforms show two decimals, so points that are closer than this are equal.
const TOLERANCE: f64 = 0.005;

/// What the gradebook says about one student.
#[derive(Clone, Default)]
pub struct Grades {
    /// The points of this assignment; `None` without a grade.
    pub points: Option<f64>,
    /// What they are out of, which is the maximum of the grade file that was used for them.
    pub max_points: f64,
    /// The points of the whole term, as the text of a cell.
    pub total: String,
}

/// Where the points go, as given by `--column` and `--out-of`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct GradebookTarget {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub column: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub out_of: Option<f64>,
}

/// The evidence that a Moodle worksheet belongs to this assignment.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Evidence {
    /// The worksheet's participant numbers match those in the names of the submitted files.
    SameNumbers,
    /// At least one of these numbers differs.
    OtherNumbers,
    /// The only evidence is that the worksheet was given for this assignment, with `--roster`.
    Given,
    /// There is no evidence, because the worksheet serves as the roster of the whole term.
    Missing,
}

/// The gradebook of one assignment.
pub struct Gradebook<'a> {
    pub roster: &'a Roster,
    pub title: &'a str,
    pub max_points: f64,
    pub target: &'a GradebookTarget,
    pub evidence: Evidence,
    /// An entry for each student of the roster.
    pub grades: &'a [Grades],
}

/// How the gradebook's columns derive from the roster's, which are given by their positions.
struct Layout<'a> {
    copied_columns: Vec<usize>,
    /// The column that has the points so far, or `None` if the gradebook adds one.
    points_column: Option<usize>,
    /// The cell with the platform's maximum for that column.
    maximum: Option<&'a String>,
}

/// What goes into one row of the gradebook.
struct RowContent<'a> {
    /// The corresponding row of the roster.
    roster_cells: &'a [String],
    /// Identifies the student if the roster has no column that does, as in a list of git URLs.
    name: &'a str,
    /// Empty without a grade.
    points: &'a str,
    total: &'a str,
}

impl Gradebook<'_> {
    /// The rows of the file, with the header. Adds what the staff should know to `remarks`.
    ///
    /// # Errors
    /// If the column or its maximum is in doubt. The text says what to do.
    pub fn rows(&self, remarks: &mut Vec<String>) -> Result<Vec<Vec<String>>, String> {
        let roster = self.roster;
        let layout = self.layout(remarks)?;
        let out_of = self.checked_maximum(&layout, remarks)?;

        let mut rows = self.header_rows(&layout, out_of);
        for (person, grades) in roster.people.iter().zip(self.grades) {
            let points = self
                .scaled(grades)
                .map(|points| self.importable_points(person, points, out_of, remarks));
            let content = RowContent {
                roster_cells: &person.cells,
                name: &person.key,
                points: &sheet::decimal(points),
                total: &grades.total,
            };
            rows.push(self.row(&layout, content));
        }
        remarks.extend(layout.points_column.and_then(|column| self.overwritten_marks(column)));
        Ok(rows)
    }

    /// A remark on the cells in which points replace something else, such as `EX` for "excused".
    fn overwritten_marks(&self, column: usize) -> Option<String> {
        let mut marks = Vec::new();
        for (person, grades) in self.roster.people.iter().zip(self.grades) {
            let cell = person.cells[column].as_str();
            let is_mark = !["", "-"].contains(&cell) && sheet::parse_number(cell).is_none();
            if is_mark && grades.points.is_some() {
                marks.push(format!("{} ({cell})", person.key));
            }
        }

        (!marks.is_empty()).then(|| {
            format!(
                "The gradebook overwrites these entries of the platform with points: {}. To keep \
                 one, such as EX for an excused student, import a copy without that row.",
                marks.join(", ")
            )
        })
    }

    /// For Moodle, caps a student's scaled points at the maximum `out_of`.
    fn importable_points(
        &self,
        person: &Person,
        points: f64,
        out_of: f64,
        remarks: &mut Vec<String>,
    ) -> f64 {
        if self.roster.worksheet.is_some() && points > out_of + TOLERANCE {
            remarks.push(format!(
                "{} has {points:.2} points, but Moodle imports no grade above the maximum, so the \
                 gradebook has {out_of:.2}.",
                person.key
            ));
            return out_of;
        }
        points
    }

    /// Moodle wants its worksheet back, and Canvas the columns up to `Section`. Of any other
    /// roster, we copy the columns that identify a student.
    fn layout(&self, remarks: &mut Vec<String>) -> Result<Layout<'_>, String> {
        let roster = self.roster;
        if let Some(worksheet) = &roster.worksheet {
            let points_column = self.worksheet_column(worksheet)?;
            return Ok(Layout {
                copied_columns: self.returned_columns(points_column),
                points_column: Some(points_column),
                maximum: worksheet.maximum.map(|column| &roster.people[0].cells[column]),
            });
        }

        if roster.is_canvas {
            let section = roster.column_named(&["section"]).unwrap_or(0);
            let points_column = self.canvas_column(section + 1, remarks)?;
            let maximum = points_column.and_then(|column| roster.points_possible.get(column));
            return Ok(Layout {
                copied_columns: self.canvas_student_columns(section),
                points_column,
                maximum,
            });
        }

        let identifying = (0..roster.header.len()).filter(|&column| {
            !matches!(roster.columns[column], None | Some(Column::Repository | Column::Submission))
        });
        Ok(Layout { copied_columns: identifying.collect(), points_column: None, maximum: None })
    }

    /// The header, and for Canvas the row with the maximum below it.
    fn header_rows(&self, layout: &Layout, out_of: f64) -> Vec<Vec<String>> {
        let roster = self.roster;
        let total = if roster.is_canvas { CANVAS_TOTAL } else { "Term total" };
        let points = match layout.points_column {
            Some(column) => &roster.header[column],
            None => self.column_name(),
        };

        let header = RowContent { roster_cells: &roster.header, name: "name", points, total };
        let mut rows = vec![self.row(layout, header)];
        if roster.is_canvas {
            let mut cells = vec![String::new(); roster.header.len()];
            "    Points Possible".clone_into(&mut cells[0]);
            let maximum = RowContent {
                roster_cells: &cells,
                name: "",
                points: &format!("{out_of:.2}"),
                total: "(read only)",
            };
            rows.push(self.row(layout, maximum));
        }
        rows
    }

    /// Builds a row: the copied columns, the points, and the total of the term.
    fn row(&self, layout: &Layout, content: RowContent) -> Vec<String> {
        let RowContent { roster_cells, name, points, total } = content;
        let mut row: Vec<String> =
            layout.copied_columns.iter().map(|&column| roster_cells[column].clone()).collect();
        if row.is_empty() {
            row.push(name.to_owned());
        }

        let points = match layout.points_column {
            // An empty cell would erase a grade that was given on the platform.
            Some(column) if points.is_empty() => roster_cells[column].clone(),
            _ => points.to_owned(),
        };

        // In a worksheet, the column for the points is among those that are copied.
        match layout.copied_columns.iter().position(|&column| Some(column) == layout.points_column)
        {
            Some(position) => row[position] = points,
            None => row.push(points),
        }
        row.push(total.to_owned());
        row
    }

    /// The name that the column for the points should have.
    fn column_name(&self) -> &str {
        self.target.column.as_deref().unwrap_or(self.title)
    }

    /// A student's points on the scale of `--out-of`.
    fn scaled(&self, grades: &Grades) -> Option<f64> {
        let points = grades.points?;
        let out_of = self.target.out_of.filter(|_| grades.max_points > 0.0);
        Some(out_of.map_or(points, |out_of| points * out_of / grades.max_points))
    }

    /// The maximum of the points that are written, which must be that of the platform's column.
    fn checked_maximum(&self, layout: &Layout, remarks: &mut Vec<String>) -> Result<f64, String> {
        let our_max = self.target.out_of.unwrap_or(self.max_points);
        let Some(column) = layout.points_column else { return Ok(our_max) };
        let name = &self.roster.header[column];

        match layout.maximum.and_then(|cell| sheet::parse_number(cell)) {
            Some(platform_max) if (platform_max - our_max).abs() < TOLERANCE => {}
            Some(platform_max) => return Err(different_maximum_error(name, platform_max, our_max)),
            // With `--out-of`, the staff has confirmed the maximum.
            None if self.target.out_of.is_some() => {}
            None => remarks.push(format!(
                "The roster has no maximum for the column \"{name}\". Before you import the \
                 gradebook, check that it is {our_max}, and confirm that with --out-of."
            )),
        }
        Ok(our_max)
    }
}

fn different_maximum_error(column: &str, platform_max: f64, our_max: f64) -> String {
    let advice = if platform_max > 0.0 {
        format!("Give --out-of {platform_max} to scale them, or change")
    } else {
        "Change".to_owned()
    };
    format!(
        "the column \"{column}\" has a maximum of {platform_max}, but the points are out of \
         {our_max}. {advice} the maximum on the platform and export the roster again"
    )
}
