//! An open data directory, as the [`Medium`] behind a [`Persister`](labrt::Persister).
//!
//! A write without a snapshot goes straight to the [`Log`]. A snapshot is first saved as a file of
//! its own, without the log's lock, so that entries keep becoming durable meanwhile. A record in
//! the log then makes it the current one.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use labrt::files::{Folder, Lock};
use labrt::{Medium, Mutex, StoredSnapshot, Write, WriteError};

use crate::directory::{remove, snapshot_name};
use crate::log::Log;
use crate::needed::FileId;
use crate::records::NO_SNAPSHOT;
use crate::space::Space;
use crate::{OpenError, snapshots};

/// The interval at which a paused write checks for free disk space.
const DISK_SPACE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The write-ahead log and the snapshots of one directory. Several tasks may write concurrently.
pub(crate) struct Wal {
    space: Space,
    folder: Arc<dyn Folder>,
    log: Mutex<Log>,
    /// The number of the last snapshot file, or 0. This lock is held while a snapshot is written,
    /// and taken before the lock of the log.
    last_snapshot: Mutex<u64>,
    /// Keeps other processes out of the directory.
    _lock: Box<dyn Lock>,
}

impl Wal {
    /// Takes over an open log, and keeps the directory's `lock` until it is dropped.
    pub(crate) fn new(log: Log, space: Space, lock: Box<dyn Lock>) -> Wal {
        Wal {
            space,
            folder: Arc::clone(&log.folder),
            last_snapshot: Mutex::new(log.snapshot_number()),
            log: Mutex::new(log),
            _lock: lock,
        }
    }

    /// Blocks until `write` fits on the disk, or until the log has failed.
    fn wait_for_disk_space(&self, write: &Write) {
        let must_wait =
            || !self.space.try_reserve(write) && self.log.lock().ensure_writable().is_ok();
        if !must_wait() {
            return;
        }

        let path = self.folder.describe();
        log::warn!(
            target: "wal",
            "{path}: the disk is full: writes are paused until disk space is freed"
        );
        while must_wait() {
            labrt::sleep(DISK_SPACE_POLL_INTERVAL);
        }
    }

    /// Saves the snapshot's file, logs `write`, and then removes the previous snapshot.
    fn write_with_snapshot(
        &self,
        write: &Write,
        stored: &StoredSnapshot,
    ) -> Result<(), WriteError> {
        let mut last = self.last_snapshot.lock();
        let number = *last + 1;
        let sync = {
            let log = self.log.lock();
            log.ensure_writable()?;
            log.options.sync
        };

        let fail_log = |error| self.log.lock().fail(&error);
        snapshots::save(&*self.folder, number, stored, sync).map_err(fail_log)?;
        self.log.lock().write(write, Some(number))?;

        match std::mem::replace(&mut *last, number) {
            NO_SNAPSHOT => Ok(()),
            previous => remove(&*self.folder, &snapshot_name(previous)).map_err(fail_log),
        }
    }

    /// Logs why the current snapshot could not be read. Unless the cause lies outside the file, it
    /// is marked as damaged, so that the server saves a new one.
    fn report_unreadable_snapshot(&self, number: u64, error: OpenError) {
        let problem = match error {
            // The file may be intact, and an attempt to replace it now would fail the log.
            OpenError::Io { error, .. } if is_out_of_descriptors(&error) => {
                let path = self.folder.describe();
                let name = snapshot_name(number);
                log::error!(target: "wal", "{path}: cannot open {name}: {error}");
                return;
            }
            // The full message has advice for a server that cannot start, which is left out here.
            OpenError::Damaged { problem, .. } => problem,
            error => error.to_string(),
        };
        let needed = self.log.lock().needed.clone();
        needed.report_damage(&*self.folder, FileId::Snapshot(number), problem);
    }
}

impl Medium for Wal {
    fn write(&self, write: &Write) -> Result<(), WriteError> {
        self.wait_for_disk_space(write);
        match &write.snapshot {
            Some(stored) => self.write_with_snapshot(write, stored),
            None => self.log.lock().write(write, write.erase_snapshot.then_some(NO_SNAPSHOT)),
        }
    }

    fn has_room(&self, bytes: usize) -> bool {
        self.space.fits_snapshot(bytes)
    }

    fn has_room_in_log(&self, bytes: usize) -> bool {
        self.space.fits_entries(bytes)
    }

    fn can_read(&self) -> bool {
        true
    }

    /// Reads the file without the log's lock, so that a large snapshot does not hold up writes.
    fn read_snapshot(&self) -> Option<StoredSnapshot> {
        loop {
            let number = self.log.lock().snapshot_number();
            if number == NO_SNAPSHOT {
                return None;
            }
            match snapshots::load(&*self.folder, number) {
                Ok(snapshot) => return Some(snapshot),
                // A newer snapshot has replaced it in the meantime, so try again.
                Err(_) if self.log.lock().snapshot_number() != number => {}
                Err(error) => {
                    self.report_unreadable_snapshot(number, error);
                    return None;
                }
            }
        }
    }
}

/// Whether the process or the system has too many open files. `io::ErrorKind` has no name for that.
fn is_out_of_descriptors(error: &io::Error) -> bool {
    // The numbers are the same on Linux, macOS and the BSDs.
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;
    matches!(error.raw_os_error(), Some(ENFILE | EMFILE))
}
