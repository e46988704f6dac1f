//! Writes to terminals and files safely.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

/// Replaces control characters, with which a submission could send escape sequences to a terminal.
pub fn printable(text: &str) -> String {
    text.replace(|c: char| c.is_control() && c != '\n', "\u{fffd}")
}

/// Replaces a file atomically, so that a reader sees either the old text or the new one.
pub fn write_atomically(path: &Path, text: &str) -> Result<()> {
    // Another command may write the same file, also on another machine.
    let new = path.with_extension(format!("{:016x}.new", labrt::random_u64()));
    let written = fs::write(&new, text).and_then(|()| fs::rename(&new, path));
    written.with_context(|| path.display().to_string())
}
