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
#[cfg(test)]
mod tests;
mod work;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use super::by_hand::{self, Adjusted};
use super::io::make_private;
use super::report::{Report, Status};
use crate::grade::lateness::arrival::Arrival;
use crate::grade::lateness::due::Due;
pub use counted::Counted;
use files::{
    Grading, check_is_for_gradings, grading_folder, grading_numbers, migrate_legacy_grading,
    names_in,
};
pub use files::{copy_grading, read_report, save_inputs};
use summary::read_summary;
pub use summary::summaries;
pub use work::Work;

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

    /// Hides the results that earlier releases have left open to all users. The tables need no
    /// help, because each command replaces them. The folder itself may have other uses.
    pub fn make_private(&self) {
        let files = [by_hand::FILE, "pseudonyms.csv"];
        for name in self.counted.keys().map(String::as_str).chain(files) {
            make_private(&self.folder.join(name));
        }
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
        check_is_for_gradings(&student_folder)?;
        migrate_legacy_grading(&student_folder)?;

        let number = grading_numbers(&student_folder).last().map_or(1, |last| last + 1);
        let folder = grading_folder(&student_folder, number);
        fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;
        by_hand::save_earlier_sets(&self.folder, &folder)?;
        Ok(folder)
    }

    /// Ends a grading: copies the one that counts to the top.
    pub fn end_grading(&mut self, name: &str) -> Result<()> {
        let _lock = self.lock()?;
        self.reload(name)?;
        self.current_top_copies.remove(name);

        let student_folder = self.folder.join(name);
        let Some(counted) = self.counted.get(name) else { return Ok(()) };
        let folder = grading_folder(&student_folder, counted.number);
        if folder.exists() {
            copy_grading(&folder, &student_folder)?;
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

/// Whether a student's folder has a grading with this number that gave no grade.
pub fn has_failed(student_folder: &Path, number: u64) -> Result<bool> {
    let report = read_summary(&grading_folder(student_folder, number))?;
    Ok(report.is_some_and(|report| report.status != Status::Graded))
}

/// Whether two reports give the same work a different standing, as after a new extension.
fn is_changed_by_term(old: &Report, new: &Report) -> bool {
    // If several versions compete, an extension may make another one count, which changes the
    // report's hash. The lists of versions then show whether the work is the same.
    let has_same_files = old.digest == new.digest || !old.versions.is_empty();
    has_same_files
        && old.versions == new.versions
        && old.status == new.status
        && old.standing() != new.standing()
}
