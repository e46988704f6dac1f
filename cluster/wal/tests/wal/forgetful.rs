//! A directory that skips one step, which is a planted bug.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use labrt::files::{File, Folder, Lock, SimFolder};

/// The skipped step: any sync of the crate, or a repair at the start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Skipped {
    /// The sync of the log file after a group of records.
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
    Cut,
}

impl Skipped {
    pub const ALL: [Skipped; 8] = [
        Skipped::LogWrite,
        Skipped::NewLogName,
        Skipped::Snapshot,
        Skipped::SnapshotName,
        Skipped::LogAtStart,
        Skipped::NamesAtStart,
        Skipped::LastGroupAtStart,
        Skipped::Cut,
    ];
}

/// The changes to the names since the last sync of the directory.
#[derive(Default)]
struct Names {
    new_log: AtomicBool,
    new_snapshot: AtomicBool,
}

pub struct Forgetful {
    inner: SimFolder,
    skipped: Skipped,
    names: Names,
}

impl Forgetful {
    pub fn new(inner: SimFolder, skipped: Skipped) -> Forgetful {
        Forgetful { inner, skipped, names: Names::default() }
    }

    fn file(&self, name: &str, inner: Box<dyn File>, read: bool) -> Box<dyn File> {
        let snapshot = name.starts_with("snapshot");
        let (first, later) = match (snapshot, read) {
            (true, _) => (Skipped::Snapshot, Skipped::Snapshot),
            (false, true) => (Skipped::LogAtStart, Skipped::LogWrite),
            (false, false) => (Skipped::LogWrite, Skipped::LogWrite),
        };
        let synced = Arc::new(AtomicBool::new(false));
        Box::new(ForgetfulFile { inner, skipped: self.skipped, first, later, synced })
    }
}

impl Folder for Forgetful {
    fn create(&self, name: &str) -> io::Result<Box<dyn File>> {
        if name.starts_with("log") {
            self.names.new_log.store(true, Ordering::Relaxed);
        }
        Ok(self.file(name, self.inner.create(name)?, false))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(self.file(name, self.inner.open(name)?, true))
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
        let kind = match (new_log, new_snapshot) {
            (true, _) => Skipped::NewLogName,
            (_, true) => Skipped::SnapshotName,
            _ => Skipped::NamesAtStart,
        };
        if kind == self.skipped { Ok(()) } else { self.inner.sync() }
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

struct ForgetfulFile {
    inner: Box<dyn File>,
    skipped: Skipped,
    /// Which steps its first sync and all its later ones count as.
    first: Skipped,
    later: Skipped,
    synced: Arc<AtomicBool>,
}

impl File for ForgetfulFile {
    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.inner.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let at_start = self.first == Skipped::LogAtStart && !self.synced.load(Ordering::Relaxed);
        if at_start && self.skipped == Skipped::LastGroupAtStart {
            return Ok(());
        }
        self.inner.write_at(offset, bytes)
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        if self.skipped == Skipped::Cut { Ok(()) } else { self.inner.truncate(length) }
    }

    fn sync(&self) -> io::Result<()> {
        let later = self.synced.swap(true, Ordering::Relaxed);
        let kind = if later { self.later } else { self.first };
        if kind == self.skipped { Ok(()) } else { self.inner.sync() }
    }

    fn write_out(&self) -> io::Result<()> {
        self.inner.write_out()
    }
}
