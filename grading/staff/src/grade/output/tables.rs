//! Writes the tables of a folder of results without losing what people have typed into them.
//!
//! `.written.json` has the hash of each table as it was written. A table with another hash was
//! edited, and is kept under another name before it is replaced.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};

use super::io::write_atomically;
use super::results::Results;
use crate::grade::sheet::{Row, Sheet};
use crate::grade::work::intake::digest;

const HASHES_FILE: &str = ".written.json";
/// Marks the file name of an edited table that was saved.
const EDITED: &str = ".edited-";

// The positions of columns in `class.csv`, which are the same in all releases.
const NAME_COLUMN: usize = 0;
const POINTS_COLUMN: usize = 2;
const MAX_POINTS_COLUMN: usize = 3;

/// The tables of a folder. The folder must be locked while this value exists.
pub struct Tables {
    folder: PathBuf,
    /// Maps the path of each table to its hash when it was written. Paths inside the folder are
    /// relative to it.
    written: BTreeMap<String, String>,
}

impl Tables {
    pub fn open(folder: &Path) -> Tables {
        let bytes = fs::read(folder.join(HASHES_FILE)).unwrap_or_default();
        // If the hashes cannot be read, every table counts as edited. That is safe, because an
        // edited table is copied before it is replaced.
        let written = serde_json::from_slice(&bytes).unwrap_or_default();
        Tables { folder: folder.to_path_buf(), written }
    }

    fn relative_path(&self, path: &Path) -> String {
        path.trim_prefix(&self.folder).display().to_string()
    }

    /// Remembers that we have written a table with these bytes.
    fn record(&mut self, path: &Path, bytes: &[u8]) -> Result<()> {
        self.written.insert(self.relative_path(path), hash(bytes));
        write_atomically(&self.folder.join(HASHES_FILE), &serde_json::to_string(&self.written)?)
    }

    /// Checks the file that will be the table of the class. A table of an earlier release has no
    /// hash; it counts as unedited if it has the points of the reports.
    ///
    /// # Errors
    /// If `--csv` names a file that is no such table.
    pub fn adopt(&mut self, path: &Path, results: &Results) -> Result<()> {
        let bytes = fs::read(path).unwrap_or_default();
        if bytes.is_empty() || self.written.contains_key(&self.relative_path(path)) {
            return Ok(());
        }

        let Some(sheet) = parse_class_table(&bytes) else {
            // Our own `class.csv` may have been edited beyond recognition. It has no hash, so
            // `write` will keep a copy of it.
            if path == self.folder.join("class.csv") {
                return Ok(());
            }
            bail!(
                "--csv {}: `lab grade` did not write this file, and would overwrite it. To \
                 pass a roster, use --roster",
                path.display()
            );
        };

        if sheet.rows.iter().all(|row| has_reported_points(row, results)) {
            self.record(path, &bytes)?;
        }
        Ok(())
    }

    /// Replaces a table.
    pub fn write(&mut self, path: &Path, text: &str) -> Result<()> {
        self.keep_if_edited(path, text)?;
        write_atomically(path, text)?;
        self.record(path, text.as_bytes())
    }

    /// Removes a table that cannot be brought up to date, so that nobody imports it.
    pub fn remove(&self, path: &Path) -> Result<()> {
        self.keep_if_edited(path, "")?;
        if path.exists() {
            fs::remove_file(path).with_context(|| path.display().to_string())?;
        }
        Ok(())
    }

    /// Copies a table that was edited, unless it equals the `text` that will replace it.
    fn keep_if_edited(&self, path: &Path, text: &str) -> Result<()> {
        let old = fs::read(path).unwrap_or_default();
        let is_ours = old == text.as_bytes()
            || self.written.get(&self.relative_path(path)) == Some(&hash(&old));
        if !old.is_empty() && !is_ours {
            let backup = self.unused_backup_path(path);
            fs::write(&backup, old).with_context(|| backup.display().to_string())?;
        }
        Ok(())
    }

    /// For `class.csv`, the first free name among `class.edited-1.csv`, `class.edited-2.csv`, …
    fn unused_backup_path(&self, table: &Path) -> PathBuf {
        let stem = table.file_stem().unwrap_or_default().to_string_lossy();
        let mut number = 1;
        loop {
            let backup = self.folder.join(format!("{stem}{EDITED}{number}.csv"));
            if !backup.exists() {
                return backup;
            }
            number += 1;
        }
    }

    /// The names of the edited tables that were kept.
    pub fn edited(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.folder).into_iter().flatten().flatten();
        let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
        let mut names: Vec<String> = names.filter(|name| name.contains(EDITED)).collect();
        names.sort();
        names
    }
}

/// Reads a table whose header begins like ours: `name,status,points,max_points`.
fn parse_class_table(bytes: &[u8]) -> Option<Sheet> {
    let is_column = |cell: &str| ["name", "status", "max_points"].contains(&cell);
    let sheet = Sheet::parse(&String::from_utf8_lossy(bytes), is_column).ok().flatten();
    sheet.filter(|sheet| {
        sheet.header.get(MAX_POINTS_COLUMN).is_some_and(|cell| cell == "max_points")
    })
}

/// Whether a row belongs to a student with results, and has either her points or none.
fn has_reported_points(row: &Row, results: &Results) -> bool {
    let Some(counted) = results.counted.get(results.name_of(&row.cells[NAME_COLUMN])) else {
        return false;
    };
    let points = &row.cells[POINTS_COLUMN];
    points.is_empty() || *points == format!("{:.2}", counted.report.points)
}

/// Hashes a table as a single file without a name.
fn hash(bytes: &[u8]) -> String {
    digest([("", &*String::from_utf8_lossy(bytes))])
}
