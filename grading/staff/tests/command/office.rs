//! A folder in which a test types the staff's commands into a shell, hundreds of times a minute.
//!
//! Two things make that cheap. The folder is a tiny checkout of its own, whose handout has a single
//! source file. And a script stands in for cargo and rejects every submission, after which we enter
//! the points into the new reports. So the grader decides for itself what it grades again.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::course::{Course, SERVER};
use crate::environment::isolated;
use crate::{checkout, text};

const CARGO: &str =
    "#!/bin/sh\nprintf 'error: x\\n --> kvsrv/src/server.rs:1:1\\n' >&2\nexit 101\n";

/// Makes `cargo lab` start the program under test.
const PRELUDE: &str = r#"cargo() { shift; "$STAFF" "$@" --sandbox none; }"#;

/// Begins a line of `needs-a-look.txt` that has a command.
pub const PROMPT: &str = "  $ ";

pub struct Office {
    pub files: Course,
}

impl Office {
    pub fn new() -> Office {
        let files = Course::new();
        checkout::write(&files.path(""), &[(SERVER, "// to do\n")]);
        files.write(".gitignore", "/target\n/results\n/fresh\n/inbox\n");
        files.write("target/grade-checked", "");
        files.write_script("target/cargo", CARGO);
        Office { files }
    }

    /// Writes a grade file with secret seeds.
    pub fn write_grade_file(&self, name: &str, title: &str, points: u64) {
        self.files.write(
            name,
            format!("title = '{title}'\nlabs = '2'\n[[item]]\ntests = '2'\npoints = {points}\n"),
        );
    }

    /// Runs a line of the shell, which must succeed.
    #[track_caller]
    pub fn shell(&self, line: &str) {
        let mut shell = isolated("sh");
        shell.arg("-c").arg(format!("{PRELUDE}; {line}")).current_dir(self.files.path(""));
        shell
            .env("STAFF", runner::cargo_paths::program("staff"))
            .env("CARGO", self.files.path("target/cargo"));
        let output = shell.output().unwrap();
        assert!(output.status.success(), "{line}\n{}", text(&output));
    }

    /// Runs a line that grades, and completes its gradings as if their tests had run.
    #[track_caller]
    pub fn grade(&self, line: &str) {
        self.shell(line);

        let folder = line.split(' ').skip_while(|word| *word != "--out").nth(1).unwrap();
        let mut has_new_points = false;
        for student in entries(&self.files.path(folder)) {
            for grading in entries(&student.join("runs")) {
                has_new_points |= supply_points(&student, &grading).is_some();
            }
        }
        if has_new_points {
            self.table(folder);
            // A line for another assignment ends by updating the tables of its own.
            if let Some((_, own_folder)) = line.split_once("--table --out ") {
                self.table(own_folder);
            }
        }
    }

    #[track_caller]
    pub fn table(&self, folder: &str) {
        self.shell(&format!("cargo lab grade --table --out {folder}"));
    }

    pub fn needs_a_look(&self, folder: &str) -> String {
        self.files.read(&format!("{folder}/needs-a-look.txt"))
    }

    /// The paragraph on a result in `needs-a-look.txt`; empty if it has none.
    pub fn paragraph(&self, folder: &str, name: &str) -> String {
        let start = format!("{name} (grading ");
        let list = self.needs_a_look(folder);
        list.split("\n\n").find(|text| text.starts_with(&start)).unwrap_or_default().to_owned()
    }

    /// The commands in `needs-a-look.txt`.
    pub fn commands(&self, folder: &str) -> Vec<String> {
        self.needs_a_look(folder)
            .lines()
            .filter_map(|line| line.strip_prefix(PROMPT))
            .map(str::to_owned)
            .collect()
    }

    /// The rows of a CSV file with its header, or none if there is no such file.
    pub fn rows(&self, name: &str) -> Vec<Vec<String>> {
        let bytes = fs::read(self.files.path(name)).unwrap_or_default();
        let reader = csv::ReaderBuilder::new().has_headers(false).from_reader(&bytes[..]);
        reader.into_records().map(|row| row.unwrap().iter().map(str::to_owned).collect()).collect()
    }
}

pub fn entries(folder: &Path) -> Vec<PathBuf> {
    fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path()).collect()
}

/// Completes a grading that has failed to build, and returns what it earns.
///
/// The text of [`SERVER`] is a percentage, and any other text really does not build. Work below
/// 50 % is flaky, so its points also depend on the key.
fn supply_points(student: &Path, grading: &Path) -> Option<f64> {
    let path = grading.join("report.json");
    let text = fs::read_to_string(&path).ok().filter(|text| text.contains("\"unbuilt\""))?;
    let mut report: Value = serde_json::from_str(&text).unwrap();
    if report["status"] != "unbuilt" {
        return None;
    }
    if grading.join("versions").exists() {
        return supply_points_of_versions(student, grading, report);
    }

    let source = fs::read_to_string(grading.join("submission").join(SERVER)).unwrap();
    let mut percent: f64 = source.trim().parse().ok()?;
    if percent < 50.0 {
        percent += f64::from(report["key"].as_str().unwrap().as_bytes()[0] % 16);
    }

    let earned = report["max_points"].as_f64().unwrap() * percent / 100.0;
    let points = earned * (1.0 - report["late_cost"].as_f64().unwrap());
    report["status"] = "graded".into();
    report["problem"] = "".into();
    report["points"] = ((points * 1e4).round() / 1e4).into();
    report["points_before_late"] = earned.into();
    fs::write(path, report.to_string()).unwrap();
    Some(earned)
}

/// Completes each version of a repository. Like the grader, we then copy one that has a grade to
/// the top of the `grading`. Writing the tables replaces it with the best.
fn supply_points_of_versions(student: &Path, grading: &Path, mut top: Value) -> Option<f64> {
    let mut graded_folder = None;
    for version in top["versions"].as_array_mut().unwrap() {
        let folder = student.join(version["folder"].as_str().unwrap());
        if let Some(earned) = supply_points(student, &folder) {
            version["status"] = "graded".into();
            version["earned"] = earned.into();
            graded_folder = Some(folder);
        }
    }

    let folder = graded_folder?;
    let source = Path::new("submission").join(SERVER);
    fs::copy(folder.join(&source), grading.join(&source)).unwrap();
    let text = fs::read_to_string(folder.join("report.json")).unwrap();
    let mut report: Value = serde_json::from_str(&text).unwrap();
    report["versions"] = top["versions"].take();
    fs::write(grading.join("report.json"), report.to_string()).unwrap();
    report["points_before_late"].as_f64()
}
