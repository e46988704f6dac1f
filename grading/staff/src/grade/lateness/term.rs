//! The term file: deadlines, late days, extensions and teams, as in `grading/term.toml`.
//!
//! [`Term`] is the file as the staff wrote it. Matching its names to the students of a class gives
//! a [`Resolved`], from which each student or team gets a [`Due`]: a personal deadline, and the
//! late days that the earlier assignments have left.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use serde::Deserialize;
use toml::value::Datetime;

use super::calendar::{DAY, Moment, zone_of};
use crate::grade::output::by_hand::{self, Change};
use crate::grade::output::notes::count;
use crate::grade::output::report::Report;
use crate::grade::output::results;
use crate::grade::students::class::{Class, Matches};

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
    late_days: u64,
    /// The fraction of its earned points that a submission loses for each day that the student's
    /// late days do not cover, from 0 to 1.
    #[serde(default)]
    late_cost: f64,
    /// The roster of the whole term.
    pub roster: Option<PathBuf>,
    /// The teams of all assignments that do not name their own.
    #[serde(default)]
    teams: Teams,
    /// The settings of each assignment, keyed by the title in that assignment's `grade.toml`.
    #[serde(default)]
    assignment: BTreeMap<String, Assignment>,
    /// `title` names the assignment being graded, and `others` holds the other assignments in the
    /// order of their deadlines. [`Term::select`] sets both.
    #[serde(skip)]
    title: String,
    #[serde(skip)]
    pub others: Vec<OtherAssignment>,
}

/// A section such as `[assignment."Lab 3"]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Assignment {
    deadline: Datetime,
    /// The results folder, from which later assignments read the late days used.
    results: PathBuf,
    /// Extensions in days, by student or team.
    #[serde(default)]
    extensions: BTreeMap<String, u64>,
    /// Submission times that the staff has entered, by student or team. They override the times
    /// from commits and from the roster.
    #[serde(default)]
    arrived: BTreeMap<String, Datetime>,
    /// If present, replaces the term's teams for this assignment. An empty table means that
    /// students work alone.
    teams: Option<Teams>,
}

impl Assignment {
    /// The deadline in seconds since 1970, or 0 if it lacks a time of day or a time zone.
    fn deadline(&self) -> u64 {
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
}

/// The results of an assignment whose late days are no longer available.
pub struct EarlierResults<'a> {
    pub title: &'a str,
    pub reports: Vec<&'a Report>,
}

impl OtherAssignment {
    pub fn as_earlier(&self) -> EarlierResults<'_> {
        EarlierResults { title: &self.title, reports: self.results.iter().collect() }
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
            bail!("there is no [assignment.{title:?}], the title in the grade.toml");
        };
        for time in assignment.arrived.values().chain([&assignment.deadline]) {
            if Moment::of_toml(time).is_none() {
                bail!("{time}: write date, time and time zone: 2026-10-09T23:59:00-04:00");
            }
        }

        let mut others =
            Vec::from_iter(self.assignment.iter().filter(|(other, _)| *other != title));
        others.sort_by_key(|(_, other)| other.deadline());
        for (other_title, other) in others {
            let mut results = results::summaries(&other.results)?;
            // Two assignments may name the same folder, by mistake or as a placeholder. Keep only
            // the other assignment's results then, so that no late day is counted twice.
            let is_shared = other.results == assignment.results;
            results.retain(|summary| !is_shared || summary.title == *other_title);
            self.others.push(OtherAssignment {
                title: other_title.clone(),
                is_earlier: (other.deadline(), &**other_title) < (assignment.deadline(), title),
                results,
                outdated: Vec::new(),
                by_hand: if is_shared { Vec::new() } else { by_hand::read(&other.results)? },
            });
        }

        title.clone_into(&mut self.title);
        Ok(())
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
        let assignment = &self.assignment[title];
        let days_used = |EarlierResults { title, reports }: EarlierResults<'a>| {
            let authors = reports.into_iter().flat_map(|report| {
                report.authors().iter().map(move |name| Named {
                    name,
                    matches: class.lookup_from(name, report.origin()),
                    value: &report.late_days,
                })
            });
            (title, by_student(authors))
        };

        Resolved {
            term: self,
            assignment,
            extensions: match_names(class, &assignment.extensions),
            arrived: match_names(class, &assignment.arrived),
            days_used: earlier.map(days_used).collect(),
        }
    }
}

/// A value from the term file or a report, with the students that its name matches.
struct Named<'a, T> {
    name: &'a str,
    matches: Matches<'a>,
    value: &'a T,
}

impl<T> Named<'_, T> {
    /// A note for the student if the name of this entry of the term file only resembles hers.
    fn guess_note(&self, what: &str) -> Option<String> {
        self.matches
            .is_guess
            .then(|| format!("The term file's {what} for {} is taken to be yours.", self.name))
    }
}

/// Values grouped by the name under which their student or team is graded. A value whose name
/// matches no student, or several, is stored under `None`.
type Values<'a, T> = BTreeMap<Option<&'a str>, Vec<Named<'a, T>>>;

fn by_student<'a, T>(entries: impl Iterator<Item = Named<'a, T>>) -> Values<'a, T> {
    let mut values = Values::new();
    for entry in entries {
        values.entry(entry.matches.one().map(|member| &*member.graded_as)).or_default().push(entry);
    }
    values
}

fn match_names<'a, T>(class: &'a Class, values: &'a BTreeMap<String, T>) -> Values<'a, T> {
    let named = |(name, value): (&'a String, _)| Named { name, matches: class.lookup(name), value };
    by_student(values.iter().map(named))
}

/// Returns the values for the student or team that is graded under `name`. A value whose name only
/// resembles a student's is a guess, so it is used only if that student has no other value.
fn values_of<'a, T>(entries: &'a Values<'a, T>, name: &'a str) -> Vec<&'a Named<'a, T>> {
    let (guessed, sure): (Vec<_>, Vec<_>) =
        entries.get(&Some(name)).into_iter().flatten().partition(|entry| entry.matches.is_guess);
    let member = |entry: &Named<T>| entry.matches.one().map(|member| member.name.clone());
    let is_only_entry = |entry: &&Named<T>| {
        sure.iter().chain(&guessed).filter(|other| member(other) == member(entry)).count() == 1
    };
    sure.iter().copied().chain(guessed.iter().copied().filter(is_only_entry)).collect()
}

/// A term file in which the names have been matched to the students of a class.
pub struct Resolved<'a> {
    term: &'a Term,
    assignment: &'a Assignment,
    extensions: Values<'a, u64>,
    arrived: Values<'a, Datetime>,
    /// For each earlier assignment, holds its title and the late days that each student used on it.
    days_used: Vec<(&'a str, Values<'a, u64>)>,
}

impl Resolved<'_> {
    /// When the assignment is due for the student or team that is graded under `name`.
    pub fn due(&self, name: &str) -> Due {
        let assignment = self.assignment;
        let DaysUsed { by_team, by_member, notes: late_notes } = self.days_used_by(name);
        // A team has only the late days that all its members still have, so the member who has used
        // the most decides.
        let days_used = by_team + by_member.values().copied().max().unwrap_or(0);

        let extension =
            values_of(&self.extensions, name).into_iter().max_by_key(|entry| entry.value);
        let arrived = values_of(&self.arrived, name).into_iter().next();
        let mut notes = Vec::new();
        notes.extend(extension.and_then(|entry| entry.guess_note("extension")));
        notes.extend(arrived.and_then(|entry| entry.guess_note("time of arrival")));

        let extension = extension.map_or(0, |entry| entry.value.saturating_mul(DAY));
        Due {
            common_deadline: assignment.deadline(),
            deadline: assignment.deadline().saturating_add(extension),
            zone: zone_of(&assignment.deadline).unwrap_or(0),
            days_left: self.term.late_days.saturating_sub(days_used),
            day_cost: self.term.late_cost,
            arrived: arrived.and_then(|entry| Moment::of_toml(entry.value)),
            notes,
            late_notes,
            team_note: unequal_days_note(&by_member),
        }
    }

    /// Adds up the late days of the earlier assignments for a student or team.
    fn days_used_by<'a>(&'a self, name: &'a str) -> DaysUsed<'a> {
        let mut used = DaysUsed::default();
        for (title, entries) in &self.days_used {
            let results = values_of(entries, name);
            if results.is_empty() {
                used.notes.push(format!(
                    "No result of {title} is clearly yours, so it uses no late days."
                ));
            }

            // Of several results of one author, the one with the most late days counts. `None`
            // stands for the team as a whole.
            let mut by_author: BTreeMap<Option<&str>, u64> = BTreeMap::new();
            for Named { name: earlier, matches, value } in results {
                let member = matches.one().filter(|member| !member.is_team);
                let days = by_author.entry(member.map(|member| member.name.as_str())).or_default();
                *days = (*days).max(**value);
                if matches.is_guess {
                    let days = count(**value, "late day");
                    let note = format!("In {title}, {earlier} is assumed to be you, with {days}.");
                    used.notes.push(note);
                }
            }

            for (author, days) in by_author {
                match author {
                    Some(member) => *used.by_member.entry(member).or_default() += days,
                    None => used.by_team += days,
                }
            }
        }
        used
    }

    /// Returns a warning for each entry under `extensions` or `arrived` that has no effect, because
    /// its name does not clearly identify a student.
    pub fn unused(&self) -> Vec<String> {
        let mut warnings = unused_entries("extensions", &self.extensions);
        warnings.extend(unused_entries("arrived", &self.arrived));
        warnings
    }
}

fn unused_entries<T>(setting: &str, entries: &Values<T>) -> Vec<String> {
    let mut warnings = Vec::new();
    for entry in entries.values().flatten() {
        let problem = match entry.matches.one() {
            None => entry.matches.problem(),
            Some(member) => {
                let used = values_of(entries, &member.graded_as);
                if used.iter().any(|used| used.name == entry.name) {
                    continue;
                }
                format!("may mean {}, and so may another name", member.name)
            }
        };
        let name = entry.name;
        warnings.push(format!("The term file: {name} under `{setting}` {problem}: not used."));
    }
    warnings
}

/// The late days that a student or team has used on earlier assignments.
#[derive(Default)]
struct DaysUsed<'a> {
    /// The days of results under the team's name, which apply to all members.
    by_team: u64,
    by_member: BTreeMap<&'a str, u64>,
    /// See [`Due::late_notes`].
    notes: Vec<String>,
}

/// See [`Due::team_note`].
fn unequal_days_note(by_member: &BTreeMap<&str, u64>) -> Option<String> {
    if by_member.values().min() == by_member.values().max() {
        return None;
    }
    let each: Vec<String> = by_member.iter().map(|(name, days)| format!("{name} {days}")).collect();
    Some(format!(
        "The members have used different numbers of late days ({}). The team has only the days \
         that all of them have left.",
        each.join(", ")
    ))
}

/// When an assignment is due for one student or team.
#[derive(Debug, Default)]
pub struct Due {
    /// `common_deadline` is the deadline of the class, and `deadline` includes this student's
    /// extension. Both are in seconds since 1970.
    pub common_deadline: u64,
    pub deadline: u64,
    /// The time zone of the deadline, in minutes east of UTC.
    pub zone: i64,
    /// The late days that remain after the earlier assignments.
    pub days_left: u64,
    /// The fraction of the points that each day beyond `days_left` costs.
    pub day_cost: f64,
    /// When the submission arrived, if the term file has the time.
    pub arrived: Option<Moment>,
    /// Notes for the report about uncertain matches of names. `notes` concerns extensions and
    /// arrival times. `late_notes` concerns earlier results, and is shown only if the submission is
    /// late.
    pub notes: Vec<String>,
    pub late_notes: Vec<String>,
    /// Explains a team's penalty if one of its members has more late days left.
    pub team_note: Option<String>,
}

/// How late a submission is.
#[derive(Debug, Default, PartialEq)]
pub struct Late {
    /// The late days that it uses.
    pub days: u64,
    /// The fraction of its points that it loses for the days that no late day covers.
    pub cost: f64,
    /// The sentence that explains it; empty if it is in time.
    pub text: String,
}

impl Due {
    /// The days from the deadline to `time`, rounded up.
    pub fn days_late(&self, time: u64) -> u64 {
        Due::days(self.deadline, time)
    }

    /// Like [`Due::days_late`], but counts from the given deadline.
    pub fn days(deadline: u64, time: u64) -> u64 {
        time.saturating_sub(deadline).div_ceil(DAY)
    }

    /// The share of its points that a submission of this time loses: 0 to 1.
    pub fn cost(&self, time: u64) -> f64 {
        (self.days_late(time).saturating_sub(self.days_left) as f64 * self.day_cost).min(1.0)
    }

    /// How late a submission of this time is.
    pub fn late(&self, time: u64) -> Late {
        let days = self.days_late(time);
        let left = self.days_left;
        let cost = self.cost(time);

        let late = count(days, "day");
        let free = count(left, "late day");
        let verb = if left == 1 { "was" } else { "were" };
        let price = format!("this costs {:.0} % of the points earned", 100.0 * cost);
        let text = match days.saturating_sub(left) {
            _ if days == 0 => String::new(),
            0 => format!("{late} late, within the {free} that {verb} left"),
            _ if left == 0 => format!("{late} late, with no late days left: {price}"),
            beyond => {
                format!("{late} late, {beyond} more than the {free} that {verb} left: {price}")
            }
        };
        Late { days: days.min(left), cost, text }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grade::students::names::Origin;

    const FILE: &str = "
        late_days = 3
        late_cost = 0.1
        [assignment.\"Lab 2\"]
        deadline = 2026-09-25T23:59:00-04:00
        results = \"lab2\"
        [assignment.\"Lab 3\"]
        deadline = 2026-10-09T23:59:00-04:00
        results = \"lab3\"
        extensions = { eve = 2, bob = 1 }
        arrived = { kim = 2026-10-11T08:00:00-04:00 }
    ";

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
        assert_eq!(deadline, 1_791_604_740);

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
