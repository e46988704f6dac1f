//! Writes to terminals and files safely.

use std::fs::Permissions;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, Result};

/// The permissions of any new file, before the umask. A temporary file would be private.
const USUAL_MODE: u32 = 0o666;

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
    use std::fs;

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
