//! Finds the root of the project among the files of a submission.
//!
//! Students pack the folder above the project as often as one inside it. We recognise the root by
//! the paths in `editable`, which lists the files and folders that students work on:
//!
//! ```text
//!   sent                           folder        missing
//!   labs-main/raft/src/raft.rs     labs-main/
//!   homework/raft.rs               homework/     raft/src/
//! ```

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use handout::lies_in;

use super::MAX_FILE_BYTES;
use super::entries::Entries;

/// How the paths of a submission map to those of the handout.
pub struct Root {
    /// The prefix to remove. Like `missing`, it is empty or ends with a slash.
    folder: String,
    /// The prefix to add, if only a subfolder of the project was sent.
    missing: String,
}

impl Root {
    /// Finds the root for which the least is missing, or `None` if no editable file was sent.
    ///
    /// # Errors
    /// If there are two projects with different files.
    pub fn find(entries: &Entries, editable: &[String]) -> Result<Option<Root>> {
        for missing in parent_folders(editable) {
            match find_projects(entries, &paths_below(missing, editable)) {
                Projects::One(folder) => {
                    return Ok(Some(Root { folder: folder.into(), missing: missing.into() }));
                }
                Projects::Conflicting(one, other) if missing.is_empty() => {
                    bail!(
                        "has two different projects, {} and {}. Send only one",
                        describe(one),
                        describe(other)
                    )
                }
                // A partial path such as `src/server.rs` may match two crates of one project.
                Projects::Conflicting(..) | Projects::None => {}
            }
        }
        Ok(None)
    }

    /// The path under which a file of the handout would have been sent.
    pub fn sent_path(&self, name: &str) -> Option<String> {
        Some(format!("{}{}", self.folder, name.strip_prefix(&self.missing)?))
    }

    /// The path of a submitted file in the handout, or `None` if it lies outside of the project.
    pub fn path_in_handout(&self, path: &str) -> Option<String> {
        Some(format!("{}{}", self.missing, path.strip_prefix(&self.folder)?))
    }
}

/// Whether some folder has an editable file at its full path.
pub fn has_project(entries: &Entries, editable: &[String]) -> bool {
    !matches!(find_projects(entries, editable), Projects::None)
}

/// The folders above the editable sources, shortest first: the top, `raft/`, `raft/src/`.
fn parent_folders(editable: &[String]) -> Vec<&str> {
    let mut folders = vec![""];
    for path in editable.iter().filter(|path| path.ends_with(".rs")) {
        folders.extend(path.match_indices('/').map(|(slash, _)| &path[..=slash]));
    }
    folders.sort_by_key(|folder| (folder.len(), *folder));
    folders.dedup();
    folders
}

/// The editable paths as they look if only the contents of the folder `missing` were sent.
fn paths_below(missing: &str, editable: &[String]) -> Vec<String> {
    editable
        .iter()
        .filter_map(|path| path.strip_prefix(missing))
        // A folder name such as `raft/` is too weak a sign of the project's root.
        .filter(|path| missing.is_empty() || path.ends_with(".rs"))
        .map(str::to_owned)
        .collect()
}

fn describe(folder: &str) -> &str {
    if folder.is_empty() { "the top folder" } else { folder }
}

/// The folders of a submission that have editable files.
enum Projects<'a> {
    None,
    One(&'a str),
    /// Two folders at the same depth whose editable files differ.
    Conflicting(&'a str, &'a str),
}

/// Looks for the folder that has the editable files. An equal copy such as `labs (1)/` is ignored,
/// and so is a deeper one such as `labs/old/`.
fn find_projects<'a>(entries: &'a Entries, editable: &[String]) -> Projects<'a> {
    let mut folders = BTreeSet::new();
    for path in entries.keys() {
        folders.extend(editable.iter().filter_map(|wanted| folder_before(path, wanted)));
    }

    let depth = |folder: &str| folder.matches('/').count();
    let min_depth = folders.iter().map(|folder| depth(folder)).min();
    folders.retain(|folder| Some(depth(folder)) == min_depth);

    let Some(first) = folders.pop_first() else { return Projects::None };
    let files = editable_files(entries, first, editable);
    match folders.into_iter().find(|other| editable_files(entries, other, editable) != files) {
        Some(other) => Projects::Conflicting(first, other),
        None => Projects::One(first),
    }
}

/// The whole folders that precede `wanted` in `path`: `labs/` for `raft/` in `labs/raft/lib.rs`.
fn folder_before<'a>(path: &'a str, wanted: &str) -> Option<&'a str> {
    path.match_indices(wanted).find_map(|(start, _)| {
        let (folder, rest) = path.split_at(start);
        let is_folder = folder.is_empty() || folder.ends_with('/');
        (is_folder && lies_in(rest, wanted)).then_some(folder)
    })
}

/// The contents of the editable files below `folder`; `None` for a file that cannot be read.
fn editable_files<'a>(
    entries: &'a Entries,
    folder: &str,
    editable: &[String],
) -> BTreeMap<&'a str, Option<Vec<u8>>> {
    entries
        .iter()
        .filter_map(|(path, entry)| Some((path.strip_prefix(folder)?, entry)))
        .filter(|(path, _)| editable.iter().any(|wanted| lies_in(path, wanted)))
        .map(|(path, entry)| (path, entry.read(MAX_FILE_BYTES).ok()))
        .collect()
}
