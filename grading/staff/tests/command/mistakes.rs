//! Ordinary mistakes of the staff lose no data, and several graders can share a folder.
//!
//! A [`Course`] is a temporary folder, written `@/` in commands, with submissions in `in` and
//! results in `out`. Its deadline is the end of 15 January 2040. Students have 3 late days, and
//! each further day costs 10 %.
//!
//! The *key* determines the secret seeds. `--secret @FILE` reads it from a file, hence `@@/one`.

use std::fs;
use std::process::Stdio;

use crate::course::{Course, SERVER};
use crate::text;

/// The options of [`Course::grade`].
const GRADE: &str = "--points @/grade.toml --out @/out --read-only --submission @/in/*";

/// A report with 10 points, as an earlier release wrote it.
const OLD_REPORT: &str = include_str!("report-80358a1.json");

/// A course in which Ada is five days late.
fn with_ada() -> Course {
    let course = Course::new();
    course.write(&format!("in/ada/{SERVER}"), "work");
    course.write_term("arrived = { ada = 2040-01-20T12:00:00Z }");
    course
}

/// Runs a command that must fail, and returns its output.
fn refusal(course: &Course, words: &str) -> String {
    let output = course.command(words).output().unwrap();
    assert!(!output.status.success(), "{words}: {}", text(&output));
    text(&output)
}

#[test]
fn omitting_the_term_file_keeps_the_penalties() {
    let course = with_ada();
    course.grade("--term @/term.toml");
    assert!(course.grade("").contains("as before: --term"));
    assert_eq!(course.outcome("ada").percent_lost, 20);

    // Earlier releases wrote no settings.
    fs::remove_file(course.path("out/settings.json")).unwrap();
    assert!(refusal(&course, GRADE).contains("ada was graded with a term file"));
    course.grade("--no-term");
    assert_eq!(course.outcome("ada").percent_lost, 0);
    assert!(course.needs_a_look().contains("counted the same files as 5 days late"));
}

#[test]
fn another_key_is_noticed() {
    let course = with_ada();
    course.write("one", "0123456789abcdef");
    course.write("two", "0123456789abcdeg");
    course.write(&format!("in/bob/{SERVER}"), "work");
    course.write(&format!("in/eve/{SERVER}"), "work");
    course.grade("--secret @@/one");

    // Repeating a grading needs the key that it has used.
    let again = "--again ADA --out @/out --read-only --secret";
    assert!(refusal(&course, &format!("{again} @@/two")).contains("another key"));
    course.run(&format!("{again} @@/one"));

    // A new grading may use another key, but both the student and the staff are told.
    course
        .run("--points @/grade.toml --out @/out --read-only --submission @/in/bob --secret @@/two");
    assert!(course.read("out/bob/index.html").contains("used another key"));
    assert!(course.needs_a_look().contains("another key than the others: bob\n"));
}

#[test]
fn another_key_is_noticed_in_results_of_an_earlier_release() {
    let course = with_ada();
    course.write("one", "0123456789abcdef");

    // Earlier releases kept only the seeds.
    course.write("old/ada/report.json", OLD_REPORT);
    course.write("old/ada/grade.toml", course.read("grade.toml"));
    let again = "--again ada --out @/old --read-only --secret @@/one";
    assert!(refusal(&course, again).contains("another key"));
}

#[test]
fn new_files_with_an_old_time_of_arrival_are_noted() {
    let course = with_ada();
    course.write_term("arrived = { ada = 2040-01-14T12:00:00Z }");
    course.grade("--term @/term.toml");

    course.write(&format!("in/ada/{SERVER}"), "later work");
    course.grade("--term @/term.toml");
    let page = course.read("out/ada/index.html");
    assert!(page.contains("had other files with the same time of arrival"), "{page}");
}

#[test]
fn points_by_hand_have_a_file_and_edited_tables_are_kept() {
    let course = with_ada();
    course.write("roster.csv", "login\nada\neve\n");
    course.grade("--roster @/roster.csv");
    course.pretend_graded("ada", 60.0);
    course.update_tables();

    // The staff edits the table, which does not count, and fills in by-hand.csv, which does.
    let edited = course.read("out/class.csv").replace("60.00", "65.00");
    course.write("out/class.csv", &edited);
    // It has semicolons and a decimal comma, HTML in a reason, and an unknown student.
    let by_hand = "name;add;set;reason\n\
                   Ada;2,5;;<b>oral\n\
                   eve;;40;ill\n\
                   al;1;;x\n";
    course.write("out/by-hand.csv", by_hand);
    let printed = course.update_tables();
    assert!(printed.contains("class.edited-1.csv") && printed.contains("line 4: al matches no"));
    assert_eq!(course.read("out/class.edited-1.csv"), edited);

    // The adjustments survive another grading, and appear everywhere.
    course.grade("");
    let class = course.read("out/class.csv");
    assert!(class.contains("\nada,graded,62.50,") && class.contains("\neve,missing,40.00,"));
    assert!(course.read("out/gradebook.csv").ends_with("\nada,62.50,62.50\neve,40.00,40.00\n"));
    let page = course.read("out/ada/index.html");
    assert!(page.contains("62.50 of") && page.contains("+2.5 points by hand: &lt;b&gt;oral"));

    // A line needs a reason, and removing the lines restores the grader's points.
    course.write("out/by-hand.csv", "name,add,set,reason\nada,1,,\n");
    assert!(refusal(&course, GRADE).contains("line 2: needs a name"));
    course.write("out/by-hand.csv", "");
    course.update_tables();
    assert_eq!(course.report("ada")["points"], 60.0);
    assert!(!course.path("out/class.edited-2.csv").exists());
}

#[test]
fn a_table_replaces_no_other_file() {
    let course = with_ada();
    course.write("roster.csv", "login\nada\n");
    assert!(refusal(&course, &format!("{GRADE} --csv @/roster.csv")).contains("--roster"));
    assert_eq!(course.read("roster.csv"), "login\nada\n");
}

#[test]
fn the_table_of_an_earlier_release_is_kept_only_if_it_was_edited() {
    let course = with_ada();
    for (points, is_kept) in [("10.00", false), ("12.00", true)] {
        course.write(&format!("{points}/ada/report.json"), OLD_REPORT);
        let table = format!("name,status,points,max_points\n\"ada\",graded,{points},10.00\n");
        course.write(&format!("{points}/class.csv"), table);
        course.run(&format!("--out @/{points} --table"));
        assert!(course.read(&format!("{points}/class.csv")).contains("\nada,graded,10.00,"));
        assert_eq!(course.path(&format!("{points}/class.edited-1.csv")).exists(), is_kept);
    }
}

#[test]
fn concurrent_graders_write_the_same_tables_as_one() {
    let course = Course::new();
    let students = 40;
    for number in 0..students {
        // Some students break a rule, so that their rows differ from the others.
        let source = if number % 7 == 0 { "static mut X: u8 = 0;" } else { "fn f() {}" };
        course.write(&format!("in/s{number}/{SERVER}"), source);
    }
    course.grade("");

    // Three graders each take a third of the class, and write to the same folder.
    let start = |part: u32| {
        let words = format!("{} --part {part}/3", GRADE.replace("@/out", "@/shared"));
        course.command(&words).stdout(Stdio::null()).spawn().unwrap()
    };
    for mut worker in [1, 2, 3].map(start) {
        assert!(worker.wait().unwrap().success());
    }

    assert_eq!(course.read("shared/class.csv").lines().count(), 1 + students);
    for list in ["class.csv", "needs-a-look.txt"] {
        assert_eq!(course.read(&format!("shared/{list}")), course.read(&format!("out/{list}")));
    }
}
