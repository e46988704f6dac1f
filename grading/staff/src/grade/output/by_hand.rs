//! `by-hand.csv`: the staff's manual adjustments to points, each with a reason.
//!
//! The grader writes the header once, and then only reads the file. Grading can therefore never
//! overwrite a line.
//!
//! ```text
//!   name,add,set,reason
//!   ada,-5,,copied a helper without credit
//!   eve,,80,oral exam
//! ```

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, bail};

use crate::grade::sheet::{self, Sheet};
use crate::grade::students::names::fold;
use crate::grade::work::intake::digest;

pub const FILE: &str = "by-hand.csv";
pub const HEADER: &str = "name,add,set,reason\n";

/// The file in a grading's folder with the [`Set::id`] of each `set` that preceded the grading.
const EARLIER_SETS: &str = "earlier-sets.txt";

/// A line of the file.
#[derive(Clone, Debug)]
pub struct Change {
    pub line: usize,
    pub name: String,
    /// Points that replace the grader's.
    set: Option<f64>,
    /// Further points; may be negative. Late days do not lower them.
    add: f64,
    reason: String,
}

/// A line that replaces the grader's points.
#[derive(Clone)]
pub struct Set {
    pub line: usize,
    pub points: f64,
    /// A hash of the name and the points, so it survives edits of the reason and of other lines.
    pub id: String,
}

impl Change {
    fn as_set(&self) -> Option<Set> {
        let points = self.set?;
        let id = digest([(fold(&self.name).as_str(), points.to_string().as_str())]);
        Some(Set { line: self.line, points, id })
    }
}

/// Records in the folder of a `grading` that begins now which lines with `set` there are.
pub fn save_earlier_sets(results: &Path, grading: &Path) -> Result<()> {
    // Somebody may be editing the file. Writing the tables reports a malformed line.
    let changes = read(results).unwrap_or_default();
    let ids: Vec<String> = changes.iter().filter_map(Change::as_set).map(|set| set.id).collect();
    let path = grading.join(EARLIER_SETS);
    fs::write(&path, ids.join("\n")).with_context(|| path.display().to_string())
}

/// The ids that [`save_earlier_sets`] has recorded for a grading. Releases before 0.1.15 made no
/// such record.
pub fn read_earlier_sets(grading: &Path) -> Option<Vec<String>> {
    let text = fs::read_to_string(grading.join(EARLIER_SETS)).ok()?;
    Some(text.lines().map(str::to_owned).collect())
}

/// Reads the file in a folder of results, if there is one.
///
/// # Errors
/// If a line lacks its name, points or reason. The text names the line.
pub fn read(results: &Path) -> Result<Vec<Change>> {
    let path = results.join(FILE);
    if !path.exists() {
        return Ok(Vec::new());
    }
    sheet::read_text(&path)
        .and_then(|text| parse(&text))
        .with_context(|| path.display().to_string())
}

fn parse(text: &str) -> Result<Vec<Change>> {
    const COLUMNS: [&str; 4] = ["name", "add", "set", "reason"];
    let is_column = |cell: &str| COLUMNS.contains(&fold(cell).as_str());
    let Some(Sheet { header, rows }) = Sheet::parse(text, is_column)? else {
        if text.trim().is_empty() {
            return Ok(Vec::new());
        }
        bail!("needs the header {HEADER}");
    };

    // The staff may have reordered the columns, or removed one that it does not use.
    let positions = COLUMNS.map(|column| header.iter().position(|cell| fold(cell) == column));

    let mut changes = Vec::new();
    for sheet::Row { line, cells } in rows {
        let [name, add, set, reason] =
            positions.map(|position| position.map_or("", |position| cells[position].as_str()));
        let add = parse_points(add, line)?;
        let set = parse_points(set, line)?;
        if name.is_empty() || reason.is_empty() || add.or(set).is_none() {
            bail!("line {line}: needs a name, points under `add` or `set`, and a reason");
        }

        changes.push(Change {
            line,
            name: name.to_owned(),
            set,
            add: add.unwrap_or(0.0),
            reason: reason.replace('\n', " "),
        });
    }
    Ok(changes)
}

/// The number in a cell, or `None` if the cell is empty.
fn parse_points(text: &str, line: usize) -> Result<Option<f64>> {
    match sheet::parse_number(text) {
        None if !text.is_empty() => bail!("line {line}: {text} is not a number"),
        number => Ok(number),
    }
}

/// A student's points after the manual adjustments.
#[derive(Clone)]
pub struct Adjusted {
    /// `None` without a grade.
    pub points: Option<f64>,
    /// A sentence for each change; empty if there is none.
    pub explanation: String,
    /// The `set` that counts.
    pub set: Option<Set>,
}

/// Applies a student's changes: the last `set`, and then every `add`. `points` is `None` without a
/// grade; only `set` gives one then.
pub fn apply(changes: &[&Change], points: Option<f64>) -> Adjusted {
    let set = changes.iter().rev().find_map(|change| change.as_set());
    let base = set.as_ref().map(|set| set.points).or(points);
    let added: f64 = changes.iter().map(|change| change.add).sum();

    let has_grade = base.is_some();
    let sentences: Vec<String> = changes.iter().map(|change| explain(change, has_grade)).collect();
    let points = base.map(|base| (base + added).max(0.0));
    Adjusted { points, explanation: sentences.join(". "), set }
}

/// The sentence that tells the student about a change.
fn explain(change: &Change, has_grade: bool) -> String {
    let Change { set, add, reason, .. } = change;
    match set {
        Some(set) => format!("Set to {} points by hand: {reason}", set + add),
        None if has_grade => format!("{add:+} points by hand: {reason}"),
        None => format!("{add:+} points by hand, once there is a grade: {reason}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn adjust(points: Option<f64>, lines: &str) -> Adjusted {
        let changes = parse(&format!("{HEADER}{lines}")).unwrap();
        apply(&Vec::from_iter(&changes), points)
    }

    #[test]
    fn the_last_set_counts_and_every_add_does() {
        let lines = "ada,2,,bonus\nada,,50,exam\nada,1,60,appeal\n";
        assert_eq!(adjust(Some(10.0), lines).points, Some(63.0));
    }

    #[test]
    fn a_deduction_stops_at_zero() {
        assert_eq!(adjust(Some(3.0), "ada,-5,,style\n").points, Some(0.0));
    }

    #[test]
    fn only_set_gives_points_without_a_grade() {
        let waiting = adjust(None, "ada,2,,bonus\n");
        assert_eq!(waiting.points, None);
        assert_eq!(waiting.explanation, "+2 points by hand, once there is a grade: bonus");

        assert_eq!(adjust(None, "ada,,50,exam\n").points, Some(50.0));
    }
}
