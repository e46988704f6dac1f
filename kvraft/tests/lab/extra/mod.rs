//! Tests beyond those of the course. Each creates a situation that the others meet only by chance.

pub mod any_workload;
mod busy;
mod deposed;
mod interrupted;
mod large_state_4c;
mod large_values_4c;
mod pace_4b;
mod plain_raft_4c;
mod restored_4c;
mod retries_4b;
pub mod without_faults;
