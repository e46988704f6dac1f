//! Finds the students of a roster whom a name may mean.
//!
//! Names come from the staff and from the files of learning platforms. [`Roster::find`] tries these
//! forms in turn:
//!
//! | Example               | Form                                           |
//! |-----------------------|------------------------------------------------|
//! | `submission_123`      | Gradescope's number for a submission           |
//! | `ab@x.org`, `Ada Ng`  | an id, or else a spelling of the name          |
//! | `lab2-ada`            | the same, with the name of an assignment       |
//! | `Ada_Ng_501`          | the same, with a number from Canvas or Moodle  |
//!
//! Names are compared in *folded* form, that is, without case, accents and punctuation. Students
//! are returned as their positions in [`Roster::people`].

use std::collections::BTreeSet;

use super::person::{normalise_id, sorted_words};
use super::{Column, Roster};
use crate::grade::students::names::{Label, fold, split_number, without_assignment};

/// A key for looking up students.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    /// A login, address or number.
    Id(String),
    /// One of the folded forms of a student's name.
    Spelling(String),
    /// The platform's number for a student's submission.
    Submission(String),
    /// The folded name of a Moodle group.
    Group(String),
}

impl Roster {
    /// Builds the index on which all searches rely.
    pub(super) fn index_people(&mut self) {
        let group = self.worksheet.as_ref().and_then(|worksheet| worksheet.group);
        for (position, person) in self.people.iter().enumerate() {
            let mut keys = BTreeSet::from([Key::Submission(person.submission.clone())]);
            keys.extend(person.ids.iter().cloned().map(Key::Id));
            keys.extend(person.spellings.iter().cloned().map(Key::Spelling));
            if let Some(column) = group {
                keys.insert(Key::Group(fold(&person.cells[column])));
            }
            for key in keys {
                self.index.entry(key).or_default().push(position);
            }
        }
    }

    fn people_with(&self, key: Key) -> &[usize] {
        self.index.get(&key).map_or(&[], Vec::as_slice)
    }

    /// The members of the Moodle group after which a submission is named, such as `Red_17`.
    pub fn group(&self, student: &str) -> &[usize] {
        if self.worksheet.as_ref().is_none_or(|worksheet| worksheet.group.is_none()) {
            return &[];
        }
        let name = fold(split_number(student).map_or(student, |(name, _)| name));
        if name.is_empty() { &[] } else { self.people_with(Key::Group(name)) }
    }

    /// The students whom a name may mean, by their positions: one if it is clear. It may be a
    /// login, an address, a number, a name, or one of these with the number that a platform adds.
    pub fn find(&self, text: &str) -> Vec<usize> {
        self.found.borrow_mut().entry(text.to_owned()).or_insert_with(|| self.search(text)).clone()
    }

    fn search(&self, text: &str) -> Vec<usize> {
        // Gradescope names a folder after nothing but the number of its submission.
        if let Some(number) = text.strip_prefix("submission_") {
            return self.people_with(Key::Submission(number.to_owned())).to_vec();
        }
        for name in [text, &without_assignment(text)] {
            let found = self.find_by_id_or_name(name);
            if !found.is_empty() {
                return found;
            }
        }

        // Earlier releases named a result after the whole uploaded file, so extract the student's
        // name from it.
        self.find_by_platform_name(&Label::of_folder(text).student)
    }

    /// Finds a name that may end in a platform's number, whose meaning depends on the platform.
    fn find_by_platform_name(&self, student: &str) -> Vec<usize> {
        let Some((name, number)) = split_number(student) else {
            return self.find_by_id_or_name(student);
        };
        if self.is_canvas {
            return self.find_by_canvas_id(number);
        }
        match self.find_moodle_participant(student) {
            Some(position) => vec![position],
            None => self.find_among_namesakes(name, number),
        }
    }

    /// Finds an id such as `ab@example.org` or `007`, or else a name such as `Byron_Ada`.
    fn find_by_id_or_name(&self, text: &str) -> Vec<usize> {
        let by_id = self.people_with(Key::Id(normalise_id(text)));
        if !by_id.is_empty() {
            return by_id.to_vec();
        }

        let mut by_name = BTreeSet::<usize>::new();
        for spelling in [fold(text), sorted_words(text)] {
            by_name.extend(self.people_with(Key::Spelling(spelling)));
        }
        by_name.into_iter().collect()
    }

    /// Finds `liwei_12` by the number alone, which is permanent and tells namesakes apart. Only the
    /// column `ID` counts, because 12 may also be the university's number for another student.
    fn find_by_canvas_id(&self, number: &str) -> Vec<usize> {
        let id = normalise_id(number);
        let id_column = self.column_named(&["id"]).unwrap_or(0);
        let mut found = self.people_with(Key::Id(id.clone())).to_vec();
        found.retain(|&position| normalise_id(&self.people[position].cells[id_column]) == id);
        found
    }

    /// Finds `Red-Ada_Byron_501` as participant 501. The number is valid for one assignment only,
    /// so the name must agree too, although Moodle may put a group or a login before it.
    fn find_moodle_participant(&self, student: &str) -> Option<usize> {
        let (name, number) = split_number(student)?;
        let &[position] = self.people_with(Key::Submission(number.to_owned())) else { return None };

        // If the names were not found, for example in an unknown language, the number has to do.
        let lacks_names = self.worksheet.is_some() && !self.columns.contains(&Some(Column::Name));
        if lacks_names && self.group(student).is_empty() {
            return Some(position);
        }

        let spellings = &self.people[position].spellings;
        let name_agrees = [fold(name), fold(student)]
            .iter()
            .any(|text| spellings.iter().any(|spelling| text.ends_with(spelling)));
        name_agrees.then_some(position)
    }

    /// Finds `Wei_Li_6` by the name. Of several such students, the one with that number is meant.
    fn find_among_namesakes(&self, name: &str, number: &str) -> Vec<usize> {
        let namesakes = self.find_by_id_or_name(name);
        for &position in &namesakes {
            let person = &self.people[position];
            if person.submission == number || person.ids.contains(&normalise_id(number)) {
                return vec![position];
            }
        }
        namesakes
    }
}
