//! How late is it? Reads deadlines and submission times, and computes late days and penalties.

pub mod arrival;
pub mod calendar;
pub mod due;
pub mod penalty;
pub mod resolved;
pub mod state_text;
pub mod term;
pub mod versions;
