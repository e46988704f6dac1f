//! Which work is graded? Chooses among a student's uploads and commits, and reads their files.

mod accounting;
pub mod attempts;
pub mod choice;
mod dates;
pub mod history;
pub mod intake;
pub mod loose;
pub mod repository;
