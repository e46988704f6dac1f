//! Loads the term file (deadlines, late days and teams) and the roster that belong to a results
//! folder, and applies them to the results.
//!
//! The folder remembers both in `settings.json`. A later command that forgets `--term` would
//! otherwise forgive every late day, and grade other commits.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use serde::{Deserialize, Serialize};

use super::args::GradeArgs;
use super::lateness::arrival::{self, Arrival};
use super::lateness::penalty;
use super::lateness::term::{EarlierResults, OtherAssignment, Teams, Term};
use super::output::gradebook::GradebookTarget;
use super::output::report::{Report, Status, write_atomically};
use super::output::results::Results;
use super::students::class::Class;
use super::students::names::Origin;
use super::students::roster::Roster;

const SETTINGS: &str = "settings.json";

/// The absolute paths that `--term` and `--roster` named last, and the gradebook's target.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Settings {
    term: Option<PathBuf>,
    roster: Option<PathBuf>,
    #[serde(flatten)]
    target: GradebookTarget,
}

impl Settings {
    /// Reads the file, which does not exist before the first command.
    fn read(path: &Path) -> Result<Settings> {
        let Ok(bytes) = std::fs::read(path) else { return Ok(Settings::default()) };
        serde_json::from_slice(&bytes).with_context(|| path.display().to_string())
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
        let remembered = Settings::read(&path)?;

        let has_term = args.term.is_some() || remembered.term.is_some();
        let grades_submissions = args.again.is_none() && !args.table && !args.prepare;
        if grades_submissions && !has_term && !args.no_term {
            let mut reports = results.counted.values().map(|counted| &counted.report);
            if let Some(report) = reports.find(|report| was_graded_with_term(report)) {
                bail!("{} was graded with a term file. Give --term, or --no-term", report.name);
            }
        }

        let remembered_term = if args.no_term { None } else { remembered.term };
        let settings = Settings {
            term: choose_path("term", args.term.as_deref(), remembered_term, &path)?,
            roster: choose_path("roster", args.roster.as_deref(), remembered.roster, &path)?,
            target: GradebookTarget {
                column: args.column.clone().or(remembered.target.column),
                out_of: args.out_of.or(remembered.target.out_of),
            },
        };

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

        // Each assignment depends on the late days that those before it have used.
        let mut others = std::mem::take(&mut term.others);
        for index in 0..others.iter().filter(|other| other.is_earlier).count() {
            let earlier = others[..index].iter().map(OtherAssignment::as_earlier).collect();
            others[index] = self.with_current_penalties(&others[index], earlier);
        }
        if let Some(term) = &mut self.term {
            term.others = others;
        }
        Ok(())
    }

    /// The results of another assignment with the penalties that the term file gives them now.
    /// `earlier` has the titles and the results of the assignments before it.
    pub fn with_current_penalties(
        &self,
        other: &OtherAssignment,
        earlier: Vec<EarlierResults>,
    ) -> OtherAssignment {
        let mut derived = other.clone();
        let Some(term) = &self.term else { return derived };
        if !term.has_deadline(&other.title) || other.results.is_empty() {
            return derived;
        }

        let mut class = self.class_of(other.results.iter().map(|report| (&report.name, report)));
        add_teams_and_roster(&mut class, Some(term.teams_of(&other.title)));
        let resolved = term.resolve_for(&other.title, earlier.into_iter(), &class);

        for report in
            derived.results.iter_mut().filter(|report| report.status != Status::Unreadable)
        {
            let before = (report.points, report.late_days, report.late_cost);
            penalty::apply(report, &resolved.due(&report.name), Arrival::default());
            if before != (report.points, report.late_days, report.late_cost) {
                derived.outdated.push(report.name.clone());
            }
        }
        derived
    }

    /// Derives the penalties of this assignment from the term file, if there is one.
    pub fn apply_penalties(&self, results: &mut Results) -> Result<()> {
        let Some(term) = &self.term else { return Ok(()) };
        let mut class = self.graded_class(results);
        self.add_missing_students(&mut class);
        let term = term.resolve(&class);

        for name in Vec::from_iter(results.counted.keys().cloned()) {
            let due = term.due(&name);
            let arrival = arrival::from_roster(self, &results.counted[&name].report, &due);
            results.apply_penalty(&name, &due, arrival)?;
        }
        Ok(())
    }
}

// Students and teams.
impl Course {
    /// The teams under whose names new submissions are graded.
    pub fn teams(&self, results: &Results) -> Class<'_> {
        let apart = self.graded_apart(results);
        let mut class = Class::new(self.roster.as_ref());
        for (team, members) in self.term.iter().flat_map(Term::teams) {
            if !apart.contains(&team) {
                class.add(team, members, Origin::Other);
            }
        }
        class
    }

    /// The teams of the whole term whose members have individual results in this assignment, as in
    /// a lab before the teams were formed. Grading one of them again must not make it team work.
    fn graded_apart(&self, results: &Results) -> Vec<&String> {
        let Some(term) = self.term.as_ref().filter(|term| !term.has_own_teams()) else {
            return Vec::new();
        };
        let graded = self.graded_class(results);

        let mut apart = Vec::new();
        for (team, members) in term.teams() {
            let statuses: Vec<Status> = members
                .iter()
                .filter_map(|member| individual_status(member, &graded, results))
                .collect();
            // A single result without a grade may come from a trial before the team was entered.
            let worked_alone = statuses.len() > 1 || statuses == [Status::Graded];
            if worked_alone && !results.counted.contains_key(team) {
                apart.push(team);
            }
        }
        apart
    }

    /// A remark for the staff if teams of the term file do not apply to this assignment.
    pub fn remark_on_teams(&self, results: &Results) -> Option<String> {
        let apart = Vec::from_iter(self.graded_apart(results).into_iter().map(String::as_str));
        (!apart.is_empty()).then(|| {
            format!(
                "The members of these teams have individual results, and keep them: {}. If this \
                 assignment is individual work, add `teams = {{}}` to its section in the term \
                 file. Otherwise move their folders out of the results, and grade them again.",
                apart.join(", ")
            )
        })
    }

    /// The students and teams that have results.
    pub fn graded_class(&self, results: &Results) -> Class<'_> {
        self.class_of(results.counted.iter().map(|(name, counted)| (name, &counted.report)))
    }

    fn class_of<'a>(&self, reports: impl Iterator<Item = (&'a String, &'a Report)>) -> Class<'_> {
        let mut class = Class::new(self.roster.as_ref());
        for (name, report) in reports {
            class.add(name, &report.members, report.origin());
        }
        class
    }

    /// Adds the teams of the term file and the students of the roster that `class` lacks.
    pub fn add_missing_students(&self, class: &mut Class) {
        add_teams_and_roster(class, self.term.as_ref().map(Term::teams));
    }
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

/// Adds the teams of which no member is in `class`, and then the missing students of its roster.
fn add_teams_and_roster(class: &mut Class, teams: Option<&Teams>) {
    for (team, members) in teams.into_iter().flatten() {
        if members.iter().all(|member| class.lookup(member).members.is_empty()) {
            class.add(team, members, Origin::Other);
        }
    }
    class.add_roster();
}
