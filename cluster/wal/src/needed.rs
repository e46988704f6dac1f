//! The files that the next start will need, although the running server hardly ever reads them.
//!
//! If somebody deletes or damages a log file or the snapshot, every write still succeeds, and only
//! the next start fails. Until then the server has all data in memory, and a new snapshot repairs
//! the directory. So the log publishes which files it relies on, with their lengths and checksums,
//! and the server keeps comparing the directory with this list.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use crc32fast::Hasher;
use labrt::Instant;
use labrt::files::Folder;
use parking_lot::Mutex;

use crate::directory::{log_name, snapshot_name};

/// The most bytes that one call of [`NeededFiles::verify`] reads, so that it does not compete with
/// the log for the disk.
const VERIFIED_BYTES: u64 = 128 << 10;

/// The least time between the starts of two passes over the files.
const PASS_INTERVAL: Duration = Duration::from_secs(5);

/// A file of the log, by its number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum FileId {
    Log(u64),
    Snapshot(u64),
}

impl FileId {
    fn name(self) -> String {
        match self {
            FileId::Log(number) => log_name(number),
            FileId::Snapshot(number) => snapshot_name(number),
        }
    }
}

/// The length and the CRC-32 of a file's content. The default is that of an empty file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Digest {
    pub(crate) length: u64,
    pub(crate) checksum: u32,
}

impl Digest {
    /// The digest after `bytes` have been appended.
    pub(crate) fn with(self, bytes: &[u8]) -> Digest {
        let mut hasher = Hasher::new_with_initial(self.checksum);
        hasher.update(bytes);
        Digest { length: self.length + bytes.len() as u64, checksum: hasher.finalize() }
    }
}

/// The number of a log file, and what has been written to it.
#[derive(Clone, Copy, Default)]
pub(crate) struct LogDigest {
    pub(crate) number: u64,
    pub(crate) digest: Digest,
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
    pass: Pass,
    is_watched: bool,
}

/// The progress of reading all needed files once.
#[derive(Debug, Default)]
struct Pass {
    began: Option<Instant>,
    /// The files that remain, as they were when the pass began. A file can only have grown since.
    remaining: VecDeque<NeededFile>,
    /// What has been read of the first of them.
    read: Digest,
}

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

    fn ids(&self) -> Vec<FileId> {
        self.state.lock().files.iter().map(|file| file.id).collect()
    }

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
    /// checks the lengths of all needed files, and the next 128 KiB of their content on the device.
    /// Call it several times a second, from one task.
    pub fn verify(&self, folder: &dyn Folder) {
        let now = labrt::now();
        let mut state = self.state.lock();
        state.is_watched = true;
        let files = state.files.clone();
        let mut pass = std::mem::take(&mut state.pass);
        drop(state);

        self.check_lengths(folder, &files);

        if pass.remaining.is_empty() && pass.began.is_none_or(|began| now - began >= PASS_INTERVAL)
        {
            pass = Pass { began: Some(now), remaining: files.into(), read: Digest::default() };
        }
        self.continue_pass(folder, &mut pass);
        self.state.lock().pass = pass;
    }

    /// Reports the files with a wrong length. Only the last one may have grown since it was listed.
    fn check_lengths(&self, folder: &dyn Folder, files: &[NeededFile]) {
        for (index, &NeededFile { id, digest }) in files.iter().enumerate() {
            let Ok(length) = folder.open_read_only(&id.name()).and_then(|file| file.len()) else {
                continue;
            };
            let may_have_grown = index + 1 == files.len();
            let is_plausible =
                if may_have_grown { length >= digest.length } else { length == digest.length };
            if !is_plausible {
                self.report_damage(folder, id, wrong_length(length, digest.length));
            }
        }
    }

    /// Reads up to [`VERIFIED_BYTES`] more, and checks the digest of each file that it finishes.
    fn continue_pass(&self, folder: &dyn Folder, pass: &mut Pass) {
        let mut budget = VERIFIED_BYTES;
        while let Some(&NeededFile { id, digest: written }) = pass.remaining.front() {
            // That a file cannot be opened proves no damage: the process may be out of file
            // descriptors, or the file may be gone, which `missing_in` notices.
            if let Ok(file) = folder.open_read_only(&id.name()) {
                if pass.read.length == 0 {
                    file.evict(); // the next start may have to do without the page cache
                }

                let count = budget.min(written.length - pass.read.length);
                budget -= count;
                let mut bytes = vec![0; count as usize];
                match file.read_at(pass.read.length, &mut bytes).map(|()| pass.read.with(&bytes)) {
                    Ok(read) if read.length < written.length => {
                        pass.read = read;
                        return;
                    }
                    Ok(read) if read == written => {}
                    Ok(_) => self.report_damage(folder, id, "checksum mismatch"),
                    Err(error) => self.report_damage(folder, id, error),
                }
            }
            pass.remaining.pop_front();
            pass.read = Digest::default();
        }
    }
}

/// Describes a file of `length` bytes, to which the log has `written` a different number.
pub(crate) fn wrong_length(length: u64, written: u64) -> String {
    format!("it has {length} bytes instead of {written}")
}
