//! The results folder. A grading never replaces another one.
//!
//! ```text
//!   class.csv …          the lists of the class (lists/)
//!   NAME/index.html …    the grading that counts: the newest complete one, or else the newest
//!   NAME/runs/1/ …       every grading, in order, with the files that were graded
//!   NAME/runs/1/versions/1/ …    the same for each version of a repository, if several compete
//! ```
//!
//! A grading keeps its original penalty, while the copy at the top follows the term file.
//!
//! Several commands may share the folder. Each writes only its own folders in `runs`, and holds
//! [`Results::lock`] while it changes anything else.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context as _, Result};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::by_hand::Adjusted;
use super::notes::CHANGED_BY_TERM;
use super::report::{Report, Standing, Status};
use crate::grade::lateness::arrival::Arrival;
use crate::grade::lateness::calendar::Moment;
use crate::grade::lateness::penalty::{self, Version};
use crate::grade::lateness::term::Due;
use crate::grade::scoring::points::Scored;

/// The files of a grading. The report is copied last, so its presence shows that a copy is
/// complete.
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
    /// The number of the newest grading, and that grading's report if it did not produce a grade.
    pub newest: u64,
    pub later: Option<Report>,
    /// The folder with the files of `report`.
    source: PathBuf,
    /// [`Report::standing`] and [`Report::outcome`] when it was graded.
    original_standing: Standing,
    original_outcome: String,
    /// Whether `report` differs from the file in `source`.
    is_derived: bool,
}

impl Counted {
    /// Reads the gradings of a submission, oldest first, and returns the one that counts.
    fn among(gradings: Vec<Grading>) -> Result<Option<Counted>> {
        let mut counted: Option<Counted> = None;
        for Grading { number, folder, .. } in gradings {
            let Some(report) = read::<Report>(&folder)? else { continue };
            let is_complete = report.status == Status::Graded;
            match &mut counted {
                Some(before) if before.report.status == Status::Graded && !is_complete => {
                    before.newest = number;
                    if report.status != Status::Unfinished {
                        before.later = Some(report);
                    }
                }
                _ => {
                    counted = Some(Counted {
                        original_standing: report.standing(),
                        original_outcome: report.outcome(),
                        report,
                        number,
                        newest: number,
                        later: None,
                        source: folder,
                        is_derived: false,
                    });
                }
            }
        }
        Ok(counted)
    }

    /// The report to show to the student, or `None` if that is the file in `source` as it is.
    fn revised_report(&self, adjusted: &Adjusted) -> Option<Report> {
        let is_adjusted = !adjusted.explanation.is_empty();
        if !self.is_derived && !is_adjusted {
            return None;
        }

        let mut report = Report {
            by_hand: adjusted.explanation.clone(),
            points_before_hand: None,
            ..self.report.clone()
        };
        if is_adjusted && let Some(points) = adjusted.points {
            report.points_before_hand = Some(report.points);
            report.points = points;
        }
        Some(report)
    }
}

/// A grading on disk. The size and time of its report, if it has one, show when that has changed.
#[derive(Clone, PartialEq)]
struct Grading {
    number: u64,
    folder: PathBuf,
    report_bytes: Option<u64>,
    report_modified: Option<SystemTime>,
}

impl Grading {
    /// The gradings in a student's folder. Earlier releases kept their only one at the top.
    fn list(student: &Path) -> Vec<Grading> {
        let numbers = grading_numbers(student);
        if numbers.is_empty() {
            return vec![Grading::new(1, student.to_owned())];
        }
        numbers
            .into_iter()
            .map(|number| Grading::new(number, run_folder(student, number)))
            .collect()
    }

    fn new(number: u64, folder: PathBuf) -> Grading {
        let metadata = fs::metadata(folder.join(REPORT)).ok();
        let report_bytes = metadata.as_ref().map(fs::Metadata::len);
        let report_modified = metadata.and_then(|metadata| metadata.modified().ok());
        Grading { number, folder, report_bytes, report_modified }
    }
}

/// A student's [`Report::outcome`] before and after a change to the term file.
pub struct GradeChange {
    pub old: String,
    pub new: String,
}

/// All results in a folder.
#[derive(Default)]
pub struct Results {
    pub folder: PathBuf,
    pub counted: BTreeMap<String, Counted>,
    /// The state of each student's files when they were last read. A class has hundreds of large
    /// reports, so only changed ones are read again.
    last_read: BTreeMap<String, Vec<Grading>>,
    /// The students whose top-level files are known to be current, each with the manual adjustments
    /// that these files show.
    shown: BTreeMap<String, String>,
    /// Maps each student whose grade the term file has changed during this command to the old and
    /// the new result.
    pub changed: BTreeMap<String, GradeChange>,
}

impl Results {
    /// Reads the results of earlier commands.
    ///
    /// # Errors
    /// When a report is damaged: the text names its file.
    pub fn open(folder: &Path) -> Result<Results> {
        let mut results = Results { folder: folder.to_path_buf(), ..Results::default() };
        results.refresh()?;
        Ok(results)
    }

    /// Reads what other commands have graded in the meantime.
    pub fn refresh(&mut self) -> Result<()> {
        let names = names(&self.folder)?;
        self.counted.retain(|name, _| names.contains(name));
        self.last_read.retain(|name, _| names.contains(name));
        names.iter().try_for_each(|name| self.update(name))
    }

    /// Waits until no other command changes the folder. The lock is released when the file is
    /// dropped or the process exits.
    pub fn lock(&self) -> Result<fs::File> {
        let path = self.folder.join(".lock");
        let file = fs::create_dir_all(&self.folder).and_then(|()| fs::File::create(&path));
        let locked = file.and_then(|file| file.lock().map(|()| file));
        locked.with_context(|| format!("cannot lock {}", path.display()))
    }

    /// The name under which a student was graded, which is the team's name for a team member.
    pub fn name_of<'a>(&'a self, student: &'a str) -> &'a str {
        self.counted
            .iter()
            .find(|(_, counted)| counted.report.members.iter().any(|member| member == student))
            .map_or(student, |(team, _)| team)
    }

    /// Reads the gradings of a submission again, if they have changed.
    fn update(&mut self, name: &str) -> Result<()> {
        let gradings = Grading::list(&self.folder.join(name));
        if self.last_read.get(name) == Some(&gradings) {
            return Ok(());
        }

        self.last_read.insert(name.to_owned(), gradings.clone());
        self.shown.remove(name);
        if let Some(counted) = Counted::among(gradings)? {
            self.counted.insert(name.to_owned(), counted);
        }
        Ok(())
    }

    /// Derives the penalty of a submission from the term file. See [`penalty::apply`].
    pub fn settle(&mut self, name: &str, due: &Due, arrival: Arrival) -> Result<()> {
        let Some(counted) = self.counted.get_mut(name) else { return Ok(()) };
        let report = &mut counted.report;
        if report.status == Status::Unreadable {
            return Ok(());
        }

        let derived_fields = |report: &Report| {
            (report.outcome(), report.state.clone(), report.notes.clone(), report.sent.clone())
        };
        let before = derived_fields(report);

        // If another version wins now, load the results of its tests.
        let best = report.versions.get(penalty::best(&report.versions, due));
        if let Some(best) = best.filter(|best| best.digest != report.digest) {
            counted.source = self.folder.join(name).join(&best.folder);
            let missing = || format!("{}: has no {REPORT}", counted.source.display());
            let version: Report = read(&counted.source)?.with_context(missing)?;
            let Report { versions, notes, deadline_notes, regraded, .. } = std::mem::take(report);
            *report = Report { versions, notes, deadline_notes, regraded, ..version };
        }

        penalty::apply(report, due, arrival);
        if report.standing() != counted.original_standing {
            let note = format!("{CHANGED_BY_TERM} It was: {}.", counted.original_outcome);
            report.notes.push(note.clone());
            report.deadline_notes.push(note);
        }

        if derived_fields(report) != before {
            counted.is_derived = true;
            self.shown.remove(name);
        }
        Ok(())
    }

    /// Begins a grading of a submission. Returns the folder for its files.
    pub fn begin(&self, name: &str) -> Result<PathBuf> {
        let _lock = self.lock()?;
        let student = self.folder.join(name);
        keep_first_grading(&student)?;
        let folder =
            run_folder(&student, grading_numbers(&student).last().copied().unwrap_or(0) + 1);
        fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;
        Ok(folder)
    }

    /// Ends a grading: copies the one that counts to the top.
    pub fn end(&mut self, name: &str) -> Result<()> {
        let _lock = self.lock()?;
        self.update(name)?;
        self.shown.remove(name);

        let student = self.folder.join(name);
        let Some(counted) = self.counted.get(name) else { return Ok(()) };
        let folder = run_folder(&student, counted.number);
        if folder.exists() {
            copy(&folder, &student)?;
        }
        Ok(())
    }

    /// Updates the top-level files of a student's folder. The caller holds the lock.
    pub fn show(&mut self, name: &str, adjusted: &Adjusted) -> Result<()> {
        let Some(counted) = self.counted.get(name) else { return Ok(()) };
        if self.shown.get(name) == Some(&adjusted.explanation) {
            return Ok(());
        }

        let student = self.folder.join(name);
        let revised = counted.revised_report(adjusted);
        let bytes = |folder: &Path| fs::read(folder.join(REPORT)).ok();
        let wanted = match &revised {
            Some(revised) => Some(revised.json()?.into_bytes()),
            None => bytes(&counted.source),
        };

        // They also differ if a command was interrupted while it copied.
        if wanted != bytes(&student) {
            if let Ok(Some(old)) = summary(&student)
                && is_changed_by_term(&old, &counted.report)
            {
                let change = GradeChange { old: old.outcome(), new: counted.report.outcome() };
                self.changed.insert(name.to_owned(), change);
            }
            keep_first_grading(&student)?;
            if counted.source != student {
                copy(&counted.source, &student)?;
            }
            if let Some(revised) = revised {
                revised.write(&student)?;
            }
        }

        self.shown.insert(name.to_owned(), adjusted.explanation.clone());
        Ok(())
    }
}

/// Whether two reports give the same work a different standing, as after a new extension.
fn is_changed_by_term(old: &Report, new: &Report) -> bool {
    let has_same_files = old.digest == new.digest || !old.versions.is_empty();
    has_same_files
        && old.versions == new.versions
        && old.status == new.status
        && old.standing() != new.standing()
}

/// Earlier releases kept only one grading, directly in the student's directory. This makes it the
/// first grading in `runs`.
fn keep_first_grading(student: &Path) -> Result<()> {
    if grading_numbers(student).is_empty() && student.join(REPORT).exists() {
        let new = student.join("runs/new");
        copy(student, &new)?;
        fs::rename(new, run_folder(student, 1))?;
    }
    Ok(())
}

/// What other assignments need of a [`Report`]. The runs of its tests are most of the file, and
/// take long to read.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Summary {
    title: String,
    members: Vec<String>,
    state: String,
    digest: String,
    status: Status,
    points: f64,
    max_points: f64,
    costs: f64,
    points_before_hand: Option<f64>,
    points_before_late: Option<f64>,
    late_days: u64,
    late_cost: f64,
    late: String,
    upload: String,
    sent: Option<Moment>,
    versions: Vec<Version>,
    tests: Vec<TestSummary>,
}

#[derive(Deserialize)]
struct TestSummary {
    points: f64,
}

/// The report in a folder, without its details and without manual adjustments.
fn summary(folder: &Path) -> Result<Option<Report>> {
    let test = |test: &TestSummary| Scored { points: test.points, ..Scored::default() };
    Ok(read::<Summary>(folder)?.map(|summary| Report {
        title: summary.title,
        members: summary.members,
        state: summary.state,
        digest: summary.digest,
        status: summary.status,
        points: summary.points_before_hand.unwrap_or(summary.points),
        max_points: summary.max_points,
        costs: summary.costs,
        points_before_late: summary.points_before_late,
        late_days: summary.late_days,
        late_cost: summary.late_cost,
        late: summary.late,
        upload: summary.upload,
        sent: summary.sent,
        versions: summary.versions,
        tests: summary.tests.iter().map(test).collect(),
        ..Report::default()
    }))
}

/// The gradings that count in the folder of another assignment, without their details.
pub fn summaries(folder: &Path) -> Result<Vec<Report>> {
    let mut reports = Vec::new();
    for name in names(folder)? {
        reports.extend(summary(&folder.join(&name))?.map(|report| Report { name, ..report }));
    }
    Ok(reports)
}

/// The names in a folder, which may not exist yet.
fn names(folder: &Path) -> Result<BTreeSet<String>> {
    let entries = fs::read_dir(folder).into_iter().flatten();
    entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// Saves the graded files and the grade file, so that `--again` can repeat the grading.
pub fn save_inputs(
    folder: &Path,
    files: &BTreeMap<String, String>,
    grade_file: &str,
) -> Result<()> {
    for (name, text) in files {
        let path = folder.join("submission").join(name);
        fs::create_dir_all(path.parent().unwrap_or(folder))?;
        fs::write(&path, text).with_context(|| path.display().to_string())?;
    }
    fs::write(folder.join("grade.toml"), grade_file).context("cannot write the grade.toml")
}

fn run_folder(student: &Path, number: u64) -> PathBuf {
    student.join("runs").join(number.to_string())
}

/// The numbers of the gradings of a submission.
fn grading_numbers(student: &Path) -> Vec<u64> {
    let entries = fs::read_dir(student.join("runs")).into_iter().flatten().flatten();
    let mut numbers: Vec<u64> =
        entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    numbers.sort_unstable();
    numbers
}

/// The report in a folder; `None` if there is none.
fn read<T: DeserializeOwned>(folder: &Path) -> Result<Option<T>> {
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
pub fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to).with_context(|| to.display().to_string())?;

    // Remove the report first, so that an interrupted copy does not look complete.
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
    use super::super::lists::Lists;
    use super::*;
    use crate::grade::course::Course;

    fn write_lists(results: &mut Results) {
        let course = &Course::default();
        let table = results.folder.join("class.csv");
        Lists { course, title: "", max_points: 0.0, table }.write(results).unwrap();
    }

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

    /// Several commands grade into one folder, one after the other.
    #[test]
    fn no_grade_is_ever_lost() {
        let out = temporary("merge");
        let grade = |name: &str, status: Status, points: f64| {
            let mut results = Results::open(&out).unwrap();
            let run = results.begin(name).unwrap();
            fs::create_dir_all(run.join("output")).unwrap();
            fs::write(run.join("output/a.txt"), points.to_string()).unwrap();
            report(name, status, points).write(&run).unwrap();
            results.end(name).unwrap();
            write_lists(&mut results);
        };
        let row = |name: &str| {
            let table = fs::read_to_string(out.join("class.csv")).unwrap();
            let row = table.lines().find(|line| line.starts_with(&format!("\"{name}\",")));
            row.unwrap_or_else(|| panic!("{name} is missing in {table}")).to_owned()
        };
        let shown_points = |name: &str| read::<Report>(&out.join(name)).unwrap().unwrap().points;

        for number in 0..30 {
            grade(&format!("s{number}"), Status::Graded, f64::from(number));
        }

        // Grade a late submission, and regrade s1 with a better result. Then s2 and s3 get an
        // unfinished and a rejected grading, which must not replace their earlier points.
        grade("late", Status::Graded, 7.0);
        grade("s1", Status::Graded, 9.0);
        grade("s2", Status::Unfinished, 0.0);
        grade("s3", Status::Rejected, 0.0);
        grade("torn", Status::Unfinished, 3.0);

        assert_eq!(fs::read_to_string(out.join("class.csv")).unwrap().lines().count(), 33);
        for (name, points) in [("s1", 9.0), ("s2", 2.0), ("s3", 3.0), ("late", 7.0), ("torn", 3.0)]
        {
            assert_eq!(shown_points(name), points, "{name}");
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
        assert_eq!(read::<Report>(&out.join("s1/runs/1")).unwrap().unwrap().points, 1.0);

        let to_review = fs::read_to_string(out.join("needs-a-look.txt")).unwrap();
        let expected = "\
s3 (grading 2): rejected
    a reason
  The student should correct these lines, check with `cargo lab check`, and send it again.
  Until then, an earlier grading counts: 3.00 of 0.00 points

Grading did not finish for these, so grade them again: torn
";
        assert_eq!(to_review, expected);

        // A complete grading replaces the unfinished one.
        grade("torn", Status::Graded, 8.0);
        assert!(row("torn").contains("graded,8.00"));

        // The command was killed while it copied this one.
        fs::remove_file(out.join("s4/report.json")).unwrap();
        fs::remove_dir_all(out.join("s4/output")).unwrap();
        write_lists(&mut Results::open(&out).unwrap());
        assert!(shown_points("s4") == 4.0 && out.join("s4/output/a.txt").exists());
        fs::remove_dir_all(out).unwrap();
    }

    /// Earlier releases had no folder `runs`, and reports with fewer fields.
    #[test]
    fn results_of_earlier_releases_are_kept() {
        let out = temporary("earlier");
        fs::create_dir_all(out.join("ada/output")).unwrap();
        let old = include_str!("../../../tests/command/report-80358a1.json");
        fs::write(out.join("ada/report.json"), old).unwrap();
        fs::write(out.join("ada/output/x.txt"), "printed").unwrap();

        let mut results = Results::open(&out).unwrap();
        assert_eq!(results.counted["ada"].report.points, 10.0);

        let run = results.begin("ada").unwrap();
        report("ada", Status::Unbuilt, 0.0).write(&run).unwrap();
        results.end("ada").unwrap();
        let Counted { report, number, newest, .. } = &results.counted["ada"];
        assert_eq!((report.points, *number, *newest), (10.0, 1, 2));
        assert_eq!(fs::read_to_string(out.join("ada/runs/1/report.json")).unwrap(), old);
        assert!(out.join("ada/runs/1/output/x.txt").exists());
        fs::remove_dir_all(out).unwrap();
    }
}
