//! The files and names of a simulated directory, and what a power cut leaves of them.
//!
//! As on Unix, a file exists apart from its name, and the two become durable separately. So a power
//! cut can lose a file whose content was synced, if the directory that names it was not.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::calls::PlannedFault;
use crate::files::sectors::{FileContent, Survivors};

/// An index into [`State::files`].
pub(super) type FileNumber = usize;

/// The entries of a directory.
type Names = BTreeMap<String, FileNumber>;

/// The directory behind all handles, including those of its files and locks.
#[derive(Clone, Default)]
pub(super) struct State {
    /// Indexed by file number, which acts as an inode. Unlinked files keep their slots.
    pub(super) files: Vec<FileContent>,
    pub(super) names: Names,
    /// The names that are durable.
    pub(super) durable_names: Names,
    /// The changes from `durable_names` to `names`.
    pub(super) unsynced_changes: Vec<Change>,
    /// The names of the locks that are held.
    pub(super) locks: BTreeSet<String>,
    pub(super) opens_for_writing: u64,
    pub(super) planned: Option<PlannedFault>,
    /// The maximum total size of all linked files, in bytes. `None` means no limit.
    pub(super) capacity: Option<u64>,
}

impl State {
    /// Keeps everything that was synced, and as much of the rest as the seed chooses.
    pub(super) fn after_power_cut(self) -> State {
        let mut names = self.durable_names;
        let survivors = Survivors::draw();
        for change in self.unsynced_changes {
            if survivors.draw_survival() {
                change.apply(&mut names);
            }
        }

        // A file that is left without a name is gone.
        let mut files = self.files;
        for (number, file) in files.iter_mut().enumerate() {
            if names.values().any(|&named| named == number) {
                file.cut_power()
            } else {
                *file = FileContent::default()
            }
        }

        State {
            files,
            durable_names: names.clone(),
            names,
            capacity: self.capacity,
            ..State::default()
        }
    }

    pub(super) fn used_bytes(&self) -> u64 {
        self.names.values().map(|&file| self.files[file].bytes().len() as u64).sum()
    }

    pub(super) fn free_bytes(&self) -> u64 {
        self.capacity.map_or(u64::MAX, |capacity| capacity.saturating_sub(self.used_bytes()))
    }

    pub(super) fn find(&self, name: &str) -> io::Result<FileNumber> {
        self.names.get(name).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Makes the names durable, and frees the files whose removal can no longer be undone.
    pub(super) fn sync_names(&mut self) {
        self.durable_names.clone_from(&self.names);
        for change in self.unsynced_changes.drain(..) {
            if let Change::Remove { file, .. } = change {
                self.files[file] = FileContent::default();
            }
        }
    }

    /// Changes the names. The change is visible immediately, but not yet durable.
    pub(super) fn change_names(&mut self, change: Change) {
        change.clone().apply(&mut self.names);
        self.unsynced_changes.push(change);
    }
}

/// A change to the directory's entries. There are no hard links, so a removed file has no other
/// name.
#[derive(Clone)]
pub(super) enum Change {
    Create { name: String, file: FileNumber },
    Rename { from: String, to: String, file: FileNumber },
    Remove { name: String, file: FileNumber },
}

impl Change {
    fn apply(self, names: &mut Names) {
        // If a power cut has lost an earlier change, the name may belong to another file.
        let mut remove = |name: &str, file| {
            if names.get(name) == Some(&file) {
                names.remove(name);
            }
        };
        match self {
            Change::Remove { name, file } => remove(&name, file),
            Change::Create { name, file } => {
                names.insert(name, file);
            }
            Change::Rename { from, to, file } => {
                remove(&from, file);
                names.insert(to, file);
            }
        }
    }
}
