//! Assigns values that are listed under a name, such as extensions, to the students of a class.
//!
//! A name that only resembles a student's, as `zoe` resembles `Zoë`, is a *guess*. A guess is used
//! only if nothing else is listed for that student. A name that matches no student, or several, is
//! never used, and the staff is warned about it.

use std::collections::BTreeMap;

use crate::grade::students::class::{Class, Matches};

/// A value from the term file or a report, with the students that its name matches.
pub(super) struct NamedValue<'a, T> {
    pub name: &'a str,
    pub matches: Matches<'a>,
    pub value: &'a T,
}

impl<T> NamedValue<'_, T> {
    /// A note for the student if this entry is a guess. `what` says what kind of value it has.
    pub fn guess_note(&self, what: &str) -> Option<String> {
        self.matches
            .is_guess
            .then(|| format!("The term file's {what} for {} is taken to be yours.", self.name))
    }

    /// The class's own name for the student, if exactly one matches.
    fn student(&self) -> Option<&str> {
        self.matches.unique().map(|member| member.name.as_str())
    }
}

/// Values grouped by the name under which their student or team is graded.
pub(super) struct ValuesByStudent<'a, T> {
    matched: BTreeMap<&'a str, Vec<NamedValue<'a, T>>>,
    /// The values whose names match no student, or several.
    unmatched: Vec<NamedValue<'a, T>>,
}

impl<'a, T> ValuesByStudent<'a, T> {
    pub fn new(entries: impl Iterator<Item = NamedValue<'a, T>>) -> Self {
        let mut values = Self { matched: BTreeMap::new(), unmatched: Vec::new() };
        for entry in entries {
            match entry.matches.unique() {
                Some(member) => values.matched.entry(&member.graded_as).or_default().push(entry),
                None => values.unmatched.push(entry),
            }
        }
        values
    }

    /// Matches the names in a table of the term file.
    pub fn match_names(class: &'a Class, table: &'a BTreeMap<String, T>) -> Self {
        Self::new(table.iter().map(|(name, value)| NamedValue {
            name,
            matches: class.lookup(name),
            value,
        }))
    }

    /// The values that apply to a student, or to any member of a team. Guesses come last.
    pub fn of(&self, graded_as: &str) -> Vec<&NamedValue<'a, T>> {
        let Some(group) = self.matched.get(graded_as) else { return Vec::new() };
        let mut usable: Vec<_> =
            group.iter().filter(|entry| !is_contested_guess(entry, group)).collect();
        usable.sort_by_key(|entry| entry.matches.is_guess);
        usable
    }

    /// A warning for each value that applies to nobody. `table` is their key in the term file.
    pub fn unused_warnings(&self, table: &str) -> Vec<String> {
        let warning = |name: &str, problem: &str| {
            format!("The term file: {name} under `{table}` {problem}: not used.")
        };

        let mut warnings = Vec::new();
        for entry in &self.unmatched {
            warnings.push(warning(entry.name, &entry.matches.problem()));
        }
        for group in self.matched.values() {
            for entry in group.iter().filter(|entry| is_contested_guess(entry, group)) {
                let student = entry.student().unwrap_or_default();
                let problem = format!("may mean {student}, and so may another name");
                warnings.push(warning(entry.name, &problem));
            }
        }
        warnings
    }
}

/// Whether `entry` is a guess, and its `group` has another entry for the same student.
fn is_contested_guess<T>(entry: &NamedValue<T>, group: &[NamedValue<T>]) -> bool {
    let for_same_student = group.iter().filter(|other| other.student() == entry.student());
    entry.matches.is_guess && for_same_student.count() > 1
}
