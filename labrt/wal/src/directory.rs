//! The files in a data directory: their names, the lock, and the calls that change the directory.
//!
//! Log files and snapshots are numbered separately, each from 1. The numbers are padded with
//! zeros, so a listing in the order of the names is also in the order of the numbers.

use std::io;
use std::path::Path;
use std::sync::Arc;

use labrt::files::{self, Folder, Lock};

use crate::error::{OpenError, cannot, path_of};

const LOCK_FILE: &str = "lock";
const LOG_PREFIX: &str = "log-";
const SNAPSHOT_PREFIX: &str = "snapshot-";

/// Ends the name of a snapshot until its file is complete.
pub(crate) const TEMPORARY_SUFFIX: &str = ".tmp";

/// The width of the number in a file name.
const DIGITS: usize = 16;

pub(crate) fn log_name(number: u64) -> String {
    format!("{LOG_PREFIX}{number:0DIGITS$}")
}

pub(crate) fn snapshot_name(number: u64) -> String {
    format!("{SNAPSHOT_PREFIX}{number:0DIGITS$}")
}

/// The number in a file name, if the name consists of `prefix` and a number.
fn number_of(name: &str, prefix: &str) -> Option<u64> {
    let digits = name.strip_prefix(prefix)?;
    if digits.len() != DIGITS {
        return None;
    }
    digits.parse().ok()
}

/// The files of a directory, in ascending order. Other files are ignored.
pub(crate) struct Listing {
    pub(crate) logs: Vec<u64>,
    pub(crate) snapshots: Vec<u64>,
    pub(crate) temporary: Vec<String>,
}

impl Listing {
    pub(crate) fn list(folder: &dyn Folder) -> Result<Listing, OpenError> {
        let names = folder.list().map_err(OpenError::io("list", folder.describe()))?;
        let numbers = |prefix| names.iter().filter_map(|name| number_of(name, prefix)).collect();
        let is_temporary =
            |name: &&String| name.starts_with(SNAPSHOT_PREFIX) && name.ends_with(TEMPORARY_SUFFIX);
        Ok(Listing {
            logs: numbers(LOG_PREFIX),
            snapshots: numbers(SNAPSHOT_PREFIX),
            temporary: names.iter().filter(is_temporary).cloned().collect(),
        })
    }
}

/// Opens a directory without creating it.
pub(crate) fn open_existing(dir: &Path) -> Result<Arc<dyn Folder>, OpenError> {
    files::open(dir).map_err(OpenError::io("open", dir.display().to_string()))
}

/// [`lock`] for a directory that is only read. It needs no lock if it has no lock file, since no
/// server can be using it then. The file is not created, because a server could not open one that
/// root has left behind.
pub(crate) fn lock_to_read(folder: &dyn Folder) -> Result<Option<Box<dyn Lock>>, OpenError> {
    match folder.lock_to_read(LOCK_FILE) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        locked => locked.map(Some).map_err(|error| lock_error(folder, error)),
    }
}

/// Locks the directory against other processes, or fails immediately if one holds the lock.
pub(crate) fn lock(folder: &dyn Folder) -> Result<Box<dyn Lock>, OpenError> {
    folder.lock(LOCK_FILE).map_err(|error| lock_error(folder, error))
}

fn lock_error(folder: &dyn Folder, error: io::Error) -> OpenError {
    match error.kind() {
        io::ErrorKind::WouldBlock => OpenError::Locked { folder: folder.describe() },
        _ => OpenError::io("lock", path_of(folder, LOCK_FILE))(error),
    }
}

/// Makes the creation, renaming and removal of files durable.
pub(crate) fn sync_directory(folder: &dyn Folder) -> io::Result<()> {
    folder.sync().map_err(cannot("sync", "the directory"))
}

/// Removes a file that is no longer needed, unless somebody else already has.
pub(crate) fn remove(folder: &dyn Folder, name: &str) -> io::Result<()> {
    match folder.remove(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(cannot("remove", name)),
    }
}
