//! Loads the term file (deadlines, late days and teams) and the roster that belong to a results
//! folder, and applies them to the results.
//!
//! The folder remembers both in `settings.json`. A later command that forgets `--term` would
//! otherwise forgive every late day, and grade other commits.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use anyhow::{Context as _, Result, bail, ensure};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::args::GradeArgs;
use super::lateness::arrival;
use super::lateness::due::Due;
use super::lateness::term::Term;
use super::output::gradebook::GradebookTarget;
use super::output::io::write_atomically;
use super::output::report::{Report, Status};
use super::output::results::Results;
use super::students::class::Class;
use super::students::names::Origin;
use super::students::roster::Roster;

const SETTINGS: &str = "settings.json";

/// The absolute paths that `--term` and `--roster` named last, and the gradebook's target.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    pub term: Option<PathBuf>,
    pub roster: Option<PathBuf>,
    #[serde(flatten)]
    target: GradebookTarget,
}

impl Settings {
    /// Reads the file in a results folder, which has none before the first command.
    pub fn read(results: &Path) -> Result<Settings> {
        let path = results.join(SETTINGS);
        let Ok(bytes) = std::fs::read(&path) else { return Ok(Settings::default()) };
        let is_ours = serde_json::from_slice::<BTreeMap<String, IgnoredAny>>(&bytes)
            .is_ok_and(|keys| keys.is_empty() || keys.contains_key("term"));
        ensure!(
            is_ours,
            "{} is damaged, or was not written by `lab grade`, which would replace it: move it, or \
             choose another --out",
            path.display()
        );
        serde_json::from_slice(&bytes).with_context(|| path.display().to_string())
    }

    /// Replaces the settings that the command names. `path` is their file, for error messages.
    fn overridden_by(self, args: &GradeArgs, path: &Path) -> Result<Settings> {
        let remembered_term = if args.no_term { None } else { self.term };
        Ok(Settings {
            term: choose_path("term", args.term.as_deref(), remembered_term, path)?,
            roster: choose_path("roster", args.roster.as_deref(), self.roster, path)?,
            target: GradebookTarget {
                column: args.column.clone().or(self.target.column),
                out_of: args.out_of.or(self.target.out_of),
            },
        })
    }
}

/// What is known about the students, apart from their submissions.
#[derive(Debug, Default)]
pub struct Course {
    pub term: Option<Term>,
    pub roster: Option<Roster>,
    pub roster_path: Option<PathBuf>,
    settings: Settings,
}

impl Course {
    /// Reads the files that the command names, or else those that the previous command used.
    pub fn read(args: &GradeArgs, results: &Results) -> Result<Course> {
        let path = args.out.join(SETTINGS);
        let remembered = Settings::read(&args.out)?;
        if remembered.term.is_none() {
            check_term_is_not_forgotten(args, results)?;
        }
        let settings = remembered.overridden_by(args, &path)?;

        let term = settings.term.as_deref().map(Term::read).transpose()?;
        let term_roster = term.as_ref().and_then(|term| term.roster.clone());
        let roster_path = settings.roster.clone().or(term_roster);
        let roster = roster_path.as_deref().map(Roster::read).transpose()?;
        Ok(Course { term, roster, roster_path, settings })
    }

    /// The values of `--column` and `--out-of`.
    pub fn target(&self) -> &GradebookTarget {
        &self.settings.target
    }

    /// Writes the settings for later commands.
    pub fn save_settings(&self, results: &Path) -> Result<()> {
        write_atomically(
            &results.join(SETTINGS),
            &(serde_json::to_string_pretty(&self.settings)? + "\n"),
        )
    }

    /// Whether the roster was given for this assignment, and not for the whole term.
    pub fn has_own_roster(&self) -> bool {
        self.settings.roster.is_some()
    }
}

// Late penalties.
impl Course {
    /// Selects the assignment to grade, and derives the late days of the earlier ones.
    pub fn select(&mut self, title: &str) -> Result<()> {
        let Some((term, path)) = self.term.as_mut().zip(self.settings.term.as_ref()) else {
            return Ok(());
        };
        term.select(title).with_context(|| path.display().to_string())?;

        read_other_rosters(term, self.roster_path.as_deref())?;
        term.update_earlier_penalties(self.roster.as_ref());
        Ok(())
    }

    /// Derives the penalties of this assignment from the term file, if there is one. Returns the
    /// deadline of each result.
    pub fn apply_penalties(
        &self,
        results: &mut Results,
        class: &Class,
    ) -> Result<BTreeMap<String, Due>> {
        let mut dues = BTreeMap::new();
        let Some(term) = &self.term else { return Ok(dues) };
        let term = term.resolve(class);

        for name in Vec::from_iter(results.counted.keys().cloned()) {
            let due = term.due(&name);
            let arrival = arrival::from_roster(self, &results.counted[&name].report, &due);
            results.apply_penalty(&name, &due, arrival)?;
            dues.insert(name, due);
        }
        Ok(dues)
    }
}

/// Gives each other assignment the roster by which its own tables match names, unless that is the
/// one at `loaded`. An old roster may have been deleted, so an unreadable one is no error.
fn read_other_rosters(term: &mut Term, loaded: Option<&Path>) -> Result<()> {
    let mut rosters = BTreeMap::new();
    for index in 0..term.others.len() {
        let other = &term.others[index];
        let path = Settings::read(term.results_of(&other.title))?.roster.or(term.roster.clone());
        if let Some(path) = path.filter(|path| Some(path.as_path()) != loaded) {
            let roster =
                rosters.entry(path).or_insert_with_key(|path| Roster::read(path).ok().map(Rc::new));
            term.others[index].roster.clone_from(roster);
        }
    }
    Ok(())
}

// Students and teams.
impl Course {
    /// The teams under whose names new submissions are graded.
    pub fn teams(&self, results: &Results) -> Class<'_> {
        let individual = self.teams_graded_individually(results);
        let mut class = Class::new(self.roster.as_ref());
        for (team, members) in self.term.iter().flat_map(Term::teams) {
            if !individual.contains(&team) {
                class.add(team, members, Origin::Other);
            }
        }
        class
    }

    /// The teams of the whole term whose members have individual results in this assignment, as in
    /// a lab before the teams were formed. Grading one of them again must not make it team work.
    fn teams_graded_individually(&self, results: &Results) -> Vec<&String> {
        let Some(term) = self.term.as_ref().filter(|term| !term.has_own_teams()) else {
            return Vec::new();
        };
        let graded = self.graded_class(results);

        let mut individual = Vec::new();
        for (team, members) in term.teams() {
            let statuses: Vec<Status> = members
                .iter()
                .filter_map(|member| individual_status(member, &graded, results))
                .collect();
            // A single result without a grade may come from a trial before the team was entered.
            let worked_alone = statuses.len() > 1 || statuses == [Status::Graded];
            if worked_alone && !results.counted.contains_key(team) {
                individual.push(team);
            }
        }
        individual
    }

    /// The students and teams that have results.
    pub fn graded_class(&self, results: &Results) -> Class<'_> {
        let mut class = Class::new(self.roster.as_ref());
        for (name, counted) in &results.counted {
            class.add(name, &counted.report.members, counted.report.origin());
        }
        class
    }

    /// All students and teams, beginning with those that have results.
    pub(super) fn whole_class(&self, results: &Results) -> Class<'_> {
        let mut class = self.graded_class(results);
        self.add_missing_students(&mut class);
        class
    }

    /// Adds the teams of the term file and the students of the roster that `class` lacks.
    pub fn add_missing_students(&self, class: &mut Class) {
        if let Some(term) = &self.term {
            class.add_missing_teams(term.teams());
        }
        class.add_roster();
    }
}

/// For a folder that remembers no term file, refuses to grade without one if its results were
/// graded with one.
fn check_term_is_not_forgotten(args: &GradeArgs, results: &Results) -> Result<()> {
    let grades_submissions = args.again.is_none() && !args.table && !args.prepare;
    if !grades_submissions || args.term.is_some() || args.no_term {
        return Ok(());
    }

    let mut reports = results.counted.values().map(|counted| &counted.report);
    if let Some(report) = reports.find(|report| was_graded_with_term(report)) {
        bail!("{} was graded with a term file. Give --term, or --no-term", report.name);
    }
    Ok(())
}

/// Infers from a report whether a term file was used, because earlier releases wrote no
/// `settings.json`. Only with a term file did they mention lateness, or name a commit without
/// adding `, branch main`.
fn was_graded_with_term(report: &Report) -> bool {
    let names_only_a_commit = report.state.starts_with("commit ") && !report.state.contains(',');
    !report.late.is_empty() || names_only_a_commit
}

/// The path that was given for `--option`, or else the one that `settings_file` remembers.
fn choose_path(
    option: &str,
    given: Option<&Path>,
    remembered: Option<PathBuf>,
    settings_file: &Path,
) -> Result<Option<PathBuf>> {
    if let Some(given) = given {
        return Ok(Some(std::path::absolute(given)?));
    }

    let Some(path) = remembered else { return Ok(None) };
    if !path.exists() {
        bail!(
            "these results were graded with --{option} {}, which no longer exists. Give \
             --{option}, or remove it from {}",
            path.display(),
            settings_file.display()
        );
    }
    println!("as before: --{option} {}", path.display());
    Ok(Some(path))
}

/// The status of a student's result, if there is one and she is its only author.
fn individual_status(student: &str, graded: &Class, results: &Results) -> Option<Status> {
    let member = graded.lookup(student).unique()?;
    let report = &results.counted.get(&member.graded_as)?.report;
    (report.authors().len() == 1).then_some(report.status)
}
