//! The points in the form that a learning platform imports.
//!
//! The file has the roster's own columns for each student, so that the platform recognises them. It
//! has only the points of this assignment, so an import does not undo changes to other assignments.
//!
//! An import overwrites grades without asking. So the file is written only if it is certain which
//! column the points belong in and what its maximum is. Otherwise the staff is asked to name them.
//!
//! A *worksheet* is the roster that Moodle exports for one assignment. Names of columns are
//! compared in *folded* form, that is, without case, accents and punctuation.

use serde::{Deserialize, Serialize};

use crate::grade::sheet;
use crate::grade::students::names::fold;
use crate::grade::students::roster::{Column, Roster};
use crate::grade::students::worksheet::Worksheet;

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
        for (person, Grades { points, total }) in roster.people.iter().zip(self.grades) {
            let mut points = points.map(|points| self.scaled(points));
            if let Some(points) = &mut points
                && roster.worksheet.is_some()
                && *points > out_of + TOLERANCE
            {
                remarks.push(format!(
                    "{} has {points:.2} points, but Moodle imports no grade above the maximum, so \
                     the gradebook has {out_of:.2}.",
                    person.key
                ));
                *points = out_of;
            }
            let points = sheet::decimal(points);
            rows.push(self.row(&layout, &person.cells, &person.key, &points, total));
        }
        Ok(rows)
    }

    /// Moodle wants its whole worksheet back, and Canvas the columns up to `Section`. Of any other
    /// roster, we copy the columns that identify a student.
    fn layout(&self, remarks: &mut Vec<String>) -> Result<Layout<'_>, String> {
        let roster = self.roster;
        let all_columns = 0..roster.header.len();
        if let Some(worksheet) = &roster.worksheet {
            return Ok(Layout {
                copied_columns: all_columns.collect(),
                points_column: Some(self.worksheet_column(worksheet)?),
                maximum: worksheet.maximum.map(|column| &roster.people[0].cells[column]),
            });
        }

        if roster.is_canvas {
            let section = roster.column_named(&["section"]).unwrap_or(0);
            let points_column = self.canvas_column(section + 1, remarks)?;
            let maximum = points_column.and_then(|column| roster.points_possible.get(column));
            return Ok(Layout { copied_columns: (0..=section).collect(), points_column, maximum });
        }

        let identifying = all_columns.filter(|&column| {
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

        let mut rows = vec![self.row(layout, &roster.header, "name", points, total)];
        if roster.is_canvas {
            let mut cells = vec![String::new(); roster.header.len()];
            "    Points Possible".clone_into(&mut cells[0]);
            rows.push(self.row(layout, &cells, "", &format!("{out_of:.2}"), "(read only)"));
        }
        rows
    }

    /// Builds a row from the roster's `cells`. It begins with `key` if no column is copied.
    fn row(
        &self,
        layout: &Layout,
        cells: &[String],
        key: &str,
        points: &str,
        total: &str,
    ) -> Vec<String> {
        let mut row: Vec<String> =
            layout.copied_columns.iter().map(|&column| cells[column].clone()).collect();
        if row.is_empty() {
            row.push(key.to_owned());
        }

        let points = match layout.points_column {
            // An empty cell would erase a grade that was given on the platform.
            Some(column) if points.is_empty() => cells[column].clone(),
            _ => points.to_owned(),
        };
        match layout.points_column {
            Some(column) if self.roster.worksheet.is_some() => row[column] = points,
            _ => row.push(points),
        }
        row.push(total.to_owned());
        row
    }

    /// The name that the column for the points should have.
    fn column_name(&self) -> &str {
        self.target.column.as_deref().unwrap_or(self.title)
    }

    /// Converts points to the scale of `--out-of`.
    fn scaled(&self, points: f64) -> f64 {
        let out_of = self.target.out_of.filter(|_| self.max_points > 0.0);
        out_of.map_or(points, |out_of| points * out_of / self.max_points)
    }

    /// The maximum of the points that are written, which must be that of the platform's column.
    fn checked_maximum(&self, layout: &Layout, remarks: &mut Vec<String>) -> Result<f64, String> {
        let ours = self.target.out_of.unwrap_or(self.max_points);
        let Some(column) = layout.points_column else { return Ok(ours) };
        let name = &self.roster.header[column];

        match layout.maximum.and_then(|cell| sheet::parse_number(cell)) {
            Some(theirs) if (theirs - ours).abs() < TOLERANCE => {}
            Some(theirs) => {
                let scale = if theirs > 0.0 {
                    format!("Give --out-of {theirs} to scale them, or change")
                } else {
                    "Change".to_owned()
                };
                return Err(format!(
                    "the column \"{name}\" has a maximum of {theirs}, but the points are out of \
                     {ours}. {scale} the maximum on the platform and export the roster again"
                ));
            }
            None if self.target.out_of.is_some() => {}
            None => remarks.push(format!(
                "The roster has no maximum for the column \"{name}\". Before you import the \
                 gradebook, check that it is {ours}, and confirm that with --out-of."
            )),
        }
        Ok(ours)
    }

    /// The column for the grades in a worksheet of Moodle, if that belongs to this assignment.
    fn worksheet_column(&self, worksheet: &Worksheet) -> Result<usize, String> {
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
            let ours = grades.points.map(|points| self.scaled(points));
            let theirs = sheet::parse_number(&person.cells[column]);
            theirs.is_some_and(|theirs| ours.is_none_or(|ours| (ours - theirs).abs() > TOLERANCE))
        })
    }

    /// The column of Canvas, such as `Lab 3: Raft (1234)`, among those from `first` on. `None` for
    /// a new column, about which Canvas asks during the import.
    fn canvas_column(
        &self,
        first: usize,
        remarks: &mut Vec<String>,
    ) -> Result<Option<usize>, String> {
        let header = &self.roster.header;
        let wanted = self.column_name();
        let short_title = fold(wanted.split(':').next().unwrap_or_default());
        let columns = first..header.len();
        let same: Vec<usize> =
            columns.clone().filter(|&column| has_title(&header[column], wanted)).collect();
        let similar: Vec<usize> =
            columns.filter(|&column| mentions(&header[column], &short_title)).collect();

        let is_explicit = self.target.column.is_some();
        let candidates = match (&same[..], &similar[..]) {
            ([column], _) => return Ok(Some(*column)),
            // "Lab 3" matches "Lab 3: Raft", unless it also matches another column.
            ([], [column]) if !is_explicit && canvas_title(&header[*column]) == short_title => {
                return Ok(Some(*column));
            }
            ([], _) if is_explicit || similar.is_empty() => {
                if first < header.len() {
                    remarks.push(format!(
                        "Canvas has no column \"{wanted}\", so the gradebook adds one. If the \
                         assignment has another name there, give it as --column."
                    ));
                }
                return Ok(None);
            }
            ([], _) => similar,
            _ => same,
        };

        let names: Vec<String> =
            candidates.iter().map(|column| format!("\"{}\"", header[*column])).collect();
        Err(format!(
            "it is not certain which column of Canvas is \"{wanted}\": {}. Name it with --column",
            names.join(" or ")
        ))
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
