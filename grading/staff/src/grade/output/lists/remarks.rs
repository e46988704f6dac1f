//! `needs-a-look.txt`: what the staff should read before it publishes grades.
//!
//! The file has a paragraph for each submission that needs attention, followed by *remarks*, which
//! are single lines about the class as a whole. Each kind of remark has a function here.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::other_work::OtherWork;
use super::{GRADEBOOK, Lists, ManualChanges, ROUNDING, Row, join_names};
use crate::grade::inputs::Inputs;
use crate::grade::lateness::due::Due;
use crate::grade::lateness::term::Term;
use crate::grade::lateness::{arrival, penalty};
use crate::grade::output::by_hand::{self, Change};
use crate::grade::output::report::{Report, Status};
use crate::grade::output::results::{Counted, GradeChange, Results, Work, read_report};
use crate::grade::scoring::grade_file::GradeFile;
use crate::grade::scoring::warnings::warnings;
use crate::grade::sheet;
use crate::grade::students::class::Class;
use crate::grade::students::roster::Roster;

/// How many lines of a submission's problems are quoted. A compiler may have printed hundreds.
const MAX_PROBLEM_LINES: usize = 10;

pub(super) const STILL_GRADING: &str = "Grading is in progress, so this list is incomplete. If it \
                                        was interrupted, repeat the command with --new.";

impl Lists<'_> {
    /// Names that do not match, students without a submission, and settings that contradict.
    pub(super) fn remarks(
        &self,
        class: &Class,
        rows: &[Row],
        changes: &[Change],
        folder: &Path,
    ) -> Vec<String> {
        let mut remarks = Vec::new();
        if let Some(roster) = &self.course.roster {
            remarks.extend(rows.iter().filter_map(|row| unmatched_name(roster, row)));
            remarks.extend(shared_repositories(roster, class));
        }
        remarks.extend(doubtful_settings(rows, folder));
        remarks.extend(missing_submissions(rows));
        if let Some(term) = &self.course.term {
            remarks.extend(term.resolve(class).unused());
            remarks.extend(on_time_only_by_canvas(rows));
            remarks.extend(misplaced_results(term, folder));
        } else {
            remarks.extend(self.late_without_term(rows));
        }
        remarks.extend(changes.iter().filter_map(|change| unclear_adjustment(change, class)));
        remarks.extend(replaced_solutions(rows));
        remarks.extend(mixed_keys(rows));
        if !Inputs::exist_in(folder) {
            remarks.extend(mixed_grade_files(rows));
        }
        remarks.extend(mixed_releases(rows));
        remarks.extend(other_handouts(rows));
        remarks.extend(self.above_the_maximum(rows));
        remarks
    }

    /// Reports adjustments that would pass to other students if the teams of the term changed,
    /// because no result records who was in the team.
    pub(super) fn adjustments_of_absent_teams(
        &self,
        class: &Class,
        changes: &ManualChanges,
        results: &Results,
    ) -> Vec<String> {
        if self.course.term.as_ref().is_none_or(Term::has_own_teams) {
            return Vec::new();
        }

        let mut remarks = Vec::new();
        for &team in changes.keys() {
            let members = class.members_of(team);
            if !members.is_empty() && !results.counted.contains_key(team) {
                remarks.push(format!(
                    "{}: {team} has no result, so its adjustment follows any change of `[teams]`. \
                     Write a line for each member instead: {}",
                    by_hand::FILE,
                    members.join(", ")
                ));
            }
        }
        remarks
    }

    /// The lines on work that perhaps should count, by the name of each result that has some.
    pub(super) fn lines_on_other_work(
        &self,
        rows: &[Row],
        dues: &BTreeMap<String, Due>,
        folder: &Path,
    ) -> BTreeMap<String, Vec<String>> {
        let mut by_name = BTreeMap::new();
        for row in rows {
            let others = self.other_work(row, dues);
            if !others.is_empty() {
                by_name.insert(
                    row.member.graded_as.clone(),
                    describe_other_work(row, &others, folder),
                );
            }
        }
        by_name
    }

    fn late_without_term(&self, rows: &[Row]) -> Option<String> {
        let is_late = |report: &Report| {
            let late_s = arrival::from_roster(self.course, report, &Due::default()).late_s;
            report.late.is_empty() && late_s.is_some_and(|seconds| seconds > 0)
        };
        let names = names_where(rows, |row| row.report().is_some_and(is_late))?;
        Some(format!(
            "The platform counts these as late, which costs nothing without a term file: {names}"
        ))
    }

    /// A worksheet of Moodle gets a remark of its own, because such grades are capped there.
    fn above_the_maximum(&self, rows: &[Row]) -> Option<String> {
        if self.course.roster.as_ref().is_some_and(|roster| roster.worksheet.is_some()) {
            return None;
        }
        let names = names_where(rows, |row| {
            row.adjusted.points.is_some_and(|points| points > self.max_points_of(row) + ROUNDING)
        })?;
        Some(format!(
            "These grades are above the maximum: {names}. Unless that is a bonus, check whether \
             {} has points under `add` that belong under `set`.",
            by_hand::FILE
        ))
    }
}

/// Reports a result whose name matches no student of the roster, or several.
fn unmatched_name(roster: &Roster, row: &Row) -> Option<String> {
    if row.member.person.is_some() {
        return None;
    }

    let name = &row.member.name;
    let keys = join_names(roster.find(name).into_iter().map(|person| &roster.people[person].key));
    let problem = if keys.is_empty() {
        "is not in the roster".to_owned()
    } else {
        format!("may be several students of the roster ({keys})")
    };
    Some(format!(
        "{name} {problem}, and has no points in {GRADEBOOK}. Put the name into a column `alias` of \
         the roster."
    ))
}

/// Reports students who list the same repository, but are graded separately.
fn shared_repositories(roster: &Roster, class: &Class) -> Vec<String> {
    let graded_as = |position| class.of_person(position).first().map(|member| &member.graded_as);

    let mut remarks = Vec::new();
    let mut first_owners = BTreeMap::new();
    for (position, person) in roster.people.iter().enumerate() {
        if person.repository.is_empty() {
            continue;
        }
        let first_owner = *first_owners.entry(&person.repository).or_insert(position);
        if graded_as(first_owner) != graded_as(position) {
            remarks.push(format!(
                "{} and {} share a repository, but are not a team.",
                roster.people[first_owner].key, person.key
            ));
        }
    }
    remarks
}

/// The warnings about the grade files with which the results were made. Each is read only once.
fn doubtful_settings(rows: &[Row], folder: &Path) -> BTreeSet<String> {
    let mut names_by_release = BTreeMap::new();
    for row in rows {
        if let Some(report) = row.report().filter(|report| report.status != Status::Unreadable) {
            names_by_release.insert(&report.release, &row.member.graded_as);
        }
    }
    names_by_release
        .values()
        .filter_map(|name| GradeFile::read(&folder.join(name).join("grade.toml")).ok())
        .flat_map(|grade_file| warnings(&grade_file))
        .collect()
}

fn missing_submissions(rows: &[Row]) -> Option<String> {
    let names = names_where(rows, |row| row.counted.is_none())?;
    Some(format!("No submission was found for: {names}"))
}

fn on_time_only_by_canvas(rows: &[Row]) -> Option<String> {
    let names =
        names_where(rows, |row| row.report().is_some_and(penalty::is_on_time_only_by_canvas))?;
    Some(format!(
        "Canvas gives no times. These submissions have no penalty because it has not marked them \
         as late, so check that its due date is the deadline of the term file, or enter their \
         times under `arrived`: {names}"
    ))
}

/// Reports that the results are written to another `folder` than the term file names.
fn misplaced_results(term: &Term, folder: &Path) -> Option<String> {
    if term.results().canonicalize().ok() == folder.canonicalize().ok() {
        return None;
    }
    Some(format!(
        "The term file looks for these results in {}, so other assignments do not see their late \
         days.",
        term.results().display()
    ))
}

/// Reports a line of `by-hand.csv` whose student is unknown, ambiguous or guessed.
fn unclear_adjustment(change: &Change, class: &Class) -> Option<String> {
    let matches = class.lookup(&change.name);
    let problem = match matches.unique() {
        None => format!("{}: not used", matches.problem()),
        Some(member) if matches.is_guess => format!("is assumed to be {}", member.name),
        Some(_) => return None,
    };
    Some(format!("{}, line {}: {} {problem}.", by_hand::FILE, change.line, change.name))
}

/// Reports students who have lost points with their own versions of files that were handed out
/// solved. A failed test does not tell whose code is at fault, so any loss counts.
fn replaced_solutions(rows: &[Row]) -> Option<String> {
    let mut names = Vec::new();
    let mut files = BTreeSet::new();
    for row in rows.iter().filter(|row| row.points_if_not_full().is_some()) {
        if let Some(report) = row.report()
            && report.earned() < report.max_points - ROUNDING
            && !report.replaced_solutions.is_empty()
            && !report.replaced_solutions.iter().any(|file| row.is_settled(file))
        {
            names.push(&row.member.name);
            files.extend(&report.replaced_solutions);
        }
    }

    let example = format!("NAME,0,,your own {} counts", files.first()?);
    Some(format!(
        "These students have lost points, and were graded with files that differ from the solved \
         ones in the handout ({}): {}. To use the handout's, remove theirs from the submissions, \
         and grade with --new. To keep a grade, add `{example}` to {}. If the class builds on its \
         own earlier labs, correct `solved` in the grade file.",
        join_names(files.into_iter()),
        join_names(names.into_iter()),
        by_hand::FILE
    ))
}

/// Reports students whose secret seeds differ from those of the rest of the class.
fn mixed_keys(rows: &[Row]) -> Option<String> {
    let names = odd_ones_out(rows, |report| &report.key)?;
    Some(format!("Graded with another key than the others: {names}"))
}

/// For a folder that does not record which grade file is the current one.
fn mixed_grade_files(rows: &[Row]) -> Option<String> {
    let names = odd_ones_out(rows, Report::grade_file_digest)?;
    Some(format!(
        "Graded with another grade file than the others: {names}. To treat all alike, repeat the \
         command for the whole class with --new."
    ))
}

fn mixed_releases(rows: &[Row]) -> Option<String> {
    let names = odd_ones_out(rows, Report::code_release)?;
    Some(format!(
        "Graded by another release than the others, whose tests may differ: {names}. To treat all \
         alike, grade the class again without --new."
    ))
}

/// Reports the students who have worked with other tests or given code than the grader has.
fn other_handouts(rows: &[Row]) -> Vec<String> {
    let mut names_by_release: BTreeMap<&str, Vec<&String>> = BTreeMap::new();
    for row in rows {
        if let Some(report) = row.report().filter(|report| report.has_other_handout) {
            names_by_release.entry(&report.handout_release).or_default().push(&row.member.name);
        }
    }

    let remark = |(release, names): (&str, Vec<&String>)| {
        // A student can write any text there.
        let release = release.escape_debug().to_string();
        format!(
            "These students have a handout of release {release:.30}, and the grader is of another \
             one, whose tests or given code differ: {}. Unless they have only missed a fix of \
             yours, check out the commit that made their handout, and grade the class again \
             without --new.",
            join_names(names.into_iter())
        )
    };
    names_by_release.into_iter().map(remark).collect()
}

pub(super) fn changed_grades(results: &Results) -> impl Iterator<Item = String> {
    results.changed.iter().map(|(name, GradeChange { old, new })| {
        format!("The term file changes the grade of {name}. Before: {old}. Now: {new}.")
    })
}

pub(super) fn edited_table(backup: &str) -> String {
    format!(
        "A table was edited, and is kept as {backup}. Its changes do not count: write them into \
         {}, and remove it.",
        by_hand::FILE
    )
}

pub(super) fn unfinished_gradings(results: &Results) -> Option<String> {
    let unfinished =
        results.counted.iter().filter(|(_, counted)| counted.report.status == Status::Unfinished);
    let names = join_names(unfinished.map(|(name, _)| name));
    if names.is_empty() {
        return None;
    }
    Some(format!("Grading did not finish for these, so grade them again: {names}"))
}

/// Lists the students whose rows meet a condition, if there are any.
fn names_where(rows: &[Row], condition: impl Fn(&Row) -> bool) -> Option<String> {
    let names = join_names(rows.iter().filter(|row| condition(row)).map(|row| &row.member.name));
    (!names.is_empty()).then_some(names)
}

/// If the reports have several values of a property, names those who lack the commonest one.
fn odd_ones_out(rows: &[Row], property: fn(&Report) -> &str) -> Option<String> {
    let mut by_value: BTreeMap<&str, Vec<&String>> = BTreeMap::new();
    for row in rows {
        if let Some(value) = row.report().map(property)
            && !value.is_empty()
        {
            by_value.entry(value).or_default().push(&row.member.name);
        }
    }
    let (&commonest, _) = by_value.iter().max_by_key(|(_, names)| names.len())?;
    by_value.remove(commonest);
    (!by_value.is_empty()).then(|| join_names(by_value.into_values().flatten()))
}

/// Says what has become of a student's other work, and how to settle the entry.
fn describe_other_work(row: &Row, others: &[OtherWork], results: &Path) -> Vec<String> {
    let name = &row.member.graded_as;
    let grade = format!("The grade is {}", sheet::decimal(row.adjusted.points));

    let mut lines = Vec::new();
    for OtherWork { work: Work { folder, report, .. }, points, hidden_by } in others {
        let place = format!("{} (see {name}/{folder})", report.state);
        if let Some(set) = hidden_by {
            lines.push(format!(
                "  Line {} of {} sets {:.2} points, but work has scored {points:.2} since: \
                 {place}. Remove that line if it was meant for earlier work.",
                set.line,
                by_hand::FILE,
                set.points
            ));
            continue;
        }
        if report.status == Status::Graded {
            lines.push(format!("  {grade}, but other work has scored {points:.2}: {place}."));
            continue;
        }

        let status = report.status.label();
        lines.push(format!("  {grade}, but newer work got none ({status}): {place}."));
        if let Ok(Some(failure)) = read_report::<Report>(&results.join(name).join(folder)) {
            lines.extend(quote_problems(&failure));
        }
    }

    let hashes: Vec<&str> = others.iter().map(|other| other.work.hash.as_str()).collect();
    let is_only_hidden = others.iter().all(|other| other.hidden_by.is_some());
    let advice = if is_only_hidden {
        "To keep the grade,"
    } else {
        "To settle this, grade the work that should count, or"
    };
    lines.push(format!(
        "  {advice} add this line to {}, with any further points in place of the 0:",
        by_hand::FILE
    ));
    lines.push(format!("    {name},0,,we have also seen your files {}", hashes.join(" and ")));
    lines
}

fn quote_problems(report: &Report) -> Vec<String> {
    report.problems().lines().take(MAX_PROBLEM_LINES).map(|line| format!("    {line}")).collect()
}

/// A paragraph for each submission without a grade, with a note, or with lines on `other_work`.
pub(super) fn submissions_to_review(
    results: &Results,
    other_work: &BTreeMap<String, Vec<String>>,
) -> Vec<String> {
    let mut paragraphs = Vec::new();
    for (name, counted) in &results.counted {
        let other_work = other_work.get(name).map_or(&[][..], Vec::as_slice);
        paragraphs.extend(review_paragraph(name, counted, other_work));
    }
    paragraphs
}

fn review_paragraph(name: &str, counted: &Counted, other_work: &[String]) -> Option<String> {
    // A later grading that has failed does not count, but it is the one that needs attention.
    let newest = counted.newest_report();
    if newest.remedy().is_empty()
        && newest.notes_for_staff().next().is_none()
        && other_work.is_empty()
    {
        return None;
    }

    let mut lines =
        vec![format!("{name} (grading {}): {}", counted.newest_number, newest.status.label())];
    lines.extend(quote_problems(newest));
    lines.extend(newest.notes_for_staff().map(|note| format!("  Note: {note}")));
    if !newest.remedy().is_empty() {
        lines.push(format!("  The student should {}", newest.remedy()));
    }
    if counted.later_failure.is_some() {
        lines.push(format!(
            "  Until then, an earlier grading counts: {}",
            counted.report.points_text()
        ));
        lines.extend(counted.report.notes_for_staff().map(|note| format!("    Note: {note}")));
    }
    lines.extend_from_slice(other_work);
    Some(lines.join("\n") + "\n\n")
}
