//! Tests beyond those of the course. Each creates a situation that the others meet only by chance.
//!
//! They know nothing about the RPCs or the state of a solution. They lose, delay and repeat the
//! requests of one clerk (`tap.rs`), and another clerk reads what has become of them (`stage.rs`).

mod any_workload;
mod calls;
mod clerks_3a;
mod duplicates_3a;
mod interrupted;
mod retries;
mod snapshots_3b;
mod stage;
mod tap;
mod timing;
mod wrong_values;
