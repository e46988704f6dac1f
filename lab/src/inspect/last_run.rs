//! Remembers the run that `lab log` shows. It belongs to the last `test`, `replay`, `sweep` or
//! `hunt`, and is a failure if that command has found one.
//!
//! The run is stored in `last-run.json`, and that file's modification time records when the command
//! started. Errors are ignored, because without the file `lab log` merely asks for a test.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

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
}

impl LastRun {
    pub fn new(lab: String, test: &str, seed: Option<u64>) -> LastRun {
        LastRun { lab, test: test.to_owned(), seed, ..LastRun::default() }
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
        // Writing sets the modification time. A folder that cannot be written fails elsewhere.
        let _ = fs::write(&path, fs::read(&path).unwrap_or_default());
        CommandStart(modified(&path))
    }

    /// Remembers a run of the command. Without this file, `lab log` asks for a test.
    pub fn remember(&self, run: &LastRun) {
        let Ok(json) = serde_json::to_vec(run) else { return };
        if fs::write(path(), json).is_ok()
            && let CommandStart(Some(begun)) = *self
        {
            // Writing has changed the modification time, so set it back.
            let file = File::options().write(true).open(path());
            let _ = file.and_then(|file| file.set_modified(begun));
        }
    }
}

/// The last run, if there is one, and when its command began.
pub fn read() -> (Option<LastRun>, Option<SystemTime>) {
    let run = fs::read(path()).ok().and_then(|text| serde_json::from_slice(&text).ok());
    (run, modified(&path()))
}
