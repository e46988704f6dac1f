//! A directory that skips one step, which is a planted bug.
//!
//! The crash tests run on it to show that every step is necessary, and that they would notice its
//! absence. The log does not say why it makes a call, so the directory infers the step from the
//! file's name and from the preceding calls.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use labrt::files::{File, Folder, Lock, SimFolder};

/// A step that can be skipped: any sync of the crate, or a repair at the start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// The sync of the log file after a *group*, the records that are written together.
    LogWrite,
    /// The sync of the directory after a new log file was created.
    NewLogName,
    /// The sync of a snapshot file.
    Snapshot,
    /// The sync of the directory after a snapshot was renamed.
    SnapshotName,
    /// The sync of the log file that was read at startup.
    LogAtStart,
    /// The sync of the directory that was read at startup.
    NamesAtStart,
    /// Writing the last group of the log again, in case an earlier sync has failed.
    LastGroupAtStart,
    /// Truncating an unfinished write.
    Truncation,
}

impl Step {
    pub const ALL: [Step; 8] = [
        Step::LogWrite,
        Step::NewLogName,
        Step::Snapshot,
        Step::SnapshotName,
        Step::LogAtStart,
        Step::NamesAtStart,
        Step::LastGroupAtStart,
        Step::Truncation,
    ];
}

/// The changes to the names since the last sync of the directory.
#[derive(Default)]
struct UnsyncedNames {
    new_log: AtomicBool,
    new_snapshot: AtomicBool,
}

/// Passes all calls on to `inner`, except those of the step `skipped`, which do nothing.
pub struct Forgetful {
    inner: SimFolder,
    skipped: Step,
    names: UnsyncedNames,
}

impl Forgetful {
    pub fn new(inner: SimFolder, skipped: Step) -> Forgetful {
        Forgetful { inner, skipped, names: UnsyncedNames::default() }
    }

    /// Wraps a file. If it is a log file, its first sync counts as the step `first_log_sync`.
    fn wrap_file(&self, name: &str, inner: Box<dyn File>, first_log_sync: Step) -> Box<dyn File> {
        let (first_sync, later_syncs) = if name.starts_with("snapshot") {
            (Step::Snapshot, Step::Snapshot)
        } else {
            (first_log_sync, Step::LogWrite)
        };
        let synced = AtomicBool::new(false);
        Box::new(ForgetfulFile { inner, skipped: self.skipped, first_sync, later_syncs, synced })
    }
}

impl Folder for Forgetful {
    fn create(&self, name: &str) -> io::Result<Box<dyn File>> {
        if name.starts_with("log") {
            self.names.new_log.store(true, Ordering::Relaxed);
        }
        Ok(self.wrap_file(name, self.inner.create(name)?, Step::LogWrite))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(self.wrap_file(name, self.inner.open(name)?, Step::LogAtStart))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.names.new_snapshot.store(true, Ordering::Relaxed);
        self.inner.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.inner.remove(name)
    }

    fn sync(&self) -> io::Result<()> {
        let new_log = self.names.new_log.swap(false, Ordering::Relaxed);
        let new_snapshot = self.names.new_snapshot.swap(false, Ordering::Relaxed);
        let step = match (new_log, new_snapshot) {
            (true, _) => Step::NewLogName,
            (_, true) => Step::SnapshotName,
            _ => Step::NamesAtStart,
        };
        if step == self.skipped { Ok(()) } else { self.inner.sync() }
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.inner.list()
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn Lock>> {
        self.inner.lock(name)
    }

    fn describe(&self) -> String {
        self.inner.describe()
    }
}

/// A file of a [`Forgetful`] directory.
struct ForgetfulFile {
    inner: Box<dyn File>,
    skipped: Step,
    /// Which steps its first sync and all its later ones count as.
    first_sync: Step,
    later_syncs: Step,
    synced: AtomicBool,
}

impl File for ForgetfulFile {
    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.inner.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        // A write to a reopened log file before its first sync is the repair of the last group.
        let at_start = self.first_sync == Step::LogAtStart && !self.synced.load(Ordering::Relaxed);
        if at_start && self.skipped == Step::LastGroupAtStart {
            return Ok(());
        }
        self.inner.write_at(offset, bytes)
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        if self.skipped == Step::Truncation { Ok(()) } else { self.inner.truncate(length) }
    }

    fn sync(&self) -> io::Result<()> {
        let was_synced = self.synced.swap(true, Ordering::Relaxed);
        let step = if was_synced { self.later_syncs } else { self.first_sync };
        if step == self.skipped { Ok(()) } else { self.inner.sync() }
    }

    fn write_out(&self) -> io::Result<()> {
        self.inner.write_out()
    }
}
