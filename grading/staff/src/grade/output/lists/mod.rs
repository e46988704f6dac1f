//! Writes the files that describe a whole class.
//!
//! | File               | Contents                                       | Module          |
//! |--------------------|------------------------------------------------|-----------------|
//! | `class.csv`        | each student's points in this assignment       | [`class_table`] |
//! | `term.csv`         | the points in all assignments of the term      | [`totals`]      |
//! | `gradebook.csv`    | the points as a learning platform imports them | [`platform`]    |
//! | `needs-a-look.txt` | what the staff should review                   | [`remarks`]     |
//!
//! They are made from what is on disk, under the lock of the folder. So they are the same whether
//! one command has graded the class or several at once.

mod class_table;
mod other_work;
mod outdated;
mod platform;
mod regraded;
mod remarks;
mod totals;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};

use super::by_hand::{self, Adjusted, Change};
use super::io::{printable, write_atomically};
use super::report::{Report, Status};
use super::results::{Counted, Results};
use super::tables::Tables;
use crate::grade::course::Course;
use crate::grade::inputs::Inputs;
use crate::grade::sheet;
use crate::grade::students::class::{Class, Member};
use totals::OtherClass;

const GRADEBOOK: &str = "gradebook.csv";
const TERM: &str = "term.csv";
pub const NEEDS_A_LOOK: &str = "needs-a-look.txt";

/// Tables show two decimals, so a smaller difference in points does not show.
const ROUNDING: f64 = 0.005;

/// The inputs to an assignment's tables, apart from its results.
pub struct Lists<'a> {
    pub course: &'a Course,
    pub title: &'a str,
    pub max_points: f64,
    /// Where the table of the class goes.
    pub table: PathBuf,
}

/// Whether the command that writes the lists has more to grade.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    Grading,
    Finished,
}

/// What needs manual review.
pub struct ToReview {
    /// Problems of the class as a whole, a line each.
    pub remarks: Vec<String>,
    /// The number of submissions that have a paragraph in the list.
    pub submissions: usize,
}

/// The result of one student.
struct Row<'a> {
    member: &'a Member,
    /// The grading that counts, or `None` without a submission.
    counted: Option<&'a Counted>,
    /// The points after the staff's manual changes.
    adjusted: Adjusted,
}

impl<'a> Row<'a> {
    fn new(member: &'a Member, results: &'a Results, changes: &ManualChanges) -> Row<'a> {
        let counted = results.counted.get(&member.graded_as);
        let points = counted.and_then(|counted| final_points(&counted.report));
        Row { member, counted, adjusted: apply_changes(changes, member, points) }
    }

    fn report(&self) -> Option<&'a Report> {
        self.counted.map(|counted| &counted.report)
    }

    /// The final points of graded work, unless they are full. A deduction by hand is left out,
    /// because better work would not undo it.
    fn points_if_not_full(&self) -> Option<f64> {
        let report = self.report()?;
        let points = final_points(report)?.max(self.adjusted.points?);
        (points < report.max_points - ROUNDING).then_some(points)
    }

    /// Whether the staff has looked at `subject`, and named it in the reason of an adjustment.
    fn is_settled(&self, subject: &str) -> bool {
        self.adjusted.explanation.contains(subject)
    }
}

impl Lists<'_> {
    /// Readies the folder before hours of grading: finds the mistakes that would stop
    /// [`Lists::write`] or lose a file, and then saves the settings for later commands.
    pub fn prepare(&self, results: &Results) -> Result<()> {
        let _lock = results.lock()?;
        self.check_roster_is_no_table(&results.folder)?;
        by_hand::read(&results.folder)?; // Only to report a malformed line now.
        Tables::open(&results.folder).adopt(&self.table, results)?;
        self.course.save_settings(&results.folder)
    }

    fn check_roster_is_no_table(&self, folder: &Path) -> Result<()> {
        let canonical = |path: &Path| path.canonicalize().ok();
        let Some(roster) = self.course.roster_path.as_deref().and_then(canonical) else {
            return Ok(());
        };
        for table in [self.table.clone(), folder.join(GRADEBOOK), folder.join(TERM)] {
            if canonical(&table).as_ref() == Some(&roster) {
                let path = table.display();
                bail!("{path} is the roster, and a table would overwrite it: move the roster");
            }
        }
        Ok(())
    }

    /// Reloads the results, to which another `lab grade` process may have added, and writes all
    /// lists.
    pub fn write(&self, results: &mut Results, progress: Progress) -> Result<ToReview> {
        let _lock = results.lock()?;
        results.refresh()?;
        let class = self.course.whole_class(results);
        let dues = self.course.apply_penalties(results, &class)?;
        let later = self.later_assignments(results);
        let others = self.other_classes(&later);

        let manual_changes = read_or_create_by_hand(&results.folder)?;
        let changes = resolve_changes(&class, &manual_changes);

        // The tables have a row for each member of a team, but none for the team itself.
        let students = class.members.iter().filter(|member| !member.is_team);
        let rows: Vec<Row> = students.map(|member| Row::new(member, results, &changes)).collect();
        let mut remarks = self.remarks(&class, &rows, &manual_changes, &results.folder);
        remarks.extend(self.adjustments_of_absent_teams(&class, &changes, results));
        self.write_tables(results, &rows, &others, &mut remarks)?;
        let other_work = self.lines_on_other_work(&rows, &dues, &results.folder);
        let submissions = remarks::submissions_to_review(results, &other_work);

        update_pages(&class, &changes, results)?;
        remarks.extend(remarks::changed_grades(results));
        remarks.extend(self.regraded(results, &dues));
        // Looking at all uploads of the term is too slow to repeat after each submission.
        match progress {
            Progress::Grading => remarks.push(remarks::STILL_GRADING.to_owned()),
            Progress::Finished => {
                remarks.extend(self.outdated_results(results, &class, &dues, &others)?)
            }
        }
        write_review_list(results, &submissions, remarks)
    }

    /// Writes the CSV files, and adds what the staff should know about them to `remarks`.
    fn write_tables(
        &self,
        results: &Results,
        rows: &[Row],
        others: &[OtherClass],
        remarks: &mut Vec<String>,
    ) -> Result<()> {
        let folder = &results.folder;
        let mut tables = Tables::open(folder);
        tables.write(&self.table, &self.class_table(rows)?)?;

        let totals = if self.course.term.is_some() {
            let term = self.term_table(results, rows, others, remarks);
            tables.write(&folder.join(TERM), &sheet::write(&term.rows)?)?;
            term.totals
        } else {
            // An early release's folder may merely have forgotten its term file.
            if Inputs::exist_in(folder) {
                tables.remove(&folder.join(TERM))?;
            }
            rows.iter().map(|row| row.adjusted.points.unwrap_or(0.0)).collect()
        };

        if let Some(roster) = &self.course.roster {
            let path = folder.join(GRADEBOOK);
            match self.gradebook(roster, rows, &totals, remarks) {
                Ok(rows) => tables.write(&path, &sheet::write(&rows)?)?,
                Err(doubt) => {
                    remarks.push(format!("{GRADEBOOK} is not written: {doubt}. Then run --table."));
                    tables.remove(&path)?;
                }
            }
        }

        remarks.extend(tables.edited().iter().map(|name| remarks::edited_table(name)));
        Ok(())
    }

    /// What a student's points are out of. They may stem from an earlier grade file.
    fn max_points_of(&self, row: &Row) -> f64 {
        row.report().map_or(self.max_points, |report| report.max_points)
    }

    /// The name in the roster; empty if the student is not in it.
    fn full_name(&self, member: &Member) -> &str {
        let person = self.course.roster.as_ref().zip(member.person);
        person.map_or("", |(roster, position)| &roster.people[position].name)
    }
}

/// Updates the report that each student gets. A team has a single one, under the team's name.
fn update_pages(class: &Class, changes: &ManualChanges, results: &mut Results) -> Result<()> {
    for member in class.members.iter().filter(|member| member.name == member.graded_as) {
        let adjusted = Row::new(member, results, changes).adjusted;
        results.update_top_copy(&member.name, &adjusted)?;
    }
    Ok(())
}

/// Reads the staff's manual changes to points. A missing file is created for the staff to fill in.
fn read_or_create_by_hand(folder: &Path) -> Result<Vec<Change>> {
    let path = folder.join(by_hand::FILE);
    if !path.exists() {
        write_atomically(&path, by_hand::HEADER)?;
    }
    by_hand::read(folder)
}

/// The lines of `by-hand.csv` whose names are clear, by the name of their student or team.
type ManualChanges<'a> = BTreeMap<&'a str, Vec<&'a Change>>;

fn resolve_changes<'a>(class: &'a Class, changes: &'a [Change]) -> ManualChanges<'a> {
    let mut resolved = ManualChanges::new();
    for change in changes {
        if let Some(member) = class.lookup(&change.name).unique() {
            resolved.entry(&member.name).or_default().push(change);
        }
    }
    resolved
}

/// Applies the lines for a member, and those for the member's team.
fn apply_changes(changes: &ManualChanges, member: &Member, points: Option<f64>) -> Adjusted {
    let names = [&member.name, &member.graded_as];
    let mut own: Vec<&Change> =
        names.iter().filter_map(|name| changes.get(name.as_str())).flatten().copied().collect();

    // Restore the order of the file. Without a team, both names are equal and find each line twice.
    own.sort_by_key(|change| change.line);
    own.dedup_by_key(|change| change.line);
    by_hand::apply(&own, points)
}

/// The points of a report, provided that all its tests have run.
fn final_points(report: &Report) -> Option<f64> {
    (report.status == Status::Graded).then_some(report.points)
}

/// Writes [`NEEDS_A_LOOK`]: first the submissions that need attention, and then the remarks.
fn write_review_list(
    results: &Results,
    submissions: &[String],
    remarks: Vec<String>,
) -> Result<ToReview> {
    let mut text = submissions.concat();
    for line in remarks::unfinished_gradings(results).iter().chain(&remarks) {
        text += &format!("{line}\n");
    }
    write_atomically(&results.folder.join(NEEDS_A_LOOK), &printable(&text))?;
    Ok(ToReview { remarks, submissions: submissions.len() })
}

fn join_names<'a>(names: impl Iterator<Item = &'a String>) -> String {
    names.map(String::as_str).collect::<Vec<_>>().join(", ")
}
