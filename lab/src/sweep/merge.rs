//! `lab merge`: combines the reports of several sweeps, or of the slices of one, into a verdict.

use std::path::{Path, PathBuf};

use anyhow::Result;

use super::report::{Report, ReportFile};
use super::slices::{self, Reports};

/// Merges the reports in these files or in one directory, prints the result and writes it to
/// `json`. Returns whether the whole sweep passed, which it has not if a slice is missing.
pub fn merge(paths: &[PathBuf], json: Option<&Path>) -> Result<bool> {
    let Reports { files, missing } = match paths {
        [folder] if folder.is_dir() => slices::read(folder)?,
        _ => Reports { files: ReportFile::read_all(paths)?, missing: Vec::new() },
    };
    let mut merged = Report::merge(&files)?;
    merged.complete &= missing.is_empty();

    print!("{}", merged.text());
    if !missing.is_empty() {
        println!("MISSING: part {}", slices::describe(&missing));
    }
    if let Some(path) = json {
        merged.write(path)?;
    }
    Ok(merged.is_pass() && missing.is_empty())
}
