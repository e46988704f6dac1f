//! Checks that the diffs which the manual shows still apply. `scripts/book.py` checks the links.
//!
//! Tutorials ask the reader to edit a file, and show the edit in a `diff` block. Those blocks have
//! no line numbers, so a hunk applies if the file contains its context and its removed lines, once
//! the page's earlier hunks have been applied.

use std::collections::BTreeMap;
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
    /// The lines that take their place.
    new_text: String,
}

#[test]
fn every_shown_change_fits_the_code() {
    let workspace = compat::root();

    let mut checked = 0;
    for page in markdown_files(&workspace.join("docs")) {
        if page.ends_with("teaching/several-groups.md") {
            continue; // it edits the files of another page, and .ci/own-lab follows both
        }

        let mut text = fs::read_to_string(&page).expect("a page is text");
        if page.ends_with("services/upgrade.md") {
            // This page goes on editing the tutorial's service.
            text.insert_str(0, &fs::read_to_string(page.with_file_name("tutorial.md")).unwrap());
        }

        let page = page.display();
        let mut edited_files = BTreeMap::new();
        for Hunk { file, old_text, new_text } in diff_blocks(&text).flat_map(parse_hunks) {
            let code = edited_files.entry(file.clone()).or_insert_with(|| {
                fs::read_to_string(workspace.join(undo_rename(&file)))
                    .unwrap_or_else(|error| panic!("{page}: {file}: {error}"))
            });

            let old_code = undo_rename(old_text.trim_end());
            assert!(code.contains(&old_code), "{page}: these lines are not in {file}:\n{old_text}");
            *code = code.replacen(&old_code, &undo_rename(new_text.trim_end()), 1);
            checked += 1;
        }
    }

    assert!(checked >= MIN_HUNKS, "only {checked} changes found");
}

/// The manual's `services/stock` and `services/depot` are a reader's copies of `services/tally`.
fn undo_rename(text: &str) -> String {
    let text = text.replace("stock", "tally").replace("Stock", "Tally");
    text.replace("depot", "tally").replace("Depot", "Tally")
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
    let mut new_text = String::new();

    // An additional separator ends the last hunk.
    for line in diff.lines().chain([HUNK_SEPARATOR]) {
        if let Some(name) = line.strip_prefix("--- a/") {
            file = name;
        } else if line.starts_with(HUNK_SEPARATOR) {
            let old_text = std::mem::take(&mut old_text);
            let new_text = std::mem::take(&mut new_text);
            if !old_text.trim().is_empty() {
                hunks.push(Hunk { file: file.to_owned(), old_text, new_text });
            }
        } else if !line.starts_with("+++ b/") {
            // The first column marks a line as removed, added or context.
            let code = format!("{}\n", line.get(1..).unwrap_or_default());
            if !line.starts_with('+') {
                old_text += &code;
            }
            if !line.starts_with('-') {
                new_text += &code;
            }
        }
    }
    hunks
}
