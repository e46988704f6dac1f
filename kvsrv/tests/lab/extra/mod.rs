//! Tests that go beyond those of the course in 2025. `grading/kvsrv.toml` counts a test for the
//! lock if its path contains `lock`, so tests of the lock belong in a module with such a name.

mod any_workload;
mod lock_deadline;
mod lock_handover;
pub mod lock_names;
pub mod retries;
