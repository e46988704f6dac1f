//! Replaces a file in one step, so that it is never incomplete. The crate tempfile does that too,
//! but it would lengthen every student's first build.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

/// Writes `text` to a hidden file beside `path`, and renames that file.
pub(super) fn write(path: &Path, text: &str) -> Result<()> {
    let failed = || format!("cannot write {}", path.display());
    let folder = path.parent().with_context(failed)?;
    let temporary = create_unique_file(folder, ".new").with_context(failed)?;

    fs::write(&temporary, text).and_then(|()| fs::rename(&temporary, path)).with_context(failed)
}

/// Creates an empty file that no other process uses, with a name made of `stem` and a number. A
/// process id would not be unique, because all containers of a sweep may have the same one.
pub(super) fn create_unique_file(folder: &Path, stem: &str) -> io::Result<PathBuf> {
    let mut number = 0;
    loop {
        let path = folder.join(format!("{stem}-{number}"));
        match File::create_new(&path) {
            Ok(_) => return Ok(path),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
            Err(error) => return Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Kubernetes pods all have process id 1, so a file name based on it would collide.
    #[test]
    fn two_machines_never_write_the_same_new_file() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path();
        let one = create_unique_file(folder, ".part-1").unwrap();
        let other = create_unique_file(folder, ".part-1").unwrap();
        assert_ne!(one, other);
    }
}
