//! Works out each student's deadline and remaining late days from the term file.
//!
//! The term file and the results of earlier assignments may each spell a student's name in their
//! own way. So every name is first matched to the class. A match by a merely similar name is a
//! *guess*, which the student's report mentions.

use std::collections::BTreeMap;

use toml::value::Datetime;

use super::calendar::{DAY, Moment, zone_of};
use super::due::Due;
use super::term::{Assignment, EarlierResults, Term};
use crate::grade::output::notes::count;
use crate::grade::students::class::{Class, Matches};

/// A term file in which the names have been matched to the students of a class.
pub struct Resolved<'a> {
    term: &'a Term,
    assignment: &'a Assignment,
    extensions: ValuesByStudent<'a, u64>,
    arrived: ValuesByStudent<'a, Datetime>,
    earlier: Vec<EarlierLateDays<'a>>,
}

impl<'term> Resolved<'term> {
    pub(super) fn new(
        term: &'term Term,
        assignment: &'term Assignment,
        earlier: impl Iterator<Item = EarlierResults<'term>>,
        class: &'term Class,
    ) -> Self {
        Self {
            term,
            assignment,
            extensions: match_names(class, &assignment.extensions),
            arrived: match_names(class, &assignment.arrived),
            earlier: earlier.map(|results| EarlierLateDays::new(results, class)).collect(),
        }
    }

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
        for EarlierLateDays { title, days } in &self.earlier {
            let results = values_of(days, name);
            if results.is_empty() {
                used.notes.push(format!(
                    "No result of {title} is clearly yours, so it uses no late days."
                ));
            }

            // Of several results of one author, the one with the most late days counts. `None`
            // stands for the team as a whole.
            let mut by_author: BTreeMap<Option<&str>, u64> = BTreeMap::new();
            for NamedValue { name: earlier, matches, value } in results {
                let member = matches.unique().filter(|member| !member.is_team);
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

/// The late days that each student has used on one earlier assignment.
struct EarlierLateDays<'a> {
    title: &'a str,
    days: ValuesByStudent<'a, u64>,
}

impl<'a> EarlierLateDays<'a> {
    fn new(results: EarlierResults<'a>, class: &'a Class) -> Self {
        let mut entries = Vec::new();
        for report in results.reports {
            for name in report.authors() {
                let matches = class.lookup_from(name, report.origin());
                entries.push(NamedValue { name, matches, value: &report.late_days });
            }
        }
        Self { title: results.title, days: by_student(entries.into_iter()) }
    }
}

/// A value from the term file or a report, with the students that its name matches.
struct NamedValue<'a, T> {
    name: &'a str,
    matches: Matches<'a>,
    value: &'a T,
}

impl<T> NamedValue<'_, T> {
    /// A note for the student if the name of this entry of the term file only resembles hers.
    fn guess_note(&self, what: &str) -> Option<String> {
        self.matches
            .is_guess
            .then(|| format!("The term file's {what} for {} is taken to be yours.", self.name))
    }
}

/// Values grouped by the name under which their student or team is graded. A value whose name
/// matches no student, or several, is stored under `None`.
type ValuesByStudent<'a, T> = BTreeMap<Option<&'a str>, Vec<NamedValue<'a, T>>>;

fn by_student<'a, T>(entries: impl Iterator<Item = NamedValue<'a, T>>) -> ValuesByStudent<'a, T> {
    let mut values = ValuesByStudent::new();
    for entry in entries {
        values
            .entry(entry.matches.unique().map(|member| &*member.graded_as))
            .or_default()
            .push(entry);
    }
    values
}

fn match_names<'a, T>(class: &'a Class, values: &'a BTreeMap<String, T>) -> ValuesByStudent<'a, T> {
    let named =
        |(name, value): (&'a String, _)| NamedValue { name, matches: class.lookup(name), value };
    by_student(values.iter().map(named))
}

/// Returns the values for the student or team that is graded under `name`. A value whose name only
/// resembles a student's is a guess, so it is used only if that student has no other value.
fn values_of<'a, T>(
    entries: &'a ValuesByStudent<'a, T>,
    name: &'a str,
) -> Vec<&'a NamedValue<'a, T>> {
    let (guessed, sure): (Vec<_>, Vec<_>) =
        entries.get(&Some(name)).into_iter().flatten().partition(|entry| entry.matches.is_guess);
    let member = |entry: &NamedValue<T>| entry.matches.unique().map(|member| member.name.clone());
    let is_only_entry = |entry: &&NamedValue<T>| {
        sure.iter().chain(&guessed).filter(|other| member(other) == member(entry)).count() == 1
    };
    sure.iter().copied().chain(guessed.iter().copied().filter(is_only_entry)).collect()
}

/// A warning for each entry under `setting` that [`values_of`] gives to no student.
fn unused_entries<T>(setting: &str, entries: &ValuesByStudent<T>) -> Vec<String> {
    let mut warnings = Vec::new();
    for entry in entries.values().flatten() {
        let problem = match entry.matches.unique() {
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
