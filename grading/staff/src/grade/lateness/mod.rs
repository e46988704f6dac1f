//! How late is it? Reads deadlines and submission times, and computes late days and penalties.

pub mod arrival;
pub mod calendar;
mod carry_over;
mod doubts;
pub mod due;
mod matching;
pub mod penalty;
pub mod resolved;
pub mod state_text;
pub mod term;
pub mod versions;
