//! The commands that examine a single run: `lab replay`, `lab log` and `lab figure`.
//!
//! A simulated run depends only on its test and its seed, so these commands can repeat any run to
//! get its trace.

pub(crate) mod figure;
mod find_trace;
pub(crate) mod last_run;
pub(crate) mod log_command;
pub(crate) mod replay;
