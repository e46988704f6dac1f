//! Everything that goes beyond lab 4.

pub(crate) mod copies;
pub mod queries;
pub(crate) mod read_back;
pub mod sessions;
pub mod timed;
pub(crate) mod upgrade;
