//! Who gets which result? Writes a report for each student and the tables of the class.

pub mod by_hand;
pub mod gradebook;
pub mod io;
pub mod lists;
pub mod notes;
pub mod report;
pub mod results;
pub mod tables;
