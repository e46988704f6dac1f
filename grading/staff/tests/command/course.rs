//! A temporary folder in which a test grades lab 2 as staff would, without building anything.
//!
//! ```text
//! grade.toml               the points for each test
//! term.toml                the deadlines, late days and extensions
//! in/NAME/                 a student's submission
//! out/NAME/runs/1/         the first grading of it
//! out/NAME/report.json     the result that counts, next to the student's page `index.html`
//! out/needs-a-look.txt     the cases that the staff should check
//! ```
//!
//! With `--read-only`, the grader runs no tests, so the `pretend_` methods supply the points.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use crate::{checkout, command, text};

/// The file in which the students of these tests work.
pub const SERVER: &str = "kvsrv/src/server.rs";
pub const LAB_2_FILES: [&str; 5] =
    ["kvapi/src/clerk.rs", "kvapi/src/store.rs", "kvsrv/src/clerk.rs", "kvsrv/src/lock.rs", SERVER];

/// Which work of a student was graded, and what its lateness has cost.
#[derive(Debug, PartialEq)]
pub struct Outcome {
    /// The last line of the graded [`SERVER`].
    pub work: String,
    pub late_days: u64,
    pub percent_lost: u64,
}

impl Outcome {
    pub fn on_time(work: &str) -> Outcome {
        Outcome::late(work, 0)
    }

    /// Work that uses this many late days.
    pub fn late(work: &str, late_days: u64) -> Outcome {
        Outcome { work: work.to_owned(), late_days, percent_lost: 0 }
    }

    pub fn losing_percent(self, percent_lost: u64) -> Outcome {
        Outcome { percent_lost, ..self }
    }
}

/// Has `grade.toml` and `term.toml`: 3 late days, 10 % for each further day, and a deadline at the
/// end of 15 January 2040. Results go to `out`.
pub struct Course {
    folder: TempDir,
    /// The tiny checkout in which the grader runs; `None` for this repository.
    checkout: Option<TempDir>,
}

impl Course {
    pub fn new() -> Course {
        let folder = TempDir::new().unwrap();
        checkout::write(folder.path(), &checkout::LAB_2);
        Course { checkout: Some(folder), ..Course::with_our_labs() }
    }

    /// A course with the handouts of this repository, which make each command far slower.
    pub fn with_our_labs() -> Course {
        let course = Course { folder: TempDir::new().unwrap(), checkout: None };
        course.write("grade.toml", points("Lab 2: Server"));
        course.write_term("");
        course
    }

    /// Writes the term file, with further lines for the assignment.
    pub fn write_term(&self, more: &str) {
        let text = format!(
            "late_days = 3\nlate_cost = 0.1\n[assignment.'Lab 2: Server']\n\
             deadline = 2040-01-15T23:59:00Z\nresults = '@/out'\n{more}\n"
        );
        self.write("term.toml", text.replace("'@/", &format!("'{}/", self.path("").display())));
    }

    /// Edits the term file, for example to move its deadline.
    pub fn replace_in_term(&self, old: &str, new: &str) {
        self.write("term.toml", self.read("term.toml").replace(old, new));
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// The root of the checkout in which the grader runs.
    pub fn checkout(&self) -> PathBuf {
        match &self.checkout {
            Some(folder) => folder.path().to_owned(),
            None => handout::root().unwrap(),
        }
    }

    /// The URL from which git clones a folder.
    pub fn url(&self, name: &str) -> String {
        format!("file://{}", self.path(name).display()).replace(' ', "%20")
    }

    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    /// Writes a script that can be executed immediately.
    pub fn write_script(&self, name: &str, text: &str) {
        let draft = format!("{name}.draft");
        self.write(&draft, text);

        // A child of another test could inherit a file that this process writes, and Linux does not
        // execute a file that is open for writing. So another process makes a copy.
        let copied = Command::new("install").arg(self.path(&draft)).arg(self.path(name)).status();
        assert!(copied.unwrap().success());
        fs::remove_file(self.path(&draft)).unwrap();
    }

    /// Writes every file that lab 2 asks for into `folder`.
    pub fn write_whole_lab(&self, folder: &str, text: &str) {
        for file in LAB_2_FILES {
            self.write(&format!("{folder}/{file}"), text);
        }
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    /// `lab grade` with these words. `@/x` is the path of `x`, and `@/x/*` those of its entries.
    pub fn command(&self, words: &str) -> Command {
        let mut command = command(&["grade"]);
        command.current_dir(self.checkout());
        for word in words.split_whitespace() {
            match word.strip_circumfix("@/", "/*") {
                Some(folder) => command.args(entries(&self.path(folder))),
                None => command.arg(word.replace("@/", &self.path("").display().to_string())),
            };
        }
        command
    }

    /// Runs [`Course::command`], which must succeed. Returns what it printed.
    pub fn run(&self, words: &str) -> String {
        let output = self.command(words).output().unwrap();
        assert!(output.status.success(), "{words}: {}", text(&output));
        text(&output)
    }

    /// Reads everything in `in`, with further options.
    pub fn grade(&self, more: &str) -> String {
        self.run(&format!(
            "--points @/grade.toml --out @/out --read-only --submission @/in/* {more}"
        ))
    }

    /// Recomputes the penalties and the tables from the results in `out`. Returns what was printed.
    pub fn update_tables(&self) -> String {
        self.run("--out @/out --table")
    }

    pub fn report(&self, name: &str) -> Value {
        serde_json::from_str(&self.read(&format!("out/{name}/report.json"))).unwrap()
    }

    /// Gives the first grading of a student these points, as if its tests had run.
    pub fn pretend_graded(&self, name: &str, points: f64) {
        let mut report = self.report(name);
        report["status"] = "graded".into();
        report["points"] = points.into();
        report["points_before_late"] = Value::Null;
        self.write(&format!("out/{name}/runs/1/report.json"), report.to_string());
    }

    /// Gives each version of a student's repository the points that `earned` computes from its
    /// folder, as if its tests had run.
    pub fn pretend_versions_graded(&self, name: &str, earned: impl Fn(&str) -> f64) {
        let run = format!("out/{name}/runs/1");
        let mut report = self.pretend_version_graded(&run, &earned);
        for version in report["versions"].as_array_mut().unwrap() {
            let folder = format!("out/{name}/{}", version["folder"].as_str().unwrap());
            let version_report = self.pretend_version_graded(&folder, &earned);
            version["status"] = "graded".into();
            version["earned"] = version_report["points_before_late"].clone();
        }
        self.write(&format!("{run}/report.json"), report.to_string());
    }

    /// Enters the points of the version in `folder` into its report, and returns the report.
    fn pretend_version_graded(&self, folder: &str, earned: impl Fn(&str) -> f64) -> Value {
        let path = format!("{folder}/report.json");
        let mut report: Value = serde_json::from_str(&self.read(&path)).unwrap();
        let full_points = earned(&format!("{folder}/submission"));
        let late_cost = report["late_cost"].as_f64().unwrap();

        report["status"] = "graded".into();
        report["points"] = (full_points * (1.0 - late_cost)).into();
        report["points_before_late"] = full_points.into();
        self.write(&path, report.to_string());
        report
    }

    /// The list for the staff.
    pub fn needs_a_look(&self) -> String {
        self.read("out/needs-a-look.txt")
    }

    pub fn outcome(&self, name: &str) -> Outcome {
        let report = self.report(name);
        let source = self.read(&format!("out/{name}/submission/{SERVER}"));
        Outcome {
            work: source.lines().last().unwrap().to_owned(),
            late_days: report["late_days"].as_u64().unwrap(),
            percent_lost: (100.0 * report["late_cost"].as_f64().unwrap()).round() as u64,
        }
    }

    /// The grader's notes about a student, one on each line. Also checks where they are shown.
    /// Most students here send only [`SERVER`], so the notes on the other files are left out.
    pub fn notes(&self, name: &str) -> String {
        let report = self.report(name);
        let notes = report["notes"].as_array().unwrap().iter().map(|note| note.as_str().unwrap());
        let notes: Vec<&str> = notes
            .filter(|note| !note.starts_with("These files are missing"))
            .filter(|note| !note.starts_with("The handout supplies"))
            .collect();
        self.assert_notes_are_shown(name, &notes);
        notes.join("\n")
    }

    /// Each note must be on the student's page without the advice for the staff, and in
    /// `needs-a-look.txt` unless it only explains the grade.
    fn assert_notes_are_shown(&self, name: &str, notes: &[&str]) {
        let page = self.read(&format!("out/{name}/index.html")).replace("&quot;", "\"");
        let list = self.needs_a_look();
        for note in notes {
            let finding = note.split(" To settle this").next().unwrap();
            assert!(page.contains(finding), "{note}\n{page}");
            let explains = ["The best of these", "The term file has changed"];
            let is_listed = !explains.iter().any(|start| note.starts_with(start));
            assert_eq!(list.contains(note), is_listed, "{note}\n{list}");
        }
        assert!(!page.contains("`arrived`") && !page.contains("--table"), "{page}");
    }
}

/// The text of a grade file in `grading/`. It is read at run time, because a file that is compiled
/// in counts as code, and editing it would make the grader report another release.
pub fn shipped_grade_file(name: &str) -> String {
    fs::read_to_string(Path::new("..").join(name)).unwrap()
}

/// A `grade.toml` for lab 2.
fn points(title: &str) -> String {
    format!("title = '{title}'\nlabs = '2'\n[[item]]\ntests = '2'\npoints = 100\n")
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> =
        fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}
