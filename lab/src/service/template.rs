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
        for entry in WalkDir::new(&folder).follow_links(true).into_iter().filter_entry(is_source) {
            let path = match entry {
                Ok(entry) => entry.into_path(),
                // A link is followed before the filter sees it, and Emacs's lock leads nowhere.
                Err(error) if error.path().is_some_and(is_left_by_tool) => continue,
                Err(error) => return Err(error.into()),
            };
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

fn is_source(entry: &DirEntry) -> bool {
    !is_left_by_tool(entry.path())
}

/// Whether this is a hidden file, or an editor's backup or autosave. These need not even be text.
fn is_left_by_tool(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.starts_with(['.', '#']) || name.ends_with('~')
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

    const SOURCE: &str = "mod machine;\n# template only\nmod tests;\n# end\n";

    /// Creates a root with a template of one file, whose lines end with `line_end`.
    fn small_template(line_end: &str) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        let sources = folder(root.path()).join("src");
        fs::create_dir_all(&sources).unwrap();
        fs::write(sources.join("lib.rs"), SOURCE.replace('\n', line_end)).unwrap();
        root
    }

    fn expected() -> Template {
        Template { files: [("src/lib.rs".into(), "mod machine;\n".to_owned())].into() }
    }

    #[test]
    fn a_template_with_crlf_gives_the_same_service() {
        let root = small_template("\r\n");
        assert_eq!(Template::read(root.path()).unwrap(), expected());
    }

    #[test]
    #[cfg(unix)]
    fn the_files_of_an_editor_are_left_out() {
        let root = small_template("\n");
        let sources = folder(root.path()).join("src");
        std::os::unix::fs::symlink("user@host.1234", sources.join(".#lib.rs")).unwrap();
        for name in ["#lib.rs#", "lib.rs~", ".lib.rs.swp"] {
            fs::write(sources.join(name), [0xff]).unwrap();
        }
        assert_eq!(Template::read(root.path()).unwrap(), expected());

        // A source file that is missing is still an error.
        std::os::unix::fs::symlink("nowhere", sources.join("extra.rs")).unwrap();
        assert!(Template::read(root.path()).is_err());
    }
}
