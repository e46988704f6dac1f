//! Writes commands that the staff can paste into a shell, in the folder where the grader ran.
//!
//! Students choose the names of their files, so every path is quoted if it needs to be.

use std::collections::BTreeSet;
use std::path::Path;

use super::check::{Assignment, Outdated, Reason, RosterState};
use super::uploads::{parent, whole_folders};

const GRADE: &str = "cargo lab grade";

// The placeholders in a command.
const GRADE_FILE: &str = "GRADE_FILE";
const KEY: &str = "@KEY";
const ROSTER: &str = "ROSTER";
const UPLOADS: &str = "UPLOADS";

/// What a command has to say about the term file.
#[derive(Clone, Copy)]
pub enum TermOption<'a> {
    Remembered,
    Path(&'a Path),
    NoTerm,
}

/// The command that brings outdated results up to date.
pub struct Update {
    pub line: String,
    /// Whether it has words in capitals, for files that are no longer where they were.
    pub has_placeholders: bool,
}

impl Update {
    pub fn new(outdated: &Outdated, assignment: &Assignment, term: TermOption) -> Update {
        let words = grading_words(outdated, assignment, term);
        let mut placeholders = vec![GRADE_FILE, KEY, ROSTER, UPLOADS];
        placeholders.retain(|placeholder| words.iter().any(|word| word == placeholder));
        let has_placeholders = !placeholders.is_empty();

        let mut steps = Vec::new();
        if matches!(outdated.reason, Reason::Authors | Reason::Deleted | Reason::Failed) {
            // A command that is pasted with its placeholders must fail before it moves a result.
            if has_placeholders {
                steps.push(format!("ls -d {}", placeholders.join(" ").replace('@', "")));
            }
            steps.push(set_aside(assignment.folder, &outdated.names));
        }
        steps.push(words.join(" "));
        Update { line: steps.join(" && "), has_placeholders }
    }
}

/// The words of the command that grades the uploads with the present inputs.
fn grading_words(outdated: &Outdated, assignment: &Assignment, term: TermOption) -> Vec<String> {
    let mut uploads = upload_words(&outdated.uploads);
    if outdated.lacks_uploads {
        uploads.push(UPLOADS.to_owned());
    }
    if uploads.is_empty() {
        return vec![table(assignment.folder)];
    }

    let grade_file = assignment.inputs.grade_file();
    let path = grade_file.as_ref().and_then(|file| file.path.as_ref());
    let mut words =
        vec![format!("{GRADE} --points"), path.map_or(GRADE_FILE.to_owned(), path_word)];
    if let Some(file) = grade_file.as_ref().filter(|file| file.is_track_overridden) {
        words.push(format!("--track {}", file.track));
    }
    if grade_file.is_none_or(|file| file.needs_key) {
        let path = assignment.inputs.key(&assignment.later).and_then(|key| key.path);
        words.push("--secret".to_owned());
        words.push(path.map_or(KEY.to_owned(), |path| format!("@{}", path_word(path))));
    }

    match term {
        TermOption::Remembered => {}
        TermOption::Path(path) => words.push(format!("--term {}", path_word(path))),
        TermOption::NoTerm => words.push("--no-term".to_owned()),
    }
    if matches!(assignment.roster, RosterState::Lost) {
        words.extend(["--roster", ROSTER].map(str::to_owned));
    }

    // An upload with a new stamp often has the same graded files, which need no second test.
    if outdated.reason == Reason::Uploads {
        words.push("--new".to_owned());
    }
    words.push(format!("--out {} --submission", path_word(assignment.folder)));
    words.extend(uploads);
    words
}

/// The command that rewrites the tables of a results folder.
pub fn table(results: &Path) -> String {
    format!("{GRADE} --table --out {}", path_word(results))
}

/// The command that moves results into a new hidden folder, where they no longer count.
fn set_aside(results: &Path, names: &BTreeSet<String>) -> String {
    let folders: Vec<String> = names.iter().map(|name| path_word(results.join(name))).collect();
    let template = path_word(results.join(".set-aside-XXXXXX"));
    format!("mv {} \"$(mktemp -d {template})\"", folders.join(" "))
}

/// The words for these absolute paths, with `inbox/*` for all entries of a folder.
fn upload_words(paths: &BTreeSet<String>) -> Vec<String> {
    let folders = whole_folders(paths);
    let others = paths.iter().filter(|path| !folders.contains(parent(path)));
    folders.iter().map(|folder| path_word(folder) + "/*").chain(others.map(path_word)).collect()
}

/// A path as one word, relative to the current folder if it lies there.
fn path_word(path: impl AsRef<Path>) -> String {
    let path = path.as_ref();
    let here = std::env::current_dir().unwrap_or_default();
    let mut text = path.trim_prefix(here).display().to_string();
    if text.is_empty() || text.starts_with('-') {
        text.insert_str(0, "./");
    }

    // Control characters cannot be printed, so a wildcard outside the quotes stands for each.
    let pieces: Vec<String> = text.split(char::is_control).map(runner::shell_word).collect();
    pieces.join("?")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_file_stays_one_word_on_one_line() {
        assert_eq!(path_word("in/ada@x.zip"), "in/ada@x.zip");
        assert_eq!(path_word("-x.zip"), "./-x.zip");
        assert_eq!(path_word("O'Brien $(id)\n.zip"), r#""O'Brien "'$(id)'?.zip"#);
    }
}
