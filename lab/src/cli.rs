//! What all commands share: reading the command line, the help, and showing progress.

pub(crate) mod cargo_syntax;
pub(crate) mod choice;
pub(crate) mod help;
pub mod options;
pub(crate) mod output_file;
pub mod progress;
mod spelling;
mod values;
