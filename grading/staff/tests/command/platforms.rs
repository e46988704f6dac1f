//! Downloads and gradebooks of learning platforms, and lists of repositories.
//!
//! A [`Course`] is a temporary folder, written `@/` in commands, with submissions in `in` and
//! results in `out`. Its deadline is the end of 15 January 2040. Students have 3 late days, and
//! each further day costs 10 %.

use crate::course::{Course, Outcome, SERVER};
use crate::environment::{has_git, isolated};
use crate::text;

/// Packs a project with one file, as `in/NAME`.
fn submit_archive(course: &Course, name: &str, source: &str) {
    let mut tar = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_ustar();
    header.set_size(source.len() as u64);
    tar.append_data(&mut header, format!("labs/{SERVER}"), source.as_bytes()).unwrap();
    course.write(&format!("in/{name}"), tar.into_inner().unwrap());
}

/// Adds an earlier assignment to the term file, with results in `first`.
const LAB_1: &str = "[assignment.'Lab 1']\ndeadline = 2040-01-05T23:59:00Z\nresults = '@/first'";

/// The options with which [`canvas_class`] is graded.
const WITH_CANVAS_ROSTER: &str = "--term @/term.toml --roster @/in/roster.csv";

/// A download from Canvas, which names its files `STUDENT_[LATE_]USER-ID_FILE-ID_FILE`.
///
/// - Seán (`sob`) has 7 points and no late days left from lab 1. He sends two attempts and a PDF.
/// - Eve (`eadams`) has an extension, and sends single files.
/// - Kim sends nothing, but already has 55 points in Canvas.
/// - A second Eve Adams is not in the roster, and neither is `evan`, who has an extension.
fn canvas_class() -> Course {
    let course = Course::new();
    course.write_term(&format!("extensions = {{ 'Eve Adams' = 7, evan = 1 }}\n{LAB_1}"));
    course.write(
        "in/roster.csv",
        "Student,ID,SIS User ID,SIS Login ID,Section,Quiz (7),Lab 2 (8),Current Score\n\
         \x20   Points Possible,,,,,5,100,(read only)\n\
         \"O'Brien, Seán\",11,s1,sob,A,4,,1\n\"Adams, Eve\",12,s2,eadams,A,3,,1\n\
         \"=cmd, Kim\",13,s3,kim,B,2,55,1\n\"Student, Test\",99,,x1,A,,,\n",
    );
    course.write(
        "first/obriensean_11/report.json",
        r#"{"status":"graded","points":7,"late_days":3}"#,
    );

    submit_archive(&course, "obrienseán_LATE_11_500_labs.tar", "old");
    submit_archive(&course, "obrienseán_LATE_11_501_labs-1.tar", "new");
    course.write("in/obrienseán_LATE_11_502_report.pdf", "%PDF");
    course.write("in/adamseve_LATE_12_503_server-1.rs", "mod table;\nmine");
    course.write("in/adamseve_LATE_12_504_table.rs", "table");
    course.write(
        "in/adamseve_LATE_12_505_clerk.rs",
        include_str!("../../../../lab/handout/data/stubs/kvsrv/clerk.rs"),
    );
    submit_archive(&course, "adamseve_77_506_labs.tar", "a namesake");
    course
}

#[test]
fn the_last_attempt_in_canvas_counts() {
    let course = canvas_class();
    course.grade(WITH_CANVAS_ROSTER);

    // Canvas gives no time, so `LATE` counts as one day.
    assert_eq!(course.outcome("sob"), Outcome::late("new", 0).losing_percent(10));
    let notes = course.notes("sob");
    assert!(notes.contains("not obrienseán_LATE_11_500") && notes.contains("marks it as late"));
}

#[test]
fn single_files_from_canvas_are_put_in_their_places() {
    let course = canvas_class();
    course.grade(WITH_CANVAS_ROSTER);

    assert_eq!(course.outcome("eadams"), Outcome::on_time("mine"));
    assert_eq!(course.read("out/eadams/submission/kvsrv/src/server/table.rs"), "table");
    assert!(course.notes("eadams").contains("clerk.rs is assumed to be kvsrv/src/clerk.rs"));
}

#[test]
fn differences_from_the_roster_of_canvas_are_listed() {
    let course = canvas_class();
    let printed = course.grade(WITH_CANVAS_ROSTER);

    for remark in
        ["evan under `extensions`", "adamseve_77 is not in the roster", "found for: kim\n"]
    {
        assert!(printed.contains(remark), "{remark}: {printed}");
        assert!(course.needs_a_look().contains(remark), "{remark}");
    }
    assert!(course.read("out/class.csv").contains("\nkim,missing,,100.00,"));
}

#[test]
fn a_gradebook_of_canvas_comes_back_with_points_and_a_total() {
    let course = canvas_class();
    course.grade(WITH_CANVAS_ROSTER);

    // The gradebook keeps Kim's points from Canvas, and escapes the formula in her name.
    course.pretend_graded("sob", 81.0);
    course.update_tables();
    assert_eq!(
        course.read("out/gradebook.csv"),
        "\u{feff}Student,ID,SIS User ID,SIS Login ID,Section,Lab 2 (8),Term total (Final Points)\n\
         \x20   Points Possible,,,,,100.00,(read only)\n\
         \"O'Brien, Seán\",11,s1,sob,A,81.00,88.00\n\
         \"Adams, Eve\",12,s2,eadams,A,,0.00\n\"'=cmd, Kim\",13,s3,kim,B,55,0.00\n"
    );
    assert!(course.read("out/term.csv").contains("\nsob,\"O'Brien, Seán\",7.00,81.00,88.00,3\n"));
}

#[test]
fn a_worksheet_of_moodle_has_the_times_and_gets_the_points() {
    let course = Course::new();
    let header = "Identifier,Full name,Email address,Status,Grade,Last modified (submission)";
    let ada = |grade: &str| {
        format!(
            "Participant 5,Ada Byron,ada@x,Submitted,{grade},\"Friday, 20 January 2040, 1:00 PM\""
        )
    };
    // These times are ambiguous, so only the status can tell how late a submission is.
    let others = "Participant 6,Wei Li,w1@x,Submitted - 1 day 2 hours late,,20/1/40 1:00\n\
                  Participant 7,Wei Li,w2@x,Submitted,,20/1/40 1:00\n";
    course.write("roster.csv", format!("{header}\n{}\n{others}", ada("")));
    for student in ["Ada Byron_5", "Wei Li_6", "Wei Li_7"] {
        submit_archive(&course, &format!("{student}_assignsubmission_file/labs.tar"), student);
        course.write(&format!("in/{student}_assignsubmission_file/figures.zip"), "x");
        course.write(&format!("in/{student}_assignsubmission_onlinetext/onlinetext.html"), "x");
    }

    course.grade("--term @/term.toml --roster @/roster.csv");
    assert_eq!(course.outcome("ada@x"), Outcome::late("Ada Byron_5", 3).losing_percent(20));
    assert_eq!(course.outcome("w1@x"), Outcome::late("Wei Li_6", 2));
    assert!(course.notes("w2@x").contains("is not understood"));

    course.pretend_graded("ada@x", 80.0);
    course.update_tables();
    let expected = format!("\u{feff}{header},Term total\n{},80.00\n", ada("80.00"));
    assert!(course.read("out/gradebook.csv").starts_with(&expected));
}

#[test]
fn an_export_of_gradescope_names_its_authors_and_times() {
    let course = Course::new();
    let author = |name: &str| format!("  - :name: X\n    :sid: '1'\n    :email: {name}@x\n");
    let (ada, bob, eve) = (author("ada"), author("bob"), author("eve"));
    let metadata = format!(
        "---\nsubmission_1:\n  :submitters:\n{ada}  :created_at: 2040-01-17 08:00:00.1 Z\n\
         submission_2:\n  :submitters:\n{eve}{bob}  :created_at: 2040-01-15 08:00:00.1 Z\n"
    );

    // Ada is two days late. Eve and Bob have submitted together, and in time.
    course.write("in/submission_metadata.yml", metadata);
    course.write(&format!("in/submission_1/{SERVER}"), "one");
    course.write("in/submission_2/server.rs", "two");

    course.grade("--term @/term.toml");
    assert_eq!(course.outcome("ada@x"), Outcome::late("one", 2));
    assert_eq!(course.outcome("bob@x+eve@x"), Outcome::on_time("two"));
    let table = course.read("out/class.csv");
    let names: Vec<&str> =
        table.lines().skip(1).filter_map(|line| line.split(',').next()).collect();
    assert_eq!(names, ["ada@x", "bob@x", "eve@x"]);
}

#[test]
fn without_a_roster_names_are_guessed_and_the_guesses_are_noted() {
    let course = Course::new();
    let late = "2040-01-18T12:00:00Z";
    let arrived = format!("Ada_Byron_1301 = {late}, Wei_Li_8 = {late}, Eve = 2040-01-22T12:00:00Z");
    course.write_term(&format!("extensions = {{ eve = 7 }}\narrived = {{ {arrived} }}\n{LAB_1}"));

    // In lab 1, Moodle gave the students other numbers, and two of them were called Wei Li.
    for name in ["Ada_Byron_1234", "Wei_Li_1", "Wei_Li_2"] {
        course.write(&format!("first/{name}/report.json"), r#"{"late_days":3}"#);
    }

    for name in ["Ada Byron_1301", "Wei Li_8"] {
        submit_archive(&course, &format!("{name}_assignsubmission_file_labs.tar"), "a");
    }
    submit_archive(&course, "Eve.tar", "a");
    submit_archive(&course, "bob@x_9_handin.tar", "ninth");
    submit_archive(&course, "bob@x_10_handin.tar", "tenth");
    submit_archive(&course, "kim.tar", "one");
    course.write(&format!("in/kim/{SERVER}"), "another");

    course.grade("--term @/term.toml");

    // Only one Ada Byron did lab 1, and used all late days there. So three days cost 30 %.
    assert_eq!(course.outcome("Ada_Byron_1301"), Outcome::late("a", 0).losing_percent(30));
    assert!(course.notes("Ada_Byron_1301").contains("In Lab 1, Ada_Byron_1234 is assumed"));

    // Wei Li could be either of two students, so the late days of neither are charged.
    assert_eq!(course.outcome("Wei_Li_8"), Outcome::late("a", 3));
    assert!(course.notes("Wei_Li_8").contains("No result of Lab 1"));

    // The extension applies although it spells her name in lower case.
    assert_eq!(course.outcome("Eve"), Outcome::on_time("a"));
    assert!(course.notes("Eve").contains("extension for eve"));

    // Bob's attempts are ordered by their numbers, whereas Kim's have none.
    assert_eq!(course.outcome("bob@x").work, "tenth");
    assert_eq!(course.report("kim")["status"], "unreadable", "their order is unknown");
}

/// Commits work to Ada's repository in the folder `server`, before the deadline.
fn commit_on_server(course: &Course, source: &str) {
    course.write(&format!("server/ada/{SERVER}"), source);
    for words in ["init", "add --all", "-c user.name=a -c user.email=a@x commit --message=x"] {
        let mut git = isolated("git");
        git.current_dir(course.path("server/ada"));
        git.env("GIT_COMMITTER_DATE", "2040-01-10T00:00:00Z");
        git.env("GIT_AUTHOR_DATE", "2040-01-10T00:00:00Z");
        let output = git.args(words.split(' ')).output().unwrap();
        assert!(output.status.success(), "{}", text(&output));
    }
}

#[test]
fn repositories_are_collected_from_a_list_of_urls() {
    if !has_git() {
        return;
    }
    let course = Course::new();
    let server = course.url("server");
    // Eve's repository does not exist.
    course.write("urls.txt", format!("{server}/ada\n{server}/eve.git\n"));
    let collect = || {
        course.run(
            "--points @/grade.toml --term @/term.toml --roster @/urls.txt --collect @/clones \
             --out @/out --read-only",
        )
    };

    // The first collection clones the repository, and the second fetches the new commit.
    for source in ["first", "second"] {
        commit_on_server(&course, source);
        collect();
        assert_eq!(course.outcome("ada"), Outcome::on_time(source));
    }
    assert!(course.needs_a_look().contains("the submission cannot be cloned"));

    // If the server is gone, the last clone is graded.
    std::fs::remove_dir_all(course.path("server")).unwrap();
    collect();
    assert_eq!(course.outcome("ada").work, "second");
    assert!(course.notes("ada").contains("An older copy is graded"));

    // The clones are ordinary submissions, for other machines.
    course.run("--points @/grade.toml --out @/other --read-only --submission @/clones/*");
    assert_eq!(course.read(&format!("other/ada/submission/{SERVER}")), "second");
}
