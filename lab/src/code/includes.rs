//! Finds the files that a Rust source compiles in, such as a schedule or a page.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use memchr::memmem::Finder;

/// A path in quotes follows each of these.
static INTRODUCTIONS: LazyLock<[Finder; 4]> =
    LazyLock::new(|| ["include!(", "include_str!(", "include_bytes!(", "#[path"].map(Finder::new));

/// The paths that `source`, a file in `folder`, names. A comment may name some that do not exist.
pub(super) fn included_files(source: &[u8], folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for introduction in &*INTRODUCTIONS {
        for start in introduction.find_iter(source) {
            files.extend(first_path(&source[start..], folder));
        }
    }
    files
}

/// Reads `"file"`, or `concat!(env!("CARGO_MANIFEST_DIR"), "/file")`.
fn first_path(code: &[u8], folder: &Path) -> Option<PathBuf> {
    let mut literals = code.split(|byte| *byte == b'"').skip(1).step_by(2).map(str::from_utf8);
    match literals.next()?.ok()? {
        "CARGO_MANIFEST_DIR" => {
            let package = folder.ancestors().find(|above| above.join("Cargo.toml").is_file())?;
            Some(package.join(literals.next()?.ok()?.trim_start_matches('/')))
        }
        path => Some(folder.join(path)),
    }
}
