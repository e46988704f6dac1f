//! The list of students: a gradebook of Canvas, Moodle or Gradescope, a spreadsheet, or git URLs.
//!
//! [`columns`] finds out what each column means, and [`person`] turns the rows into students. This
//! file recognises the kind of roster, and looks up the student whom a name means. Students are
//! identified by their position in [`Roster::people`].

mod columns;
mod person;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context as _, Result, bail};

use super::names::{Label, fold, split_number, without_assignment};
use super::worksheet::{IDENTIFIER_COLUMN, Worksheet};
use crate::grade::sheet::{self, Row, Sheet};
pub use columns::Column;
pub use person::Person;
use person::{normalise_id, sorted_words};

/// The folded first cell of the row in which Canvas lists the maximum of each column.
const POINTS_POSSIBLE: &str = "pointspossible";

/// The students of a course.
#[derive(Debug, Default)]
pub struct Roster {
    pub header: Vec<String>,
    /// The meaning of each column.
    pub columns: Vec<Option<Column>>,
    pub people: Vec<Person>,
    /// Whether it is a gradebook of Canvas.
    pub is_canvas: bool,
    /// Canvas's row with the maximum of each column; empty if there is none.
    pub points_possible: Vec<String>,
    /// Its columns, if it is a grading worksheet of Moodle.
    pub worksheet: Option<Worksheet>,
    /// The column names in lower case, with only their letters and digits ([`fold`]).
    folded_header: Vec<String>,
    /// Maps each lookup key to the indices of the students who have it, in ascending order.
    index: BTreeMap<Key, Vec<usize>>,
}

/// A key for looking up students.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    /// One of [`Person::ids`].
    Id(String),
    /// One of [`Person::spellings`].
    Spelling(String),
    /// [`Person::submission`].
    Submission(String),
    /// The folded name of a Moodle group.
    Group(String),
}

impl Roster {
    /// Reads the file.
    ///
    /// # Errors
    /// If it has no students, or two who cannot be told apart. The text names the line.
    pub fn read(path: &Path) -> Result<Roster> {
        let roster = sheet::read_text(path).and_then(|text| Roster::parse(&text));
        roster.with_context(|| format!("the roster {}", path.display()))
    }

    pub fn parse(text: &str) -> Result<Roster> {
        let sheet = find_table(text)?;
        let worksheet = as_worksheet(&sheet);
        let mut roster = Roster {
            columns: columns::identify(&sheet, worksheet.as_ref()),
            folded_header: sheet.header.iter().map(|cell| fold(cell)).collect(),
            header: sheet.header,
            worksheet,
            ..Roster::default()
        };
        roster.is_canvas = roster.has_canvas_header();
        if let Some(row) = sheet.rows.iter().rfind(|row| fold(&row.cells[0]) == POINTS_POSSIBLE) {
            roster.points_possible.clone_from(&row.cells);
        }

        roster.people = person::read_people(&roster, &sheet.rows)?;
        if roster.people.is_empty() {
            bail!("has no students below its header");
        }
        roster.index_people();
        Ok(roster)
    }

    /// Whether the header is `Student,ID,…,Section` or `LastName,FirstName,ID,…,Section`.
    fn has_canvas_header(&self) -> bool {
        self.column_named(&["student", "lastname"]) == Some(0)
            && matches!(self.column_named(&["id"]), Some(1 | 2))
            && self.column_named(&["section"]).is_some()
    }

    fn index_people(&mut self) {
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

    /// The position of the first column with one of these folded names.
    pub fn column_named(&self, names: &[&str]) -> Option<usize> {
        self.folded_header.iter().position(|header| names.contains(&header.as_str()))
    }

    /// The members of the Moodle group after which a submission is named, such as `Red_17`.
    pub fn group(&self, student: &str) -> &[usize] {
        let name = fold(split_number(student).map_or(student, |(name, _)| name));
        if name.is_empty() { &[] } else { self.people_with(Key::Group(name)) }
    }

    /// The students whom a name may mean, by their positions: one if it is clear. It may be a
    /// login, an address, a number, a name, or one of these with the number that a platform adds.
    pub fn find(&self, text: &str) -> Vec<usize> {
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
        let student = Label::of_folder(text).student;
        match split_number(&student) {
            None => self.find_by_id_or_name(&student),
            Some((_, number)) if self.is_canvas => self.find_by_canvas_id(number),
            Some((name, number)) => match self.find_moodle_participant(&student) {
                Some(position) => vec![position],
                None => self.find_among_namesakes(name, number),
            },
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

/// Finds the header and the rows in the text of a roster.
fn find_table(text: &str) -> Result<Sheet> {
    let sheet = Sheet::parse(text, |cell| Column::named(cell).is_some())?;
    sheet.or_else(|| parse_url_list(text)).or_else(|| parse_foreign_worksheet(text)).context(
        "has no header with a known column. Name the columns: name, login, email, id or repository",
    )
}

/// Reads a file with nothing but a URL such as `git@host:ada/labs` or an absolute path on each
/// line.
fn parse_url_list(text: &str) -> Option<Sheet> {
    let mut rows = Vec::new();
    for (line, content) in (1..).zip(text.lines().map(str::trim)) {
        if content.is_empty() || content.starts_with('#') {
            continue;
        }
        let is_url = content.contains(':') && !content.contains([' ', ',']);
        if !is_url && !content.starts_with('/') {
            return None;
        }
        rows.push(Row { line, cells: vec![content.to_owned()] });
    }
    Some(Sheet { header: vec!["repository".to_owned()], rows })
}

/// Reads a worksheet in which no column has a known name, such as `Tunniste,Koko nimi,…`.
fn parse_foreign_worksheet(text: &str) -> Option<Sheet> {
    let sheet = Sheet::parse(text, |cell| !cell.is_empty()).ok().flatten();
    sheet.filter(|sheet| Worksheet::of(sheet).is_some())
}

/// Recognises a worksheet, unless its first column is known to mean something else. Logins such as
/// `user12` would otherwise pass for Moodle's identifiers.
fn as_worksheet(sheet: &Sheet) -> Option<Worksheet> {
    match Column::named(&sheet.header[IDENTIFIER_COLUMN]) {
        None | Some(Column::Id | Column::Submission) => Worksheet::of(sheet),
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The keys of the students whom `name` may mean, separated by spaces.
    fn keys(roster: &Roster, name: &str) -> String {
        let found = roster.find(name).into_iter().map(|position| &*roster.people[position].key);
        found.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn every_way_to_save_a_roster_gives_the_same_students() {
        let clean = "Name,Email,ID\n\"O'Brien, Seán\",sob@x.edu,007\nZoë Ström,zs@x.edu,8\n";
        let utf16 =
            |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
        let separated_by = |separator: &str| {
            clean.replace(", ", "~").replace(',', separator).replace('~', ", ").replace('"', "")
        };
        let forms: [Vec<u8>; 10] = [
            clean.into(),
            format!("\u{feff}{}", clean.replace('\n', "\r\n")).into(),
            format!("sep=;\n{}", separated_by(";")).into(),
            utf16(&format!("\u{feff}{}", separated_by("\t")), u16::to_le_bytes),
            utf16(clean, u16::to_be_bytes),
            clean.chars().map(|c| c as u8).collect(),
            format!("Course,Name\nExported today,,\n,,\n{clean},,\nTotal,,2\n").into(),
            clean.replace('\n', "\r").replace("007", "7.0").into(),
            clean.replace("007", "=\"007\"").replace("á", "a\u{301}").into(),
            format!("{clean}{clean}").replace("Email", " E-mail address ").into(),
        ];

        let folder = tempfile::TempDir::new().unwrap();
        for (number, bytes) in forms.iter().enumerate() {
            std::fs::write(folder.path().join("r.csv"), bytes).unwrap();
            let roster = Roster::read(&folder.path().join("r.csv")).unwrap();
            assert_eq!(roster.people.len(), 2, "form {number}");
            assert_eq!(roster.people[1].name, "Zoë Ström", "form {number}");
            for name in ["Seán_O_Brien_1234", "obriensean_55", "SOB", "7", "lab2-sob", "sob@x.edu"]
            {
                assert_eq!(keys(&roster, name), "sob@x.edu", "form {number}: {name}");
            }
            assert_eq!(keys(&roster, "Zoe_Strom"), "zs@x.edu");
            assert_eq!(keys(&roster, "Kim_8"), "", "Moodle's number is no ID");
        }
    }

    #[test]
    fn namesakes_are_told_apart_by_their_numbers_or_not_at_all() {
        let canvas = "Student,ID,Section\n\"Li, Wei\",11,A\n\"Li, Wei\",12,A\n\"Ng, Al\",13,A\n";
        let canvas = Roster::parse(canvas).unwrap();
        let found = ["liwei_12", "Wei_Li", "ngal_99"].map(|name| keys(&canvas, name));
        assert_eq!(found, ["12", "11 12", ""]);

        let moodle =
            "Identifier,Full name,Email\nParticipant 5,Wei Li,a@x\nParticipant 6,Wei Li,b@x";
        let moodle = Roster::parse(moodle).unwrap();
        assert_eq!(["Wei_Li_6", "Wei_Li_7"].map(|name| keys(&moodle, name)), ["b@x", "a@x b@x"]);
    }

    #[test]
    fn no_student_is_taken_for_a_comment_or_a_sum() {
        let roster =
            Roster::parse("id,name\n# by section\n#1,Al Ng\n2.0,Sum Wong\n2,Total").unwrap();
        assert_eq!(["Al_Ng", "Sum_Wong"].map(|name| keys(&roster, name)), ["_1", "2"]);
        assert_eq!(roster.people.len(), 2);
    }

    #[test]
    fn a_list_of_urls_names_its_students() {
        let keys = |text: &str| -> Vec<String> {
            Roster::parse(text).unwrap().people.into_iter().map(|person| person.key).collect()
        };
        assert_eq!(keys("https://h/course/ada.git\n\ngit@h:course/eve\n"), ["ada", "eve"]);
        assert_eq!(keys("https://h/ada/labs.git\ngit@h:eve/labs\n"), ["ada", "eve"]);
    }

    #[test]
    fn a_roster_that_cannot_be_used_names_the_cause() {
        for (text, cause) in [
            ("Ada Byron\nEve Adams\n", "no header"),
            ("name,login\n", "no students"),
            ("name,login\nAda,a\nAl,A\n", "lines 2 and 3"),
            ("name,room\nWei Li,1\nWei Li,2\n", "lines 2 and 3"),
            ("name,id\nAda,1.23E+11\n", "line 2: a spreadsheet has rounded"),
        ] {
            let problem = format!("{:#}", Roster::parse(text).unwrap_err());
            assert!(problem.contains(cause), "{problem}");
        }
    }
}
