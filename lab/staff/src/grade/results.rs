//! The folder for the results. A grading never replaces another one.
//!
//! ```text
//!   class.csv            a line for each submission that was ever graded into this folder
//!   needs-a-look.txt     those without a grade, with the reason and the student's way out
//!   NAME/index.html …    the grading that counts: the newest complete one, or else the newest
//!   NAME/runs/1/ …       every grading, in order, with the files that were graded
//! ```

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use super::report::{self, Report, Status};

/// What a grading consists of. The report is the last, so it stands for all.
const FILES: [&str; 8] = [
    "submission",
    "output",
    "pictures",
    "grade.toml",
    "index.html",
    "junit.xml",
    "results.json",
    REPORT,
];
const REPORT: &str = "report.json";

/// The grading of a submission that counts.
#[derive(Clone, Debug)]
pub struct Counted {
    pub report: Report,
    /// Its number among the gradings of the submission, from 1.
    pub number: u64,
    /// The number of the newest one, and its report if it gives no grade.
    pub newest: u64,
    pub later: Option<Report>,
}

/// All results in a folder.
pub struct Results {
    folder: PathBuf,
    pub counted: BTreeMap<String, Counted>,
}

impl Results {
    /// Reads the results of earlier commands.
    ///
    /// # Errors
    /// When a report is damaged: the text names its file.
    pub fn open(folder: &Path) -> Result<Results> {
        let mut results = Results { folder: folder.to_path_buf(), counted: BTreeMap::new() };
        // There may be no folder yet.
        for entry in fs::read_dir(folder).into_iter().flatten() {
            let name = entry?.file_name().to_string_lossy().into_owned();
            results.update(&name)?;
        }
        Ok(results)
    }

    /// The name under which a student was graded: that of the team.
    pub fn name_of<'a>(&'a self, student: &'a str) -> &'a str {
        let is_member =
            |(_, it): &(&String, &Counted)| it.report.members.iter().any(|it| it == student);
        self.counted.iter().find(is_member).map_or(student, |(team, _)| team)
    }

    /// Reads the gradings of a submission again.
    fn update(&mut self, name: &str) -> Result<()> {
        let student = self.folder.join(name);
        let numbers = numbers(&student);
        let folders = numbers.iter().map(|number| (*number, run_folder(&student, *number)));
        let mut folders: Vec<(u64, PathBuf)> = folders.collect();
        if folders.is_empty() {
            folders.push((1, student));
        }
        let mut counted: Option<Counted> = None;
        for (number, folder) in folders {
            let Some(report) = read_report(&folder)? else { continue };
            let is_complete = report.status == Status::Graded;
            match &mut counted {
                Some(before) if before.report.status == Status::Graded && !is_complete => {
                    before.newest = number;
                    if report.status != Status::Unfinished {
                        before.later = Some(report);
                    }
                }
                _ => counted = Some(Counted { report, number, newest: number, later: None }),
            }
        }
        self.counted.extend(counted.map(|counted| (name.to_owned(), counted)));
        Ok(())
    }

    /// Begins a grading of a submission. Returns the folder for its files.
    pub fn begin(&self, name: &str) -> Result<PathBuf> {
        let student = self.folder.join(name);
        let runs = student.join("runs");
        fs::create_dir_all(&runs).with_context(|| runs.display().to_string())?;
        let mut number = numbers(&student).last().copied().unwrap_or(0);
        if number == 0 && student.join(REPORT).exists() {
            // Earlier releases kept one grading only.
            let new = runs.join("new");
            copy(&student, &new)?;
            number = 1;
            fs::rename(new, run_folder(&student, number))?;
        }
        loop {
            number += 1;
            let folder = run_folder(&student, number);
            match fs::create_dir(&folder) {
                Ok(()) => return Ok(folder),
                // Another machine grades into the same folder.
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                Err(error) => return Err(error).context(folder.display().to_string()),
            }
        }
    }

    /// Ends a grading: copies the one that counts to the top, and writes the lists of the class.
    pub fn end(&mut self, name: &str, table: Option<&Path>) -> Result<()> {
        self.update(name)?;
        if let Some(Counted { number, .. }) = self.counted.get(name) {
            let student = self.folder.join(name);
            let counted = run_folder(&student, *number);
            let report = |folder: &Path| fs::read(folder.join(REPORT)).ok();
            // An earlier command may have been interrupted while it copied.
            if counted.exists() && report(&counted) != report(&student) {
                copy(&counted, &student)?;
            }
        }
        self.write(table)
    }

    /// Writes the lists of the class.
    fn write(&self, table: Option<&Path>) -> Result<()> {
        let own = self.folder.join("class.csv");
        report::put(table.unwrap_or(&own), &report::csv(&self.counted))?;
        report::put(&self.folder.join("needs-a-look.txt"), &self.needs_a_look().0)
    }

    /// The submissions without a grade, each with the report that says why.
    fn open_cases(&self) -> impl Iterator<Item = (&String, &Counted, &Report)> {
        self.counted.iter().filter_map(|(name, counted)| {
            let open = counted.later.as_ref().unwrap_or(&counted.report);
            let is_open = !matches!(open.status, Status::Graded | Status::Unfinished);
            (is_open || !open.notes.is_empty()).then_some((name, counted, open))
        })
    }

    /// The list for the staff, and the number of submissions in it.
    pub fn needs_a_look(&self) -> (String, usize) {
        let mut text = String::new();
        for (name, Counted { report, later, newest, .. }, open) in self.open_cases() {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{name} (grading {newest}): {}", open.status.word());
            let ignored = open.ignored.iter().filter(|_| open.status == Status::Unbuilt);
            let reasons = open.problems();
            for line in reasons.lines().take(10).chain(ignored.map(String::as_str)) {
                let _ = writeln!(text, "    {line}");
            }
            open.noted().lines().for_each(|line| _ = writeln!(text, "  {line}"));
            if !open.way_out().is_empty() {
                let _ = writeln!(text, "  Way out: {}", open.way_out());
            }
            if later.is_some() {
                let _ =
                    writeln!(text, "  Until then, an earlier grading counts: {}", report.grade());
            }
            text.push('\n');
        }
        let unfinished = |(_, it): &(&String, &Counted)| it.report.status == Status::Unfinished;
        let names: Vec<&str> =
            self.counted.iter().filter(unfinished).map(|(name, _)| name.as_str()).collect();
        if !names.is_empty() {
            let names = names.join(", ");
            let _ = writeln!(text, "Not graded to the end, so grade them again: {names}");
        }
        (text, self.open_cases().count())
    }
}

/// Keeps what is graded, and by which file: an appeal repeats it.
pub fn keep(folder: &Path, files: &BTreeMap<String, String>, points: &str) -> Result<()> {
    for (name, text) in files {
        let path = folder.join("submission").join(name);
        fs::create_dir_all(path.parent().unwrap_or(folder))?;
        fs::write(&path, text).with_context(|| path.display().to_string())?;
    }
    fs::write(folder.join("grade.toml"), points).context("cannot write the grade.toml")
}

fn run_folder(student: &Path, number: u64) -> PathBuf {
    student.join("runs").join(number.to_string())
}

/// The numbers of the gradings of a submission.
fn numbers(student: &Path) -> Vec<u64> {
    let entries = fs::read_dir(student.join("runs")).into_iter().flatten().flatten();
    let mut numbers: Vec<u64> =
        entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    numbers.sort_unstable();
    numbers
}

/// The report in a folder; `None` if there is none.
pub fn read_report(folder: &Path) -> Result<Option<Report>> {
    let path = folder.join(REPORT);
    match fs::read(&path) {
        Ok(bytes) => {
            serde_json::from_slice(&bytes).with_context(|| path.display().to_string()).map(Some)
        }
        Err(error) if [ErrorKind::NotFound, ErrorKind::NotADirectory].contains(&error.kind()) => {
            Ok(None)
        }
        Err(error) => Err(error).context(path.display().to_string()),
    }
}

/// Replaces the grading in one folder by that in another one.
fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to).with_context(|| to.display().to_string())?;
    for name in [REPORT].iter().chain(&FILES) {
        let old = to.join(name);
        let removed = if old.is_dir() { fs::remove_dir_all(&old) } else { fs::remove_file(&old) };
        if let Err(error) = removed
            && error.kind() != ErrorKind::NotFound
        {
            return Err(error).context(old.display().to_string());
        }
    }
    for name in FILES {
        copy_tree(&from.join(name), &to.join(name)).context(from.display().to_string())?;
    }
    Ok(())
}

fn copy_tree(from: &Path, to: &Path) -> std::io::Result<()> {
    if from.is_dir() {
        fs::create_dir_all(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            copy_tree(&from.join(&name), &to.join(&name))?;
        }
    } else if from.exists() {
        fs::copy(from, to)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(name: &str, status: Status, points: f64) -> Report {
        let problem = if status == Status::Graded { "" } else { "a reason" }.to_owned();
        Report { name: name.to_owned(), status, points, problem, ..Report::default() }
    }

    fn temporary(name: &str) -> PathBuf {
        let folder =
            std::env::temp_dir().join(format!("lab-results-{}-{name}", std::process::id()));
        let _ = fs::remove_dir_all(&folder);
        folder
    }

    /// One command after the other, as in three sittings, grades into one folder.
    #[test]
    fn no_grade_is_ever_lost() {
        let out = temporary("merge");
        let grade = |name: &str, status: Status, points: f64| {
            let mut results = Results::open(&out).unwrap();
            let run = results.begin(name).unwrap();
            fs::create_dir_all(run.join("output")).unwrap();
            fs::write(run.join("output/a.txt"), points.to_string()).unwrap();
            report(name, status, points).write(&run).unwrap();
            results.end(name, None).unwrap();
        };
        let row = |name: &str| {
            let table = fs::read_to_string(out.join("class.csv")).unwrap();
            let row = table.lines().find(|line| line.starts_with(&format!("\"{name}\",")));
            row.unwrap_or_else(|| panic!("{name} is missing in {table}")).to_owned()
        };
        let top = |name: &str| read_report(&out.join(name)).unwrap().unwrap().points;
        for number in 0..30 {
            grade(&format!("s{number}"), Status::Graded, f64::from(number));
        }
        // A late one, a better one, and a search for forbidden names after the grading.
        grade("late", Status::Graded, 7.0);
        grade("s1", Status::Graded, 9.0);
        grade("s2", Status::Unfinished, 0.0);
        grade("s3", Status::Rejected, 0.0);
        grade("torn", Status::Unfinished, 3.0);
        assert_eq!(fs::read_to_string(out.join("class.csv")).unwrap().lines().count(), 33);
        for (name, points) in [("s1", 9.0), ("s2", 2.0), ("s3", 3.0), ("late", 7.0), ("torn", 3.0)]
        {
            assert_eq!(top(name), points, "{name}");
            let printed = fs::read_to_string(out.join(name).join("output/a.txt")).unwrap();
            assert_eq!(printed, points.to_string(), "{name}");
        }
        assert!(row("s1").contains("graded,9.00"));
        assert!(row("s2").contains("graded,2.00"));
        assert!(
            row("s3").contains("graded,3.00") && row("s3").contains("rejected"),
            "{}",
            row("s3")
        );
        assert_eq!(read_report(&out.join("s1/runs/1")).unwrap().unwrap().points, 1.0);
        let open = fs::read_to_string(out.join("needs-a-look.txt")).unwrap();
        let expected = "\
s3 (grading 2): rejected
    a reason
  Way out: correct these lines, check with `cargo lab check`, and send it again.
  Until then, an earlier grading counts: 3.00 of 0.00 points

Not graded to the end, so grade them again: torn
";
        assert_eq!(open, expected);
        // A complete grading ends it.
        grade("torn", Status::Graded, 8.0);
        assert!(row("torn").contains("graded,8.00"));
        // The command was killed while it copied this one.
        fs::remove_file(out.join("s4/report.json")).unwrap();
        fs::remove_dir_all(out.join("s4/output")).unwrap();
        Results::open(&out).unwrap().end("s4", None).unwrap();
        assert!(top("s4") == 4.0 && out.join("s4/output/a.txt").exists());
        fs::remove_dir_all(out).unwrap();
    }

    /// Earlier releases had no folder `runs`, and reports with fewer fields.
    #[test]
    fn results_of_earlier_releases_are_kept() {
        let out = temporary("earlier");
        fs::create_dir_all(out.join("ada/output")).unwrap();
        let old = include_str!("../../tests/command/report-80358a1.json");
        fs::write(out.join("ada/report.json"), old).unwrap();
        fs::write(out.join("ada/output/x.txt"), "printed").unwrap();
        let mut results = Results::open(&out).unwrap();
        assert_eq!(results.counted["ada"].report.points, 10.0);
        let run = results.begin("ada").unwrap();
        report("ada", Status::Unbuilt, 0.0).write(&run).unwrap();
        results.end("ada", None).unwrap();
        let Counted { report, number, newest, .. } = &results.counted["ada"];
        assert_eq!((report.points, *number, *newest), (10.0, 1, 2));
        assert_eq!(fs::read_to_string(out.join("ada/runs/1/report.json")).unwrap(), old);
        assert!(out.join("ada/runs/1/output/x.txt").exists());
        fs::remove_dir_all(out).unwrap();
    }
}
