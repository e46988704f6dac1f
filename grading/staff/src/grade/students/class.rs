//! Matches names to students.
//!
//! One student has many names: in files, in the term file, in the results of other assignments, in
//! `by-hand.csv`. All of them are resolved here, by the first rule that applies:
//!
//! 1. The name is the same.
//! 2. The roster has both names for one student.
//! 3. The names differ only in case, accents, the name of the assignment or Moodle's number. This
//!    is a guess, and the caller reports it.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use super::names::{Label, Origin, fold, safe_name, split_number, without_assignment};
use super::roster::Roster;

/// The students and teams of one assignment.
#[derive(Debug)]
pub struct Class<'a> {
    pub roster: Option<&'a Roster>,
    pub members: Vec<Member>,
    /// Maps each key to the positions of the members that have it, in ascending order.
    index: BTreeMap<Key, Vec<usize>>,
    /// The same for [`NameForms::keys`]. It is slow to build, and only guesses need it.
    similar: OnceCell<BTreeMap<String, Vec<usize>>>,
    /// The names of each team's members.
    teams: BTreeMap<String, Vec<String>>,
}

/// A student or a team. The team `red` of Ada and Eve gives three members of the class: `red`,
/// `ada` and `eve`, all of which are graded as `red`.
#[derive(Debug)]
pub struct Member {
    pub name: String,
    /// The name of the results directory. For a team member, this is the team's name.
    pub graded_as: String,
    pub is_team: bool,
    /// The student's index in the roster, if the roster has this student.
    pub person: Option<usize>,
    origin: Origin,
}

impl Member {
    fn forms(&self) -> NameForms {
        NameForms::new(&self.name, self.origin)
    }
}

/// The members that a name matches.
#[derive(Debug)]
pub struct Matches<'a> {
    pub members: Vec<&'a Member>,
    /// Whether the name only resembles those of the members (rule 3).
    pub is_guess: bool,
}

impl<'a> Matches<'a> {
    /// The member, if there is exactly one.
    pub fn unique(&self) -> Option<&'a Member> {
        (self.members.len() == 1).then(|| self.members[0])
    }

    /// Why the name identifies no single member, as the end of a sentence.
    pub fn problem(&self) -> String {
        let names: Vec<&str> = self.members.iter().map(|member| member.name.as_str()).collect();
        match names[..] {
            [] => "matches no student".to_owned(),
            _ => format!("matches several students ({})", names.join(", ")),
        }
    }
}

/// A key for looking up members.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    /// The name as [`safe_name`] writes it. Two names are the same if this is equal.
    Safe(String),
    /// [`Member::person`].
    Person(usize),
}

impl<'a> Class<'a> {
    pub fn new(roster: Option<&'a Roster>) -> Class<'a> {
        Class {
            roster,
            members: Vec::new(),
            index: BTreeMap::new(),
            similar: OnceCell::new(),
            teams: BTreeMap::new(),
        }
    }

    fn push(&mut self, member: Member) {
        let name = Key::Safe(safe_name(&member.name));
        for key in [name].into_iter().chain(member.person.map(Key::Person)) {
            self.index.entry(key).or_default().push(self.members.len());
        }
        if let Some(similar) = self.similar.get_mut() {
            index_forms(similar, &member, self.members.len());
        }
        self.members.push(member);
    }

    /// The members with one of these keys, in the order in which they were added.
    fn members_with(&self, keys: impl IntoIterator<Item = Key>) -> Vec<&Member> {
        let found = keys.into_iter().filter_map(|key| self.index.get(&key)).flatten();
        BTreeSet::from_iter(found).into_iter().map(|position| &self.members[*position]).collect()
    }

    /// The members that are the student at this position in the roster.
    pub fn of_person(&self, person: usize) -> Vec<&Member> {
        self.members_with([Key::Person(person)])
    }

    /// The position of a student in the roster, if it is clear.
    pub fn roster_position(&self, name: &str) -> Option<usize> {
        let found = self.roster?.find(name);
        (found.len() == 1).then(|| found[0])
    }

    /// Adds a student, or a team with its members, unless the name is known.
    pub fn add(&mut self, name: &str, members: &[String], origin: Origin) {
        if members.is_empty() {
            self.add_student(name, name, origin);
            return;
        }

        // A team that is named after one of its members needs no entry of its own.
        let is_named_after_member = members.iter().any(|member| member == name);
        if !is_named_after_member && !self.contains(name, name) {
            self.push(Member {
                name: name.to_owned(),
                graded_as: name.to_owned(),
                is_team: true,
                person: None,
                origin,
            });
        }
        for member in members {
            self.add_student(member, name, origin);
            let known = self.teams.entry(name.to_owned()).or_default();
            if !known.contains(member) {
                known.push(member.clone());
            }
        }
    }

    /// The members of a team; empty for any other name.
    pub fn members_of(&self, team: &str) -> &[String] {
        self.teams.get(team).map_or(&[], Vec::as_slice)
    }

    fn add_student(&mut self, name: &str, graded_as: &str, origin: Origin) {
        if !self.contains(name, graded_as) {
            self.push(Member {
                name: name.to_owned(),
                graded_as: graded_as.to_owned(),
                is_team: false,
                person: self.roster_position(name),
                origin,
            });
        }
    }

    fn contains(&self, name: &str, graded_as: &str) -> bool {
        let namesakes = self.members_with([Key::Safe(safe_name(name))]);
        namesakes.iter().any(|member| member.name == name && member.graded_as == graded_as)
    }

    /// Adds the teams of which no member is in the class yet. `teams` maps each to its members.
    pub(crate) fn add_missing_teams(&mut self, teams: &BTreeMap<String, Vec<String>>) {
        for (team, members) in teams {
            if members.iter().all(|member| self.lookup(member).members.is_empty()) {
                self.add(team, members, Origin::Other);
            }
        }
    }

    /// Adds the students of the roster who are not there yet.
    pub fn add_roster(&mut self) {
        let Some(roster) = self.roster else { return };
        for (position, person) in roster.people.iter().enumerate() {
            if self.of_person(position).is_empty() {
                self.push(Member {
                    name: person.key.clone(),
                    graded_as: person.key.clone(),
                    is_team: false,
                    person: Some(position),
                    origin: Origin::Other,
                });
            }
        }
    }

    /// The members that match a name which the staff has typed.
    pub fn lookup(&self, name: &str) -> Matches<'_> {
        self.lookup_from(name, Origin::Other)
    }

    /// The members that match a name from another assignment. That assignment's `roster` may be the
    /// only one that knows the name, as an alias.
    pub fn lookup_author(
        &self,
        name: &str,
        origin: Origin,
        roster: Option<&Roster>,
    ) -> Matches<'_> {
        let matches = self.lookup_from(name, origin);
        if matches.is_guess
            && let Some(roster) = roster
            && let [position] = roster.find(name)[..]
        {
            let by_key = self.lookup_from(&roster.people[position].key, origin);
            if !by_key.is_guess {
                return by_key;
            }
        }
        matches
    }

    /// The members that a name matches, by the three rules at the top of this file.
    pub fn lookup_from(&self, name: &str, origin: Origin) -> Matches<'_> {
        if self.members.is_empty() {
            return Matches { members: Vec::new(), is_guess: true };
        }

        let same_name = self.members_with([Key::Safe(safe_name(name))]);
        if !same_name.is_empty() {
            return Matches { members: same_name, is_guess: false };
        }

        let people = self.roster.map(|roster| roster.find(name)).unwrap_or_default();
        let same_person = self.members_with(people.iter().copied().map(Key::Person));
        if !same_person.is_empty() {
            return Matches { members: same_person, is_guess: false };
        }

        let mut similar = self.members_resembling(&NameForms::new(name, origin));
        if !people.is_empty() {
            // Two students in the roster are never merged, however similar their names are.
            similar.retain(|member| member.person.is_none());
        }
        Matches { members: similar, is_guess: true }
    }

    fn members_resembling(&self, forms: &NameForms) -> Vec<&Member> {
        let index = self.similar.get_or_init(|| {
            let mut index = BTreeMap::new();
            for (position, member) in self.members.iter().enumerate() {
                index_forms(&mut index, member, position);
            }
            index
        });

        let positions =
            BTreeSet::from_iter(forms.keys().filter_map(|key| index.get(key)).flatten());
        let candidates = positions.into_iter().map(|&position| &self.members[position]);
        candidates.filter(|member| member.forms().resembles(forms)).collect()
    }
}

fn index_forms(index: &mut BTreeMap<String, Vec<usize>>, member: &Member, position: usize) {
    for key in member.forms().keys() {
        index.entry(key.clone()).or_default().push(position);
    }
}

/// A name, prepared for comparisons.
#[derive(Debug)]
struct NameForms {
    /// The student's part of the name, without case, accents and punctuation.
    folded: String,
    /// `folded` without the platform's number, if there is one.
    unnumbered: Option<String>,
    is_from_moodle: bool,
}

impl NameForms {
    fn new(name: &str, origin: Origin) -> NameForms {
        // Earlier releases named a result after the whole uploaded file, so `name` may still
        // contain what the platform added. Reduce it to the student's name.
        let student = Label::of_folder(name).student;
        NameForms {
            folded: fold(&without_assignment(&student)),
            unnumbered: split_number(&student).map(|(name, _)| fold(name)),
            is_from_moodle: origin == Origin::Moodle || Origin::of(name) == Origin::Moodle,
        }
    }

    /// Two names that resemble each other have one of these keys in common.
    fn keys(&self) -> impl Iterator<Item = &String> {
        [&self.folded].into_iter().chain(&self.unnumbered)
    }

    /// Whether both names may mean one student, as `Ada Byron` and `ada_byron_1234` do.
    fn resembles(&self, other: &NameForms) -> bool {
        if self.folded == other.folded {
            return true;
        }
        match (&self.unnumbered, &other.unnumbered) {
            // Moodle's numbers change between assignments. Other numbers identify a student.
            (Some(name), Some(other_name)) => {
                name == other_name && (self.is_from_moodle || other.is_from_moodle)
            }
            (Some(name), None) => *name == other.folded,
            (None, Some(other_name)) => self.folded == *other_name,
            (None, None) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_guessed_only_if_nothing_fits_better() {
        let mut class = Class::new(None);
        for name in ["Eve", "eve", "Zoë", "lab3-bob", "liwei_11", "liwei_12"] {
            class.add(name, &[], Origin::Other);
        }
        class.add("Ada_Byron_1301", &[], Origin::Moodle);
        class.add("red", &["kim".to_owned()], Origin::Other);

        // The names under which the matches are graded, with a question mark for a guess.
        let lookup = |name: &str| {
            let matches = class.lookup(name);
            let names: Vec<&str> =
                matches.members.iter().map(|member| &*member.graded_as).collect();
            names.join(" ") + if matches.is_guess { "?" } else { "" }
        };
        for (name, expected) in [
            ("eve", "eve"),
            ("EVE", "Eve eve?"),
            ("zoe", "Zoë?"),
            ("lab2-bob", "lab3-bob?"),
            ("Ada_Byron_1234", "Ada_Byron_1301?"),
            ("Ada Byron", "Ada_Byron_1301?"),
            ("liwei_13", "?"),
            ("liwei", "liwei_11 liwei_12?"),
            ("kim", "red"),
        ] {
            assert_eq!(lookup(name), expected, "{name}");
        }
    }
}
