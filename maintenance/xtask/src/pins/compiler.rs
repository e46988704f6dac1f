//! Runs `cargo check` on a workspace that exists only in memory, and returns the compiler's errors.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use handout::{Files, WorkspaceCopy};

/// An error of the compiler. Lines and columns count from 1.
#[derive(PartialEq, Eq, Debug)]
pub struct CompileError {
    pub file: PathBuf,
    pub line: usize,
    pub column: usize,
    pub message: String,
}

impl CompileError {
    /// Reads a line of `--message-format=short`, such as `src/lib.rs:7:1: error[E0425]: …`.
    pub fn parse(line: &str) -> Option<CompileError> {
        let (place, message) = line.split_once(": ")?;
        if !message.starts_with("error") {
            return None;
        }

        let [column, line, file] = place.rsplitn(3, ':').collect::<Vec<_>>()[..] else {
            return None;
        };
        Some(CompileError {
            file: file.into(),
            line: line.parse().ok()?,
            column: column.parse().ok()?,
            message: message.to_owned(),
        })
    }
}

/// The packages that contain the `changed` files.
pub fn packages_of<'a>(files: &Files, changed: impl Iterator<Item = &'a Path>) -> BTreeSet<String> {
    let package_of = |path: &Path| {
        let manifest = path.ancestors().find_map(|folder| files.get(&folder.join("Cargo.toml")))?;
        handout::package_name(manifest.text())
    };
    // With runner, the dependencies get the features of the whole workspace, and so are not checked
    // again for each set of packages.
    changed.filter_map(package_of).chain(["runner".to_owned()]).collect()
}

/// Writes `files` to `target/NAME`, and type-checks the libraries of these packages. All handouts
/// share one folder, so that cargo checks only the crates in which they differ.
pub fn type_check(
    root: &Path,
    name: &str,
    files: &Files,
    packages: &BTreeSet<String>,
) -> Result<Vec<CompileError>> {
    let mut command = WorkspaceCopy::new(root, name).cargo(files.clone(), "check")?;
    command.args(["--quiet", "--keep-going", "--color=never", "--message-format=short"]);
    command.args(packages.iter().flat_map(|package| ["--package", package]));
    let checked = command.output().context("cannot start cargo")?;

    let text = String::from_utf8_lossy(&checked.stderr);
    let errors: Vec<CompileError> = text.lines().filter_map(CompileError::parse).collect();
    anyhow::ensure!(checked.status.success() || !errors.is_empty(), "cargo check: {text}");
    Ok(errors)
}
