//! Identifies the code that has produced a report, by a checksum of the project's own sources.
//!
//! A sweep resumes only if the code is unchanged, and the grader lists results from different code.
//! So every edit must count, but not the reports, logs or submissions that lie beside the sources.
//! Git cannot tell these apart, and an archive has no history, so we ask cargo for the packages:
//! those of the workspace, and those that it uses by path.
//!
//! The *sources* of a package are its Rust, TOML and protobuf files, the files that its code
//! includes by name, and the data in `tests`. Any other file that a run opens is not covered.

mod includes;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use cargo_metadata::MetadataCommand;

use crate::binaries::root;
use includes::included_files;

/// The files that decide how a workspace is built.
const SETTINGS: [&str; 4] =
    ["Cargo.toml", "Cargo.lock", ".cargo/config.toml", "rust-toolchain.toml"];

/// The folders outside of any package from which the grader makes its handout.
const HANDOUT_FOLDERS: [&str; 2] = [HANDOUT_DATA, "solutions"];
/// Every file in this one is a source.
const HANDOUT_DATA: &str = "lab/handout/data";

const CODE_ENDINGS: [&str; 3] = [".rs", ".toml", ".proto"];

/// The endings of what editors, `patch`, Python and schedulers leave among the sources.
const STRAY_ENDINGS: [&str; 6] = ["~", "#", ".orig", ".pyc", ".log", ".out"];

/// The version of the code in this project: the release of `lab` and a checksum of the sources, as
/// in `0.2.0-9c41d07e`. Equal sources have the same version in any folder, with or without git.
/// `None` if cargo cannot read the project's manifests.
pub fn version() -> Option<String> {
    version_of(&root())
}

fn version_of(project: &Path) -> Option<String> {
    let mut sources = Sources::default();
    sources.add_workspace_of(project)?;
    Some(format!("{}-{:08x}", env!("CARGO_PKG_VERSION"), sources.checksum.finalize()))
}

/// The sources that have been found so far.
#[derive(Default)]
struct Sources {
    /// Covers their names and contents, but not the place of the project.
    checksum: crc32fast::Hasher,
    /// Canonical paths. Packages are nested, and links and dependencies can form cycles.
    visited_folders: BTreeSet<PathBuf>,
    visited_workspaces: BTreeSet<PathBuf>,
}

impl Sources {
    /// Adds the workspace to which `folder` belongs, and the workspaces that it uses by path.
    fn add_workspace_of(&mut self, folder: &Path) -> Option<()> {
        let manifest = folder.join("Cargo.toml");
        let workspace = MetadataCommand::new().manifest_path(manifest).no_deps().exec().ok()?;
        let root = workspace.workspace_root.as_std_path();
        if !self.visited_workspaces.insert(root.canonicalize().ok()?) {
            return Some(());
        }

        for name in SETTINGS {
            self.add_file(&root.join(name), name);
        }
        for name in HANDOUT_FOLDERS {
            self.add_folder(&root.join(name), name);
        }

        let mut dependencies = paths_in_manifest(root);
        for package in &workspace.packages {
            self.add_folder(package.manifest_path.parent()?.as_std_path(), ".");
            let paths = package.dependencies.iter().filter_map(|used| used.path.clone());
            dependencies.extend(paths.map(PathBuf::from));
        }

        for dependency in dependencies {
            let Ok(dependency) = dependency.canonicalize() else { continue };
            if !self.visited_folders.contains(&dependency)
                && self.add_workspace_of(&dependency).is_none()
            {
                // Cargo refuses a package that lies inside a workspace without being a member.
                self.add_folder(&dependency, ".");
            }
        }
        Some(())
    }

    /// Adds the sources below `folder`, whose path within its package is `name`.
    fn add_folder(&mut self, folder: &Path, name: &str) {
        // That file marks cargo's build folder, which CARGO_TARGET_DIR may give any name.
        let is_build_folder = name == "./target" || folder.join("CACHEDIR.TAG").exists();
        let Ok(folder) = folder.canonicalize() else { return };
        if is_build_folder || !self.visited_folders.insert(folder.clone()) {
            return;
        }

        let has_only_sources =
            name.split('/').any(|part| part == "tests") || name.starts_with(HANDOUT_DATA);
        for entry in visible_entries(&folder) {
            let path = folder.join(&entry);
            let entry_name = format!("{name}/{entry}");
            if path.is_dir() {
                self.add_folder(&path, &entry_name);
            } else if has_only_sources || has_ending(&entry, &CODE_ENDINGS) {
                self.add_file(&path, &entry_name);
            }
        }
    }

    fn add_file(&mut self, path: &Path, name: &str) {
        let Some(content) = read_file(path) else { return };
        // A sweep that writes into `tests` must not change the version that it records.
        if name.ends_with(".json") && crate::sweep::is_report(&content) {
            return;
        }
        self.add_content(name, &content);

        if name.ends_with(".rs")
            && let Some(folder) = path.parent()
        {
            for included in included_files(&content, folder) {
                self.add_content(name, &read_file(&included).unwrap_or_default());
            }
        }
    }

    fn add_content(&mut self, name: &str, content: &[u8]) {
        self.checksum.update(format!("{name}\0{}\0", content.len()).as_bytes());
        self.checksum.update(content);
    }
}

/// A file that cannot be read cannot be compiled either, and reading a pipe could block.
fn read_file(path: &Path) -> Option<Vec<u8>> {
    if path.is_file() { fs::read(path).ok() } else { None }
}

fn has_ending(name: &str, endings: &[&str]) -> bool {
    endings.iter().any(|ending| name.ends_with(ending))
}

/// The sorted names in a folder, without hidden and stray files.
fn visible_entries(folder: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.file_name().into_string().ok())
        .filter(|name| !name.starts_with('.') && !has_ending(name, &STRAY_ENDINGS))
        .collect()
}

/// The packages that a workspace's manifest names after `path =`. This finds those under `[patch]`,
/// which cargo would report only after downloading every dependency.
fn paths_in_manifest(root: &Path) -> Vec<PathBuf> {
    let manifest = fs::read_to_string(root.join("Cargo.toml")).unwrap_or_default();
    manifest
        .match_indices("path")
        .filter_map(|(start, key)| manifest[start + key.len()..].trim_start().strip_prefix('='))
        .filter_map(|value| value.split(['"', '\'']).nth(1))
        .map(|path| root.join(path))
        .filter(|folder| folder.join("Cargo.toml").is_file())
        .collect()
}
