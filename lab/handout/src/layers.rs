//! The layers of `lab/handout/data/handout.toml`, which decide what files a handout has.
//!
//! A *handout* is the learners' copy of this repository. Its list of files begins empty, and each
//! layer whose conditions hold then adds, drops and replaces files, in this order. For example, one
//! layer adds a crate, and a later one replaces its sources with stubs if learners must write them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Result, bail};
use serde::Deserialize;

use crate::plan::lies_in;

/// A set of changes to the file list. Layers are applied in order.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Layer {
    /// The conditions under which the layer applies, such as `course 3B`. See [`crate::cuts`].
    when: String,
    /// Files and folders of the repository that the handout has under the same path.
    #[serde(default)]
    keep: Vec<String>,
    /// Files and folders of the handout that are taken out again.
    #[serde(default)]
    drop: Vec<String>,
    /// Maps a path in the handout to the file or directory of the repository that supplies its
    /// content.
    #[serde(default)]
    replace: BTreeMap<String, String>,
    /// Files and folders that learners write. Grading takes these from a submission, and no others.
    #[serde(default)]
    editable: Vec<String>,
}

impl Layer {
    /// The files and folders of the repository that it takes.
    pub(crate) fn sources(&self) -> impl Iterator<Item = &String> {
        self.keep.iter().chain(self.replace.values())
    }
}

/// The files of a handout, without their content.
#[derive(Debug, Default)]
pub(crate) struct FileList {
    /// Maps each path in the handout to its source file in the repository.
    pub(crate) sources: BTreeMap<String, String>,
    /// Files and folders that learners write.
    pub(crate) editable: Vec<String>,
    /// Files of the repository that were replaced, or that only some handouts drop.
    withheld: BTreeSet<String>,
}

impl FileList {
    /// Applies the layers whose conditions hold to the `tracked` files of the repository.
    pub(crate) fn new(
        layers: &[Layer],
        tracked: &[String],
        holds: impl Fn(&str) -> Result<bool>,
    ) -> Result<FileList> {
        let mut list = FileList::default();
        for layer in layers {
            if holds(&layer.when)? {
                list.apply(layer, tracked)?;
            }
        }
        list.prune_editable();
        Ok(list)
    }

    /// Whether the handout has this file or folder.
    pub(crate) fn contains(&self, wanted: &Path) -> bool {
        self.sources.keys().any(|path| Path::new(path).starts_with(wanted))
    }

    /// Removes the entries of `editable` that are missing from the handout or redundant.
    fn prune_editable(&mut self) {
        // A folder may be empty until learners add a file.
        self.editable.retain(|path| path.ends_with('/') || self.sources.contains_key(path));

        // A folder inside another editable folder would be listed, and graded, twice.
        let all = self.editable.clone();
        self.editable.retain(|path| !all.iter().any(|other| other != path && lies_in(path, other)));
    }

    fn apply(&mut self, layer: &Layer, tracked: &[String]) -> Result<()> {
        for kept in &layer.keep {
            for path in files_in(tracked, kept)? {
                self.sources.insert(path.clone(), path.clone());
            }
        }
        for unwanted in &layer.drop {
            let removed = self.remove(unwanted)?;
            // A file that every handout drops does not count as a solution.
            if layer.when != "all" {
                self.withheld.extend(removed);
            }
        }
        for (destination, origin) in &layer.replace {
            self.replace(destination, origin, tracked)?;
        }
        self.editable.extend(layer.editable.iter().cloned());
        Ok(())
    }

    /// Takes a file or a folder out of the handout. Returns the sources of the removed files.
    fn remove(&mut self, unwanted: &str) -> Result<Vec<String>> {
        let (removed, kept): (BTreeMap<_, _>, _) = std::mem::take(&mut self.sources)
            .into_iter()
            .partition(|(path, _)| lies_in(path, unwanted));
        self.sources = kept;
        if removed.is_empty() {
            bail!("there is no {unwanted} to drop");
        }
        self.editable.retain(|path| !lies_in(path, unwanted));
        Ok(removed.into_values().collect())
    }

    /// Supplies the handout's file or folder `destination` from `origin` in the repository.
    fn replace(&mut self, destination: &str, origin: &str, tracked: &[String]) -> Result<()> {
        for source in files_in(tracked, origin)? {
            let below_origin = &source[origin.trim_end_matches('/').len()..];
            let path = format!("{}{below_origin}", destination.trim_end_matches('/'));
            if let Some(replaced) = self.sources.insert(path, source.clone()) {
                self.withheld.insert(replaced);
            }
        }
        Ok(())
    }

    /// The sources that are withheld as a whole. They count as solutions, like the lines of a task.
    pub(crate) fn solutions(&self) -> impl Iterator<Item = &String> {
        let is_unused = |source: &&String| !self.sources.values().any(|used| used == *source);
        self.withheld.iter().filter(|source| source.contains("/src/")).filter(is_unused)
    }
}

/// The `tracked` files at or below `place`. If there are none, the layer is out of date.
fn files_in<'a>(tracked: &'a [String], place: &str) -> Result<Vec<&'a String>> {
    let files: Vec<_> = tracked.iter().filter(|path| lies_in(path, place)).collect();
    if files.is_empty() {
        bail!("there is no {place}");
    }
    Ok(files)
}
