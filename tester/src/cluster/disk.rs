//! The disk of one server, and what it will contain when the server next starts.
//!
//! By default a server's state is in memory. With `LAB_DISK=files` the crate `wal` keeps it in
//! simulated files, so every test of a cluster also tests the code that writes files. When a server
//! goes down, the seed decides which of the writes that were not synced are lost.
//!
//! A disk that is *declared new* tells its server that it has never run before. On any other empty
//! disk, the server must assume that it has lost its state.

use std::sync::Arc;
use std::time::Duration;

use labrt::files::{CallFault, SimFolder};
use labrt::{Persister, TornWrite};

use crate::fatal;

/// Where the servers store their state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum DiskKind {
    /// In memory: a write takes no time and is durable.
    #[default]
    Memory,
    /// In simulated files, which the crate `wal` writes.
    Files,
}

impl DiskKind {
    /// The storage that `LAB_DISK` selects.
    pub(crate) fn of_environment() -> DiskKind {
        match std::env::var("LAB_DISK").as_deref() {
            Ok("files") => DiskKind::Files,
            Ok("" | "memory") | Err(_) => DiskKind::Memory,
            Ok(other) => fatal!("LAB_DISK={other}: expected `files`, `memory` or nothing"),
        }
    }
}

/// The size of a log file. It is small, so that the labs often start a new file.
const FILE_BYTES: u64 = 64 * 1024;

/// A server's disk. Clones are handles to the same one.
#[derive(Clone)]
pub(crate) struct Disk {
    pub(crate) persister: Persister,
    /// The files that the persister writes, or `None` for a disk in memory.
    files: Option<SimFolder>,
}

impl Disk {
    pub(crate) fn new(kind: DiskKind) -> Disk {
        match kind {
            DiskKind::Memory => Disk { persister: Persister::new(), files: None },
            DiskKind::Files => Disk::open(SimFolder::new()),
        }
    }

    /// Recovers the state from `files`, as a server does when it starts.
    fn open(files: SimFolder) -> Disk {
        let options = wal::Options { file_bytes: FILE_BYTES, ..wal::Options::default() };
        match wal::open_on(Arc::new(files.clone()), options) {
            Ok(persister) => Disk { persister, files: Some(files) },
            Err(error) => fatal!("a server cannot start from its files: {error}"),
        }
    }

    /// Declares this disk new, unless it holds a part of a write that a crash has interrupted.
    pub(crate) fn declared_new(self) -> Disk {
        let _ = self.persister.declare_new();
        self
    }

    /// An empty disk of the same kind, which is not declared new.
    pub(crate) fn emptied(&self) -> Disk {
        Disk::new(if self.files.is_some() { DiskKind::Files } else { DiskKind::Memory })
    }

    /// The disk with which a server starts. It has no faults, whatever faults were set while the
    /// server was down.
    pub(crate) fn without_faults(&self) -> Disk {
        // A copy of a disk in memory has no faults.
        if self.files.is_none() {
            return self.at_next_start();
        }

        // Files were already recovered when the server went down, and must not lose writes twice.
        self.persister.set_write_time(Duration::ZERO);
        self.persister.set_hanging(false);
        self.clone()
    }

    /// The disk that the next start would find if the server went down now. Later writes of this
    /// incarnation do not count.
    pub(crate) fn at_next_start(&self) -> Disk {
        let disk = match &self.files {
            None => return Disk { persister: self.persister.copy(), files: None },
            // A power cut may lose unsynced writes, whereas they survive a killed process.
            Some(files) if labrt::random_bool(0.5) => Disk::open(files.after_power_cut()),
            Some(files) => Disk::open(files.after_kill()),
        };
        if self.persister.is_declared_new() { disk.declared_new() } else { disk }
    }

    /// Crashes the server in its `nth` write from now on; `written` is the part of the write that
    /// reaches the disk. With `nth` 0, a planned crash is cancelled.
    pub(crate) fn crash_in_write(&self, nth: u64, written: TornWrite) {
        match (&self.files, written) {
            (None, _) => self.persister.crash_in_write(nth, written),
            (Some(files), TornWrite::Everything) => files.plan_in_sync(nth, CallFault::CrashAfter),
            // The seed chooses the part that reaches the disk.
            (Some(files), _) => files.plan_in_sync(nth, CallFault::CrashBefore),
        }
    }
}
