//! The term file: deadlines, late days, extensions and teams, as in `grading/term.toml`.
//!
//! A [`Term`] is used in three steps:
//!
//! 1. [`Term::read`] parses the file as the staff wrote it.
//! 2. [`Term::select`] names the assignment to grade, and loads the results of the others. The
//!    methods that refer to the graded assignment panic before this step.
//! 3. [`Term::resolve`] matches the names in the file to a class. From the result, each student or
//!    team gets a personal deadline, and the late days that the earlier assignments have left.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use anyhow::{Context as _, Result, bail};
use serde::Deserialize;
use toml::value::Datetime;

use super::calendar::Moment;
use super::due::Due;
use super::resolved::Resolved;
use crate::grade::output::by_hand::{self, Change};
use crate::grade::output::report::Report;
use crate::grade::output::results;
use crate::grade::students::class::Class;
use crate::grade::students::roster::Roster;

/// Maps each team to its members. A team has one submission, but each member gets a line in
/// `class.csv`.
pub type Teams = BTreeMap<String, Vec<String>>;

/// The contents of the term file.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Term {
    /// Days that each student may be late, over all assignments. They are used in the order of the
    /// deadlines.
    #[serde(default)]
    pub(super) late_days: u64,
    /// The fraction of its earned points that a submission loses for each day that the student's
    /// late days do not cover, from 0 to 1.
    #[serde(default)]
    pub(super) late_cost: f64,
    /// The roster of the whole term.
    pub roster: Option<PathBuf>,
    /// The teams of all assignments that do not name their own.
    #[serde(default)]
    teams: Teams,
    /// The settings of each assignment, keyed by the title in that assignment's `grade.toml`.
    #[serde(default)]
    assignment: BTreeMap<String, Assignment>,

    // These are not in the file. `Term::select` sets them.
    /// The title of the assignment that is graded.
    #[serde(skip)]
    title: String,
    /// The other assignments, in the order of their deadlines.
    #[serde(skip)]
    pub others: Vec<OtherAssignment>,
}

/// A section such as `[assignment."Lab 3"]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Assignment {
    pub(super) deadline: Datetime,
    /// The results folder, from which later assignments read the late days used.
    results: PathBuf,
    /// Extensions in days, by student or team.
    #[serde(default)]
    pub(super) extensions: BTreeMap<String, u64>,
    /// Submission times that the staff has entered, by student or team. They override the times
    /// from commits and from the roster.
    #[serde(default)]
    pub(super) arrived: BTreeMap<String, Datetime>,
    /// If present, replaces the term's teams for this assignment. An empty table means that
    /// students work alone.
    teams: Option<Teams>,
}

impl Assignment {
    /// Fails unless the deadline and all times of arrival are complete.
    fn check_times(&self) -> Result<()> {
        for time in self.arrived.values().chain([&self.deadline]) {
            if Moment::of_toml(time).is_none() {
                bail!("{time}: write date, time and time zone: 2026-10-09T23:59:00-04:00");
            }
        }
        Ok(())
    }

    /// The deadline in seconds since 1970, or 0 if it lacks a time of day or a time zone.
    pub(super) fn deadline(&self) -> u64 {
        Moment::of_toml(&self.deadline).unwrap_or_default().seconds
    }
}

/// The results of another assignment.
#[derive(Clone, Debug)]
pub struct OtherAssignment {
    pub title: String,
    /// Whether it is due before the assignment that is graded.
    pub is_earlier: bool,
    pub results: Vec<Report>,
    /// The students for whom that assignment's tables show a penalty that no longer agrees with the
    /// term file.
    pub outdated: Vec<String>,
    /// The staff's manual adjustments to its points.
    pub by_hand: Vec<Change>,
    /// Its roster, if that can be read and is another file than that of the graded assignment.
    pub roster: Option<Rc<Roster>>,
    /// The deadline of each result, by its name, once the penalties have been recomputed.
    pub dues: BTreeMap<String, Due>,
}

/// The results of an assignment whose late days are no longer available.
pub struct EarlierResults<'a> {
    pub title: &'a str,
    pub reports: Vec<&'a Report>,
    /// The roster that knows the names in `reports`, if the assignment has one of its own.
    pub roster: Option<&'a Roster>,
}

impl OtherAssignment {
    pub fn as_earlier(&self) -> EarlierResults<'_> {
        EarlierResults {
            title: &self.title,
            reports: self.results.iter().collect(),
            roster: self.roster.as_deref(),
        }
    }
}

impl Term {
    /// Reads the file. A relative path in it is looked for in the current folder, and then beside
    /// the file.
    pub fn read(path: &Path) -> Result<Term> {
        let name = path.display();
        let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {name}"))?;
        let mut term: Term = toml::from_str(&text).with_context(|| name.to_string())?;
        if !(0.0..=1.0).contains(&term.late_cost) {
            bail!("{name}: late_cost: must be from 0 to 1");
        }

        let folders = term.assignment.values_mut().map(|assignment| &mut assignment.results);
        for named in folders.chain(&mut term.roster) {
            let beside = path.with_file_name("").join(&named);
            if !named.exists() && beside.exists() {
                *named = beside;
            }
        }
        Ok(term)
    }

    /// Selects the assignment to grade, and reads the results of the others.
    pub fn select(&mut self, title: &str) -> Result<()> {
        let Some(assignment) = self.assignment.get(title) else {
            bail!("there is no [assignment.{title:?}], the title in the grade file");
        };
        assignment.check_times()?;
        title.clone_into(&mut self.title);

        let mut other_titles = Vec::from_iter(self.assignment.keys().filter(|key| *key != title));
        other_titles.sort_by_key(|other| self.due_order(other));
        for other in other_titles {
            self.others.push(self.read_other(other)?);
        }
        Ok(())
    }

    /// Orders assignments by their deadlines, and those with the same deadline by their titles.
    fn due_order<'a>(&self, title: &'a str) -> (u64, &'a str) {
        (self.assignment[title].deadline(), title)
    }

    /// Reads the results of an assignment other than the graded one.
    fn read_other(&self, title: &str) -> Result<OtherAssignment> {
        let folder = self.results_of(title);
        let mut results = results::summaries(folder)?;

        // Two assignments may name the same folder, by mistake or as a placeholder. Keep only the
        // other assignment's results then, so that no late day is counted twice.
        let is_shared = folder == self.results();
        if is_shared {
            results.retain(|summary| summary.title == title);
        }

        Ok(OtherAssignment {
            title: title.to_owned(),
            is_earlier: self.due_order(title) < self.due_order(&self.title),
            results,
            outdated: Vec::new(),
            roster: None,
            dues: BTreeMap::new(),
            by_hand: if is_shared { Vec::new() } else { by_hand::read(folder)? },
        })
    }

    /// Where other assignments look for the results of this one.
    pub fn results(&self) -> &Path {
        self.results_of(&self.title)
    }

    pub fn results_of(&self, title: &str) -> &Path {
        &self.assignment[title].results
    }

    /// The teams of the assignment that is graded.
    pub fn teams(&self) -> &Teams {
        self.teams_of(&self.title)
    }

    pub fn teams_of(&self, title: &str) -> &Teams {
        self.assignment[title].teams.as_ref().unwrap_or(&self.teams)
    }

    /// Whether the assignment that is graded names its own teams, or says that it has none.
    pub fn has_own_teams(&self) -> bool {
        self.assignment[&self.title].teams.is_some()
    }

    /// Whether an assignment's deadline is complete enough to compute lateness. For a future
    /// assignment, the term file may so far give only a date, which is not enough.
    pub fn has_deadline(&self, title: &str) -> bool {
        Moment::of_toml(&self.assignment[title].deadline).is_some()
    }

    /// Matches the names in the term file and in other results to the students of `class`.
    pub fn resolve<'a>(&'a self, class: &'a Class) -> Resolved<'a> {
        let earlier = self.others.iter().filter(|other| other.is_earlier);
        self.resolve_for(&self.title, earlier.map(OtherAssignment::as_earlier), class)
    }

    /// Like [`Term::resolve`], for any assignment. `earlier` has the titles and the results of the
    /// assignments that are due before it.
    pub fn resolve_for<'a>(
        &'a self,
        title: &str,
        earlier: impl Iterator<Item = EarlierResults<'a>>,
        class: &'a Class,
    ) -> Resolved<'a> {
        Resolved::new(self, &self.assignment[title], earlier, class)
    }
}

#[cfg(test)]
mod tests {
    use super::super::calendar::DAY;
    use super::*;
    use crate::grade::students::names::Origin;

    const FILE: &str = r#"
        late_days = 3
        late_cost = 0.1
        [assignment."Lab 2"]
        deadline = 2026-09-25T23:59:00-04:00
        results = "lab2"
        [assignment."Lab 3"]
        deadline = 2026-10-09T23:59:00-04:00
        results = "lab3"
        extensions = { eve = 2, bob = 1 }
        arrived = { kim = 2026-10-11T08:00:00-04:00 }
    "#;

    /// Reads a term file beside results of lab 2, in which Tim has used two late days.
    fn read(text: &str, title: &str) -> Result<Term> {
        let folder = tempfile::TempDir::new().unwrap();
        let path = folder.path().join("term.toml");
        std::fs::create_dir_all(folder.path().join("lab2/tim")).unwrap();
        std::fs::write(folder.path().join("lab2/tim/report.json"), "{\"late_days\": 2}").unwrap();
        std::fs::write(&path, text).unwrap();

        let mut term = Term::read(&path)?;
        term.select(title)?;
        Ok(term)
    }

    fn class() -> Class<'static> {
        let mut class = Class::new(None);
        for name in ["ada", "tim", "eve", "kim"] {
            class.add(name, &[], Origin::Other);
        }
        class.add("red", &["bob".to_owned(), "al".to_owned()], Origin::Other);
        class
    }

    #[test]
    fn late_days_are_counted_over_the_term() {
        let class = class();
        let term = read(FILE, "Lab 3").unwrap();
        let term = term.resolve(&class);
        let deadline = term.due("ada").deadline;
        assert_eq!(deadline, 1_791_604_740, "2026-10-09T23:59:00-04:00");

        // The late days used and the fraction of points lost, `after` seconds past the deadline.
        let late = |name: &str, after: u64| {
            let due = term.due(name);
            let late = due.late(due.arrived.as_ref().map_or(deadline + after, |time| time.seconds));
            (late.days, late.cost)
        };

        assert_eq!(late("ada", 0), (0, 0.0));
        assert_eq!(late("ada", 1), (1, 0.0));
        assert_eq!(late("ada", 3 * DAY), (3, 0.0));
        assert_eq!(late("ada", 3 * DAY + 1), (3, 0.1));
        assert_eq!(late("tim", 2 * DAY), (1, 0.1), "two days were used for lab 2");
        assert_eq!(late("eve", 2 * DAY), (0, 0.0), "an extension");
        assert_eq!(late("red", DAY), (0, 0.0), "the extension of a member");
        assert_eq!(late("kim", 0), (2, 0.0), "an archive that has arrived late");
        assert_eq!(late("ada", 100 * DAY), (3, 1.0));
    }

    #[test]
    fn a_team_has_only_the_days_that_all_members_have_left() {
        let mut class = Class::new(None);
        class.add("blue", &["ada".to_owned(), "tim".to_owned()], Origin::Other);
        let mut term = read(FILE, "Lab 3").unwrap();
        for name in ["ada", "blue"] {
            term.others[0].results.push(Report {
                name: name.to_owned(),
                late_days: 1,
                ..Report::default()
            });
        }
        term.late_days = 5;

        let due = term.resolve(&class).due("blue");
        assert_eq!(due.days_left, 2, "Tim's two days and the team's one are gone");
        assert!(due.team_note.unwrap().contains("(ada 1, tim 2)"));
    }

    #[test]
    fn mistakes_in_the_term_file_are_named() {
        let problem = |text: &str, title: &str| format!("{:#}", read(text, title).unwrap_err());
        assert!(problem(FILE, "Lab 4").contains("[assignment.\"Lab 4\"]"));
        assert!(problem(&FILE.replace("09T23:59:00-04:00", "09"), "Lab 3").contains("time zone"));
        assert!(problem(&FILE.replace("extensions", "extnsions"), "Lab 3").contains("extnsions"));
    }

    #[test]
    fn assignments_may_share_a_results_folder() {
        let class = class();

        let shared = read(&FILE.replace("lab3", "lab2"), "Lab 3").unwrap();
        assert_eq!(shared.resolve(&class).due("tim").days_left, 3, "no day counts twice");
    }
}
