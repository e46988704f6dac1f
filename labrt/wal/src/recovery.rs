//! The two steps with which a directory is opened, whether or not its server has crashed.
//!
//! [`load`] reads and checks everything, but changes nothing, so a damaged directory stays as it
//! was found. Only then does [`repair`] clean up what a crash may have left behind.

use std::io;
use std::ops::RangeInclusive;

use labrt::files::{File, Folder};
use labrt::{Content, StoredSnapshot};

use crate::digest::LogDigest;
use crate::directory::{Listing, log_name, remove, snapshot_name, sync_directory};
use crate::error::cannot;
use crate::metadata::Metadata;
use crate::records::NO_SNAPSHOT;
use crate::replay::{LogEnd, Visit, replay};
use crate::sectors::Position;
use crate::state::State;
use crate::{OpenError, Options, snapshots};

/// Everything that a directory holds.
pub(crate) struct Loaded {
    pub(crate) state: State,
    /// `None` if there is no log yet.
    pub(crate) end: Option<LogEnd>,
    pub(crate) snapshot: Option<StoredSnapshot>,
}

impl Loaded {
    /// Separates what the open log must remember from the data that goes to the server.
    pub(crate) fn into_parts(self) -> (Metadata, Content) {
        let Loaded { state, snapshot, .. } = self;
        let metadata = Metadata {
            header: state.header.clone(),
            first: state.first,
            next: state.next(),
            locations: state.locations,
            snapshot: state.snapshot,
            snapshot_digest: snapshot.as_ref().map(snapshots::digest_of).unwrap_or_default(),
        };
        (metadata, Content { header: state.header, records: state.entries, snapshot })
    }

    /// The numbers of the log files from the oldest with an entry to the last with a complete
    /// write. Files are numbered from 1, so without a log the range matches none of them.
    fn needed_logs(&self) -> RangeInclusive<u64> {
        let last = self.end.as_ref().map_or(0, |end| end.file);
        let first = self.state.locations.oldest_file().unwrap_or(last);
        first..=last
    }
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
    /// Where the next write continues the chain of checksums.
    pub(crate) position: Position,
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
    remove_unneeded_files(folder, listing, loaded)?;

    // The last file may grow again. If a power cut then brought back an unfinished file that
    // followed it, the two would not fit together, and the next start would report damage.
    let needed = loaded.needed_logs();
    let has_removed_later_file = listing.logs.last().is_some_and(|last| last > needed.end());
    if options.sync && has_removed_later_file {
        sync_directory(folder)?;
    }

    let logs = state.files.iter().copied().filter(|log| needed.contains(&log.number)).collect();
    let position = end.as_ref().map_or(Position::START, |end| end.position);
    Ok(Repaired { last_file, logs, position })
}

/// Removes the log files and snapshots that are obsolete, or whose creation was interrupted.
fn remove_unneeded_files(
    folder: &dyn Folder,
    listing: &Listing,
    loaded: &Loaded,
) -> io::Result<()> {
    let needed = loaded.needed_logs();
    for &number in listing.logs.iter().filter(|number| !needed.contains(number)) {
        remove(folder, &log_name(number))?;
    }
    for &number in listing.snapshots.iter().filter(|number| **number != loaded.state.snapshot) {
        remove(folder, &snapshot_name(number))?;
    }
    for name in &listing.temporary {
        remove(folder, name)?;
    }
    Ok(())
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

    // Repeat the last write. If its sync has failed, the system may consider its pages clean
    // although they never reached the device, and another sync alone would skip them.
    file.write_at(end.last_group_offset, &end.last_group).map_err(cannot("write", &name))?;
    if options.sync {
        file.sync().map_err(cannot("sync", &name))?;
    }
    Ok(file)
}
