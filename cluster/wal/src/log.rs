//! The end of the log, where writes go.
//!
//! Each write becomes one *group* of [records](crate::records), which is appended to the current
//! file and synced. The fields that describe the log's content change only after that, and files
//! are removed last. If any call fails, the log accepts no further writes.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use labrt::files::{File, Folder};
use labrt::{Write, WriteError};

use crate::directory::{Listing, log_name, remove, sync_directory};
use crate::error::cannot;
use crate::locations::EntryLocations;
use crate::needed::{Digest, FileId, LogDigest, NeededFile, wrong_length};
use crate::records::{FileHeader, NO_SNAPSHOT, Record};
use crate::sectors::{GroupBuilder, Position};
use crate::space::Inodes;
use crate::{NeededFiles, Options, snapshots};

/// The log: its current file, and the state with which the next file begins.
pub(crate) struct Log {
    pub(crate) folder: Arc<dyn Folder>,
    pub(crate) options: Options,
    /// The last file, or `None` in a new directory, where the first write creates one.
    pub(crate) file: Option<Box<dyn File>>,
    /// The number of the last file, and what has been written to it.
    pub(crate) current: LogDigest,
    /// The position of the next group.
    pub(crate) position: Position,
    /// The latest header that was saved. Raft keeps its term and vote there.
    pub(crate) header: Vec<u8>,
    /// Number of the first entry.
    pub(crate) first: u64,
    /// Number after the last entry.
    pub(crate) next: u64,
    /// Number of the snapshot, 0 without one.
    pub(crate) snapshot: u64,
    pub(crate) snapshot_digest: Digest,
    pub(crate) locations: EntryLocations,
    /// The numbers and digests of the log files before the last one, oldest first.
    pub(crate) older_files: VecDeque<LogDigest>,
    pub(crate) needed: NeededFiles,
    pub(crate) inodes: Inodes,
    /// The error of a failed call. No further writes are possible, because the content of the
    /// device is unknown.
    pub(crate) failed: Option<WriteError>,
    /// The buffer for the group that is being written.
    pub(crate) builder: GroupBuilder,
}

/// A write, with its counts of entries translated into entry numbers.
#[derive(Clone, Copy)]
struct Change<'a> {
    write: &'a Write,
    /// The entries `first..cut` are kept, and the new ones are numbered from `cut` on.
    first: u64,
    cut: u64,
    /// The number of the snapshot that takes effect, if that changes.
    snapshot: Option<u64>,
}

impl Log {
    /// Makes `write` durable. After a crash it is there completely or not at all. `snapshot` is the
    /// number of the snapshot that takes effect with it.
    pub(crate) fn write(&mut self, write: &Write, snapshot: Option<u64>) -> Result<(), WriteError> {
        if let Some(error) = self.failed {
            return Err(error);
        }
        self.try_write(write, snapshot).map_err(|error| self.fail(&error))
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
        let begins_file = self.needs_new_file()?;
        let change = self.plan(write, snapshot);
        self.encode_group(change, begins_file)?;
        if begins_file {
            self.begin_file()?;
        }
        let (digest, position) = self.write_group(begins_file)?;

        // The caller is about to acknowledge this write, so the next start must be able to find it.
        self.folder.check_path()?;
        let is_lost = self.is_file_lost()?;

        self.current.digest = digest;
        self.position = position;
        self.apply(change);
        self.publish_needed_files();

        if is_lost {
            // Without a later file, the next start would take the log for complete, and silently
            // lack this write. With one, it finds the gap, unless a snapshot has closed it by then.
            let id = FileId::Log(self.current.number);
            self.needed.report_damage(&*self.folder, id, "the file is gone");
            return self.try_write(&Write::default(), None);
        }
        self.remove_old_files()
    }

    /// Works out which of the present entries `write` keeps.
    fn plan<'a>(&self, write: &'a Write, snapshot: Option<u64>) -> Change<'a> {
        let count = self.next - self.first;
        let kept = write.keep_records.map_or(count, |keep| count.min(keep as u64));
        let dropped = kept.min(write.drop_front as u64);
        Change { write, first: self.first + dropped, cut: self.first + kept, snapshot }
    }

    /// Puts the group for `change` into `builder`. The first group of a file also has the file's
    /// header and the state so far, so that the file can be read once the older ones are gone.
    fn encode_group(&mut self, change: Change<'_>, begins_file: bool) -> io::Result<()> {
        let Change { write, first, cut, snapshot } = change;
        let state = Record::State {
            first: self.first,
            next: self.next,
            snapshot: self.snapshot,
            header: &self.header,
        };
        let before_entries = [
            begins_file.then_some(state),
            write.header.as_deref().map(Record::Header),
            (cut != self.next).then_some(Record::Cut(cut)),
            (first != self.first).then_some(Record::Trim(first)),
        ];
        let entries =
            (cut..).zip(&write.append).map(|(number, entry)| Record::Append(number, entry.parts()));
        let records = before_entries
            .into_iter()
            .flatten()
            .chain(entries)
            .chain(snapshot.map(Record::Snapshot));
        let length: usize = records.clone().map(Record::len).sum();
        let length = u32::try_from(length).map_err(|_| io::ErrorKind::FileTooLarge)?;

        self.builder.clear();
        if begins_file {
            let header = FileHeader { number: self.current.number + 1, position: self.position };
            self.builder.push(&header.to_bytes());
        }
        self.builder.push(&length.to_le_bytes());
        for record in records {
            record.write(|bytes| self.builder.push(bytes));
        }
        Ok(())
    }

    /// Creates the next log file, and makes it the current one.
    fn begin_file(&mut self) -> io::Result<()> {
        // This fails if the whole log is gone, which a new file would hide.
        self.is_file_lost()?;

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
    fn write_group(&mut self, begins_file: bool) -> io::Result<(Digest, Position)> {
        let LogDigest { number, digest } = self.current;
        let file = self.file.as_ref().ok_or(io::ErrorKind::NotFound)?;
        let (sectors, position) = self.builder.finish(self.position);
        file.write_at(digest.length, sectors).map_err(file_error("write", number))?;
        let digest = digest.with(sectors);

        if self.options.sync {
            let began = labrt::now();
            file.sync().map_err(file_error("sync", number))?;
            if begins_file {
                sync_directory(&*self.folder)?;
            }
            self.options.after_sync.call(began.elapsed());
        }
        Ok((digest, position))
    }

    /// Brings the description of the log up to date with a change that is durable.
    fn apply(&mut self, change: Change<'_>) {
        let Change { write, first, cut, snapshot } = change;
        if let Some(header) = &write.header {
            self.header.clone_from(header);
        }

        self.locations.cut(cut);
        self.locations.trim(first, cut);
        if !write.append.is_empty() {
            self.locations.append(self.current.number, cut);
        }
        self.first = first;
        self.next = cut + write.append.len() as u64;

        self.snapshot = snapshot.unwrap_or(self.snapshot);
        if let Some(stored) = &write.snapshot {
            self.snapshot_digest = snapshots::digest_of(stored);
        }
    }

    /// Whether the next write begins a file, because the last one is full or damaged. The next
    /// start could not read what follows the damage, and no snapshot can replace a file in use.
    ///
    /// Without a free inode, the last file keeps growing instead, so that votes can still be saved.
    fn needs_new_file(&self) -> io::Result<bool> {
        let Some(file) = &self.file else { return Ok(true) };
        let id = FileId::Log(self.current.number);
        let written = self.current.digest.length;
        let length = file.len().map_err(file_error("inspect", self.current.number))?;
        if length != written {
            self.needed.report_damage(&*self.folder, id, wrong_length(length, written));
        }

        let is_due = written >= self.options.file_bytes || self.needed.is_damaged(id);
        Ok(is_due && self.inodes.has_free(&*self.folder))
    }

    /// The first log file that the next start needs. Without entries, that is the current one.
    fn oldest_needed_file(&self) -> u64 {
        self.locations.oldest_file().unwrap_or(self.current.number)
    }

    /// Tells `needed` which files the next start will read.
    pub(crate) fn publish_needed_files(&self) {
        let snapshot = match self.snapshot {
            NO_SNAPSHOT => None,
            number => {
                Some(NeededFile { id: FileId::Snapshot(number), digest: self.snapshot_digest })
            }
        };

        let oldest = self.oldest_needed_file();
        let older = self.older_files.iter().filter(|log| log.number >= oldest);
        let logs = older
            .chain([&self.current])
            .map(|log| NeededFile { id: FileId::Log(log.number), digest: log.digest });
        self.needed.set(snapshot.into_iter().chain(logs));
    }

    /// Whether somebody has moved, replaced or deleted the last file. The server still has its
    /// data in memory, which may be the last copy, so it should go on and save a snapshot.
    ///
    /// # Errors
    /// If the file is lost and that repair is impossible: nobody watches the needed files, there is
    /// no inode for the next one, or the whole log is gone, as from a directory that was emptied.
    fn is_file_lost(&self) -> io::Result<bool> {
        if !self.file.as_ref().is_some_and(|file| file.has_lost_name()) {
            return Ok(false);
        }

        if self.needed.is_watched()
            && self.inodes.has_free(&*self.folder)
            && Listing::list(&*self.folder).is_ok_and(|listing| !listing.logs.is_empty())
        {
            return Ok(true);
        }
        Err(io::Error::other(format!("{} was deleted or moved", log_name(self.current.number))))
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
