//! The file `seeds.jsonl`, in which `lab hunt` keeps the failures that it has found.
//!
//! Each line is a [`Known`] failure. Entries are never removed: one that passes again is marked as
//! fixed, and serves as a regression test from then on. Every change is written immediately.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use events::Format;
use serde::{Deserialize, Serialize};

use super::atomic_file;
use super::causes::Failure;
use crate::code;

/// The number of seeds that are kept for one test and cause. More would show nothing new.
const MAX_SEEDS_PER_CAUSE: usize = 3;

/// A line of `seeds.jsonl`: a failure that some hunt has found.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Known {
    #[serde(default)]
    format: Format,
    #[serde(flatten)]
    pub failure: Failure,
    /// The code version in which the failure was found, if git knows it.
    found: Option<String>,
    /// The first code version in which it passed again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fixed: Option<String>,
}

/// The failures in a file of JSON lines.
pub(super) struct Database {
    path: PathBuf,
    known: Vec<Known>,
}

impl Database {
    /// Reads the file, or creates it if it is missing.
    pub(super) fn open(path: &Path) -> Result<Database> {
        let name = path.display();
        // Each write renames a new file to this path, which would also replace a pipe or a device.
        if path.exists() && !path.is_file() {
            bail!("{name} is not a regular file, so it cannot keep the known failures");
        }

        let text = match std::fs::read_to_string(path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
            text => text.with_context(|| format!("cannot read {name}"))?,
        };

        let mut known = Vec::new();
        for (number, line) in text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
            let entry = serde_json::from_str(line);
            known.push(entry.with_context(|| format!("{name}:{}: no failure", number + 1))?);
        }

        let database = Database { path: path.to_path_buf(), known };
        // Written once at the start, so that a problem shows now and not after an hour.
        database.write()?;
        Ok(database)
    }

    /// Replaces the file atomically, so that an interrupted hunt loses nothing.
    fn write(&self) -> Result<()> {
        let mut text = String::new();
        for known in &self.known {
            writeln!(text, "{}", serde_json::to_string(known)?)?;
        }
        atomic_file::write(&self.path, &text)
    }

    pub(super) fn entries(&self) -> &[Known] {
        &self.known
    }

    /// Records that the entry at `index` passes with the current code.
    pub(super) fn mark_fixed(&mut self, index: usize) -> Result<()> {
        self.known[index].fixed = Some(code::version().unwrap_or_else(|| "?".to_owned()));
        self.write()
    }

    /// Adds a failure, unless there are enough with the same test and cause.
    pub(super) fn add(&mut self, failure: Failure) -> Result<()> {
        let has_same_cause = |known: &&Known| {
            let other = &known.failure;
            (&other.package, &other.test) == (&failure.package, &failure.test)
                && other.cause() == failure.cause()
        };
        if self.known.iter().filter(has_same_cause).count() < MAX_SEEDS_PER_CAUSE {
            self.known.push(Known { format: Format, failure, found: code::version(), fixed: None });
            self.write()?;
        }
        Ok(())
    }
}
