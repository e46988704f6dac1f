//! The results folder, which keeps every *grading*: one attempt to grade one submission.
//!
//! ```text
//!   class.csv …          the lists of the class (lists/)
//!   NAME/index.html …    the grading that counts: the newest complete one, or else the newest
//!   NAME/runs/1/ …       every grading, in order, with the files that were graded
//!   NAME/runs/1/versions/1/ …    the same for each version of a repository, if several compete
//! ```
//!
//! A grading in `runs` keeps its original penalty. The *top copy*, directly in `NAME`, is what the
//! student gets, so it follows the term file and the staff's manual adjustments.
//!
//! Several commands may share the folder. Each writes only its own folders in `runs`, and holds
//! [`Results::lock`] while it changes anything else.

mod counted;
mod files;
mod summary;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use super::by_hand::Adjusted;
use super::report::Report;
use crate::grade::lateness::arrival::Arrival;
use crate::grade::lateness::due::Due;
pub use counted::Counted;
use files::{Grading, grading_numbers, migrate_legacy_grading, names_in, run_folder};
pub use files::{copy, save_inputs};
use summary::read_summary;
pub use summary::summaries;

/// A student's [`Report::outcome`] before and after a change to the term file.
pub struct GradeChange {
    pub old: String,
    pub new: String,
}

/// All results in a folder.
#[derive(Default)]
pub struct Results {
    pub folder: PathBuf,
    /// The grading that counts, by the name of each student or team.
    pub counted: BTreeMap<String, Counted>,
    /// The grades that the term file has changed during this command.
    pub changed: BTreeMap<String, GradeChange>,

    // A class has hundreds of large reports, and the lists are rewritten after each submission. Two
    // caches spare us from reading all reports each time.
    /// Each student's gradings as they were when we last read them.
    last_read: BTreeMap<String, Vec<Grading>>,
    /// The students whose top copy is up to date, each with the [`Adjusted::explanation`] that it
    /// shows. Whatever changes a student's grading or top copy removes her entry.
    current_top_copies: BTreeMap<String, String>,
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
        let names = names_in(&self.folder)?;
        self.counted.retain(|name, _| names.contains(name));
        self.last_read.retain(|name, _| names.contains(name));
        names.iter().try_for_each(|name| self.reload(name))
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
    fn reload(&mut self, name: &str) -> Result<()> {
        let gradings = Grading::list(&self.folder.join(name));
        if self.last_read.get(name) == Some(&gradings) {
            return Ok(());
        }

        self.last_read.insert(name.to_owned(), gradings.clone());
        self.current_top_copies.remove(name);
        if let Some(counted) = Counted::among(gradings)? {
            self.counted.insert(name.to_owned(), counted);
        }
        Ok(())
    }

    /// Recomputes the late penalty of a submission. [`Results::update_top_copy`] saves the result.
    pub fn apply_penalty(&mut self, name: &str, due: &Due, arrival: Arrival) -> Result<()> {
        let Some(counted) = self.counted.get_mut(name) else { return Ok(()) };
        let has_changed = counted.apply_penalty(&self.folder.join(name), due, arrival)?;
        if has_changed {
            self.current_top_copies.remove(name);
        }
        Ok(())
    }

    /// Begins a grading of a submission. Returns the folder for its files.
    pub fn begin_grading(&self, name: &str) -> Result<PathBuf> {
        let _lock = self.lock()?;
        let student_folder = self.folder.join(name);
        migrate_legacy_grading(&student_folder)?;

        let number = grading_numbers(&student_folder).last().map_or(1, |last| last + 1);
        let folder = run_folder(&student_folder, number);
        fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;
        Ok(folder)
    }

    /// Ends a grading: copies the one that counts to the top.
    pub fn end_grading(&mut self, name: &str) -> Result<()> {
        let _lock = self.lock()?;
        self.reload(name)?;
        self.current_top_copies.remove(name);

        let student_folder = self.folder.join(name);
        let Some(counted) = self.counted.get(name) else { return Ok(()) };
        let folder = run_folder(&student_folder, counted.number);
        if folder.exists() {
            copy(&folder, &student_folder)?;
        }
        Ok(())
    }

    /// Rewrites a student's top copy if it is out of date, and records in `changed` if the term
    /// file is the reason. The caller holds the lock.
    pub fn update_top_copy(&mut self, name: &str, adjusted: &Adjusted) -> Result<()> {
        let Some(counted) = self.counted.get(name) else { return Ok(()) };
        if self.current_top_copies.get(name) == Some(&adjusted.explanation) {
            return Ok(());
        }

        let student_folder = self.folder.join(name);
        if !counted.matches_top_copy(&student_folder, adjusted)? {
            if let Ok(Some(old)) = read_summary(&student_folder)
                && is_changed_by_term(&old, &counted.report)
            {
                let change = GradeChange { old: old.outcome(), new: counted.report.outcome() };
                self.changed.insert(name.to_owned(), change);
            }
            counted.write_top_copy(&student_folder, adjusted)?;
        }

        self.current_top_copies.insert(name.to_owned(), adjusted.explanation.clone());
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

#[cfg(test)]
mod tests {
    use super::super::lists::Lists;
    use super::super::report::Status;
    use super::files::read_report;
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
            let run = results.begin_grading(name).unwrap();
            fs::create_dir_all(run.join("output")).unwrap();
            fs::write(run.join("output/a.txt"), points.to_string()).unwrap();
            report(name, status, points).write(&run).unwrap();
            results.end_grading(name).unwrap();
            write_lists(&mut results);
        };
        let row = |name: &str| {
            let table = fs::read_to_string(out.join("class.csv")).unwrap();
            let row = table.lines().find(|line| line.starts_with(&format!("\"{name}\",")));
            row.unwrap_or_else(|| panic!("{name} is missing in {table}")).to_owned()
        };
        let shown_points =
            |name: &str| read_report::<Report>(&out.join(name)).unwrap().unwrap().points;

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

        // The table has a header, the 30 students, `late` and `torn`.
        assert_eq!(fs::read_to_string(out.join("class.csv")).unwrap().lines().count(), 33);
        for (name, points) in [("s1", 9.0), ("s2", 2.0), ("s3", 3.0), ("late", 7.0), ("torn", 3.0)]
        {
            assert_eq!(shown_points(name), points, "{name}");
            let printed = fs::read_to_string(out.join(name).join("output/a.txt")).unwrap();
            assert_eq!(printed, points.to_string(), "{name}");
        }
        assert!(row("s1").contains("graded,9.00"));
        assert!(row("s2").contains("graded,2.00"));
        let rejected = row("s3");
        assert!(rejected.contains("graded,3.00") && rejected.contains("rejected"), "{rejected}");
        assert_eq!(read_report::<Report>(&out.join("s1/runs/1")).unwrap().unwrap().points, 1.0);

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
        let old = include_str!("../../../../tests/command/report-80358a1.json");
        fs::write(out.join("ada/report.json"), old).unwrap();
        fs::write(out.join("ada/output/x.txt"), "printed").unwrap();

        let mut results = Results::open(&out).unwrap();
        assert_eq!(results.counted["ada"].report.points, 10.0);

        let run = results.begin_grading("ada").unwrap();
        report("ada", Status::Unbuilt, 0.0).write(&run).unwrap();
        results.end_grading("ada").unwrap();
        let Counted { report, number, newest_number, .. } = &results.counted["ada"];
        assert_eq!((report.points, *number, *newest_number), (10.0, 1, 2));
        assert_eq!(fs::read_to_string(out.join("ada/runs/1/report.json")).unwrap(), old);
        assert!(out.join("ada/runs/1/output/x.txt").exists());
        fs::remove_dir_all(out).unwrap();
    }
}
