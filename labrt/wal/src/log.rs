//! Appends to the write-ahead log, which is a series of numbered files.
//!
//! [`Log::write`] takes these steps, in this order:
//!
//! 1. Encode the write as one *group* of [records](crate::records), which a restart replays
//!    completely or not at all.
//! 2. Append the group to the current file, or to a new one if that is full, and sync it.
//! 3. Check that nobody has moved the file or its directory, or the next start would miss it.
//! 4. Update the [`Metadata`] in memory, and the list of [`NeededFiles`].
//! 5. Remove the old files that no longer hold an entry.
//!
//! After an I/O error the content of the device is unknown, so the log accepts no further writes.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use labrt::files::{File, Folder};
use labrt::{Write, WriteError};

use crate::digest::{Digest, LogDigest};
use crate::directory::{Listing, log_name, remove, sync_directory};
use crate::error::cannot;
use crate::metadata::Metadata;
use crate::needed::{FileId, NeededFile};
use crate::records::{FileHeader, NO_SNAPSHOT};
use crate::recovery::Repaired;
use crate::scrub::wrong_length;
use crate::sectors::{GroupBuilder, Position};
use crate::space::Inodes;
use crate::{NeededFiles, Options};

/// The writing end of a data directory's log.
pub(crate) struct Log {
    pub(crate) folder: Arc<dyn Folder>,
    pub(crate) options: Options,
    metadata: Metadata,

    /// The current file, or `None` in a new directory, where the first write creates one.
    file: Option<Box<dyn File>>,
    /// The number of the current file, and what has been written to it.
    current: LogDigest,
    /// The same for the files before it, oldest first.
    older_files: VecDeque<LogDigest>,
    /// The position of the next group, on which its checksums depend.
    position: Position,
    /// The buffer for the group that is being written.
    builder: GroupBuilder,

    /// Tells the server which files to watch, and tells the log which of them are damaged.
    pub(crate) needed: NeededFiles,
    inodes: Inodes,
    /// The first error, with which all later writes are rejected.
    failed: Option<WriteError>,
}

/// The file to which a write goes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Destination {
    CurrentFile,
    NewFile,
}

/// Whether the current file can still be found under its name.
#[derive(PartialEq, Eq)]
enum FileStatus {
    InPlace,
    /// Somebody has moved, replaced or deleted it.
    Lost,
}

impl Log {
    /// Continues the log that recovery has found in `folder`.
    pub(crate) fn resume(
        folder: Arc<dyn Folder>,
        options: Options,
        metadata: Metadata,
        repaired: Repaired,
        inodes: Inodes,
    ) -> Log {
        let needed = options.needed_files.clone().unwrap_or_default();
        let Repaired { last_file, mut logs, position } = repaired;
        Log {
            folder,
            options,
            metadata,
            file: last_file,
            current: logs.pop().unwrap_or_default(),
            older_files: logs.into(),
            position,
            builder: GroupBuilder::default(),
            needed,
            inodes,
            failed: None,
        }
    }

    /// The number of the current snapshot, or [`NO_SNAPSHOT`].
    pub(crate) fn snapshot_number(&self) -> u64 {
        self.metadata.snapshot
    }

    /// Makes `write` durable. After a crash it is there completely or not at all. `snapshot` is the
    /// number of the snapshot that takes effect with it.
    pub(crate) fn write(&mut self, write: &Write, snapshot: Option<u64>) -> Result<(), WriteError> {
        self.ensure_writable()?;
        self.try_write(write, snapshot).map_err(|error| self.fail(&error))
    }

    /// Returns the error of the first failure, if there has been one.
    pub(crate) fn ensure_writable(&self) -> Result<(), WriteError> {
        self.failed.map_or(Ok(()), Err)
    }

    /// Logs `error` and rejects all further writes. Returns the error of the first failure.
    pub(crate) fn fail(&mut self, error: &io::Error) -> WriteError {
        log::error!(target: "wal", "{}: {error}; nothing more is written", self.folder.describe());
        let error = match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => WriteError::NoSpace,
            _ => WriteError::Io,
        };
        *self.failed.get_or_insert(error)
    }

    fn try_write(&mut self, write: &Write, snapshot: Option<u64>) -> io::Result<()> {
        let mut status = self.append(write, snapshot)?;

        // If the write went to a lost file, the next start would take the older files for the whole
        // log, and silently lack this write. So we mark the file as damaged, which makes an empty
        // write begin another. A start then finds the gap, unless a snapshot has closed it.
        while status == FileStatus::Lost {
            let id = FileId::Log(self.current.number);
            self.needed.report_damage(&*self.folder, id, "the file is gone");
            status = self.append(&Write::default(), None)?;
        }
        self.remove_old_files()
    }

    /// Takes steps 1 to 4. Returns the status of the file to which the write went.
    fn append(&mut self, write: &Write, snapshot: Option<u64>) -> io::Result<FileStatus> {
        self.report_wrong_length()?;
        let destination = self.choose_destination();
        let file_header = (destination == Destination::NewFile)
            .then_some(FileHeader { number: self.current.number + 1, position: self.position });
        let change = self.metadata.plan(write, snapshot);
        self.metadata.encode(change, file_header, &mut self.builder)?;

        if destination == Destination::NewFile {
            self.begin_file()?;
        }
        let (digest, position) = self.write_group(destination)?;

        // The caller is about to acknowledge this write, so the next start must be able to find it.
        self.folder.check_path()?;
        let status = self.check_current_file()?;

        self.current.digest = digest;
        self.position = position;
        self.metadata.apply(change, self.current.number);
        self.publish_needed_files();
        Ok(status)
    }

    /// Chooses a new file if the current one is full or damaged. A damaged file must be left
    /// because the next start could not read beyond the damage, and because the current file is
    /// never removed, not even after a snapshot.
    ///
    /// Without a free inode, the current file keeps growing, so that votes can still be saved.
    fn choose_destination(&self) -> Destination {
        if self.file.is_none() {
            return Destination::NewFile;
        }

        let is_full = self.current.digest.length >= self.options.file_bytes;
        let wants_new_file = is_full || self.needed.is_damaged(FileId::Log(self.current.number));
        if wants_new_file && self.inodes.has_free(&*self.folder) {
            Destination::NewFile
        } else {
            Destination::CurrentFile
        }
    }

    /// Creates the next log file, and makes it the current one.
    fn begin_file(&mut self) -> io::Result<()> {
        // Fail if the whole log is gone, because a new file would hide that.
        self.check_current_file()?;

        let number = self.current.number + 1;
        let created =
            self.folder.create(&log_name(number)).map_err(file_error("create", number))?;
        if self.file.replace(created).is_some() {
            self.older_files.push_back(self.current);
        }
        self.current = LogDigest { number, digest: Digest::default() };
        Ok(())
    }

    /// Appends the group in `builder` to the current file, and syncs it. Returns the file's new
    /// digest, and the position of the next group.
    fn write_group(&mut self, destination: Destination) -> io::Result<(Digest, Position)> {
        let LogDigest { number, digest } = self.current;
        let file = self.file.as_ref().ok_or(io::ErrorKind::NotFound)?;
        let (sectors, position) = self.builder.finish(self.position);
        file.write_at(digest.length, sectors).map_err(file_error("write", number))?;
        let digest = digest.with(sectors);

        if self.options.sync {
            let began = labrt::now();
            file.sync().map_err(file_error("sync", number))?;
            if destination == Destination::NewFile {
                sync_directory(&*self.folder)?;
            }
            self.options.after_sync.call(began.elapsed());
        }
        Ok((digest, position))
    }
}

/// Noticing that another program has changed the current file.
impl Log {
    /// Marks the current file as damaged if its length differs from what has been written to it.
    fn report_wrong_length(&self) -> io::Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        let LogDigest { number, digest } = self.current;
        let length = file.len().map_err(file_error("inspect", number))?;
        if length != digest.length {
            let problem = wrong_length(length, digest.length);
            self.needed.report_damage(&*self.folder, FileId::Log(number), problem);
        }
        Ok(())
    }

    /// Checks that the current file is in place, or else that its loss can be repaired. The server
    /// may have the last copy of the data in memory, so it should go on and save a snapshot.
    ///
    /// # Errors
    /// If the file is lost and that repair is impossible: nobody watches the needed files, there is
    /// no inode for the next one, or the whole log is gone, as from a directory that was emptied.
    fn check_current_file(&self) -> io::Result<FileStatus> {
        if !self.file.as_ref().is_some_and(|file| file.has_lost_name()) {
            return Ok(FileStatus::InPlace);
        }

        let can_repair = self.needed.is_watched()
            && self.inodes.has_free(&*self.folder)
            && Listing::list(&*self.folder).is_ok_and(|listing| !listing.logs.is_empty());
        if can_repair {
            return Ok(FileStatus::Lost);
        }
        Err(io::Error::other(format!("{} was deleted or moved", log_name(self.current.number))))
    }
}

/// Keeping the files that the next start needs, and removing the others.
impl Log {
    /// The first log file that the next start needs. Without entries, that is the current one.
    fn oldest_needed_file(&self) -> u64 {
        self.metadata.locations.oldest_file().unwrap_or(self.current.number)
    }

    /// Tells `needed` which files the next start will read.
    pub(crate) fn publish_needed_files(&self) {
        let Metadata { snapshot: number, snapshot_digest: digest, .. } = self.metadata;
        let snapshot =
            (number != NO_SNAPSHOT).then_some(NeededFile { id: FileId::Snapshot(number), digest });

        let oldest = self.oldest_needed_file();
        let older = self.older_files.iter().filter(|log| log.number >= oldest);
        let logs = older
            .chain([&self.current])
            .map(|log| NeededFile { id: FileId::Log(log.number), digest: log.digest });
        self.needed.set(snapshot.into_iter().chain(logs));
    }

    /// Removes the log files before the first one that is needed. A power cut may bring them back,
    /// which does no harm unless one is damaged, because the next start would read it and fail.
    fn remove_old_files(&mut self) -> io::Result<()> {
        let needed = self.oldest_needed_file();
        let mut must_sync = false;
        while let Some(&LogDigest { number: oldest, .. }) = self.older_files.front()
            && oldest < needed
        {
            remove(&*self.folder, &log_name(oldest))?;
            self.older_files.pop_front();
            must_sync |= self.needed.is_damaged(FileId::Log(oldest));
        }

        if must_sync && self.options.sync {
            sync_directory(&*self.folder)?;
        }
        self.needed.forget_old_damage();
        Ok(())
    }
}

/// For `map_err`: adds the action and the log file's name, which is formatted only on failure.
fn file_error(action: &str, number: u64) -> impl Fn(io::Error) -> io::Error {
    move |error| cannot(action, &log_name(number))(error)
}
