//! The template of a new service, which is read into memory, edited there, and written out under
//! another name.
//!
//! It is a normal crate of the workspace, so its tests run with all others.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use walkdir::{DirEntry, WalkDir};

/// The name of the template's crate and of its server program.
pub const CRATE_NAME: &str = "tally";

/// The name of the template's state machine.
const TYPE_NAME: &str = "Tally";

#[derive(Debug, PartialEq)]
pub struct Template {
    /// The text of each file, by its path within the crate.
    pub files: BTreeMap<PathBuf, String>,
}

impl Template {
    /// Reads the template of the labs at `root`.
    pub fn read(root: &Path) -> Result<Template> {
        let folder = folder(root);
        let mut files = BTreeMap::new();
        // Editors and macOS leave hidden files, which need not be text.
        let is_visible = |entry: &DirEntry| !entry.file_name().to_string_lossy().starts_with('.');
        let walk = WalkDir::new(&folder).follow_links(true).into_iter();
        for entry in walk.filter_entry(is_visible) {
            let path = entry?.into_path();
            if !path.is_dir() {
                let text = strip_template_only(&read_text(&path)?);
                files.insert(path.strip_prefix(&folder)?.to_owned(), text);
            }
        }
        Ok(Template { files })
    }

    pub fn file_mut(&mut self, path: &str) -> Option<&mut String> {
        self.files.get_mut(Path::new(path))
    }

    /// Adds a file, or replaces its text.
    pub fn insert(&mut self, path: &str, text: String) {
        self.files.insert(path.into(), text);
    }

    /// Writes all files to `folder`, with new names for the crate and its state machine.
    pub fn write_renamed(&self, folder: &Path, crate_name: &str, type_name: &str) -> Result<()> {
        for (path, text) in &self.files {
            // The lock file lists the crates of the labs, which keep their names.
            let text = if path == Path::new("Cargo.lock") {
                text.clone()
            } else {
                text.replace(TYPE_NAME, type_name).replace(CRATE_NAME, crate_name)
            };

            let path = folder.join(path.to_string_lossy().replace(CRATE_NAME, crate_name));
            fs::create_dir_all(path.parent().unwrap_or(folder))?;
            fs::write(&path, text).with_context(|| path.display().to_string())?;
        }
        Ok(())
    }
}

/// The template's folder in the labs at `root`.
pub fn folder(root: &Path) -> PathBuf {
    root.join("services").join(CRATE_NAME)
}

/// The text of a file, with LF at the ends of its lines even if git has written CRLF.
pub fn read_text(path: &Path) -> Result<String> {
    let text = fs::read_to_string(path).with_context(|| path.display().to_string())?;
    Ok(text.replace("\r\n", "\n"))
}

/// Removes the lines from each `# template only` to its `# end`.
pub fn strip_template_only(text: &str) -> String {
    let mut pieces = text.split("# template only\n");
    let mut kept = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        kept += piece.split_once("# end\n").map_or(piece, |(_, after_end)| after_end);
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::timed::add_time;

    fn timed_template(root: &Path) -> Template {
        let mut template = Template::read(root).unwrap();
        add_time(&mut template).unwrap();
        template
    }

    #[test]
    fn a_template_with_crlf_gives_the_same_service() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let crlf_root = tempfile::tempdir().unwrap();
        for path in Template::read(&root).unwrap().files.keys() {
            let text = read_text(&folder(&root).join(path)).unwrap();
            let copy = folder(crlf_root.path()).join(path);
            fs::create_dir_all(copy.parent().unwrap()).unwrap();
            fs::write(copy, text.replace('\n', "\r\n")).unwrap();
        }

        assert_eq!(timed_template(crlf_root.path()), timed_template(&root));
    }
}
