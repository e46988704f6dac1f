//! Writes commands that the staff can paste into a shell, in the folder where the grader ran.
//!
//! Students choose the names of their files, so every path is quoted if it needs to be.

use std::collections::BTreeSet;
use std::path::Path;

use super::uploads::{parent, whole_folders};

pub(super) const GRADE: &str = "cargo lab grade";

/// The command that rewrites the tables of a results folder.
pub fn table(results: &Path) -> String {
    format!("{GRADE} --table --out {}", path_word(results))
}

/// The command that moves results into a new hidden folder, where they no longer count.
pub(super) fn set_aside(results: &Path, names: &BTreeSet<&str>) -> String {
    let folders: Vec<String> = names.iter().map(|name| path_word(results.join(name))).collect();
    let template = path_word(results.join(".set-aside-XXXXXX"));
    format!("mv {} \"$(mktemp -d {template})\"", folders.join(" "))
}

/// The words for these absolute paths, with `inbox/*` for all entries of a folder.
pub(super) fn upload_words(paths: &BTreeSet<String>) -> Vec<String> {
    let folders = whole_folders(paths);
    let others = paths.iter().filter(|path| !folders.contains(parent(path)));
    folders.iter().map(|folder| path_word(folder) + "/*").chain(others.map(path_word)).collect()
}

/// A path as one word, relative to the current folder if it lies there.
pub(super) fn path_word(path: impl AsRef<Path>) -> String {
    let path = path.as_ref();
    let here = std::env::current_dir().unwrap_or_default();
    let mut text = path.strip_prefix(here).unwrap_or(path).display().to_string();
    if text.is_empty() || text.starts_with('-') {
        text.insert_str(0, "./");
    }

    if text.chars().all(|c| c.is_alphanumeric() || "/._-@+".contains(c)) {
        return text;
    }
    // Control characters cannot be printed, so a wildcard stands for them.
    format!("'{}'", text.replace('\'', r"'\''").replace(char::is_control, "'?'"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_file_stays_one_word_on_one_line() {
        assert_eq!(path_word("in/ada@x.zip"), "in/ada@x.zip");
        assert_eq!(path_word("-x.zip"), "./-x.zip");
        assert_eq!(path_word("O'Brien $(id)\n.zip"), r"'O'\''Brien $(id)'?'.zip'");
    }
}
