//! An export changes only what it must.
//!
//! Each seed makes a class, its results, and a roster as Canvas or Moodle sends it, to which the
//! staff may have added a column. The gradebook is then read as that platform would import it.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::office::Office;
use crate::random_histories::Random;

const CLASS_SIZE: usize = 6;
/// The day of January 2040 on which the term file has the deadline.
const DEADLINE: u64 = 15;

/// What people type as feedback or online text.
const TEXTS: [&str; 9] = [
    "-2 for style; +1 for the tests",
    "=HYPERLINK(\"x\")",
    "good; @ada see me",
    "two\r\nlines",
    "a\ttab",
    " padded ",
    "\"quoted\"",
    "'90s style",
    "zero\u{200b}width",
];
const PLAIN_TEXTS: [&str; 4] = ["", "well done, Zoë", "two\nlines", "say \"no\""];

#[derive(Clone, Copy, PartialEq)]
enum Platform {
    Canvas,
    Moodle,
}

/// What the cells of a column hold.
#[derive(Clone, Copy, PartialEq)]
enum Field {
    /// The same text in each row, with the student's number in place of `#`.
    Pattern(&'static str),
    Name,
    Grade,
    Status,
    Time,
    /// Feedback or online text, from these choices.
    Text(&'static [&'static str]),
    /// A column that must not be imported.
    Unwanted,
}

type Column = (&'static str, Field);

struct Student {
    number: usize,
    name: String,
    /// `None` without a submission.
    points: Option<u64>,
    bonus: u64,
    old_grade: &'static str,
    days_late: u64,
    days_late_on_platform: u64,
}

#[test]
fn an_export_changes_only_what_it_must() {
    check_exports(0..12);
}

#[test]
#[ignore = "endurance"]
fn a_thousand_exports_change_only_what_they_must() {
    check_exports(0..1000);
}

fn check_exports(seeds: Range<u64>) {
    for seed in seeds {
        let random = &mut Random { state: seed };
        let platform = [Platform::Canvas, Platform::Moodle][seed as usize % 2];
        let columns = random_columns(platform, random);
        let students: Vec<Student> =
            (1..=CLASS_SIZE).map(|number| Student::new(number, platform, random)).collect();

        let office = Office::new();
        let sent = write_roster(&office, platform, &columns, &students, random);
        write_results(&office, &students);
        office.shell("cargo lab grade --table --out out --term term.toml --roster roster.csv");

        let list = office.needs_a_look("out");
        let rows = office.rows("out/gradebook.csv");
        let story = format!("seed {seed}\n{}\n{rows:?}\n{list}", office.files.read("roster.csv"));
        let header_rows = if platform == Platform::Canvas { 2 } else { 1 };
        assert_eq!(rows.len(), header_rows + CLASS_SIZE, "{story}");
        check_header(&rows[0], &columns, &story);
        for ((student, sent), row) in students.iter().zip(&sent).zip(&rows[header_rows..]) {
            let returned = BTreeMap::from_iter(rows[0].iter().map(String::as_str).zip(row));
            for (&(title, field), sent) in columns.iter().zip(sent) {
                if let Some(&cell) = returned.get(title) {
                    assert_eq!(*cell, student.expected(field, sent, platform), "{story}");
                    assert!(!has_formula(cell), "{cell}: {story}");
                }
            }
            student.check_listed(platform, &list, &story);
        }
    }
}

fn random_columns(platform: Platform, random: &mut Random) -> Vec<Column> {
    use Field::*;
    let mut text = || Text(random.choose(&[&TEXTS[..], &PLAIN_TEXTS]));
    let mut columns = match platform {
        Platform::Canvas => vec![
            ("Student", Name),
            ("ID", Pattern("1#")),
            ("SIS User ID", Pattern("009#")),
            ("SIS Login ID", Pattern("s#@x")),
            ("Section", Pattern("Lecture, and Lab #")),
            ("Quiz (7)", Unwanted),
            ("Lab 2 (8)", Grade),
        ],
        Platform::Moodle => vec![
            ("Identifier", Pattern("Participant 50#")),
            ("Full name", Name),
            ("Email address", Pattern("s#@x")),
            ("Status", Status),
            ("Grade", Grade),
            ("Maximum Grade", Pattern("100.00")),
            ("Last modified (submission)", Time),
            ("Online text", text()),
            ("Last modified (grade)", Pattern("-")),
            ("Feedback comments", text()),
        ],
    };

    if random.below(2) == 0 {
        let position = random.below(columns.len() as u64 + 1) as usize;
        columns.insert(position, (random.choose(&["alias", "GitHub", "repository"]), Unwanted));
    }
    columns
}

/// Returns the cells of each student.
fn write_roster(
    office: &Office,
    platform: Platform,
    columns: &[Column],
    students: &[Student],
    random: &mut Random,
) -> Vec<Vec<String>> {
    let mut builder = csv::WriterBuilder::new();
    builder.delimiter(random.choose(b",,;"));
    let mut writer = builder.from_path(office.files.path("roster.csv")).unwrap();
    writer.write_record(columns.iter().map(|(title, _)| title)).unwrap();
    if platform == Platform::Canvas {
        let maximum = columns.iter().map(|(_, field)| match field {
            Field::Name => "    Points Possible",
            Field::Grade => "100.00",
            _ => "",
        });
        writer.write_record(maximum).unwrap();
    }

    let mut rows = Vec::new();
    for student in students {
        let row = Vec::from_iter(columns.iter().map(|&(_, field)| student.cell(field, random)));
        writer.write_record(&row).unwrap();
        rows.push(row);
    }
    writer.flush().unwrap();
    rows
}

fn write_results(office: &Office, students: &[Student]) {
    let mut adjustments = "name,add,set,reason\n".to_owned();
    for Student { number, points, bonus, .. } in
        students.iter().filter(|student| student.points.is_some())
    {
        let name = format!("s{number}@x");
        let upload = format!("Participant_50{number}_assignsubmission_file");
        let report = serde_json::json!({
            "title": "Lab 2: Server", "name": name, "status": "graded", "points": points,
            "max_points": 100, "upload": upload, "state": upload,
        });
        office.files.write(&format!("out/{name}/runs/1/report.json"), report.to_string());
        adjustments += &format!("{name},{bonus},,bonus\n");
    }
    office.files.write("out/by-hand.csv", adjustments);
}

/// The platform's columns keep their order, and the term total follows. Only a column with awkward
/// text may be missing, which the platform then leaves alone.
fn check_header(header: &[String], columns: &[Column], story: &str) {
    let is_expected = |&&(title, field): &&Column| match field {
        Field::Unwanted => false,
        Field::Text(texts) if texts == TEXTS => header.iter().any(|cell| cell == title),
        _ => true,
    };
    let expected = Vec::from_iter(columns.iter().filter(is_expected).map(|&(title, _)| title));
    assert_eq!(header[..header.len() - 1], expected, "{story}");
}

/// Whether a spreadsheet would find a formula in a cell, whichever separator it expects.
fn has_formula(cell: &str) -> bool {
    let is_number = cell == "-" || cell.replace(',', ".").parse::<f64>().is_ok();
    !is_number
        && cell.split([';', '\t', '\n']).any(|part| part.trim().starts_with(['=', '+', '-', '@']))
}

impl Student {
    fn new(number: usize, platform: Platform, random: &mut Random) -> Student {
        let old_grades: &[&str] = match platform {
            Platform::Canvas => &["", "", "55", "7.50", "-2,5", "EX", "ex"],
            Platform::Moodle => &["", "", "55.00", "7,50"],
        };
        // The free late days cover these, so the points do not change.
        let days_late = random.below(3);
        Student {
            number,
            name: format!("{} Ng{number}", random.choose(&["Al", "O'Brien,", "Zoë", "'t", "=cmd"])),
            points: (number == 1 || random.below(3) > 0).then(|| random.choose(&[0, 12, 80, 100])),
            bonus: random.choose(&[0, 0, 20, 80]),
            old_grade: random.choose(old_grades),
            days_late,
            days_late_on_platform: random.choose(&[days_late, days_late, 0, 3]),
        }
    }

    fn cell(&self, field: Field, random: &mut Random) -> String {
        match field {
            Field::Pattern(pattern) => pattern.replace('#', &self.number.to_string()),
            Field::Name => self.name.clone(),
            Field::Grade => self.old_grade.to_owned(),
            Field::Status => match self.days_late_on_platform {
                0 => "Submitted for grading".to_owned(),
                days => format!("Submitted for grading - {} days 12 hours late", days - 1),
            },
            Field::Time => format!("{} January 2040, 12:00 PM", DEADLINE + self.days_late),
            // One awkward text in a column must be enough.
            Field::Text(texts) if self.number == 1 => random.choose(texts).to_owned(),
            Field::Text(_) => random.choose(&PLAIN_TEXTS).to_owned(),
            Field::Unwanted => format!("other{}", self.number),
        }
    }

    /// The cell that must return in place of the one that was `sent`.
    fn expected(&self, field: Field, sent: &str, platform: Platform) -> String {
        match (field, self.points.map(|points| points + self.bonus)) {
            (Field::Grade, Some(points)) if platform == Platform::Moodle => {
                format!("{}.00", points.min(100))
            }
            (Field::Grade, Some(points)) => format!("{points}.00"),
            // No platform imports names.
            (Field::Name, _) if has_formula(sent) => format!("'{sent}"),
            _ => sent.to_owned(),
        }
    }

    /// The student must be listed for each of three reasons if it applies, and only then.
    fn check_listed(&self, platform: Platform, list: &str, story: &str) {
        let name = format!("s{}@x", self.number);
        let has_line =
            |words: &str| list.lines().any(|line| line.contains(&name) && line.contains(words));

        let loses_excuse = self.points.is_some() && self.old_grade.eq_ignore_ascii_case("EX");
        assert_eq!(has_line("overwrites"), loses_excuse, "{name}: {story}");

        let is_above = self.points.is_some_and(|points| points + self.bonus > 100);
        assert_eq!(has_line("above the maximum"), is_above, "{name}: {story}");

        let disagrees = platform == Platform::Moodle
            && self.points.is_some()
            && self.days_late != self.days_late_on_platform;
        let has_note = list
            .split("\n\n")
            .any(|entry| entry.starts_with(&name) && entry.contains("The platform counts"));
        assert_eq!(has_note, disagrees, "{name}: {story}");
    }
}
