//! Results folders that earlier releases wrote. `maintenance/compat/write-results` describes the
//! class.
//!
//! In a command, `@/` stands for the temporary folder of the test's [`Course`].

use std::process::Command;

use crate::course::Course;

/// The name, status and points in each row of `class.csv`.
fn points(course: &Course) -> Vec<String> {
    let table = course.read("results/class.csv");
    let mut rows = Vec::new();
    for line in table.lines().skip(1) {
        let cells: Vec<&str> = line.split(',').take(3).collect();
        rows.push(cells.join(" "));
    }
    rows
}

fn copy_results(release: &str, course: &Course) {
    let root = handout::root().unwrap();
    let unpacked = Command::new("sh").arg(root.join("maintenance/compat/unpack")).status();
    assert!(unpacked.unwrap().success());

    let data = root.join(format!("target/compat/{release}/data"));
    let mut copy = Command::new("cp");
    copy.arg("-R").args([data.join("results"), data.join("course")]).arg(course.path(""));
    assert!(copy.status().unwrap().success());
}

#[test]
fn the_results_of_release_0_1_6_are_read_completely() {
    assert_read_completely("22f33b1");
}

/// These also record their inputs.
#[test]
fn the_results_of_release_0_1_13_are_read_completely() {
    assert_read_completely("33fbd0d");
}

/// These name their release by a checksum of its sources.
#[test]
fn the_results_of_release_0_1_14_are_read_completely() {
    assert_read_completely("6f40489");
}

/// These record which corrections by hand were entered before each grading.
#[test]
fn the_results_of_release_0_1_15_are_read_completely() {
    assert_read_completely("b66d364");
}

fn assert_read_completely(release: &str) {
    let course = Course::new();
    copy_results(release, &course);
    let tables = || ["results/gradebook.csv", "results/term.csv"].map(|path| course.read(path));
    let before = tables();

    let table = "--out @/results --table --term @/course/term.toml --roster @/course/roster.csv";
    let printed = course.run(table);
    let mut expected = [
        "ada graded 95.00",
        "bob graded 80.00",
        "eve does not build 0.00",
        "kim graded 100.00",
        "lee graded 100.00",
    ];
    assert_eq!(points(&course), expected);
    assert_eq!(tables(), before);
    assert!(!printed.contains("changes the grade") && !printed.contains("edited"), "{printed}");
    assert!(!course.read("results/class.csv").contains("has changed this result"));

    assert!(!course.read("results/needs-a-look.txt").contains("another release"));

    // Its grades still follow the term file, and a grading can still be repeated.
    course.write("course/term.toml", course.read("course/term.toml") + "extensions = { bob = 1 }");
    course.run(table);
    expected[1] = "bob graded 90.00";
    assert_eq!(points(&course), expected);
    course.write("key", format!("{:064}", 1));
    course.run("--again ada --out @/results --secret @@/key --read-only");
}

#[test]
fn results_of_two_releases_need_a_look() {
    let course = Course::new();
    copy_results("22f33b1", &course);
    // Pretend that Bob was graded at another release's commit.
    let report = "results/bob/runs/1/report.json";
    course.write(report, course.read(report).replace("22f33b1b", "4ff0d27a"));

    course.run("--out @/results --table --term @/course/term.toml --roster @/course/roster.csv");
    let remarks = course.read("results/needs-a-look.txt");
    assert!(remarks.contains("another release than the others, whose tests may differ: bob."));
}
