//! Builds a generated copy of the workspace, such as one with planted bugs, an experiment or a
//! student's submission.
//!
//! A copy shares the target directory of the checkout, where most of its dependencies are compiled
//! already. Cargo identifies a package there by its version and not by its folder, so it would
//! mistake the copy's build for the original's, and skip changed files. Each copy therefore adds a
//! mark of its own to the version, as in `0.3.0+gallery`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::isolation::IsolatedBuild;
use crate::tree::{Files, write_tree};

const MANIFEST: &str = "Cargo.toml";

/// Where a copy of the workspace is written and built. All paths are absolute.
pub struct WorkspaceCopy {
    /// The checkout from which the copy is made.
    pub root: PathBuf,
    /// Where the sources are written. All other files there are deleted.
    pub folder: PathBuf,
    /// Cargo's target directory. Everything that the build writes stays below it.
    pub target: PathBuf,
    /// Letters, digits and hyphens. Copies in one target directory need different marks.
    pub mark: String,
}

impl WorkspaceCopy {
    /// The copy in `target/NAME` of the checkout at `root`.
    pub fn new(root: &Path, name: &str) -> WorkspaceCopy {
        let target = root.join("target");
        let folder = target.join(name);
        WorkspaceCopy { root: root.to_path_buf(), folder, target, mark: name.to_owned() }
    }

    /// Makes `files` the content of the copy, and returns the command `cargo SUBCOMMAND` for it.
    ///
    /// Unchanged files keep their time, so cargo compiles only what has changed. The command does
    /// not see the machine's personal settings for cargo, provided that it runs in the folder that
    /// is set here.
    ///
    /// # Errors
    /// If the manifest sets no version for the workspace, if a file cannot be written, or if one of
    /// cargo's configuration files is malformed or cannot be hidden.
    pub fn cargo(&self, mut files: Files, subcommand: &str) -> Result<Command> {
        let manifest = files.get_mut(Path::new(MANIFEST)).context("the copy has no Cargo.toml")?;
        manifest.bytes = with_marked_version(manifest.text(), &self.mark)
            .context("Cargo.toml: [workspace.package] sets no version")?
            .into_bytes();
        write_tree(&files, &self.folder)?;

        IsolatedBuild { root: &self.root, copy: &self.folder, target: &self.target }
            .cargo(subcommand)
    }
}

/// The manifest with `+mark` after the version in `[workspace.package]`, if there is one.
fn with_marked_version(manifest: &str, mark: &str) -> Option<String> {
    let section = &manifest[manifest.find("[workspace.package]\n")?..];
    let (before_key, value) = section.split_once("\nversion = \"")?;
    if before_key.contains("\n[") {
        return None; // this version belongs to a later section
    }

    let from_closing_quote = &value[value.find('"')?..];
    let through_version = manifest.strip_suffix(from_closing_quote)?;
    Some(format!("{through_version}+{mark}{from_closing_quote}"))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::File;

    const LIBRARY: &str = "one/src/lib.rs";

    /// A workspace whose only package has this code.
    fn workspace_with(code: &str) -> Files {
        let root = "[workspace]\nmembers = ['one']\n\n[workspace.package]\nversion = \"0.1.0\"\n";
        let package = "[package]\nname = 'one'\nedition = '2024'\nversion.workspace = true\n";
        let file = |(path, text): (&str, &str)| {
            (PathBuf::from(path), File { source: path.into(), bytes: text.into() })
        };
        [(MANIFEST, root), ("one/Cargo.toml", package), (LIBRARY, code)].map(file).into()
    }

    #[test]
    fn copies_in_one_target_folder_are_not_taken_for_each_other() {
        let root = tempfile::tempdir().unwrap();
        let build = |name: &str, code: &str| {
            WorkspaceCopy::new(root.path(), name).cargo(workspace_with(code), "build").unwrap()
        };

        // The broken code is older than the other copy's build, so its time does not give it away.
        let mut broken = build("broken", "this is no code");
        let built = build("sound", "").output().unwrap();
        assert!(built.status.success(), "{built:?}");
        assert!(!broken.output().unwrap().status.success(), "cargo has skipped the broken copy");
    }

    #[test]
    fn a_copy_loses_the_files_of_its_predecessor() {
        let root = tempfile::tempdir().unwrap();
        let copy = WorkspaceCopy::new(root.path(), "copy");
        crate::write([("one/build.rs", "")], &copy.folder).unwrap();

        copy.cargo(workspace_with("// new"), "build").unwrap();
        assert_eq!(fs::read_to_string(copy.folder.join(LIBRARY)).unwrap(), "// new");
        assert!(!copy.folder.join("one/build.rs").exists());
    }

    #[test]
    fn a_manifest_without_a_version_is_not_marked() {
        let marked = |text: &str| with_marked_version(text, "x");
        assert_eq!(marked("[workspace.package]\nedition = \"2024\"\n\n[a]\nversion = \"1\""), None);
        assert_eq!(marked("version = \"1\""), None);
        let front = "[workspace.package]\nrust-version = \"1.100\"\n";
        let text = format!("{front}version = \"1.2.3\"\n");
        assert_eq!(marked(&text).unwrap(), format!("{front}version = \"1.2.3+x\"\n"));
    }
}
