//! Accounts for every file, once the work to grade has been chosen.
//!
//! The steps before this one choose among uploads, commits, archives and folders. None of them has
//! to report the files that it passes over, because we compare their result with their input:
//!
//! ```text
//!   what was sent     - what is graded = files that are not graded
//!   what is asked for - what is graded = files that the handout supplies
//! ```
//!
//! Both differences become notes, which the student's report and `needs-a-look.txt` show.

use std::collections::BTreeMap;
use std::path::Path;

use super::choice::{Assignment, Candidate};
use super::intake::{Inventory, Submission, other_module_file, short_list};
use crate::grade::output::notes::{OPTIONAL_FILES, with_advice};
use crate::grade::scoring::scope::ExpectedFile;

/// How many files a note names. No assignment has as many.
const MAX_NAMED_FILES: usize = 100;

const GET_WHOLE_FOLDER: &str = "check whether they have work that should count. If so, repack the \
    submission with each file at its path in the handout, and grade it with --new";

/// The notes on the files of a student or team. `sent` has all of them, except older attempts.
pub fn notes(sent: Inventory, versions: &[Candidate], assignment: &Assignment) -> Vec<String> {
    let mut notes = Vec::from_iter(note_ungraded_files(sent, versions, assignment));
    notes.extend(note_missing_files(versions, assignment.expected));
    notes.extend(note_optional_files(versions, assignment.expected));
    notes
}

fn note_ungraded_files(
    mut sent: Inventory,
    versions: &[Candidate],
    assignment: &Assignment,
) -> Option<String> {
    for version in versions {
        sent.remove_copies_of(&version.submission);
    }
    sent.remove_unchanged(assignment.handout);
    if sent.is_empty() {
        return None;
    }

    let names = short_list(&sent.into_names(), MAX_NAMED_FILES);
    let note = format!("These files were sent, but are not graded: {names}.");
    Some(with_advice(&note, GET_WHOLE_FOLDER))
}

/// All versions of a repository are checked, because one may lose only for lack of a file. Those
/// that lack the same files share a note.
fn note_missing_files(versions: &[Candidate], expected: &[ExpectedFile]) -> Vec<String> {
    let mut states_by_missing: BTreeMap<Vec<&str>, Vec<&str>> = BTreeMap::new();
    for version in versions {
        let missing: Vec<&str> = expected
            .iter()
            .filter(|file| file.has_task && lacks(&version.submission, file))
            .map(|file| file.path.as_str())
            .collect();
        if !missing.is_empty() {
            states_by_missing.entry(missing).or_default().push(&version.state);
        }
    }

    let mut notes = Vec::new();
    for (missing, states) in states_by_missing {
        let mut note = format!(
            "These files are missing, so the handout's stubs are graded instead: {}.",
            missing.join(", ")
        );
        if states.len() < versions.len() {
            note += &format!(" This concerns only {}.", states.join("; "));
        }
        notes.push(with_advice(&note, GET_WHOLE_FOLDER));
    }
    notes
}

/// Only the student knows whether she has changed such a file, so the staff is not asked to look.
fn note_optional_files(versions: &[Candidate], expected: &[ExpectedFile]) -> Option<String> {
    let newest = &versions.last()?.submission;
    let supplied: Vec<&str> = expected
        .iter()
        .filter(|file| !file.has_task && lacks(newest, file))
        .map(|file| file.path.as_str())
        .collect();
    (!supplied.is_empty()).then(|| format!("{OPTIONAL_FILES}: {}.", supplied.join(", ")))
}

/// Whether the handout has to supply a file. `raft/mod.rs` may take the place of `raft.rs`.
fn lacks(submission: &Submission, file: &ExpectedFile) -> bool {
    let other_path = other_module_file(Path::new(&file.path));
    !submission.files.contains_key(&file.path)
        && !submission.files.contains_key(&*other_path.to_string_lossy())
}
