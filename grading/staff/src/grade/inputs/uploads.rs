//! Remembers which uploads each result was made from, and finds those that are there now.
//!
//! The uploads of an assignment are all that its commands have named, and whatever has since been
//! put into an *inbox*: a folder of which a command has named every entry, as in `inbox/*`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::absolute_text;
use super::stamp::{self, Stamp};
use crate::grade::students::inbox::{Entry, Upload};

/// The uploads of one assignment. Paths are absolute.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Uploads {
    /// By the name of each result.
    records: BTreeMap<String, Record>,
    inboxes: BTreeSet<String>,
    /// The uploads in whose place the staff has given one from another folder, such as a repaired
    /// copy. They are ignored until they change, or a command names them again.
    replaced: BTreeMap<String, Stamp>,
    /// See [`stamp::of`].
    crates: BTreeSet<String>,
}

/// The uploads that were last given for a student or team.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Record {
    /// The stamp of each, by its path.
    pub stamps: BTreeMap<String, Stamp>,
    pub state: State,
}

/// What has become of the uploads in a record.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// The command was interrupted, or has only read them and left another result in place.
    #[default]
    Untested,
    /// The grading with this number gave them no grade, so an earlier one counts.
    Failed(u64),
    Counted,
}

impl Uploads {
    /// Records the entries that a command is about to grade. `given` has the paths of
    /// `--submission`, and `graded_files` the files and folders that are taken from a submission.
    pub fn begin<'a>(
        &mut self,
        entries: impl Iterator<Item = (&'a String, &'a Entry)>,
        given: &[PathBuf],
        graded_files: &[String],
    ) -> Result<()> {
        let crates = graded_files.iter().filter_map(|path| path.split('/').next());
        self.crates = crates.map(str::to_owned).collect();

        let given = given.iter().map(|path| absolute_text(path)).collect::<Result<_>>()?;
        self.inboxes.extend(whole_folders(&given).into_iter().map(str::to_owned));

        let mut in_use = BTreeSet::new();
        for (name, entry) in entries {
            let stamps = self.stamps_of(name, entry)?;
            in_use.extend(stamps.keys().cloned());

            let record = self.records.entry(name.clone()).or_default();
            if record.stamps != stamps {
                record.state = State::Untested;
            }
            for (old, stamp) in std::mem::replace(&mut record.stamps, stamps) {
                if record.stamps.keys().all(|new| parent(new) != parent(&old)) {
                    self.replaced.insert(old, stamp);
                }
            }
        }
        self.replaced.retain(|path, _| !in_use.contains(path));
        Ok(())
    }

    /// Records what has become of the entries of [`Uploads::begin`].
    pub fn finish(&mut self, states: Vec<(&String, State)>) {
        for (name, state) in states {
            if let Some(record) = self.records.get_mut(name) {
                record.state = state;
            }
        }
    }

    pub(super) fn record(&self, name: &str) -> Option<&Record> {
        self.records.get(name)
    }

    /// The present stamps of an entry's uploads. A repository that could not be cloned has none.
    pub(super) fn stamps_of(&self, name: &str, entry: &Entry) -> Result<BTreeMap<String, Stamp>> {
        let mut stamps = BTreeMap::new();
        for upload in &entry.uploads {
            let path = absolute_text(&upload.path)?;
            let known = self.record(name).and_then(|record| record.stamps.get(&path));
            if let Some(stamp) = stamp::of(upload, &self.crates, known) {
                stamps.insert(path, stamp);
            }
        }
        Ok(stamps)
    }

    /// The paths that `--submission` would need in order to grade everything afresh. Those that one
    /// of the `later` assignments uses hold that one's work now, and are left out.
    pub(super) fn present_paths(
        &self,
        later: &[&Uploads],
        has_result: impl Fn(&str) -> bool,
    ) -> Vec<PathBuf> {
        let mut paths =
            BTreeSet::from_iter(self.inboxes.iter().flat_map(|inbox| entries_of(inbox)));
        for (name, record) in &self.records {
            // Removing a result withdraws its uploads, unless they stay in an inbox.
            if has_result(name) || record.state == State::Untested {
                let outside = record.stamps.keys().filter(|path| !self.is_in_inbox(path));
                paths.extend(outside.filter(|path| is_present(Path::new(path))).cloned());
            }
        }

        for other in later {
            paths.retain(|path| !other.inboxes.contains(parent(path)));
            for path in other.records.values().flat_map(|record| record.stamps.keys()) {
                paths.remove(path);
            }
        }
        paths.into_iter().map(PathBuf::from).collect()
    }

    fn is_in_inbox(&self, path: &str) -> bool {
        self.inboxes
            .iter()
            .any(|inbox| path.strip_prefix(inbox).is_some_and(|rest| rest.starts_with('/')))
    }

    pub(super) fn is_replaced(&self, upload: &Upload) -> bool {
        let known = self.replaced.get(&*upload.path.to_string_lossy());
        known.is_some() && stamp::of(upload, &self.crates, known).as_ref() == known
    }
}

impl Record {
    /// Whether it had uploads, and none of them is left. A path that was not valid Unicode cannot
    /// be found again, which proves nothing.
    pub fn is_deleted(&self) -> bool {
        !self.stamps.is_empty()
            && !self.stamps.keys().any(|path| {
                path.contains(char::REPLACEMENT_CHARACTER) || is_present(Path::new(path))
            })
    }
}

/// A dangling link is an upload too, which gets a report.
fn is_present(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

pub(super) fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}

/// The folders of which `paths` has every entry.
pub(super) fn whole_folders(paths: &BTreeSet<String>) -> BTreeSet<&str> {
    let mut folders: BTreeSet<&str> = paths.iter().map(|path| parent(path)).collect();
    folders.retain(|folder| {
        let entries = entries_of(folder);
        !entries.is_empty() && entries.iter().all(|entry| paths.contains(entry))
    });
    folders
}

/// The paths that a shell makes of `folder/*`, as far as they are valid Unicode.
fn entries_of(folder: &str) -> Vec<String> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.filter(|name| !name.starts_with('.')).map(|name| format!("{folder}/{name}")).collect()
}
