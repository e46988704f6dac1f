//! The remarks on results whose inputs have changed, each with the command that settles it.
//!
//! Late days and totals depend on every assignment of the term, so all of them are checked.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Result;

use super::totals::OtherClass;
use super::{Lists, join_names};
use crate::grade::course::Settings;
use crate::grade::inputs::Inputs;
use crate::grade::inputs::check::{self, Assignment, Outdated, Reason, RosterState};
use crate::grade::inputs::command::{self, TermOption, Update};
use crate::grade::lateness::arrival::Source;
use crate::grade::lateness::due::Due;
use crate::grade::output::report::{Report, Status};
use crate::grade::output::results::Results;
use crate::grade::students::class::Class;
use crate::grade::students::roster::Roster;

/// The results folder of an assignment, and what it remembers.
struct Folder<'a> {
    title: &'a str,
    path: &'a Path,
    reports: BTreeMap<&'a str, &'a Report>,
    class: &'a Class<'a>,
    dues: &'a BTreeMap<String, Due>,
    /// Its roster, if that is another file than the graded assignment's.
    other_roster: Option<&'a Roster>,
    settings: Settings,
    inputs: Inputs,
}

impl Lists<'_> {
    /// Checks this assignment, which has `results`, `class` and `dues`, and the `others`.
    pub(super) fn outdated_results(
        &self,
        results: &Results,
        class: &Class,
        dues: &BTreeMap<String, Due>,
        others: &[OtherClass],
    ) -> Result<Vec<String>> {
        let own = Folder {
            title: self.title,
            path: &results.folder,
            reports: results
                .counted
                .iter()
                .map(|(name, counted)| (name.as_str(), &counted.report))
                .collect(),
            class,
            dues,
            other_roster: None,
            settings: Settings::read(&results.folder)?,
            inputs: Inputs::read(&results.folder)?,
        };
        let term_path = own.settings.term.clone();
        let is_trial = own.reports.values().all(|report| report.status != Status::Graded);
        let folders = self.folders_by_deadline(own, others)?;

        let mut remarks = Vec::new();
        let mut students = BTreeSet::new();
        for (position, folder) in folders.iter().enumerate() {
            remarks.extend(add_teammates(folder, &mut students));

            let later = &folders[position + 1..];
            let assignment = Assignment {
                folder: folder.path,
                reports: &folder.reports,
                class: folder.class,
                teams: self.course.term.as_ref().map(|term| term.teams_of(folder.title)),
                dues: folder.dues,
                roster: self.roster_of(folder, later),
                inputs: &folder.inputs,
                later: later.iter().map(|folder| &folder.inputs).collect(),
                // The unfinished gradings of this assignment have a line of their own.
                lists_unfinished: !is_trial && folder.title != self.title,
            };

            let found = check::outdated_results(&assignment).unwrap_or_else(|error| {
                remarks
                    .push(format!("The results of {} cannot be checked: {error:#}", folder.title));
                Vec::new()
            });
            let term = term_option(folder, term_path.as_deref());
            for outdated in found {
                let update = Update::new(&outdated, &assignment, term);
                remarks.push(self.remark(folder, &outdated, &update, &results.folder));
                students.extend(outdated.students);
            }
        }
        Ok(remarks)
    }

    /// The folders that have results, in the order of their deadlines.
    fn folders_by_deadline<'a>(
        &'a self,
        own: Folder<'a>,
        others: &'a [OtherClass],
    ) -> Result<Vec<Folder<'a>>> {
        let Some(term) = &self.course.term else { return Ok(vec![own]) };

        let mut earlier = Vec::new();
        let mut later = Vec::new();
        for OtherClass { assignment, class } in others {
            let path = term.results_of(&assignment.title);
            if assignment.results.is_empty() || path == term.results() {
                continue;
            }
            let folders = if assignment.is_earlier { &mut earlier } else { &mut later };
            folders.push(Folder {
                title: &assignment.title,
                path,
                reports: assignment
                    .results
                    .iter()
                    .map(|report| (report.name.as_str(), report))
                    .collect(),
                class,
                dues: &assignment.dues,
                other_roster: assignment.roster.as_deref(),
                settings: Settings::read(path)?,
                inputs: Inputs::read(path)?,
            });
        }
        Ok(earlier.into_iter().chain([own]).chain(later).collect())
    }

    fn roster_of<'a>(&'a self, folder: &'a Folder, later: &[Folder]) -> RosterState<'a> {
        let course = self.course;
        let given = folder.settings.roster.as_ref();
        let of_term = course.term.as_ref().and_then(|term| term.roster.as_ref());
        let Some(path) = given.or(of_term) else { return RosterState::Unused };

        let is_loaded = course.roster_path.as_ref() == Some(path);
        let roster = if is_loaded { course.roster.as_ref() } else { folder.other_roster };
        let is_reused = later.iter().any(|other| other.settings.roster.as_ref() == Some(path));
        match roster {
            Some(roster) if !is_reused || roster.worksheet.is_none() => {
                let source = Source { roster, is_own: given.is_some() && !is_reused };
                RosterState::Present { source, path, is_reused }
            }
            _ => RosterState::Lost,
        }
    }

    /// The finding, and below it the command, which also updates the tables in `own_folder`.
    fn remark(
        &self,
        folder: &Folder,
        outdated: &Outdated,
        update: &Update,
        own_folder: &Path,
    ) -> String {
        let finding = explain(outdated.reason, &join_names(outdated.students.iter()));
        let Update { line, has_placeholders } = update;
        let run =
            if *has_placeholders { "run this, with your files for the capitals" } else { "run" };

        let mut remark = format!("In {}, {finding} {run}:\n  $ {line}", folder.title);
        if folder.title != self.title {
            remark += &format!(" && {}", command::table(own_folder));
        }
        remark
    }
}

fn term_option<'a>(folder: &Folder, term_path: Option<&'a Path>) -> TermOption<'a> {
    match term_path {
        None => TermOption::NoTerm,
        Some(path) if folder.settings.term.as_deref() == Some(path) => TermOption::Remembered,
        Some(path) => TermOption::Path(path),
    }
}

/// What has changed for these students. The text leads up to the word "run".
fn explain(reason: Reason, names: &str) -> String {
    match reason {
        Reason::Authors => format!(
            "the teams or the roster now give graded work to other authors: {names}. If the teams \
             have changed only since then, write the old ones into that assignment's section of \
             the term file, as `teams = {{}}` for individual work. Otherwise"
        ),
        Reason::Deleted => format!(
            "these results count although their uploads are gone: {names}. To withdraw them,"
        ),
        Reason::Unfinished => format!("grading did not finish for: {names}. To finish it,"),
        Reason::Uploads => format!(
            "these submissions are new, or may have changed since they were graded: {names}. \
             Unless the files belong to another assignment,"
        ),
        Reason::Failed => format!(
            "an earlier grade counts, because the newest work got none: {names}. If only the \
             newest work should count,"
        ),
        Reason::GradeFile => format!(
            "the grade file or track has changed since these were graded: {names}. To apply it,"
        ),
        Reason::Key => format!(
            "the key has changed since these were graded: {names}. Unless the new key belongs to \
             another assignment,"
        ),
        Reason::NoTerm => format!(
            "these results depend on a term file, but none is in use: {names}. Give --term, or"
        ),
        Reason::Commits => {
            format!("the term file may now select other commits of: {names}. To grade those,")
        }
        Reason::NoTime => format!(
            "these count as late by a time that the roster no longer has: {names}. To keep it, \
             enter it under `arrived` in the term file. To forget it,"
        ),
        Reason::Time => format!(
            "the roster now has another time than the one that counts for: {names}. It may be that \
             of newer work, so make sure that you have their newest uploads, and"
        ),
    }
}

/// Adds the teammates of these students, whose earlier results are out of date, and remarks on
/// them. A team has only the late days that all its members have left.
fn add_teammates(folder: &Folder, students: &mut BTreeSet<String>) -> Option<String> {
    let members = students.iter().flat_map(|name| folder.class.lookup(name).members);
    let reports = members.filter_map(|member| folder.reports.get(member.graded_as.as_str()));
    let may_use_late_days =
        reports.filter(|report| !report.late.is_empty() || !report.versions.is_empty());
    let mut teammates: BTreeSet<&String> =
        may_use_late_days.flat_map(|report| &report.members).collect();
    teammates.retain(|name| !students.contains(*name));
    if teammates.is_empty() {
        return None;
    }

    students.extend(teammates.iter().copied().cloned());
    Some(format!(
        "In {}, the commands above may also change the late days of these teammates: {}.",
        folder.title,
        join_names(teammates.into_iter())
    ))
}
