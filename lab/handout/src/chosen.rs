//! Decides which files of this project may be given to learners.
//!
//! The layers of `handout.toml` take whole folders, and a folder can hold anything: an editor's
//! `lock.rs~`, a `worker_old.rs` with the solution, or the answers to an exam. Git cannot tell
//! these apart from our files, because `git add --all` takes them too, and an archive has no git at
//! all. So a file is *chosen* only if somebody has written down its name:
//!
//! - in [`LIST`];
//! - in a lab's entry, which stands for its guides and the [`roots_of`] its crates;
//! - in a layer, by itself rather than through its folder; or
//! - in a chosen Rust file, after `mod`, `#[path]`, `include_str!` or `include_bytes!`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, Result};
use lab_arguments::labs::Lab;

use crate::dropped::declared_module;
use crate::parts::read_labs;
use crate::settings::{SETTINGS, Settings};

/// The chosen files that no layer and no Rust file names, one on each line.
pub(crate) const LIST: &str = "lab/handout/data/files.txt";

/// What stands before a path by which a Rust file uses another file.
const BEFORE_PATHS: [&str; 3] = ["include_str!(\"", "include_bytes!(\"", "#[path = \""];

/// The paths of the chosen files, relative to `root`. Not all of them exist.
pub(crate) fn chosen_files(root: &Path) -> Result<BTreeSet<PathBuf>> {
    let list = fs::read_to_string(root.join(LIST)).context(LIST)?;
    let listed = list.lines().map(str::trim).filter(|line| !line.starts_with('#'));
    let mut pending: Vec<PathBuf> = listed.chain([SETTINGS]).map(PathBuf::from).collect();
    for layer in Settings::read(root)?.layer {
        pending.extend(layer.sources().map(PathBuf::from));
    }
    let labs = read_labs(root)?.labs;
    pending.extend(labs.iter().flat_map(roots_of));

    let mut chosen = BTreeSet::new();
    while let Some(path) = pending.pop() {
        let is_rust = path.extension().is_some_and(|extension| extension == "rs");
        if !chosen.insert(path.clone()) || !is_rust {
            continue;
        }
        pending.extend(labs.iter().filter_map(|lab| stub_of(&path, lab)));
        if let Ok(source) = fs::read_to_string(root.join(&path)) {
            pending.extend(modules_of(&path, &source));
            pending.extend(files_included_by(&path, &source));
        }
    }
    Ok(chosen)
}

/// The guides of a lab, and the files with which cargo begins to read its crates.
fn roots_of(lab: &Lab) -> Vec<PathBuf> {
    let mut roots: Vec<PathBuf> = lab.parts.iter().map(|part| part.guide.clone().into()).collect();
    let mut names = ["Cargo.toml", "src/lib.rs", "src/main.rs", "tests/lab/main.rs"]
        .map(str::to_owned)
        .to_vec();
    let second_targets = lab.parts.iter().filter_map(|part| part.second_target.as_ref());
    names.extend(second_targets.map(|target| format!("tests/{target}/main.rs")));

    for package in lab.packages() {
        roots.extend(names.iter().map(|name| Path::new(package).join(name)));
    }
    roots
}

/// Where the entry of `lab` has the stub for the file at `path`, if that is one of its sources.
fn stub_of(path: &Path, lab: &Lab) -> Option<PathBuf> {
    let in_sources = path.strip_prefix(Path::new(&lab.package).join("src")).ok()?;
    Some(Path::new(lab.stubs.as_ref()?).join(in_sources))
}

/// Both places in which each module of the Rust file at `path` may be.
pub(crate) fn modules_of(path: &Path, source: &str) -> Vec<PathBuf> {
    let owns_its_folder = ["lib.rs", "main.rs", "mod.rs"].iter().any(|name| path.ends_with(name));
    let folder = if owns_its_folder { path.with_file_name("") } else { path.with_extension("") };

    let mut files = Vec::new();
    for name in source.lines().filter_map(declared_module) {
        files.push(folder.join(format!("{name}.rs")));
        files.push(folder.join(name).join("mod.rs"));
    }
    files
}

/// The files that the Rust file at `path` names by a path from its own folder.
fn files_included_by(path: &Path, source: &str) -> Vec<PathBuf> {
    let after_openings = BEFORE_PATHS.iter().flat_map(|opening| source.split(opening).skip(1));
    after_openings
        .filter_map(|rest| rest.split_once('"'))
        .map(|(relative, _)| without_parent_steps(&path.with_file_name(relative)))
        .collect()
}

/// Turns `a/b/../c` into `a/c`.
fn without_parent_steps(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for step in path.components() {
        if step == Component::ParentDir {
            plain.pop();
        } else {
            plain.push(step);
        }
    }
    plain
}
