//! Writes to terminals and files safely.

use std::fs::{self, Permissions};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use rustix::fs::{Mode, RawMode};

/// The permissions of any new file, before the umask. A temporary file would be private.
const USUAL_MODE: u32 = 0o666;

/// Hides all files that this process and its children create from other users, because they have
/// grades, secret seeds and the students' code. See [`hidden_bits`] for a shared folder.
pub fn keep_new_files_private(results: &Path) {
    let mode = results.metadata().map_or(0, |metadata| metadata.permissions().mode());
    rustix::process::umask(Mode::from_bits_truncate(hidden_bits(mode) as RawMode));
}

/// Hides an existing file or folder from other users, if it is ours to change.
pub fn make_private(path: &Path) {
    let Ok(metadata) = path.metadata() else { return };
    let mode = metadata.permissions().mode();
    // A key may also come from a pipe or a terminal.
    if (metadata.is_file() || metadata.is_dir()) && mode & hidden_bits(mode) != 0 {
        let _ = fs::set_permissions(path, Permissions::from_mode(mode & !hidden_bits(mode)));
    }
}

/// The permissions to withhold. If the group may write to something with this `mode`, then several
/// members of the staff share it, and keep their access.
fn hidden_bits(mode: u32) -> u32 {
    const GROUP_MAY_WRITE: u32 = 0o020;
    if mode & GROUP_MAY_WRITE == 0 { 0o077 } else { 0o007 }
}

/// Replaces control characters, with which a submission could send escape sequences to a terminal.
pub fn printable(text: &str) -> String {
    text.replace(|c: char| c.is_control() && c != '\n', "\u{fffd}")
}

/// Replaces a file atomically, so that a reader sees either the old text or the new one.
pub fn write_atomically(path: &Path, text: &str) -> Result<()> {
    let name = || path.display().to_string();
    let mut new = tempfile::Builder::new()
        .permissions(Permissions::from_mode(USUAL_MODE))
        .tempfile_in(path.parent().with_context(name)?)
        .with_context(name)?;
    new.write_all(text.as_bytes()).with_context(name)?;
    new.into_temp_path().persist(path).with_context(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Several members of the staff share a folder of results.
    #[test]
    fn a_replaced_file_is_as_readable_as_any_other() {
        let folder = tempfile::tempdir().unwrap();
        let [plain, replaced] = ["plain", "replaced"].map(|name| folder.path().join(name));
        fs::write(&plain, "text").unwrap();
        write_atomically(&replaced, "text").unwrap();

        let permissions = |path: &Path| fs::metadata(path).unwrap().permissions();
        assert_eq!(permissions(&replaced), permissions(&plain));
    }
}
