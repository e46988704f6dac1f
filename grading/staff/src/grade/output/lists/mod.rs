//! The tables of a class: `class.csv`, `gradebook.csv`, `term.csv` and `needs-a-look.txt`.
//!
//! They are made from what is on disk, under the lock of the folder. So they are the same whether
//! one command has graded the class or several at once.

mod class_table;
mod remarks;
mod totals;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};

use super::by_hand::{self, Adjusted, Change};
use super::gradebook::{Evidence, Gradebook, Grades};
use super::report::{Report, Status, printable, write_atomically};
use super::results::{Counted, GradeChange, Results};
use super::tables::Tables;
use crate::grade::course::Course;
use crate::grade::lateness::arrival;
use crate::grade::sheet::{self, decimal};
use crate::grade::students::class::{Class, Member};
use crate::grade::students::roster::Roster;

const GRADEBOOK: &str = "gradebook.csv";
const TERM: &str = "term.csv";
pub const NEEDS_A_LOOK: &str = "needs-a-look.txt";

/// The inputs to an assignment's tables, apart from its results.
pub struct Lists<'a> {
    pub course: &'a Course,
    pub title: &'a str,
    pub max_points: f64,
    /// Where the table of the class goes.
    pub table: PathBuf,
}

/// What needs manual review.
pub struct ToReview {
    /// Problems of the class as a whole, a line each.
    pub remarks: Vec<String>,
    /// The number of submissions without a grade or with a note.
    pub submissions: usize,
}

/// The result of one student.
struct Row<'a> {
    member: &'a Member,
    /// The grading that counts, or `None` without a submission.
    counted: Option<&'a Counted>,
    adjusted: Adjusted,
}

impl<'a> Row<'a> {
    fn new(member: &'a Member, results: &'a Results, changes: &Changes) -> Row<'a> {
        let counted = results.counted.get(&member.graded_as);
        let points = counted.and_then(|counted| final_points(&counted.report));
        Row { member, counted, adjusted: apply_changes(changes, member, points) }
    }

    fn report(&self) -> Option<&'a Report> {
        self.counted.map(|counted| &counted.report)
    }
}

impl Lists<'_> {
    /// Finds the mistakes that would stop [`Lists::write`] or lose a file, before hours of grading.
    pub fn check(&self, results: &Results) -> Result<()> {
        let _lock = results.lock()?;
        let canonical = |path: &Path| path.canonicalize().ok();
        let roster = self.course.roster_path.as_deref().and_then(canonical);
        for path in [self.table.clone(), results.folder.join(GRADEBOOK), results.folder.join(TERM)]
        {
            if roster.is_some() && canonical(&path) == roster {
                bail!(
                    "{} is the roster, and a table would overwrite it: move the roster",
                    path.display()
                );
            }
        }

        by_hand::read(&results.folder)?;
        Tables::open(&results.folder).adopt(&self.table, results)?;
        self.course.save_settings(&results.folder)
    }

    /// Reloads the results, to which another `lab grade` process may have added, and writes all
    /// lists.
    pub fn write(&self, results: &mut Results) -> Result<ToReview> {
        let _lock = results.lock()?;
        results.refresh()?;
        self.course.apply_penalties(results)?;
        let folder = results.folder.clone();
        if !folder.join(by_hand::FILE).exists() {
            write_atomically(&folder.join(by_hand::FILE), by_hand::HEADER)?;
        }

        let mut class = self.course.graded_class(results);
        self.course.add_missing_students(&mut class);
        let changes = by_hand::read(&folder)?;
        let resolved = resolve_changes(&class, &changes);
        let mut rows: Vec<Row> =
            class.members.iter().map(|member| Row::new(member, results, &resolved)).collect();

        // A team has one page, whereas the tables have a row for each of its members.
        let pages: Vec<(String, Adjusted)> = rows
            .iter()
            .filter(|row| row.member.name == row.member.graded_as)
            .map(|row| (row.member.name.clone(), row.adjusted.clone()))
            .collect();
        rows.retain(|row| !row.member.is_team);

        let mut remarks = self.remarks(&class, &rows, &changes, &folder);
        remarks.extend(self.course.remark_on_teams(results));
        self.write_tables(results, &rows, &mut remarks)?;
        for (name, adjusted) in pages {
            results.update_top_copy(&name, &adjusted)?;
        }
        remarks.extend(results.changed.iter().map(|(name, GradeChange { old, new })| {
            format!("The term file changes the grade of {name}. Before: {old}. Now: {new}.")
        }));

        write_review_list(results, remarks)
    }

    /// Writes the CSV files, and adds what the staff should know about them to `remarks`.
    fn write_tables(
        &self,
        results: &Results,
        rows: &[Row],
        remarks: &mut Vec<String>,
    ) -> Result<()> {
        let folder = &results.folder;
        let mut tables = Tables::open(folder);
        tables.write(&self.table, &self.class_table(rows))?;

        let term = self.term_table(results, rows, remarks);
        if self.course.term.is_some() {
            tables.write(&folder.join(TERM), &sheet::write(&term.rows)?)?;
        }

        if let Some(roster) = &self.course.roster {
            let path = folder.join(GRADEBOOK);
            match self.gradebook(roster, rows, &term.totals, remarks) {
                Ok(rows) => tables.write(&path, &sheet::write(&rows)?)?,
                Err(doubt) => {
                    remarks.push(format!("{GRADEBOOK} is not written: {doubt}. Then run --table."));
                    tables.remove(&path)?;
                }
            }
        }

        remarks.extend(tables.edited().iter().map(|name| {
            format!(
                "A table was edited, and is kept as {name}. Its changes do not count: write them \
                 into {}, and remove it.",
                by_hand::FILE
            )
        }));
        Ok(())
    }

    /// The rows of `gradebook.csv`, or why its target is in doubt. `totals` belongs to `rows`.
    fn gradebook(
        &self,
        roster: &Roster,
        rows: &[Row],
        totals: &[f64],
        remarks: &mut Vec<String>,
    ) -> Result<Vec<Vec<String>>, String> {
        let mut by_person = vec![Vec::new(); roster.people.len()];
        for (row, total) in rows.iter().zip(totals) {
            if let Some(person) = row.member.person {
                by_person[person].push((row, *total));
            }
        }

        let mut grades = Vec::new();
        for (person, own) in roster.people.iter().zip(by_person) {
            if let [(row, total)] = own[..] {
                grades.push(Grades { points: row.adjusted.points, total: decimal(Some(total)) });
                continue;
            }
            grades.push(Grades::default());
            remarks.push(format!(
                "{} has several results ({}), and so no points in {GRADEBOOK}. Move all folders \
                 but one away.",
                person.key,
                join_names(own.iter().map(|(row, _)| &row.member.graded_as))
            ));
        }

        let evidence = self.evidence(roster, rows);
        let Lists { title, max_points, .. } = *self;
        let target = self.course.target();
        Gradebook { roster, title, max_points, target, evidence, grades: &grades }.rows(remarks)
    }

    /// The name in the roster; empty if the student is not in it.
    fn full_name(&self, member: &Member) -> &str {
        let person = self.course.roster.as_ref().zip(member.person);
        person.map_or("", |(roster, position)| &roster.people[position].name)
    }

    /// What shows that the roster was exported for this assignment. One wrong number disproves it.
    fn evidence(&self, roster: &Roster, rows: &[Row]) -> Evidence {
        let comparisons: Vec<bool> =
            rows.iter().filter_map(|row| arrival::has_same_number(roster, row.report()?)).collect();
        if comparisons.contains(&false) {
            Evidence::OtherNumbers
        } else if !comparisons.is_empty() {
            Evidence::SameNumbers
        } else if self.course.has_own_roster() {
            Evidence::Given
        } else {
            Evidence::Missing
        }
    }
}

/// The lines of `by-hand.csv` whose names are clear, by the name of their student or team.
type Changes<'a> = BTreeMap<&'a str, Vec<&'a Change>>;

fn resolve_changes<'a>(class: &'a Class, changes: &'a [Change]) -> Changes<'a> {
    let mut resolved = Changes::new();
    for change in changes {
        if let Some(member) = class.lookup(&change.name).unique() {
            resolved.entry(&member.name).or_default().push(change);
        }
    }
    resolved
}

/// Applies the lines for a member, and those for the member's team.
fn apply_changes(changes: &Changes, member: &Member, points: Option<f64>) -> Adjusted {
    let names = [&member.name, &member.graded_as];
    let mut own: Vec<&Change> =
        names.iter().filter_map(|name| changes.get(name.as_str())).flatten().copied().collect();
    own.sort_by_key(|change| change.line);
    own.dedup_by_key(|change| change.line);
    by_hand::apply(&own, points)
}

/// The points of a report, provided that all its tests have run.
fn final_points(report: &Report) -> Option<f64> {
    (report.status == Status::Graded).then_some(report.points)
}

/// Writes [`NEEDS_A_LOOK`]: first the submissions that need attention, and then the remarks.
fn write_review_list(results: &Results, remarks: Vec<String>) -> Result<ToReview> {
    let submissions = remarks::submissions_to_review(results);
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
