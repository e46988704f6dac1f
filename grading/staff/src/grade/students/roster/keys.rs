//! Gives each student of a roster a unique *key*, which names the folder with her results.
//!
//! Most students already have one: their login, address, number or name. This file deals with those
//! who have none, and with rows that have the same. Two students with one key would overwrite each
//! other's grades, so we reject the roster rather than guess.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};

use super::person::{Person, normalise_id};
use crate::grade::students::names::{RepositoryPath, safe_name};

/// Gives a key to the students of whom only a URL is known. `course/ada.git` is named after the
/// repository. Forks such as `ada/labs.git` have equal names, and are named after their owners.
pub(super) fn name_after_repositories(people: &mut [Person]) {
    let urls: BTreeSet<String> = people.iter().map(|person| person.repository.clone()).collect();
    let names: BTreeSet<&str> = urls.iter().map(|url| RepositoryPath::of(url).name).collect();
    let names_are_unique = names.len() == urls.len();
    let mut count_by_owner: BTreeMap<&str, usize> = BTreeMap::new();
    for url in &urls {
        *count_by_owner.entry(RepositoryPath::of(url).owner).or_default() += 1;
    }

    for person in people.iter_mut().filter(|person| person.key.is_empty()) {
        let RepositoryPath { owner, name } = RepositoryPath::of(&person.repository);
        person.key = if names_are_unique {
            safe_name(name)
        } else if count_by_owner[owner] == 1 {
            safe_name(owner)
        } else {
            safe_name(&format!("{owner}-{name}"))
        };
    }
}

/// Merges repeated rows and numbers namesakes. Fails if two students cannot be told apart.
pub(super) fn make_keys_unique(people: Vec<Person>) -> Result<Vec<Person>> {
    let mut unique: Vec<Person> = Vec::new();
    let mut position_by_key: BTreeMap<String, usize> = BTreeMap::new();
    for mut person in people {
        if let Some(&position) = position_by_key.get(&normalise_id(&person.key)) {
            let other = &unique[position];
            if person.is_namesake_of(other) {
                person.key += &format!("_{}", person.submission);
            } else if person.repeats(other) {
                unique[position].merge(person);
                continue;
            } else {
                bail!(
                    "lines {} and {}: two students are {}. Give each a login, email or id of their \
                     own",
                    other.line,
                    person.line,
                    person.key
                );
            }
        }

        position_by_key.entry(normalise_id(&person.key)).or_insert(unique.len());
        unique.push(person);
    }

    for person in &mut unique {
        person.ids.push(normalise_id(&person.key));
    }
    Ok(unique)
}

impl Person {
    fn has_only_a_name(&self) -> bool {
        self.ids.is_empty() && !self.name.is_empty()
    }

    /// Whether only the platform's number tells this student from an earlier one with the same key,
    /// as in `Participant 5,Wei Li` and `Participant 6,Wei Li`.
    fn is_namesake_of(&self, earlier: &Person) -> bool {
        self.has_only_a_name() && self.submission != earlier.submission
    }

    /// Whether this row lists an earlier student again, as for a second section. An equal name
    /// alone does not show that. The staff may have added an alias or a repository to only one row.
    fn repeats(&self, earlier: &Person) -> bool {
        let agree = |one: &str, other: &str| one == other || one.is_empty() || other.is_empty();
        let has_same_identity = !self.has_only_a_name()
            && !earlier.has_only_a_name()
            && self.name == earlier.name
            && (self.has_ids_of(earlier) || earlier.has_ids_of(self))
            && agree(&self.repository, &earlier.repository)
            && self.submission == earlier.submission;
        has_same_identity || self.cells == earlier.cells
    }

    fn has_ids_of(&self, other: &Person) -> bool {
        other.ids.iter().all(|id| self.ids.contains(id))
    }

    /// Adds what only a later row of the same student has.
    fn merge(&mut self, later: Person) {
        self.ids.extend(later.ids);
        self.spellings.extend(later.spellings);
        if self.repository.is_empty() {
            self.repository = later.repository;
        }
        for (cell, later_cell) in self.cells.iter_mut().zip(later.cells) {
            if cell.is_empty() {
                *cell = later_cell;
            }
        }
    }
}
