//! Writes the files of a handout to disk.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use walkdir::WalkDir;

use crate::plan::File;

/// The files of a workspace in memory, by their relative paths.
pub type Files = BTreeMap<PathBuf, File>;

/// Writes files. Those with the same content are not touched, so that cargo does not build them
/// again.
pub fn write(
    files: impl IntoIterator<Item = (impl AsRef<Path>, impl AsRef<[u8]>)>,
    out: &Path,
) -> Result<()> {
    for (path, bytes) in files {
        let destination = out.join(path);
        let bytes = bytes.as_ref();
        if let Some(folder) = destination.parent() {
            fs::create_dir_all(folder).with_context(|| folder.display().to_string())?;
        }
        if fs::read(&destination).ok().as_deref() != Some(bytes) {
            fs::write(&destination, bytes).with_context(|| destination.display().to_string())?;
        }
    }
    Ok(())
}

/// Writes the files of a handout to a folder, and removes all others.
pub fn write_tree(files: &Files, tree: &Path) -> Result<()> {
    fs::create_dir_all(tree)?;
    for entry in WalkDir::new(tree) {
        let path = entry?.into_path();
        if !path.is_dir() && !files.contains_key(path.strip_prefix(tree)?) {
            fs::remove_file(path)?;
        }
    }
    write(files, tree)
}
