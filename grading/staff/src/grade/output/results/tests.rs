//! Checks that no grade is lost when several commands grade into one folder, one after the other.

use std::fs;

use tempfile::TempDir;

use super::files::read_report;
use super::{Counted, Results};
use crate::grade::course::Course;
use crate::grade::output::lists::{Lists, Progress};
use crate::grade::output::report::{Report, Status};

/// A results folder. Each method opens it anew, as a separate command would.
struct Folder {
    root: TempDir,
}

impl Folder {
    fn new() -> Folder {
        Folder { root: TempDir::new().unwrap() }
    }

    fn open(&self) -> Results {
        Results::open(self.root.path()).unwrap()
    }

    fn read(&self, path: &str) -> String {
        fs::read_to_string(self.root.path().join(path)).unwrap()
    }

    /// Saves a grading. Its test output is its points, so that a copy shows where it came from.
    fn grade(&self, name: &str, status: Status, points: f64) {
        let mut results = self.open();
        let grading = results.begin_grading(name).unwrap();
        fs::create_dir_all(grading.join("output")).unwrap();
        fs::write(grading.join("output/a.txt"), points.to_string()).unwrap();

        let problem = if status == Status::Graded { "" } else { "a reason" }.to_owned();
        let report = Report {
            name: name.to_owned(),
            status,
            points,
            max_points: 10.0,
            problem,
            ..Report::default()
        };
        report.write(&grading).unwrap();
        results.end_grading(name).unwrap();
        write_lists(&mut results);
    }

    /// A student's line in `class.csv`.
    fn row(&self, name: &str) -> String {
        let table = self.read("class.csv");
        let row = table.lines().find(|line| line.starts_with(&format!("{name},")));
        row.unwrap_or_else(|| panic!("{name} is missing in {table}")).to_owned()
    }

    /// Checks that the report and the output in a subfolder are those of the grading with `points`.
    #[track_caller]
    fn assert_shows(&self, subfolder: &str, points: f64) {
        let report: Report = read_report(&self.root.path().join(subfolder)).unwrap().unwrap();
        assert_eq!(report.points, points);
        assert_eq!(self.read(&format!("{subfolder}/output/a.txt")), points.to_string());
    }
}

fn write_lists(results: &mut Results) {
    let course = &Course::default();
    let table = results.folder.join("class.csv");
    Lists { course, title: "", max_points: 0.0, table }.write(results, Progress::Finished).unwrap();
}

#[test]
fn the_table_keeps_the_students_of_earlier_commands() {
    const ON_TIME: usize = 30;
    let folder = Folder::new();
    for number in 0..ON_TIME {
        folder.grade(&format!("s{number}"), Status::Graded, 1.0);
    }
    folder.grade("late", Status::Graded, 7.0);
    folder.grade("interrupted", Status::Unfinished, 3.0);
    folder.grade("s1", Status::Graded, 9.0);

    let students = folder.read("class.csv").lines().skip(1).count();
    assert_eq!(students, ON_TIME + 2, "a second grading adds no row");
    folder.assert_shows("late", 7.0);
}

#[test]
fn the_newest_complete_grading_counts_and_the_older_one_is_kept() {
    let folder = Folder::new();
    folder.grade("ada", Status::Graded, 1.0);
    folder.grade("ada", Status::Graded, 9.0);

    folder.assert_shows("ada", 9.0);
    folder.assert_shows("ada/runs/1", 1.0);
    assert!(folder.row("ada").contains("graded,9.00"));
}

#[test]
fn an_unfinished_grading_takes_no_grade_away() {
    let folder = Folder::new();
    folder.grade("ada", Status::Graded, 2.0);
    folder.grade("ada", Status::Unfinished, 0.0);

    folder.assert_shows("ada", 2.0);
    assert!(folder.row("ada").contains("graded,2.00"));
    assert_eq!(folder.read("needs-a-look.txt"), "");
}

#[test]
fn a_rejection_takes_no_grade_away_but_is_listed_for_review() {
    let folder = Folder::new();
    folder.grade("ada", Status::Graded, 3.0);
    folder.grade("ada", Status::Rejected, 0.0);
    folder.grade("eve", Status::Unfinished, 0.0);

    folder.assert_shows("ada", 3.0);
    let row = folder.row("ada");
    assert!(row.contains("graded,3.00") && row.contains("rejected"), "{row}");
    let expected = "\
ada (grading 2): rejected
    a reason
  The student should correct these lines, check with `cargo lab check`, and send it again.
  Until then, an earlier grading counts: 3.00 of 10.00 points

Grading did not finish for these, so grade them again: eve
";
    assert_eq!(folder.read("needs-a-look.txt"), expected);
}

#[test]
fn an_unfinished_grading_is_shown_until_there_is_a_complete_one() {
    let folder = Folder::new();
    folder.grade("ada", Status::Unfinished, 3.0);
    folder.assert_shows("ada", 3.0);

    folder.grade("ada", Status::Graded, 8.0);
    assert!(folder.row("ada").contains("graded,8.00"));
}

#[test]
fn the_next_command_repairs_an_interrupted_copy() {
    let folder = Folder::new();
    folder.grade("ada", Status::Graded, 4.0);
    fs::remove_file(folder.root.path().join("ada/report.json")).unwrap();
    fs::remove_dir_all(folder.root.path().join("ada/output")).unwrap();

    write_lists(&mut folder.open());
    folder.assert_shows("ada", 4.0);
}

/// Earlier releases had no folder `runs`, and reports with fewer fields.
#[test]
fn results_of_earlier_releases_are_kept() {
    let folder = Folder::new();
    let ada = folder.root.path().join("ada");
    let old_report = include_str!("../../../../tests/command/report-80358a1.json");
    fs::create_dir_all(ada.join("output")).unwrap();
    fs::write(ada.join("report.json"), old_report).unwrap();
    fs::write(ada.join("output/x.txt"), "printed").unwrap();
    let mut results = folder.open();
    assert_eq!(results.counted["ada"].report.points, 10.0);

    let unbuilt = Report { name: "ada".to_owned(), status: Status::Unbuilt, ..Report::default() };
    unbuilt.write(&results.begin_grading("ada").unwrap()).unwrap();
    results.end_grading("ada").unwrap();

    // The same command now sees the old result as the first of two gradings, which still counts.
    let Counted { report, number, newest_number, .. } = &results.counted["ada"];
    assert_eq!((report.points, *number, *newest_number), (10.0, 1, 2));
    assert_eq!(folder.read("ada/runs/1/report.json"), old_report);
    assert_eq!(folder.read("ada/runs/1/output/x.txt"), "printed");
}
