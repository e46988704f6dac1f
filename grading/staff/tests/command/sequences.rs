//! The way to a grade does not change it.
//!
//! Each seed makes a class with two labs, and a sequence in which the manual's steps alternate with
//! changes to the inputs. At its end, the tables of one lab must equal those of grading afresh,
//! except for the students who are listed with a command. After these commands, they must be equal
//! for everybody. After every step, [`passed_over`] also checks who is listed for other work.
//! `GRADE_SEQUENCE=17` runs only that seed.

mod passed_over;
mod term;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::environment::has_git;
use crate::office::{Office, PROMPT};
use term::{LABS, PLATFORMS, Platform, STUDENTS, TEAMS, Term};

const STEPS: usize = 10;

/// One command may lead to another, as when newer work turns out not to build. No sequence needs
/// more than one for each student in each lab.
const MAX_COMMANDS: usize = STUDENTS.len() * LABS.len();

const UNFINISHED: &str = "Grading did not finish for these";

#[test]
fn the_way_to_a_grade_does_not_change_it() {
    match std::env::var("GRADE_SEQUENCE") {
        Ok(seed) => check_sequence(seed.parse().unwrap()),
        // A seed for each platform, except the first, which the next test has.
        Err(_) => check_sequences(1..PLATFORMS.len() as u64),
    }
}

/// Under this seed, two students form a team and a third one's upload is withdrawn. The grader took
/// all three results for the remains of a deleted inbox, and kept the third grade in silence.
#[test]
fn a_new_team_does_not_hide_a_withdrawn_upload() {
    assert_eq!(Platform::of(140), PLATFORMS[0]);
    check_sequence(140);
}

// Two tests, so that they can run at the same time.
#[test]
#[ignore = "endurance"]
fn the_first_500_ways_to_a_grade_do_not_change_it() {
    check_sequences(0..500);
}

#[test]
#[ignore = "endurance"]
fn the_second_500_ways_to_a_grade_do_not_change_it() {
    check_sequences(500..1000);
}

fn check_sequences(seeds: Range<u64>) {
    for seed in seeds {
        println!("seed {seed}");
        check_sequence(seed);
    }
}

fn check_sequence(seed: u64) {
    if Platform::of(seed) == Platform::Git && !has_git() {
        return;
    }
    let office = Office::new();
    let mut sequence =
        Sequence { office: &office, term: Term::new(&office, seed), graded: BTreeSet::new() };

    // Usually, but not always, the labs are graded in the order of their deadlines.
    let first = sequence.term.random.choose(&[0, 0, 0, 1]);
    sequence.take_step(first);
    for _ in 0..STEPS {
        let lab = sequence.term.random.choose(&[0, 1]);
        if sequence.term.random.below(3) == 0 {
            sequence.take_step(lab);
        } else {
            sequence.term.change(lab);
        }
    }

    sequence.grade_afresh();
    let lab = sequence.term.random.choose(&Vec::from_iter(sequence.graded.clone()));
    sequence.run(format!("cargo lab grade --table --out results/{}", LABS[lab]));
    sequence.follow_advice(lab);
    sequence.check_term_table(lab);
    sequence.undo_a_correction(lab);
}

struct Sequence<'a> {
    office: &'a Office,
    term: Term<'a>,
    /// The labs that have results.
    graded: BTreeSet<usize>,
}

impl Sequence<'_> {
    fn run(&mut self, line: String) {
        self.office.grade(&line);
        let folder = line.rsplit("--out ").next().unwrap().split(' ').next().unwrap().to_owned();
        self.term.log.push(line);

        if let Err(problem) = passed_over::check(self.office, &folder) {
            panic!("{problem}\n{}", self.story(&folder));
        }
    }

    /// Takes one of the manual's steps. The first for each lab grades the whole class.
    fn take_step(&mut self, lab: usize) {
        let name = LABS[lab];
        let whole_class = self.term.command(lab, "results");
        if self.graded.insert(lab) {
            return self.run(whole_class);
        }

        let line = match self.term.random.below(8) {
            0 => whole_class,
            1 | 2 => whole_class + " --new",
            3 => whole_class + " --read-only",
            4 => whole_class + " --part 2/2",
            5 | 6 => whole_class.replace('*', &format!("'{}'", self.term.some_upload(lab))),
            // The points of competing commits cannot be supplied for an appeal.
            _ if self.term.platform == Platform::Git => {
                format!("cargo lab grade --table --out results/{name}")
            }
            // An appeal is refused after a change of the key, and for a student without a result.
            _ => {
                let student = self.term.random.choose(&STUDENTS);
                format!(
                    "cargo lab grade --again {student} --out results/{name} --secret @{name}.key \
                     || true"
                )
            }
        };
        self.run(line);
    }

    /// Grades work that a student has mailed, and then repeats the usual command. This comes last,
    /// because grading the inbox afresh knows nothing of such work.
    fn undo_a_correction(&mut self, lab: usize) {
        let usual = self.term.command(lab, "results") + " --new";
        self.term.mail_correction(lab);
        self.run(usual.replace("inbox/", "mailed/"));
        self.run(usual);
    }

    /// Grades the final inputs into the folder `fresh`.
    fn grade_afresh(&self) {
        let files = &self.office.files;
        files.write("fresh.toml", files.read("results.toml").replace("results/", "fresh/"));
        for name in LABS {
            files.write(
                &format!("fresh/{name}/by-hand.csv"),
                files.read(&format!("results/{name}/by-hand.csv")),
            );
        }

        for &lab in &self.graded {
            self.office.grade(&self.term.command(lab, "fresh"));
        }
        if self.graded.len() > 1 {
            self.office.table(&format!("fresh/{}", LABS[0]));
        }
    }

    /// Runs the commands of `needs-a-look.txt` until it has none. Before each, and at the end,
    /// everybody who differs must be listed.
    fn follow_advice(&mut self, lab: usize) {
        let folder = format!("results/{}", LABS[lab]);
        let fresh = self.rows_by_student(&format!("fresh/{}", LABS[lab]));
        for _ in 0..=MAX_COMMANDS {
            let list = self.office.needs_a_look(&folder);
            for (student, rows) in self.rows_by_student(&folder) {
                let is_unfinished =
                    list.contains(UNFINISHED) && rows.concat().contains("unfinished");
                if !is_unfinished && !is_listed(student, &list) {
                    assert_eq!(
                        rows,
                        fresh[student],
                        "{student} is not listed\n{}",
                        self.story(&folder)
                    );
                }
            }

            match self.office.commands(&folder).into_iter().next() {
                Some(command) => self.run(command),
                None if list.contains(UNFINISHED) => {
                    self.run(self.term.command(lab, "results") + " --new")
                }
                None => return,
            }
        }
        panic!("the commands do not settle it\n{}", self.story(&folder));
    }

    /// What the three tables say about each student, apart from names and the history of gradings.
    fn rows_by_student(&self, folder: &str) -> BTreeMap<&'static str, Vec<String>> {
        let mut by_student =
            BTreeMap::from_iter(STUDENTS.iter().chain(&TEAMS).map(|&name| (name, Vec::new())));
        for table in ["class.csv", "term.csv", "gradebook.csv"] {
            for row in self.office.rows(&format!("{folder}/{table}")) {
                let Some(student) = student_of(&row) else { continue };
                let cells = if table == "class.csv" { &row[1..4] } else { &row[1..] };
                by_student.get_mut(student).unwrap().push(format!("{table}: {}", cells.join(",")));
            }
        }
        for rows in by_student.values_mut() {
            rows.sort();
        }
        by_student
    }

    /// Grading afresh would repeat a mistake in `term.csv`, such as an adjustment that has moved.
    /// So its points for the other lab must also equal those in that lab's own table.
    fn check_term_table(&self, lab: usize) {
        let other = 1 - lab;
        if !self.graded.contains(&other) {
            return;
        }

        let points_in = |folder: String| {
            let rows = self.office.rows(&format!("{folder}/term.csv"));
            let with_points = rows.iter().filter(|row| !row[2 + other].is_empty());
            BTreeSet::from_iter(with_points.map(|row| (student_of(row), row[2 + other].clone())))
        };
        let folder = format!("results/{}", LABS[lab]);
        let story = self.story(&folder);
        assert_eq!(points_in(folder), points_in(format!("fresh/{}", LABS[other])), "{story}");
    }

    fn story(&self, folder: &str) -> String {
        let term_file = self.office.files.read("results.toml");
        format!("{}\n\n{term_file}\n{}", self.term.log.join("\n"), self.office.needs_a_look(folder))
    }
}

/// Every name that a student has in a table contains her login.
fn student_of(row: &[String]) -> Option<&'static str> {
    STUDENTS.into_iter().chain(TEAMS).find(|name| row[0].contains(name) || row[1].contains(name))
}

/// Whether a line that comes with a command names the student.
fn is_listed(student: &str, list: &str) -> bool {
    let next_lines = list.lines().skip(1).chain([""]);
    list.lines().zip(next_lines).any(|(line, next)| {
        line.contains(student) && (next.starts_with(PROMPT) || line.contains("the commands above"))
    })
}
