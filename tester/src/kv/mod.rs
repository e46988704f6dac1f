//! Tests of key/value services: recorded clerks, workloads, and verdicts on the histories.
//!
//! ```text
//!   client tasks ──▶ KvHarness::get / put ──▶ the service's Clerk ──▶ Client ──▶ network
//!                        │  call and return, with times
//!                        ▼
//!                      OpLog ──▶ verdict.rs: porcupine ──▶ legal · illegal · undecided
//!                        └─────▶ history.jsonl
//! ```
//!
//! The picture shows the versioned service of the 2025 labs. [`append`] does the same for the
//! Put/Append/Get service of the earlier editions.
//!
//! Histories are checked against porcupine's own model. It shares no code with kvapi, on which the
//! services are built, because a checker that shared code with the service would share its bugs.

mod any_workload;
pub mod append;
mod clerk;
mod deposed;
mod generic;
mod giving_up;
mod harness;
mod history_file;
mod load;
mod op_log;
mod partitioner;
mod recorder;
mod regression;
mod scenarios;
mod text;
mod verdict;
mod workload;
mod wrong_results;

#[doc(hidden)]
pub use any_workload::AnyWorkload;
#[doc(hidden)]
pub use deposed::{Absence, DeposedLeader};
pub use generic::GenericTest;
#[doc(hidden)]
pub use giving_up::early_timeout;
pub use harness::{Api, Harness, KvHarness, TestClerk, Versioned};
pub use history_file::ReadError;
pub use load::full_load;
pub use op_log::{Answer, Op, OpLog, Request};
pub use partitioner::Partitioner;
#[doc(hidden)]
pub use scenarios::{Meanwhile, Scenarios};
pub use text::Text;
pub use verdict::{Legality, judge_append_history, judge_history};
pub use workload::{AppendEntry, ClientResult, Entry, make_keys, rand_value};
#[doc(hidden)]
pub use wrong_results::{check_result, is_answer};

use std::time::Duration;

/// The time that a partitioned or restarted group gets for electing a leader, as in the course.
pub const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);
