//! Lists, reads and copies gradings on disk.
//!
//! A *grading* is a folder with the results of one attempt to grade a submission. A student's
//! folder has all of them under `runs/1`, `runs/2` and so on, and a copy of one at its top.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};
use serde::de::DeserializeOwned;
use walkdir::WalkDir;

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
pub const REPORT: &str = "report.json";

/// A grading on disk. Two listings of it differ if its report was rewritten in between.
#[derive(Clone, PartialEq)]
pub struct Grading {
    pub number: u64,
    pub folder: PathBuf,
    report_size: Option<u64>,
    report_modified: Option<SystemTime>,
}

impl Grading {
    /// The gradings in a student's folder. Earlier releases kept their only one at the top.
    pub fn list(student_folder: &Path) -> Vec<Grading> {
        let numbers = grading_numbers(student_folder);
        if numbers.is_empty() {
            return vec![Grading::new(1, student_folder.to_owned())];
        }
        numbers
            .into_iter()
            .map(|number| Grading::new(number, grading_folder(student_folder, number)))
            .collect()
    }

    fn new(number: u64, folder: PathBuf) -> Grading {
        let metadata = fs::metadata(folder.join(REPORT)).ok();
        let report_size = metadata.as_ref().map(fs::Metadata::len);
        let report_modified = metadata.and_then(|metadata| metadata.modified().ok());
        Grading { number, folder, report_size, report_modified }
    }
}

pub fn grading_folder(student_folder: &Path, number: u64) -> PathBuf {
    student_folder.join("runs").join(number.to_string())
}

/// The numbers of the gradings of a submission, in ascending order.
pub fn grading_numbers(student_folder: &Path) -> Vec<u64> {
    let Ok(entries) = fs::read_dir(student_folder.join("runs")) else { return Vec::new() };
    let mut numbers: Vec<u64> =
        entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok()).collect();
    numbers.sort_unstable();
    numbers
}

/// Earlier releases kept only one grading, directly in the student's directory. This makes it the
/// first grading in `runs`.
pub fn migrate_legacy_grading(student_folder: &Path) -> Result<()> {
    if grading_numbers(student_folder).is_empty() && student_folder.join(REPORT).exists() {
        // The copy gets its number only once it is complete.
        let new = student_folder.join("runs/new");
        copy_grading(student_folder, &new)?;
        fs::rename(new, grading_folder(student_folder, 1))?;
    }
    Ok(())
}

/// Refuses a folder that is in use for something else, because a grading replaces [`FILES`] in it.
pub fn check_is_for_gradings(student_folder: &Path) -> Result<()> {
    let names = names_in(student_folder)?;
    ensure!(
        names.is_empty() || names.contains("runs") || names.contains(REPORT),
        "{} has other files than results, which a grading could replace: choose another --out",
        student_folder.display()
    );
    Ok(())
}

/// The names in a folder, which may not exist yet.
pub fn names_in(folder: &Path) -> Result<BTreeSet<String>> {
    let Ok(entries) = fs::read_dir(folder) else { return Ok(BTreeSet::new()) };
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

/// The report in a folder; `None` if there is none.
pub fn read_report<T: DeserializeOwned>(folder: &Path) -> Result<Option<T>> {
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
pub fn copy_grading(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to).with_context(|| to.display().to_string())?;

    // Remove the report first, so that an interrupted copy does not look complete.
    for name in [REPORT].iter().chain(&FILES) {
        let old = to.join(name);
        remove_if_present(&old).with_context(|| old.display().to_string())?;
    }

    for name in FILES {
        copy_tree(&from.join(name), &to.join(name)).context(from.display().to_string())?;
    }
    Ok(())
}

fn remove_if_present(path: &Path) -> std::io::Result<()> {
    let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    match removed {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Copies a file, or a folder with its contents. Does nothing if `from` does not exist.
fn copy_tree(from: &Path, to: &Path) -> std::io::Result<()> {
    if !from.exists() {
        return Ok(());
    }
    for entry in WalkDir::new(from).follow_links(true) {
        let entry = entry?;
        let below = entry.path().iter().skip(from.iter().count());
        let copy: PathBuf = to.iter().chain(below).collect();
        if entry.file_type().is_dir() {
            fs::create_dir_all(copy)?;
        } else {
            fs::copy(entry.path(), copy)?;
        }
    }
    Ok(())
}
