//! The source files of this project. They may lie in a clone, or in an unpacked archive that has
//! no `.git`, and their lines may end in CRLF.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

use crate::plan::File;
use crate::repository::git;
use crate::tree::Files;

/// Cargo's settings, to which `make dist` adds the place of the vendored crates.
const CARGO_CONFIG: &str = ".cargo/config.toml";
/// That setting. It is relative, so a copy of the workspace needs an absolute path instead.
const VENDORED: &str = "directory = \"vendor\"\n";
/// Files without which a handout is incomplete, and which many users tell git to ignore.
const OFTEN_IGNORED: [&str; 3] = [CARGO_CONFIG, "Cargo.lock", ".editorconfig"];
/// The file that marks cargo's build folder, which `CARGO_TARGET_DIR` may give any name.
const BUILD_TAG: &str = "CACHEDIR.TAG";

/// The files under version control, and new ones that are not ignored, in the order of their paths.
/// If git cannot list the files of `root`, these are all files that no `.gitignore` names. Build
/// folders are left out in both cases.
pub fn tracked(root: &Path) -> Result<Vec<String>> {
    // Ask git only if `root` has its own `.git`. Otherwise git would use an enclosing repository,
    // which may ignore every file in `root`.
    let arguments = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"];
    let listed = if root.join(".git").exists() { git(root, &arguments).ok() } else { None };
    // If the user has made a repository of an archive, a global ignore file may hide these.
    let listed = listed.filter(|listed| {
        let is_listed = |name: &str| listed.split('\0').any(|other| other == name);
        OFTEN_IGNORED.iter().all(|name| is_listed(name) || !root.join(name).exists())
    });

    let mut names = BTreeSet::new();
    match listed {
        Some(listed) => names.extend(outside_build_folders(&listed).map(str::to_owned)),
        None => walk(root, "", Vec::new(), &mut names)?,
    }
    Ok(names.into_iter().filter(|name| root.join(name).is_file()).collect())
}

/// The names in a list from git, except for those in a folder with a [`BUILD_TAG`].
fn outside_build_folders(listed: &str) -> impl Iterator<Item = &str> {
    let names = listed.split('\0');
    let folders = names.clone().filter_map(|name| name.strip_suffix(BUILD_TAG));
    let folders: Vec<&str> = folders.filter(|folder| folder.ends_with('/')).collect();
    names.filter(move |name| !folders.iter().any(|folder| name.starts_with(folder)))
}

/// The [`tracked`] files with their contents, for a copy of the workspace in another folder.
pub fn tracked_files(root: &Path) -> Result<Files> {
    let mut files = Files::new();
    for name in tracked(root)? {
        let bytes = read_source(root, &name)?;
        files.insert(name.clone().into(), File { source: name.into(), bytes });
    }
    Ok(files)
}

/// The content of a source file, for a copy of the workspace in another folder. Its lines end in
/// LF, and cargo still finds the vendored crates of a source archive.
pub fn read_source(root: &Path, name: &str) -> Result<Vec<u8>> {
    let bytes = fs::read(root.join(name)).with_context(|| name.to_owned())?;
    let text = match String::from_utf8(bytes) {
        // Check first, because in an unoptimised build `contains` is much faster than `replace`.
        Ok(text) if text.contains('\r') => text.replace("\r\n", "\n"),
        Ok(text) => text,
        Err(binary) => return Ok(binary.into_bytes()),
    };

    if name == CARGO_CONFIG {
        return Ok(with_absolute_vendor_path(root, &text)?.into_bytes());
    }
    Ok(text.into_bytes())
}

/// Rewrites the setting [`VENDORED`] in cargo's configuration, if it is there.
fn with_absolute_vendor_path(root: &Path, config: &str) -> Result<String> {
    let vendor = std::path::absolute(root.join("vendor"))?.display().to_string();
    let escaped = vendor.replace('\\', "\\\\").replace('"', "\\\"");
    Ok(config.replace(VENDORED, &format!("directory = \"{escaped}\"\n")))
}

/// Adds the files below `folder` to `names`. The folder is relative to `root`, and is empty or ends
/// in a slash. `ignored` has the patterns of the `.gitignore` files above it.
fn walk(
    root: &Path,
    folder: &str,
    mut ignored: Vec<IgnorePattern>,
    names: &mut BTreeSet<String>,
) -> Result<()> {
    let here = root.join(folder);
    let patterns = fs::read_to_string(here.join(".gitignore")).unwrap_or_default();
    ignored.extend(patterns.lines().filter_map(|line| IgnorePattern::parse(folder, line)));

    for entry in fs::read_dir(&here).with_context(|| here.display().to_string())? {
        let entry = entry.with_context(|| here.display().to_string())?;
        let Ok(name) = entry.file_name().into_string() else { continue };
        let path = format!("{folder}{name}");
        // A link to a folder does not count as a folder, so the walk cannot go in circles.
        let is_folder = entry.file_type()?.is_dir();
        if name == ".git" || ignored.iter().any(|pattern| pattern.matches(&path, &name, is_folder))
        {
            continue;
        }

        if !is_folder {
            names.insert(path);
        } else if !entry.path().join(BUILD_TAG).exists() {
            walk(root, &format!("{path}/"), ignored.clone(), names)?;
        }
    }
    Ok(())
}

/// A line of a `.gitignore`, in the forms that this project uses: a name or a path, with at most
/// one `*`. The crate `ignore` knows all forms, but a learner's first command would have to build
/// it.
#[derive(Clone)]
struct IgnorePattern {
    /// A path from the root if `is_path`, and otherwise a name in any folder.
    text: String,
    is_path: bool,
    only_folders: bool,
}

impl IgnorePattern {
    fn parse(folder: &str, line: &str) -> Option<IgnorePattern> {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            return None;
        }

        // A slash before the end ties the pattern to the folder of its `.gitignore`.
        let text = line.trim_end_matches('/');
        let is_path = text.contains('/');
        let text =
            if is_path { [folder, text.trim_start_matches('/')].concat() } else { text.into() };
        Some(IgnorePattern { text, is_path, only_folders: line.ends_with('/') })
    }

    fn matches(&self, path: &str, name: &str, is_folder: bool) -> bool {
        let subject = if self.is_path { path } else { name };
        let fits = match self.text.split_once('*') {
            Some((start, end)) => subject
                .strip_prefix(start)
                .and_then(|rest| rest.strip_suffix(end))
                .is_some_and(|middle| !middle.contains('/')),
            None => subject == self.text,
        };
        fits && (is_folder || !self.only_folders)
    }
}
