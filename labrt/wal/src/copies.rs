//! Reads a copy of a data directory, which may also hold files from an earlier copy.
//!
//! When `cp` or `rsync` copies onto an earlier copy, it leaves behind the log files that the server
//! has removed since. Such a *leftover* does not connect to the next file, because it was copied
//! before it was complete. Usually the newer files do not need it, and it can be ignored.
//!
//! However, a server that was restored or has replaced its disk numbers its files from 1 again. The
//! highest numbers then belong to the *earlier* copy. The log alone cannot tell, so [`leftovers`]
//! lets the caller compare them with what else it knows about the directory.

use std::path::Path;

use labrt::files::Folder;
use labrt::{Content, Medium, Persister, Write, WriteError};

use crate::OpenError;
use crate::directory::{Listing, lock_to_read, log_name, open_existing};
use crate::recovery::{Loaded, load};
use crate::replay::{after_last_gap, ignore_record, replay_part};

/// Reads a stopped server's data directory, or a copy of it, into a read-only disk. The directory
/// is not changed and may be write-protected.
///
/// # Errors
/// As [`open`](crate::open), except for damage in old log files that are no longer needed. Also if
/// the directory does not exist or has no data.
pub fn read(dir: impl AsRef<Path>) -> Result<Persister, OpenError> {
    let folder = open_existing(dir.as_ref())?;
    let _lock = lock_to_read(&*folder)?;
    let Loaded { state, end, snapshot } = load_newest(&*folder)?.loaded;
    if end.is_none() {
        return Err(OpenError::Io {
            action: "find the log of a server in",
            file: folder.describe(),
            error: std::io::ErrorKind::NotFound.into(),
        });
    }

    let content = Content { header: state.header, records: state.entries, snapshot };
    Ok(Persister::on(Box::new(ReadOnly), content))
}

/// A medium on which every write fails.
struct ReadOnly;

impl Medium for ReadOnly {
    fn write(&self, _: &Write) -> Result<(), WriteError> {
        Err(WriteError::Io)
    }
}

/// A log file that [`read`] ignores.
#[derive(Debug)]
#[non_exhaustive]
pub struct Leftover {
    pub name: String,
    /// The state that replaying this file to its end gives: the last header that was saved, and the
    /// number of records in the log. `None` if the file is unreadable.
    pub end: Option<(Vec<u8>, u64)>,
}

/// The log files in `dir` that [`read`] ignores, in ascending order.
///
/// # Errors
/// As [`read`].
pub fn leftovers(dir: impl AsRef<Path>) -> Result<Vec<Leftover>, OpenError> {
    let folder = open_existing(dir.as_ref())?;
    let _lock = lock_to_read(&*folder)?;
    let ignored = load_newest(&*folder)?.ignored;
    Ok(ignored.into_iter().map(|number| describe_leftover(&*folder, number)).collect())
}

/// Replays one log file on its own.
fn describe_leftover(folder: &dyn Folder, number: u64) -> Leftover {
    let end = match replay_part(folder, &[number], &mut ignore_record) {
        Ok(Some((state, _))) => Some((state.header.clone(), state.next() - state.first)),
        Ok(None) | Err(_) => None,
    };
    Leftover { name: log_name(number), end }
}

/// The log that ends with a directory's newest file.
struct NewestLog {
    loaded: Loaded,
    /// The numbers of the log files that are not part of it.
    ignored: Vec<u64>,
}

/// Loads the longest run of log files that ends with the newest one and is complete in itself.
fn load_newest(folder: &dyn Folder) -> Result<NewestLog, OpenError> {
    // Files before a gap in the numbers cannot be part of that run.
    let mut listing = Listing::list(folder)?;
    let before_gap = listing.logs.len() - after_last_gap(&listing.logs).len();
    let mut ignored: Vec<u64> = listing.logs.drain(..before_gap).collect();

    let damage = match load(folder, &listing, &mut ignore_record) {
        Err(damage @ OpenError::Damaged { .. }) => damage,
        Err(error) => return Err(error),
        Ok(loaded) => return Ok(NewestLog { loaded, ignored }),
    };

    // The damage may be in a leftover, so try again with ever fewer of the old files.
    while listing.logs.len() > 1 {
        ignored.push(listing.logs.remove(0));
        if let Ok(loaded) = load(folder, &listing, &mut ignore_record) {
            return Ok(NewestLog { loaded, ignored });
        }
    }
    Err(damage)
}
