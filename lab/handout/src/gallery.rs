//! Puts the bugs of the *gallery*, `maintenance/gallery/`, into the sources of a workspace.
//!
//! `lab gallery` runs the tests on these bugs, and `lab grade --gallery` grades them like
//! submissions. All bugs of a Raft go into one copy, each behind a numbered switch that an
//! environment variable turns on. So one build serves the whole gallery.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::bugs::{self, Bug};
use crate::plant::plant;
use crate::{Asked, Files, Plan, Track, WorkspaceCopy, lies_in, names, tracked_files};

/// The switch that hides the steps of our Raft from the checker.
const BLACK_BOX: &str = "black-box";

/// A folder that a copy with only the course lacks.
struct OptionalFolder {
    name: &'static str,
    /// Its packages with lab tests, which may be the only ones to catch a bug in the libraries.
    packages: &'static [&'static str],
}

const OPTIONAL_FOLDERS: [OptionalFolder; 2] = [
    OptionalFolder { name: "cluster", packages: &["kvd"] },
    OptionalFolder { name: "services", packages: &["jobs", "shardbank"] },
];

impl OptionalFolder {
    fn is_needed_by(&self, bug: &Bug) -> bool {
        bug.edits.iter().any(|edit| lies_in(&edit.file, self.name))
            || bug.tests.iter().any(|package| self.packages.contains(&package.as_str()))
    }
}

/// The Raft into which bugs are planted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Raft {
    /// This repository's Raft, with the bugs of `maintenance/gallery/`.
    Own,
    /// The solution of the course track, with the bugs of `maintenance/gallery/course/`.
    Course,
}

impl Raft {
    /// The folder with its bugs.
    fn folder(self) -> &'static str {
        match self {
            Raft::Own => "maintenance/gallery",
            Raft::Course => "maintenance/gallery/course",
        }
    }

    /// Its bugs, except for those that need the code or the tests of an optional folder that has
    /// been deleted. A bug's position is the number of its switch.
    pub fn bugs(self, root: &Path) -> Result<Vec<Bug>> {
        let mut bugs = bugs::read(&root.join(self.folder()))?;
        for folder in OPTIONAL_FOLDERS.iter().filter(|folder| !root.join(folder.name).exists()) {
            bugs.retain(|bug| !folder.is_needed_by(bug));
        }
        Ok(bugs)
    }

    /// The files of its workspace, without any bug.
    pub fn files(self, root: &Path) -> Result<Files> {
        match self {
            Raft::Own => tracked_files(root),
            Raft::Course => {
                let all = names(root, "2-5c,kv3")?;
                let asked = Asked { track: Track::Course, labs: all.clone(), solved: all };
                Ok(Plan::new(root, asked)?.files)
            }
        }
    }

    /// The files of its workspace, with `bugs` behind switches.
    pub fn planted_files(self, root: &Path, bugs: &[Bug]) -> Result<Files> {
        let mut files = self.files(root)?;
        let mut texts: BTreeMap<String, String> = files
            .iter()
            .filter(|(path, _)| path.extension().is_some_and(|extension| extension == "rs"))
            .map(|(path, file)| (path.display().to_string(), file.text().to_owned()))
            .collect();

        let edits = bugs.iter().map(|bug| (bug.id.as_str(), bug.edits.as_slice()));
        plant(&mut texts, edits).context(self.folder())?;
        for (path, text) in texts {
            files.entry(path.into()).and_modify(|file| file.bytes = text.into_bytes());
        }
        Ok(files)
    }

    /// Writes its workspace with `bugs` to a folder in `target`, and returns the command
    /// `cargo test` for that.
    pub fn cargo_test(self, root: &Path, bugs: &[Bug]) -> Result<Command> {
        let name = match self {
            Raft::Own => "gallery",
            Raft::Course => "gallery-course",
        };
        WorkspaceCopy::new(root, name).cargo(self.planted_files(root, bugs)?, "test")
    }
}

/// The bugs of both Rafts.
pub fn all_bugs(root: &Path) -> Result<Vec<Bug>> {
    Ok([Raft::Own.bugs(root)?, Raft::Course.bugs(root)?].concat())
}

/// The position of the switch that hides the steps of our Raft from the checker.
pub fn black_box(bugs: &[Bug]) -> Result<usize> {
    let position = bugs.iter().position(|bug| bug.id == BLACK_BOX);
    position.with_context(|| format!("maintenance/gallery/ has no {BLACK_BOX}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A change of the sources may remove or repeat a text that a bug replaces. `make gallery`
    /// would find this only after an hour.
    #[test]
    fn all_bugs_fit_the_sources() {
        let root = crate::root().unwrap();
        for raft in [Raft::Own, Raft::Course] {
            let planted = raft.planted_files(&root, &raft.bugs(&root).unwrap());
            planted.unwrap_or_else(|problem| panic!("{problem:#}"));
        }
    }

    /// A bug in any other missing file must stay, so that planting reports it.
    #[test]
    fn only_the_bugs_of_a_deleted_optional_folder_are_left_out() {
        let root = tempfile::tempdir().unwrap();
        let list = ["cluster", "services", "rafft"]
            .map(|folder| format!("switch {folder}\n file: {folder}/a.rs\n - a\n + b\n"))
            .concat();
        let files = [("maintenance/gallery/all.bugs", list.as_str()), ("services/b.rs", "")];
        crate::write(files, root.path()).unwrap();

        let bugs = Raft::Own.bugs(root.path()).unwrap();
        assert_eq!(Vec::from_iter(bugs.iter().map(|bug| &bug.id)), ["services", "rafft"]);
    }

    /// The course's packages are those at the top, where their folders have their names.
    #[test]
    fn with_only_the_course_no_bug_names_the_tests_of_another_package() {
        let root = crate::root().unwrap();
        let mut files = tracked_files(&root).unwrap();
        files.retain(|path, _| path.starts_with(Raft::Own.folder()));
        let course = tempfile::tempdir().unwrap();
        crate::write(files.iter().map(|(path, file)| (path, &file.bytes)), course.path()).unwrap();

        let bugs = Raft::Own.bugs(course.path()).unwrap();
        assert!(bugs.iter().any(|bug| bug.tests == ["rsm"]));
        for bug in bugs {
            for package in bug.tests {
                assert!(root.join(&package).is_dir(), "{} needs {package}", bug.id);
            }
        }
    }
}
