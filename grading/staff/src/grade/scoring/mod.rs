//! How many points does a submission earn? Builds it, runs its tests in a sandbox, and turns the
//! runs into points.

pub mod grade_file;
pub mod points;
pub mod runs;
pub mod sandbox;
pub mod scope;
pub mod session;
pub mod stage;
mod timelines;
pub mod tree;
mod users;
pub mod warnings;
