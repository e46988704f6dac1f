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

use crate::inspect::existing;
use crate::replay::{consecutive, log_name, replay_part};
use crate::{Loaded, Names, OpenError, load, lock_to_read};

/// Reads a stopped server's data directory, or a copy of it, into a read-only disk. The directory
/// is not changed and may be write-protected.
///
/// # Errors
/// As [`open`](crate::open), except for damage in old log files that are no longer needed. Also if
/// the directory does not exist or has no data.
pub fn read(dir: impl AsRef<Path>) -> Result<Persister, OpenError> {
    let folder = existing(dir.as_ref())?;
    let _lock = lock_to_read(&*folder)?;
    let ((state, end, snapshot), _) = load_newest(&*folder)?;
    end.ok_or(std::io::ErrorKind::NotFound.into())
        .map_err(OpenError::io("find the log of a server in", folder.describe()))?;
    let content = Content { header: state.header, records: state.entries, snapshot };
    Ok(Persister::on(Box::new(ReadOnly), content))
}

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
    let folder = existing(dir.as_ref())?;
    let _lock = lock_to_read(&*folder)?;
    let describe = |number| {
        let part = replay_part(&*folder, &[number], &mut |_, _, _| {}).ok().flatten();
        let end = part.map(|(state, _)| (state.header.clone(), state.next() - state.first));
        Leftover { name: log_name(number), end }
    };
    Ok(load_newest(&*folder)?.1.into_iter().map(describe).collect())
}

/// Loads the longest run of log files that ends with the newest one and is complete in itself. Also
/// returns the numbers of the other log files.
fn load_newest(folder: &dyn Folder) -> Result<(Loaded, Vec<u64>), OpenError> {
    let mut names = Names::list(folder)?;
    let before_gap = names.logs.len() - consecutive(&names.logs).len();
    let mut ignored: Vec<u64> = names.logs.drain(..before_gap).collect();
    let damage = match load(folder, &names, &mut |_, _, _| {}) {
        Err(damage @ OpenError::Damaged { .. }) => damage,
        other => return Ok((other?, ignored)),
    };
    while names.logs.len() > 1 {
        ignored.push(names.logs.remove(0));
        if let Ok(loaded) = load(folder, &names, &mut |_, _, _| {}) {
            return Ok((loaded, ignored));
        }
    }
    Err(damage)
}
