//! `term.csv`: the points of each student in all assignments of the term.
//!
//! ```text
//!   name,student,Lab 2,Lab 3,total,late_days
//!   ada,Ada Byron,90.00,75.50,165.50,2
//! ```
//!
//! A student may have another name in each assignment, so the results of the other assignments
//! first have to be matched to this one's class.

use std::collections::BTreeMap;

use super::{Lists, Row, apply_changes, final_points, join_names, resolve_changes};
use crate::grade::lateness::term::{EarlierResults, OtherAssignment};
use crate::grade::output::report::Report;
use crate::grade::output::results::Results;
use crate::grade::sheet::decimal;
use crate::grade::students::class::{Class, Member};

/// The contents of `term.csv`.
pub(super) struct TermTable {
    /// The header, and a row for each student.
    pub rows: Vec<Vec<String>>,
    /// The total of each student, in the same order.
    pub totals: Vec<f64>,
}

impl TermTable {
    /// A table without students, with a column for each of these assignments.
    fn new(titles: &[&str]) -> TermTable {
        let header = [&["name", "student"], titles, &["total", "late_days"]].concat();
        let header = header.into_iter().map(str::to_owned).collect();
        TermTable { rows: vec![header], totals: Vec::new() }
    }

    /// Adds a row. `scores` has an entry for each assignment.
    fn add_student(&mut self, member: &Member, full_name: &str, scores: &[Score]) {
        let total: f64 = scores.iter().filter_map(|score| score.points).sum();
        let late_days: u64 = scores.iter().map(|score| score.late_days).sum();

        let mut cells = vec![member.name.clone(), full_name.to_owned()];
        cells.extend(scores.iter().map(|score| decimal(score.points)));
        cells.extend([decimal(Some(total)), late_days.to_string()]);
        self.rows.push(cells);
        self.totals.push(total);
    }
}

/// The result of one student in one assignment.
#[derive(Clone, Copy, Default)]
struct Score {
    /// `None` without a grade, which adds nothing to the total.
    points: Option<f64>,
    late_days: u64,
}

impl Score {
    fn of(row: &Row) -> Score {
        let late_days = row.report().map_or(0, |report| report.late_days);
        Score { points: row.adjusted.points, late_days }
    }
}

impl Lists<'_> {
    /// Builds the table. The students of `rows` come first, followed by those who have results only
    /// in other assignments.
    pub(super) fn term_table(
        &self,
        results: &Results,
        rows: &[Row],
        remarks: &mut Vec<String>,
    ) -> TermTable {
        let others = self.course.term.as_ref().map_or(&[][..], |term| &term.others);
        let own_column = others.iter().filter(|other| other.is_earlier).count();
        let (earlier, later) = others.split_at(own_column);
        let later = self.with_current_penalties(results, earlier, later);

        // This class lists the students of `rows` first and in the same order, so their indices
        // agree.
        let mut class = self.course.graded_class(results);
        self.course.add_missing_students(&mut class);
        let mut columns = Vec::new();
        for other in earlier.iter().chain(&later) {
            columns.push(scores_in(other, &mut class, remarks));
            remarks.extend(self.outdated_tables(other));
        }

        let mut titles: Vec<&str> = others.iter().map(|other| other.title.as_str()).collect();
        titles.insert(own_column, self.title);
        let mut table = TermTable::new(&titles);

        let students = class.members.iter().enumerate().filter(|(_, member)| !member.is_team);
        for (row_index, (member_index, member)) in students.enumerate() {
            let mut scores: Vec<Score> = columns
                .iter()
                .map(|column| column.get(member_index).copied().unwrap_or_default())
                .collect();
            scores.insert(own_column, rows.get(row_index).map(Score::of).unwrap_or_default());
            table.add_student(member, self.full_name(member), &scores);
        }
        table
    }

    /// A remark if the tables of another assignment no longer agree with the term file.
    fn outdated_tables(&self, other: &OtherAssignment) -> Option<String> {
        let term = self.course.term.as_ref()?;
        if other.outdated.is_empty() {
            return None;
        }
        Some(format!(
            "The term file changes the late days or points of {} in {}. To update the tables of \
             that assignment, run --table --out {}",
            join_names(other.outdated.iter()),
            other.title,
            term.results_of(&other.title).display()
        ))
    }

    /// The `later` assignments, with the penalties that follow from the late days used so far.
    fn with_current_penalties(
        &self,
        results: &Results,
        earlier: &[OtherAssignment],
        later: &[OtherAssignment],
    ) -> Vec<OtherAssignment> {
        let mut derived: Vec<OtherAssignment> = Vec::new();
        for other in later {
            let mut before: Vec<_> =
                earlier.iter().chain(&derived).map(OtherAssignment::as_earlier).collect();
            let reports = results.counted.values().map(|counted| &counted.report).collect();
            before.push(EarlierResults { title: self.title, reports });
            derived.push(self.course.with_current_penalties(other, before));
        }
        derived
    }
}

/// The points and late days of each member of the class in another assignment. Authors whom the
/// class lacks are added to it.
fn scores_in(other: &OtherAssignment, class: &mut Class, remarks: &mut Vec<String>) -> Vec<Score> {
    let reports = match_authors(other, class, remarks);
    let changes = resolve_changes(class, &other.by_hand);

    let mut scores = Vec::new();
    for member in &class.members {
        let report = reports.get(&member.name).or(reports.get(&member.graded_as)).copied();
        scores.push(Score {
            points: apply_changes(&changes, member, report.and_then(final_points)).points,
            late_days: report.map_or(0, |report| report.late_days),
        });
    }
    scores
}

/// An author of a result in another assignment.
struct Author<'a> {
    name: &'a String,
    report: &'a Report,
    /// Whether the name at best resembles one in this class, as `lab2-ada` resembles `lab3-ada`.
    is_guess: bool,
}

/// The reports of another assignment, by the names that their authors have in `class`.
fn match_authors<'a>(
    other: &'a OtherAssignment,
    class: &mut Class,
    remarks: &mut Vec<String>,
) -> BTreeMap<String, &'a Report> {
    let mut authors = Vec::new();
    for report in &other.results {
        for name in report.authors() {
            let is_guess = class.lookup_from(name, report.origin()).is_guess;
            authors.push(Author { name, report, is_guess });
        }
    }
    // Exact matches come first, so that a guess cannot displace one.
    authors.sort_by_key(|author| author.is_guess);

    let mut reports = BTreeMap::new();
    let mut guessed = Vec::new();
    let mut unmatched = Vec::new();
    for Author { name, report, is_guess } in authors {
        let matches = class.lookup_from(name, report.origin());
        if let Some(member) = matches.unique()
            && !reports.contains_key(&member.name)
        {
            if is_guess {
                guessed.push(name);
            }
            reports.insert(member.name.clone(), report);
        } else {
            // Without a roster, an unknown name is just a student who skipped this assignment.
            if class.roster.is_some() || !matches.members.is_empty() {
                unmatched.push(name);
            }
            class.add(name, &[], report.origin());
            reports.entry(name.clone()).or_insert(report);
        }
    }

    let title = &other.title;
    if !guessed.is_empty() {
        remarks.push(format!(
            "Results of {title} that are matched only by similar names: {}. A roster avoids this.",
            guessed.len()
        ));
    }
    if !unmatched.is_empty() {
        let names = join_names(unmatched.into_iter());
        remarks.push(format!("Results of {title} that belong to no single student: {names}"));
    }
    reports
}
