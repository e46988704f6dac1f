//! Remembers the run that `lab log` shows. It belongs to the last `test`, `replay`, `sweep` or
//! `hunt`, and is a failure if that command has found one.
//!
//! The run is stored in `last-run.json`, and that file's modification time records when the command
//! started. `lab log` compares it with the modification times of logs, to tell the current ones
//! from those of older code.
//!
//! Errors are ignored, because without the file `lab log` merely asks for a test.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use runner::ServerVariables;
use serde::{Deserialize, Serialize};

/// What is needed to find or repeat a run.
#[derive(Default, Serialize, Deserialize)]
pub struct LastRun {
    /// The part of the labs, or the crates.
    pub lab: String,
    pub test: String,
    /// `None` means the test's default seed.
    pub seed: Option<u64>,
    /// The schedule that the run has followed, if it came from a file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<PathBuf>,
    /// Whether it ran on real threads, in which case it has no log and cannot be repeated.
    #[serde(default)]
    pub is_on_threads: bool,
    #[serde(default, skip_serializing_if = "ServerVariables::is_empty")]
    pub variables: ServerVariables,
}

impl LastRun {
    pub fn new(lab: String, test: &str, seed: Option<u64>) -> LastRun {
        let variables = ServerVariables::from_env();
        LastRun { lab, test: test.to_owned(), seed, variables, ..LastRun::default() }
    }
}

fn path() -> PathBuf {
    runner::runs_folder().join("last-run.json")
}

/// The modification time of a file.
pub fn modified(path: &Path) -> Option<SystemTime> {
    fs::metadata(path).and_then(|metadata| metadata.modified()).ok()
}

/// The start time of a command that runs tests. Older logs belong to earlier commands.
pub struct CommandStart(Option<SystemTime>);

impl CommandStart {
    /// Call this once the tests are built and selected, so that a mistyped name or an error of the
    /// compiler leaves the last run's log in place. That run stays the last one until another is
    /// remembered.
    pub fn now() -> CommandStart {
        let path = path();
        if let Some(folder) = path.parent() {
            let _ = fs::create_dir_all(folder);
        }
        // Write the same contents again, which sets the modification time to now.
        let _ = fs::write(&path, fs::read(&path).unwrap_or_default());
        CommandStart(modified(&path))
    }

    /// Makes `run` the one that `lab log` shows.
    pub fn remember(&self, run: &LastRun) {
        let _ = self.write(run);
    }

    fn write(&self, run: &LastRun) -> std::io::Result<()> {
        fs::write(path(), serde_json::to_vec(run)?)?;

        // Writing has changed the modification time, so set it back.
        if let CommandStart(Some(start)) = *self {
            File::options().write(true).open(path())?.set_modified(start)?;
        }
        Ok(())
    }
}

/// The last run, if there is one.
pub fn read() -> Option<LastRun> {
    serde_json::from_slice(&fs::read(path()).ok()?).ok()
}

/// When the last command that ran tests began.
pub fn command_start() -> Option<SystemTime> {
    modified(&path())
}
