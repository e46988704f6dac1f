//! The two steps with which a directory is opened, whether or not its server has crashed.
//!
//! [`load`] reads and checks everything, but changes nothing, so a damaged directory stays as it
//! was found. Only then does [`repair`] clean up what a crash may have left behind.

use std::io;

use labrt::StoredSnapshot;
use labrt::files::{File, Folder};

use crate::directory::{Listing, log_name, remove, snapshot_name, sync_directory};
use crate::error::cannot;
use crate::needed::LogDigest;
use crate::records::NO_SNAPSHOT;
use crate::replay::{LogEnd, Visit, replay};
use crate::state::State;
use crate::{OpenError, Options, snapshots};

/// Everything that a directory holds.
pub(crate) struct Loaded {
    pub(crate) state: State,
    /// `None` if there is no log yet.
    pub(crate) end: Option<LogEnd>,
    pub(crate) snapshot: Option<StoredSnapshot>,
}

/// Reads log and snapshot, and changes nothing. Calls `visit` for each record of the log.
pub(crate) fn load(
    folder: &dyn Folder,
    listing: &Listing,
    visit: &mut Visit<'_>,
) -> Result<Loaded, OpenError> {
    let (state, end) = replay(folder, &listing.logs, visit)?.unzip();
    if end.is_none()
        && let Some(&number) = listing.snapshots.last()
    {
        return Err(OpenError::damaged(snapshot_name(number), 0, "there are snapshots but no log"));
    }

    let state = state.unwrap_or_default();
    let snapshot = match state.snapshot {
        NO_SNAPSHOT => None,
        number => Some(snapshots::load(folder, number)?),
    };
    Ok(Loaded { state, end, snapshot })
}

/// The log files that remain after a repair.
pub(crate) struct Repaired {
    /// The file to continue, or `None` if there is no log yet.
    pub(crate) last_file: Option<Box<dyn File>>,
    /// All of them, oldest first.
    pub(crate) logs: Vec<LogDigest>,
}

/// Removes an unfinished write and unneeded files. Also makes everything durable that was read:
/// after a kill or a failed sync, it may have been only in the system's memory.
pub(crate) fn repair(
    folder: &dyn Folder,
    options: &Options,
    listing: &Listing,
    loaded: &Loaded,
) -> io::Result<Repaired> {
    let Loaded { state, end, .. } = loaded;
    let last_file = match end {
        Some(end) => Some(repair_last_file(folder, options, end)?),
        None => None,
    };

    // Sync the directory before removing files, because the file that replaces them may not have a
    // durable name yet.
    if options.sync {
        sync_directory(folder)?;
    }

    let last = end.as_ref().map_or(0, |end| end.file);
    let needed = state.locations.oldest_file().unwrap_or(last)..=last;
    for &number in listing.logs.iter().filter(|number| !needed.contains(number)) {
        remove(folder, &log_name(number))?;
    }
    for &number in listing.snapshots.iter().filter(|number| **number != state.snapshot) {
        remove(folder, &snapshot_name(number))?;
    }
    for name in &listing.temporary {
        remove(folder, name)?;
    }

    let logs = state.files.iter().copied().filter(|log| needed.contains(&log.number)).collect();
    Ok(Repaired { last_file, logs })
}

/// Opens the last log file, and makes it end durably with its last complete write.
fn repair_last_file(
    folder: &dyn Folder,
    options: &Options,
    end: &LogEnd,
) -> io::Result<Box<dyn File>> {
    let name = log_name(end.file);
    let file = folder.open(&name).map_err(cannot("open", &name))?;
    if end.unfinished {
        file.truncate(end.length).map_err(cannot("truncate", &name))?;
    }

    // The last group is written again, because a sync does not write data that an earlier sync has
    // failed to write.
    file.write_at(end.last_group_offset, &end.last_group).map_err(cannot("write", &name))?;
    if options.sync {
        file.sync().map_err(cannot("sync", &name))?;
    }
    Ok(file)
}
