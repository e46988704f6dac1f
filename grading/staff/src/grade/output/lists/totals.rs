//! `term.csv`: the points of each student in all assignments of the term.
//!
//! ```text
//!   name,student,Lab 2,Lab 3,total,late_days
//!   ada,Ada Byron,90.00,75.50,165.50,2
//! ```
//!
//! A student may have another name in each assignment, so the results of the other assignments
//! first have to be matched to this one's class. Their manual adjustments are applied before that,
//! among their own students and teams, so that today's teams cannot change who gets one.

use std::collections::BTreeMap;

use super::{Lists, Row, apply_changes, final_points, join_names, resolve_changes};
use crate::grade::inputs::command;
use crate::grade::lateness::term::{EarlierResults, OtherAssignment};
use crate::grade::output::results::Results;
use crate::grade::sheet::decimal;
use crate::grade::students::class::{Class, Member};
use crate::grade::students::names::Origin;

/// Another assignment, with the students and teams that its own tables have.
pub(super) struct OtherClass<'a> {
    pub assignment: &'a OtherAssignment,
    pub class: Class<'a>,
}

/// The contents of `term.csv`.
pub(super) struct TermTable {
    /// The header, and a row for each student.
    pub rows: Vec<Vec<String>>,
    /// The total of each student, in the same order.
    pub totals: Vec<f64>,
}

impl TermTable {
    /// Builds the table with a row for each of `students`, from the columns in their order.
    fn new(students: &[&Member], columns: &[Column], lists: &Lists) -> TermTable {
        let titles = columns.iter().map(|column| column.title);
        let header = ["name", "student"].into_iter().chain(titles).chain(["total", "late_days"]);
        let mut table =
            TermTable { rows: vec![header.map(str::to_owned).collect()], totals: Vec::new() };

        for (position, student) in students.iter().enumerate() {
            let scores: Vec<Score> = columns.iter().map(|column| column.score(position)).collect();
            table.add_student(student, lists.full_name(student), &scores);
        }
        table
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

/// The results of one assignment.
struct Column<'a> {
    title: &'a str,
    /// A score for each student, in the order of the class.
    scores: Vec<Score>,
}

impl Column<'_> {
    /// A student who was appended to the class after this column was made has no result in it.
    fn score(&self, position: usize) -> Score {
        self.scores.get(position).copied().unwrap_or_default()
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
        others: &[OtherClass],
        remarks: &mut Vec<String>,
    ) -> TermTable {
        // The class begins with the students of `rows`, and each assignment may append others.
        let mut class = self.course.whole_class(results);
        let mut columns = Vec::new();
        for other in others {
            let scores = scores_in(other, &mut class, remarks);
            remarks.extend(self.missing_results(other.assignment, &scores));
            columns.push(Column { title: &other.assignment.title, scores });
            remarks.extend(self.outdated_tables(other.assignment));
        }
        let scores = rows.iter().map(Score::of).collect();
        let own_column = others.iter().filter(|other| other.assignment.is_earlier).count();
        columns.insert(own_column, Column { title: self.title, scores });

        TermTable::new(&students_of(&class), &columns, self)
    }

    /// A remark if an earlier assignment has neither results nor points that were set by hand.
    fn missing_results(&self, other: &OtherAssignment, scores: &[Score]) -> Option<String> {
        let term = self.course.term.as_ref()?;
        // An assignment whose deadline is still incomplete sorts first, but lies ahead.
        let was_due = other.is_earlier && term.has_deadline(&other.title);
        let has_points = scores.iter().any(|score| score.points.is_some());
        if !was_due || has_points || !other.results.is_empty() {
            return None;
        }
        Some(format!(
            "{} has no results in {}, so the term's totals lack its points and late days. Grade \
             it, copy its results there, or correct it in the term file. Then run --table.",
            other.title,
            term.results_of(&other.title).display()
        ))
    }

    /// A remark if the tables of another assignment no longer agree with the term file.
    fn outdated_tables(&self, other: &OtherAssignment) -> Option<String> {
        let term = self.course.term.as_ref()?;
        if other.outdated.is_empty() {
            return None;
        }
        Some(format!(
            "The term file changes the late days or points of {} in {}. To update the tables of \
             that assignment, run: {}",
            join_names(other.outdated.iter()),
            other.title,
            command::table(term.results_of(&other.title))
        ))
    }

    /// The other assignments in the order of their deadlines. `later` comes from
    /// [`Lists::later_assignments`].
    pub(super) fn other_classes<'a>(&'a self, later: &'a [OtherAssignment]) -> Vec<OtherClass<'a>> {
        let Some(term) = &self.course.term else { return Vec::new() };
        let roster = self.course.roster.as_ref();
        let earlier = term.others.iter().filter(|other| other.is_earlier);
        let with_class = |assignment: &'a OtherAssignment| {
            // Most of a term's assignments may still lie ahead.
            let is_empty = assignment.results.is_empty() && assignment.by_hand.is_empty();
            let class = if is_empty { Class::new(None) } else { term.class_of(assignment, roster) };
            OtherClass { assignment, class }
        };
        earlier.chain(later).map(with_class).collect()
    }

    /// The later assignments, with the penalties that follow from the late days used so far.
    pub(super) fn later_assignments(&self, results: &Results) -> Vec<OtherAssignment> {
        let Some(term) = &self.course.term else { return Vec::new() };
        let roster = self.course.roster.as_ref();
        let (earlier, later) =
            term.others.split_at(term.others.partition_point(|other| other.is_earlier));

        let mut updated: Vec<OtherAssignment> = Vec::new();
        for other in later {
            let mut before: Vec<_> =
                earlier.iter().chain(&updated).map(OtherAssignment::as_earlier).collect();
            let reports = results.counted.values().map(|counted| &counted.report).collect();
            before.push(EarlierResults { title: self.title, reports, roster });
            updated.push(term.with_current_penalties(other, before, roster));
        }
        updated
    }
}

/// The members of a class without its teams, which have no rows.
fn students_of<'a>(class: &'a Class) -> Vec<&'a Member> {
    class.members.iter().filter(|member| !member.is_team).collect()
}

/// The points and late days of each student of the class in another assignment. Authors whom the
/// class lacks are added to it.
fn scores_in(other: &OtherClass, class: &mut Class, remarks: &mut Vec<String>) -> Vec<Score> {
    let scores = match_authors(other, class, remarks);
    let score_of = |member: &Member| {
        // A result may have been graded under a team's name before the term file had that team.
        let is_named_after_member = class.members_of(&member.graded_as).contains(&member.graded_as);
        let of_team = scores.get(&member.graded_as).filter(|_| !is_named_after_member);
        scores.get(&member.name).or(of_team).copied().unwrap_or_default()
    };
    students_of(class).into_iter().map(score_of).collect()
}

/// A student who has a result in another assignment, or points by hand.
struct Author<'a> {
    name: &'a String,
    origin: Origin,
    score: Score,
    /// Whether the name at best resembles one in this class, as `lab2-ada` resembles `lab3-ada`.
    is_guess: bool,
}

/// The scores in another assignment, by the names that their authors have in `class`.
fn match_authors(
    other: &OtherClass,
    class: &mut Class,
    remarks: &mut Vec<String>,
) -> BTreeMap<String, Score> {
    let mut scores = BTreeMap::new();
    let mut guessed = Vec::new();
    let mut unmatched = Vec::new();
    for Author { name, origin, score, is_guess } in authors_of(other, class) {
        let matches = class.lookup_author(name, origin, other.class.roster);
        if let Some(member) = matches.unique()
            && !scores.contains_key(&member.name)
        {
            if is_guess {
                guessed.push(name);
            }
            scores.insert(member.name.clone(), score);
        } else {
            // Without a roster, an unknown name is just a student who skipped this assignment.
            if class.roster.is_some() || !matches.members.is_empty() {
                unmatched.push(name);
            }
            class.add(name, &[], origin);
            scores.entry(name.clone()).or_insert(score);
        }
    }

    remarks.extend(matching_remarks(&other.assignment.title, &guessed, &unmatched));
    scores
}

/// The authors in another assignment. Exact matches come first, so that no guess displaces one.
fn authors_of<'a>(other: &'a OtherClass, class: &Class) -> Vec<Author<'a>> {
    let OtherAssignment { results, by_hand, .. } = other.assignment;
    let reports = BTreeMap::from_iter(results.iter().map(|report| (&report.name, report)));
    let changes = resolve_changes(&other.class, by_hand);

    let mut authors = Vec::new();
    for member in students_of(&other.class) {
        let report = reports.get(&member.graded_as).copied();
        let points = apply_changes(&changes, member, report.and_then(final_points)).points;
        if report.is_none() && points.is_none() {
            continue;
        }

        let score = Score { points, late_days: report.map_or(0, |report| report.late_days) };
        let origin = report.map_or(Origin::Other, |report| report.origin());
        let is_guess = class.lookup_author(&member.name, origin, other.class.roster).is_guess;
        authors.push(Author { name: &member.name, origin, score, is_guess });
    }
    authors.sort_by_key(|author| author.is_guess);
    authors
}

/// Tells the staff which authors of the assignment `title` were guessed, or not matched at all.
fn matching_remarks(title: &str, guessed: &[&String], unmatched: &[&String]) -> Vec<String> {
    let mut remarks = Vec::new();
    if !guessed.is_empty() {
        remarks.push(format!(
            "Results of {title} that are matched only by similar names: {}. A roster avoids this.",
            guessed.len()
        ));
    }
    if !unmatched.is_empty() {
        let names = join_names(unmatched.iter().copied());
        remarks.push(format!("Results of {title} that belong to no single student: {names}"));
    }
    remarks
}
