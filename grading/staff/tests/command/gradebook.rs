//! `lab grade` reads the roster that a learning platform exports, which Moodle calls a *worksheet*,
//! and writes the points into a copy of it, the *gradebook*. It must never fill the wrong column.
//!
//! A [`Course`] is a temporary folder, written `@/` in commands, with submissions in `in` and
//! results in `out`. Its deadline is the end of 15 January 2040. Students have 3 late days, and
//! each further day costs 10 %.

use crate::course::{Course, SERVER};

const ENGLISH: &str = "Identifier,Full name,Email address,Status,Group,Grade,Maximum Grade,\
                       Grade can be changed,Last modified (submission),Last modified (grade)";

/// Grades one folder with this roster and the term file. `name` gets 80 points.
fn graded(roster: &str, folder: &str, name: &str) -> Course {
    let course = Course::new();
    course.write("roster.csv", roster);
    course.write_whole_lab(&format!("in/{folder}"), "work");
    course.grade("--term @/term.toml --roster @/roster.csv");
    course.pretend_graded(name, 80.0);
    course.update_tables();
    course
}

fn has_gradebook(course: &Course) -> bool {
    course.path("out/gradebook.csv").exists()
}

/// A worksheet of Moodle whose only student, Ada of the group Red, is five days late.
struct Worksheet<'a> {
    header: &'a str,
    /// The first cells of her row.
    student: &'a str,
    submitted_at: &'a str,
    /// How the name of her folder in Moodle's download begins.
    folder: &'a str,
    /// The name under which her results must appear.
    name: &'a str,
}

const IN_ENGLISH: Worksheet = Worksheet {
    header: ENGLISH,
    student: "Participant 501,Ada Byron,ada@x",
    submitted_at: "2040-01-20 10:37",
    folder: "Ada Byron_501",
    name: "ada@x",
};

/// Asserts that Ada's time is read from the worksheet, and that her points are written back to it.
#[track_caller]
fn assert_understood(worksheet: &Worksheet) {
    let Worksheet { header, student, submitted_at, folder, name } = worksheet;
    let row = |grade: &str| format!("{student},x,Red,{grade},\"100,00\",x,\"{submitted_at}\",-");
    let folder = format!("{folder}_assignsubmission_file");
    let course = graded(&format!("{header}\n{}\n", row("")), &folder, name);

    assert_eq!(course.outcome(name).percent_lost, 20, "{header}: {folder}");
    assert_eq!(course.needs_a_look(), "", "{header}: {folder}");
    let expected = format!("\u{feff}{header},Term total\n{},80.00\n", row("80.00"));
    assert_eq!(course.read("out/gradebook.csv").replace('"', ""), expected.replace('"', ""));
}

#[test]
fn worksheets_are_read_in_any_language() {
    assert_understood(&Worksheet {
        header: "ID,Vollständiger Name,E-Mail-Adresse,Status,Gruppe,Bewertung,Bestwertung,Änderbar,\
                 Zuletzt geändert (Abgabe),Zuletzt geändert (Bewertung)",
        student: "Teilnehmer/in501,Ada Byron,ada@x",
        submitted_at: "Freitag, 20. Januar 2040, 10:37",
        ..IN_ENGLISH
    });
    assert_understood(&Worksheet {
        header: "Identifiant,Nom complet,Adresse de courriel,Statut,Groupe,Note,Note maximale,\
                 Modifiable,Dernière modification (travail remis),Dernière modification (note)",
        student: "Participant501,Ada Byron,ada@x",
        submitted_at: "vendredi 20 janvier 2040, 10:37",
        ..IN_ENGLISH
    });
    assert_understood(&Worksheet {
        header: "a,b,c,d,e,f,g,h,i,j",
        student: "Osallistuja 501,Ada Byron,ada@x",
        submitted_at: "20.1.2040 10:37",
        ..IN_ENGLISH
    });
}

#[test]
fn anonymous_submissions_are_found_in_the_worksheet() {
    let anonymous_folder = Worksheet { folder: "Participant_501", ..IN_ENGLISH };
    assert_understood(&anonymous_folder);
    assert_understood(&Worksheet {
        header: &ENGLISH.replace("Full name,Email address,", ""),
        student: "Participant 501",
        name: "Participant_501",
        ..anonymous_folder
    });
}

#[test]
fn submissions_of_groups_are_found_in_the_worksheet() {
    assert_understood(&Worksheet { folder: "Red-Ada Byron_501", ..IN_ENGLISH });
    assert_understood(&Worksheet { folder: "Red_17", name: "Red", ..IN_ENGLISH });
}

#[test]
fn the_worksheet_of_another_assignment_is_not_written_to() {
    // Moodle numbers the participants anew for each assignment: Ada is 101 here, but 501 in the
    // name of her folder.
    let roster =
        format!("{ENGLISH}\nParticipant 101,Ada Byron,ada@x,x,,90.00,100.00,Yes,2040-01-02 9:00,-");
    let course = graded(&roster, "Ada Byron_501_assignsubmission_file", "ada@x");
    assert!(
        !has_gradebook(&course)
            && course.needs_a_look().contains("worksheet of another assignment")
    );
    assert!(course.notes("ada@x").contains("time of this submission is unknown"));

    // A folder without Moodle's number proves nothing either way.
    let course = graded(&roster, "ada", "ada@x");
    assert!(!has_gradebook(&course) && course.needs_a_look().contains("already has other grades"));

    // The staff insists on the column. With a bonus, Ada has 80 + 25 points, of which 100 fit.
    course.write("out/by-hand.csv", "name,add,set,reason\nada,25,,bonus\n");
    course.run("--out @/out --table --column Grade");
    assert!(course.read("out/gradebook.csv").contains(",x,,100.00,100.00,Yes,"));
    assert!(course.needs_a_look().contains("ada@x has 105.00 points"));
}

/// Grades Ada with a roster of Canvas that has two assignments: `columns` has their titles, and
/// `maximum` their possible points.
fn graded_in_canvas(columns: &str, maximum: &str) -> Course {
    let roster = format!(
        "Student,ID,SIS Login ID,Section,{columns}\n    Points Possible,,,,{maximum}\n\
         \"Byron, Ada\",1,ada,A,95,\n"
    );
    graded(&roster, "ada", "ada")
}

#[test]
fn points_go_only_into_a_column_that_is_certain() {
    // Either no column is clearly that of "Lab 2: Server", or two are.
    for columns in [
        "Lab 2: Design (7),Quiz (8)",
        "Lab 2 (7),Lab 2 code (8)",
        "Lab 2: Server (7),Lab 2: Server (8)",
    ] {
        let course = graded_in_canvas(columns, "100,100");
        assert!(!has_gradebook(&course) && course.needs_a_look().contains("--column"), "{columns}");
    }
}

#[test]
fn a_longer_number_is_another_lab() {
    let course = graded_in_canvas("Lab 2 (7),Lab 21 (8)", "100,5");
    assert!(course.read("out/gradebook.csv").contains("Section,Lab 2 (7),"));
}

#[test]
fn the_staff_can_choose_the_column_and_its_scale() {
    // The staff names a column and its scale, so 80 of 100 become 16 of 20. Both are remembered.
    let course = graded_in_canvas("Lab 2: Design (7),Code (8)", "100,20.00");
    assert!(course.run("--out @/out --table --column Code").contains("Give --out-of 20 "));
    course.run("--out @/out --table --out-of 20");
    course.update_tables();
    let expected = "Section,Code (8),Term total (Final Points)\n    Points Possible,,,,20.00,\
                    (read only)\n\"Byron, Ada\",1,ada,A,16.00,80.00\n";
    assert!(course.read("out/gradebook.csv").ends_with(expected));

    // This scale contradicts the 20 possible points in the roster.
    course.run("--out @/out --table --out-of 30");
    assert!(!has_gradebook(&course), "the old file must not be imported");
}

#[test]
fn authors_of_gradescope_are_matched_by_any_identifier() {
    let course = Course::new();
    let roster = "Student,ID,SIS User ID,SIS Login ID,Section\n\"Byron, Ada\",1,00911,ada,A\n\
                  \"Li, Wei\",911,912,w1,A\n\"Li, Wei\",3,913,w2,A\n\"Ng, Al\",4,914,al,A\n";
    course.write("roster.csv", roster);

    // Ada's number has leading zeros, Wei's tells namesakes apart, Al has none, and the last author
    // has the number of another student.
    let authors =
        [("Ada Byron", "'00911'"), ("Wei Li", "913"), ("Al Ng", "''"), ("Ada Byron", "'912'")];
    let mut metadata = String::new();
    for (number, (name, id)) in authors.iter().enumerate() {
        course.write(&format!("in/submission_{number}/{SERVER}"), number.to_string());
        metadata += &format!(
            "submission_{number}:\n  :submitters:\n  - :name: {name}\n    :sid: {id}\n    \
             :email: s{number}@x\n"
        );
    }
    course.write("in/submission_metadata.yml", metadata);

    course.grade("--roster @/roster.csv");
    assert_eq!(["ada", "w2", "al"].map(|name| course.outcome(name).work), ["0", "1", "2"]);
    assert!(course.notes("ada").is_empty() && course.notes("al").contains("by the name alone"));
    assert!(
        course.needs_a_look().contains("s3@x is not in the roster"),
        "number and name contradict"
    );
}
