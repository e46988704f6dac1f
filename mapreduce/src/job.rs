//! The files of a job that runs as real processes.
//!
//! The coordinator creates the [`Job`] and copies the input into it. Workers find it, and use it as
//! their [`Files`]. All these processes have the job's folder as their current one:
//!
//! ```text
//!   mr-socket              the coordinator's socket, while it runs
//!   mr-out-0 …             the output
//!   .mr-job-<random>/      everything else; removed at the end
//!       input-0 …          the input in pieces, as UTF-8: one map task each
//!       input-0.mapped …   empty markers, from which the progress is counted
//!       sources            the file from which each piece comes, as JSON
//! ```
//!
//! Workers write in the hidden folder, and rename their output from there. The next job removes
//! that folder, so a worker of an interrupted job cannot write into the next one.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use mapreduce::{Directory, Files};

use crate::pieces::split_into_pieces;

/// Joining a name to the empty path leaves it relative to the current folder.
static CURRENT_FOLDER: Directory = Directory(PathBuf::new());

const HIDDEN_PREFIX: &str = ".mr-job-";
const OUTPUT_PREFIX: &str = "mr-out-";
const PIECE_PREFIX: &str = "input-";
const SOURCES_FILE: &str = "sources";
/// The ending of an empty file, which shows that the piece of this name was mapped.
const MAPPED_SUFFIX: &str = ".mapped";

/// The job in the current folder.
pub struct Job {
    /// The name of its hidden folder, which no other job has.
    pub name: String,
}

/// How far a job has come.
#[derive(Clone, Copy, PartialEq, Default)]
pub struct Progress {
    /// The number of pieces that were mapped.
    pub mapped: usize,
    /// The number of output files.
    pub written: usize,
}

impl Job {
    /// Begins a job. `display_path` is the user's name for the current folder.
    pub fn create(display_path: &Path) -> Result<Job> {
        check_folder_is_unused(display_path)?;

        // Remove what interrupted jobs have left. Until then, their workers could still add output,
        // so check once more afterwards.
        for old in list_names(".", |name| name.starts_with(HIDDEN_PREFIX))? {
            fs::remove_dir_all(&old)
                .with_context(|| display_path.join(old).display().to_string())?;
        }
        check_folder_is_unused(display_path)?;

        let name = format!("{HIDDEN_PREFIX}{:016x}", labrt::random_u64());
        fs::create_dir(&name).with_context(|| display_path.display().to_string())?;
        Ok(Job { name })
    }

    /// The job that has begun in the current folder, if there is one.
    pub fn find() -> Option<Job> {
        let name = list_names(".", |name| name.starts_with(HIDDEN_PREFIX)).ok()?.pop()?;
        Some(Job { name })
    }

    /// Whether its files were removed: by its coordinator, or by that of the next job.
    pub fn has_ended(&self) -> bool {
        !Path::new(&self.name).join(SOURCES_FILE).exists()
    }

    /// Removes all files but the output.
    pub fn remove(&self) -> io::Result<()> {
        fs::remove_dir_all(&self.name)
    }

    /// Cuts the input files into pieces, and returns the names of the pieces. Only one file is in
    /// memory at a time.
    pub fn split(&self, files: &[PathBuf]) -> Result<Vec<String>> {
        let mut sources = BTreeMap::new();
        let mut pieces = Vec::new();
        for file in files {
            let file = file.to_str().context("the name of a file is not UTF-8")?;
            for piece in split_into_pieces(&read_input(file)?) {
                let name = format!("{PIECE_PREFIX}{}", pieces.len());
                fs::write(self.path(&name), piece).with_context(|| format!("a copy of {file}"))?;
                sources.insert(name.clone(), file);
                pieces.push(name);
            }
        }

        if pieces.is_empty() {
            // All files are empty, but a coordinator may expect at least one map task.
            pieces.push(format!("{PIECE_PREFIX}0"));
            self.write(&pieces[0], "")?;
        }
        self.write(SOURCES_FILE, &serde_json::to_string(&sources)?)?;
        Ok(pieces)
    }

    /// Finds the progress by counting files, because a coordinator tells only whether it is done.
    pub fn progress(&self) -> io::Result<Progress> {
        let mapped = list_names(&self.name, |name| name.ends_with(MAPPED_SUFFIX))?.len();
        let written = list_names(".", |name| name.starts_with(OUTPUT_PREFIX))?.len();
        Ok(Progress { mapped, written })
    }

    /// Notes that a piece was mapped. Only the display of progress needs this, so an error does no
    /// harm.
    pub fn mark_as_mapped(&self, piece: &str) {
        let _ = fs::write(self.path(&format!("{piece}{MAPPED_SUFFIX}")), "");
    }

    /// The input file from which each piece comes, by the name of the piece.
    pub fn sources(&self) -> Result<BTreeMap<String, String>> {
        Ok(serde_json::from_str(&self.read(SOURCES_FILE)?)?)
    }

    /// Where the file `name` belongs: in the hidden folder, unless it is output.
    fn path(&self, name: &str) -> String {
        if name.starts_with(OUTPUT_PREFIX) {
            name.to_owned()
        } else {
            format!("{}/{name}", self.name)
        }
    }
}

impl Files for Job {
    fn read(&self, name: &str) -> io::Result<String> {
        CURRENT_FOLDER.read(&self.path(name))
    }

    fn write(&self, name: &str, content: &str) -> io::Result<()> {
        CURRENT_FOLDER.write(&self.path(name), content)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        CURRENT_FOLDER.rename(&self.path(from), &self.path(to))
    }
}

/// Reads an input file, and rejects one that is not text.
fn read_input(file: &str) -> Result<String> {
    let text = CURRENT_FOLDER.read(file)?;
    // UTF-16 without a byte order mark can pass for UTF-8, but its zero bytes give it away.
    if text.contains('\0') {
        bail!("{file}: has zero bytes, so it is no text in UTF-8: convert it with iconv");
    }
    Ok(text)
}

/// The names in a folder that `is_wanted` accepts.
fn list_names(folder: &str, is_wanted: impl Fn(&str) -> bool) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(folder)? {
        if let Ok(name) = entry?.file_name().into_string()
            && is_wanted(&name)
        {
            names.push(name);
        }
    }
    Ok(names)
}

/// Fails if the current folder has the socket or the output of another job.
fn check_folder_is_unused(display_path: &Path) -> Result<()> {
    if !list_names(".", |name| name.starts_with("mr-"))?.is_empty() {
        bail!("{0} has files of another job: remove {0}/mr-* first", display_path.display());
    }
    Ok(())
}
