//! Recognises the Rust files that an assignment does not ask for: the handout's given files, tests
//! and examples, and the code of other crates.
//!
//! Every other file may have the student's work. Only the end of a path and the manifests around it
//! decide, so the answer holds even if the grader takes the wrong folder for the project.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use handout::{Plan, lies_in, package_name};
use lab::parts::PARTS;

use super::MAX_TOML_BYTES;
use super::entries::Entries;

const MANIFEST: &str = "Cargo.toml";

/// Judges the files of one folder or archive.
pub(super) struct Relevance<'a> {
    handout: &'a Plan,
    /// Maps the folder of each crate that was sent to whether the assignment has files in that
    /// crate. The student's handout may have other crates than ours, or have them in other places.
    is_graded_by_folder: BTreeMap<&'a Path, bool>,
}

impl<'a> Relevance<'a> {
    pub fn new(entries: &'a Entries, handout: &'a Plan) -> Relevance<'a> {
        let graded_packages = graded_packages(handout);
        let mut is_graded_by_folder = BTreeMap::new();
        for (path, entry) in entries {
            if let Some(folder) = path.strip_suffix(MANIFEST)
                && let Ok(bytes) = entry.read(MAX_TOML_BYTES)
                && let Some(package) = package_name(&String::from_utf8_lossy(&bytes))
            {
                is_graded_by_folder.insert(Path::new(folder), graded_packages.contains(&package));
            }
        }
        Relevance { handout, is_graded_by_folder }
    }

    pub fn may_have_work(&self, path: &str) -> bool {
        if tails(path).any(|tail| self.handout.editable.iter().any(|place| lies_in(tail, place))) {
            return true;
        }
        let is_not_asked_for = is_test_or_example(path)
            || self.is_in_other_crate(path)
            || tails(path).any(|tail| self.is_given(tail) || self.is_in_other_lab(tail));
        !is_not_asked_for
    }

    fn is_in_other_crate(&self, path: &str) -> bool {
        let mut folders = Path::new(path).ancestors();
        folders.find_map(|folder| self.is_graded_by_folder.get(folder)) == Some(&false)
    }

    fn is_given(&self, path: &str) -> bool {
        self.handout.files.contains_key(Path::new(path))
    }

    /// The crates of the labs are known by their folders, even if they come without manifests.
    fn is_in_other_lab(&self, path: &str) -> bool {
        let Some((folder, _)) = path.split_once("/src/") else { return false };
        PARTS.iter().any(|part| part.packages.iter().any(|package| package == folder))
            && !self.handout.editable.iter().any(|place| lies_in(place, folder))
    }
}

/// For `a/b/c.rs`, this yields `a/b/c.rs`, `b/c.rs` and `c.rs`.
fn tails(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |tail| tail.split_once('/').map(|(_, rest)| rest))
}

/// Folders above `src` do not count, because students may call them anything.
fn is_test_or_example(path: &str) -> bool {
    let mut below_src = path.rsplit('/').take_while(|folder| *folder != "src");
    below_src.any(|folder| ["tests", "examples", "benches"].contains(&folder))
}

/// The packages in which the assignment has files.
fn graded_packages(handout: &Plan) -> BTreeSet<String> {
    let folders: BTreeSet<&Path> =
        handout.editable.iter().flat_map(|place| Path::new(place).ancestors()).collect();
    let manifests = folders.iter().filter_map(|folder| handout.files.get(&folder.join(MANIFEST)));
    manifests.filter_map(|manifest| package_name(manifest.text())).collect()
}
