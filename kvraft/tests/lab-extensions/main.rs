//! Tests that belong to no part of the course: `make test-4c` need not compile them.

mod distant;
#[path = "../lab/harness.rs"]
mod harness;
mod reads;
mod regressions;
mod sessions;
mod slow_disk;
mod traced;
mod waits;

/// See `tests/lab`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
