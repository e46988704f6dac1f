//! The first extension: client sessions, with which a retried request is executed only once.
//!
//! [`table`], which users know as `rsm::sessions`, detects duplicates and can be part of any
//! machine. [`exactly_once`] builds a complete server and clerk around it.

pub mod exactly_once;
pub mod table;
