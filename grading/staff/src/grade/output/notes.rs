//! The grader's notes, and which parts of them students and staff see.
//!
//! A note is one line of text in `report.json`. The student's page shows what the grader found or
//! guessed, but not the advice for the staff that may follow it. `needs-a-look.txt` shows both,
//! and leaves out the notes that call for no action.

/// Separates a note from its advice for the staff.
const ADVICE: &str = " To settle this, ";

/// The beginnings of the notes that only explain a grade.
pub const BEST_VERSION: &str = "The best of these versions counts";
pub const CHANGED_BY_TERM: &str = "The term file has changed this result.";
pub const OPTIONAL_FILES: &str =
    "The handout supplies these files, which you did not have to change";

/// What a student reads about a handout of another release. The staff get one remark for the class.
pub const OTHER_HANDOUT: &str = "Your handout is of another release than the grader, so you were \
    graded with other tests or given code than you have. If you have all corrections of the \
    handout, tell the staff.";

/// A note with advice for the staff, which continues the sentence "To settle this, …".
pub fn with_advice(note: &str, advice: &str) -> String {
    format!("{note}{ADVICE}{advice}.")
}

/// A note without its advice for the staff.
pub fn for_student(note: &str) -> &str {
    note.split_once(ADVICE).map_or(note, |(note, _)| note)
}

/// Whether a note may call for an action of the staff.
pub fn needs_review(note: &str) -> bool {
    ![BEST_VERSION, CHANGED_BY_TERM, OPTIONAL_FILES].iter().any(|start| note.starts_with(start))
}

/// `1 day` or `2 days`.
pub fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}
