//! Works out each student's deadline and remaining late days from the term file.
//!
//! The term file and the results of earlier assignments may each spell a student's name in their
//! own way. So every name is first matched to the class. A match by a merely similar name is a
//! *guess*, which the student's report mentions.
//!
//! *Late days* are an allowance for the whole term: what a student has used on earlier assignments
//! is no longer available for this one.

use std::collections::BTreeMap;

use toml::value::Datetime;

use super::calendar::{DAY, Moment, zone_of};
use super::due::Due;
use super::matching::{NamedValue, ValuesByStudent};
use super::term::{Assignment, EarlierResults, Term};
use crate::grade::output::notes::count;
use crate::grade::students::class::Class;

/// A term file in which the names have been matched to the students of a class.
pub struct Resolved<'a> {
    term: &'a Term,
    assignment: &'a Assignment,
    /// Extensions of the deadline, in days.
    extensions: ValuesByStudent<'a, u64>,
    /// Times of submission that the staff has entered.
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
            extensions: ValuesByStudent::match_names(class, &assignment.extensions),
            arrived: ValuesByStudent::match_names(class, &assignment.arrived),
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

        let extension = self.extensions.of(name).into_iter().max_by_key(|entry| entry.value);
        let arrived = self.arrived.of(name).into_iter().next();
        let mut notes = Vec::new();
        notes.extend(extension.and_then(|entry| entry.guess_note("extension")));
        notes.extend(arrived.and_then(|entry| entry.guess_note("time of arrival")));

        let extension_s = extension.map_or(0, |entry| entry.value.saturating_mul(DAY));
        Due {
            common_deadline: assignment.deadline(),
            deadline: assignment.deadline().saturating_add(extension_s),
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
            let results = days.of(name);
            used.add_days(&results);
            used.add_notes(title, &results);
        }
        used
    }

    /// Returns a warning for each entry under `extensions` or `arrived` that has no effect, because
    /// its name does not clearly identify a student.
    pub fn unused(&self) -> Vec<String> {
        let mut warnings = self.extensions.unused_warnings("extensions");
        warnings.extend(self.arrived.unused_warnings("arrived"));
        warnings
    }
}

/// The late days that a student or team has used on earlier assignments.
#[derive(Default)]
struct DaysUsed<'a> {
    /// The days of results under the team's name, which apply to all members.
    by_team: u64,
    by_member: BTreeMap<&'a str, u64>,
    /// Notes on earlier results that are missing or were guessed.
    notes: Vec<String>,
}

impl<'a> DaysUsed<'a> {
    /// Adds the late days of one assignment. If the team or a member has several `results` in it,
    /// the one with the most late days counts.
    fn add_days(&mut self, results: &[&NamedValue<'a, u64>]) {
        let mut team_days = 0;
        let mut member_days: BTreeMap<&str, u64> = BTreeMap::new();
        for result in results {
            let most_days = match result.matches.unique() {
                Some(member) if !member.is_team => member_days.entry(&member.name).or_default(),
                _ => &mut team_days,
            };
            *most_days = u64::max(*most_days, *result.value);
        }

        self.by_team += team_days;
        for (member, days) in member_days {
            *self.by_member.entry(member).or_default() += days;
        }
    }

    /// Tells the student if her result in the assignment `title` is missing, or was guessed.
    fn add_notes(&mut self, title: &str, results: &[&NamedValue<u64>]) {
        if results.is_empty() {
            self.notes
                .push(format!("No result of {title} is clearly yours, so it uses no late days."));
        }
        for guess in results.iter().filter(|result| result.matches.is_guess) {
            let name = guess.name;
            let days = count(*guess.value, "late day");
            self.notes.push(format!("In {title}, {name} is assumed to be you, with {days}."));
        }
    }
}

/// Explains a team's allowance if its members have used different numbers of late days.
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
                let matches = class.lookup_author(name, report.origin(), results.roster);
                entries.push(NamedValue { name, matches, value: &report.late_days });
            }
        }
        Self { title: results.title, days: ValuesByStudent::new(entries.into_iter()) }
    }
}
