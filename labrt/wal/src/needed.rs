//! The files that the next start will need, although the running server hardly ever reads them.
//!
//! If somebody deletes or damages a log file or the snapshot, every write still succeeds, and only
//! the next start fails. Until then the server has all data in memory, and a new snapshot repairs
//! the directory. So the log publishes which files it relies on, with their lengths and checksums,
//! and the server keeps comparing the directory with this list.
//!
//! ```text
//!   the log ── set, after each write ──▶ NeededFiles ◀── verify: look for damage ── the server
//!           ◀─ is_damaged ──────────────             ─── missing_in ──────────────▶
//! ```

use std::collections::BTreeSet;
use std::fmt::Display;
use std::io;
use std::sync::Arc;

use labrt::files::Folder;
use parking_lot::Mutex;

use crate::digest::Digest;
use crate::directory::{log_name, snapshot_name};
use crate::scrub::{self, Pass};

/// A file of the log, by its number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum FileId {
    Log(u64),
    Snapshot(u64),
}

impl FileId {
    pub(crate) fn name(self) -> String {
        match self {
            FileId::Log(number) => log_name(number),
            FileId::Snapshot(number) => snapshot_name(number),
        }
    }
}

/// A file that the next start will read, and what it should contain.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NeededFile {
    pub(crate) id: FileId,
    pub(crate) digest: Digest,
}

/// The list of the needed files. The log updates it, and clones see the same list. Its lock is
/// never held during a call to the disk.
#[derive(Clone, Debug, Default)]
pub struct NeededFiles {
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// The last one is the log file that is being written.
    files: Vec<NeededFile>,
    /// Those of `files` that were found damaged, and former ones until they have been removed.
    damaged: BTreeSet<FileId>,
    /// How far `verify` has come in reading the files.
    pass: Pass,
    /// Whether `verify` has ever been called.
    is_watched: bool,
}

/// What the log calls.
impl NeededFiles {
    /// Call this after a write, and before removing the files that it has made unnecessary. The
    /// current log file must come last.
    pub(crate) fn set(&self, needed: impl Iterator<Item = NeededFile>) {
        let mut state = self.state.lock();
        state.files.clear();
        state.files.extend(needed);
    }

    /// Stops reporting damaged files that are no longer needed. Call this once they cannot hinder
    /// the next start any more.
    pub(crate) fn forget_old_damage(&self) {
        let State { files, damaged, .. } = &mut *self.state.lock();
        damaged.retain(|id| files.iter().any(|file| file.id == *id));
    }

    pub(crate) fn is_damaged(&self, id: FileId) -> bool {
        self.state.lock().damaged.contains(&id)
    }

    /// Records that a file is damaged, and logs that once. Ignores a file that is no longer needed,
    /// because the log may be removing it.
    pub(crate) fn report_damage(&self, folder: &dyn Folder, id: FileId, problem: impl Display) {
        let mut state = self.state.lock();
        if !state.files.iter().any(|file| file.id == id) {
            return;
        }
        let is_new = state.damaged.insert(id);
        drop(state);

        if is_new {
            let path = folder.describe();
            let name = id.name();
            log::error!(target: "wal", "{path}: {name} is damaged: {problem}");
        }
    }

    /// Whether somebody calls [`verify`](NeededFiles::verify), and so will repair a damage.
    pub(crate) fn is_watched(&self) -> bool {
        self.state.lock().is_watched
    }
}

/// What the server calls.
impl NeededFiles {
    /// The names of the needed files that are no longer in `folder`, or that were found damaged.
    ///
    /// # Errors
    /// If the directory cannot be listed.
    pub fn missing_in(&self, folder: &dyn Folder) -> io::Result<Vec<String>> {
        // The log keeps creating and removing files, so count only those that it needs both before
        // and after the listing.
        let before = self.ids();
        let present = folder.list()?;
        let after = self.ids();

        let is_gone = |id: &FileId| after.contains(id) && !present.contains(&id.name());
        let mut missing = self.state.lock().damaged.clone();
        missing.extend(before.into_iter().filter(is_gone));
        Ok(missing.into_iter().map(FileId::name).collect())
    }

    /// Looks for damage, which [`missing_in`](NeededFiles::missing_in) then reports. Each call
    /// checks the lengths of all needed files, and up to 128 KiB of their content on the device,
    /// but only 40 KiB a second on average. Call it several times a second, from one task.
    pub fn verify(&self, folder: &dyn Folder) {
        let now = labrt::now();

        // Take the pass out of the state, so that the disk is read without the lock.
        let mut state = self.state.lock();
        state.is_watched = true;
        let files = state.files.clone();
        let mut pass = std::mem::take(&mut state.pass);
        drop(state);

        let report = |id, problem| self.report_damage(folder, id, problem);
        scrub::check_lengths(folder, &files, report);
        pass.restart_if_due(now, files);
        pass.step(folder, report);

        self.state.lock().pass = pass;
    }

    fn ids(&self) -> Vec<FileId> {
        self.state.lock().files.iter().map(|file| file.id).collect()
    }
}
