//! Checks that the diffs which the manual shows still apply. `scripts/book.py` checks the links.
//!
//! Tutorials ask the reader to edit a file, and show the edit in a `diff` block. Those blocks have
//! no line numbers, so a hunk applies if the file contains its context and its removed lines.
//!
//! This test is next to the test of `maintenance/figure-2.md`, in the crate that compiles fastest.

use std::fs;
use std::path::{Path, PathBuf};

/// The manual has at least this many hunks. Finding fewer means that the parser misses some.
const MIN_HUNKS: usize = 6;

/// One contiguous change in a diff.
struct Hunk {
    /// The changed file, relative to the workspace.
    file: String,
    /// The lines that the file must have before the change.
    old_text: String,
}

#[test]
fn every_shown_change_fits_the_code() {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");

    let mut checked = 0;
    for page in markdown_files(&workspace.join("docs")) {
        let text = fs::read_to_string(&page).expect("a page is text");
        let page = page.display();
        for Hunk { file, old_text } in diff_blocks(&text).flat_map(parse_hunks) {
            let code = fs::read_to_string(workspace.join(undo_tutorial_rename(&file)))
                .unwrap_or_else(|error| panic!("{page}: {file}: {error}"));
            let applies = code.contains(undo_tutorial_rename(&old_text).trim_end());
            assert!(applies, "{page}: these lines are not in {file}:\n{old_text}");
            checked += 1;
        }
    }

    assert!(checked >= MIN_HUNKS, "only {checked} changes found");
}

/// The tutorial's `services/stock` is the reader's own copy of `services/tally`.
fn undo_tutorial_rename(text: &str) -> String {
    text.replace("stock", "tally").replace("Stock", "Tally")
}

/// All Markdown files in a folder and its subfolders.
fn markdown_files(folder: &Path) -> Vec<PathBuf> {
    let entries =
        fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    let mut files = Vec::new();
    for entry in entries {
        let path = entry.expect("the folder can be listed").path();
        if path.is_dir() {
            files.extend(markdown_files(&path));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            files.push(path);
        }
    }
    files
}

/// The content of each fenced `diff` block in a page.
fn diff_blocks(page: &str) -> impl Iterator<Item = &str> {
    let after_opening_fences = page.split("```diff\n").skip(1);
    after_opening_fences.filter_map(|rest| rest.split_once("\n```")).map(|(block, _)| block)
}

/// The hunks of a diff, except for those that only add lines.
fn parse_hunks(diff: &str) -> Vec<Hunk> {
    const HUNK_SEPARATOR: &str = "@@";

    let mut hunks = Vec::new();
    let mut file = "";
    let mut old_text = String::new();

    // An additional separator ends the last hunk.
    for line in diff.lines().chain([HUNK_SEPARATOR]) {
        if let Some(name) = line.strip_prefix("--- a/") {
            file = name;
        } else if line.starts_with(HUNK_SEPARATOR) {
            if !old_text.trim().is_empty() {
                hunks.push(Hunk { file: file.to_owned(), old_text: std::mem::take(&mut old_text) });
            }
        } else if !line.starts_with('+') {
            // Skip the marker. An editor may have stripped that of an empty context line.
            old_text.push_str(line.get(1..).unwrap_or_default());
            old_text.push('\n');
        }
    }
    hunks
}
