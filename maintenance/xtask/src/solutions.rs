//! The solutions that `lab handout --check` tests, apart from the libraries of this repository.
//!
//! A lab test must accept every correct solution, also one that was written on the stubs of the
//! last release. So these solutions are put into today's handout as the grader would do it: each
//! editable file or folder that a solution has replaces the handout's. The model solutions and the
//! variants hold only the files that differ from the handout, so the handout's other files stay.
//!
//! A *handout* is the copy of the labs that learners get. In its course *track* they write a whole
//! Raft, and in the rules track only Raft's rules. Lists of parts are written as for `--labs`:
//! `3-5,kv3` means the labs 3 to 5 and the *classic* key/value lab.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use handout::solutions::{self as model, FOLDER as MODEL};
use handout::{Asked, Plan, Track};
use walkdir::WalkDir;

/// Each subfolder is a solution: of the classic lab if it contains [`CLASSIC`], and otherwise of
/// lab 4, and also of lab 5 if it contains `shardkv`.
const VARIANTS: &str = "maintenance/variants";

/// The script that writes the solutions of the last release into [`RELEASED`].
const EXPORT: &str = "maintenance/compat/last-release/export";
const RELEASED_COMMIT: &str = "maintenance/compat/last-release/commit";
const RELEASED: &str = "target/last-release/solutions";

/// The folder that learners write in the classic lab.
const CLASSIC: &str = "kvraft/src/append";

/// Where a solution comes from.
#[derive(PartialEq)]
enum Origin {
    /// The model solutions, in [`MODEL`].
    Model,
    /// Another correct design, in [`VARIANTS`].
    Variant,
    /// What the last release handed out, solved. It stands for the work of a running class.
    LastRelease,
}

/// A learner's files.
pub struct Solution {
    /// Relative to the repository. Inside it, the files have the same paths as in a handout.
    pub folder: String,
    origin: Origin,
    track: Track,
    /// The parts that were already solved in its handout.
    solved: &'static str,
    /// The parts whose tests it must build.
    pub parts: &'static str,
}

/// The solutions of a track. That of the last release comes from this project's history, so a
/// source archive has none, and neither has a repository that began with one.
pub fn for_track(root: &Path, track: Track) -> Result<Vec<Solution>> {
    let mut solutions = Vec::new();
    if track == Track::Course {
        solutions.push(Solution::model());
        for folder in sorted_entries(&root.join(VARIANTS))?.iter().filter(|path| path.is_dir()) {
            solutions.push(Solution::variant(root, folder)?);
        }
    }

    if has_last_release(root)? {
        let exported = Command::new(root.join(EXPORT)).status().context(EXPORT)?;
        ensure!(exported.success(), "{EXPORT} has failed");
        solutions.push(Solution::released(track));
    } else {
        println!("{}: git's history lacks the last release, so it is left out", track.name());
    }
    Ok(solutions)
}

/// Whether git has the commit of the last release, or is a shallow clone that can fetch it.
fn has_last_release(root: &Path) -> Result<bool> {
    if !root.join(".git").exists() {
        return Ok(false);
    }
    let commit = fs::read_to_string(root.join(RELEASED_COMMIT)).context(RELEASED_COMMIT)?;
    let git = |arguments: &[&str]| {
        Command::new("git").args(arguments).current_dir(root).output().context("cannot run git")
    };

    let has_commit = git(&["cat-file", "-e", commit.trim()])?.status.success();
    let is_shallow = git(&["rev-parse", "--is-shallow-repository"])?.stdout == b"true\n";
    Ok(has_commit || is_shallow)
}

impl Solution {
    fn model() -> Solution {
        Solution {
            folder: MODEL.to_owned(),
            origin: Origin::Model,
            track: Track::Course,
            solved: "2",
            // The solved handout has the same code, on which labs 3 and 4 are tested.
            parts: "5,kv3",
        }
    }

    fn variant(root: &Path, folder: &Path) -> Result<Solution> {
        let is_classic = folder.join(CLASSIC).is_dir();
        let labs = if folder.join("shardkv").is_dir() { "4-5" } else { "4" };
        Ok(Solution {
            folder: folder.strip_prefix(root)?.to_string_lossy().into_owned(),
            origin: Origin::Variant,
            track: Track::Course,
            solved: if is_classic { "1-5" } else { "1-3" },
            parts: if is_classic { "kv3" } else { labs },
        })
    }

    fn released(track: Track) -> Solution {
        let (solved, parts) = match track {
            Track::Course => ("2", "3-5,kv3"),
            // Only this track has the tests that empty disks. They belong to no lab.
            Track::Rules => ("1-2,4-5", "3,nemesis"),
        };
        let folder = format!("{RELEASED}/{}", track.name());
        Solution { folder, origin: Origin::LastRelease, track, solved, parts }
    }

    /// Whether it belongs to the last release, and so changes only by a step of the changelog.
    pub fn is_released(&self) -> bool {
        self.origin == Origin::LastRelease
    }

    /// Today's handout for this solution, without its files.
    pub fn plan(&self, root: &Path) -> Result<Plan> {
        let labs = if self.parts.contains("kv3") { "1-5,kv3" } else { "1-5" };
        let labs = handout::names(root, labs)?;
        let solved = handout::names(root, self.solved)?;
        Plan::new(root, Asked { track: self.track, labs, solved })
    }

    /// Today's handout with the files of this solution.
    pub fn in_handout(&self, root: &Path) -> Result<BTreeMap<PathBuf, handout::File>> {
        if self.origin == Origin::Model {
            return model::in_handout(root);
        }

        let Plan { mut files, editable, .. } = self.plan(root)?;
        let folder = root.join(&self.folder);
        for place in editable.iter().filter(|place| folder.join(place).exists()) {
            // A released solution is complete, whereas a variant builds on the handout's files.
            if self.is_released() {
                files.retain(|path, _| !path.starts_with(place));
            }

            for source in files_below(folder.join(place))? {
                let bytes = fs::read(&source).with_context(|| source.display().to_string())?;
                let path = source.strip_prefix(&folder)?.to_path_buf();
                files.insert(path, handout::File { source, bytes });
            }
        }
        Ok(files)
    }
}

/// All files in a folder and its subfolders, or just `path` if that is a file.
fn files_below(path: PathBuf) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in WalkDir::new(path).follow_links(true) {
        let entry = entry?;
        if !entry.file_type().is_dir() {
            files.push(entry.into_path());
        }
    }
    Ok(files)
}

/// The paths in a folder.
fn sorted_entries(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder).with_context(|| folder.display().to_string())?;
    let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}
