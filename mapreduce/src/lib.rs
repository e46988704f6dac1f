//! MapReduce (lab 1): workers process many files in parallel, and any of them may crash.
//!
//! An application supplies just two functions. *Map* turns one input file into key/value pairs, and
//! *reduce* combines all the values of one key into a result. To count words, for example, map
//! emits a pair for each word and reduce counts the pairs. The framework does the rest: a
//! coordinator hands out the tasks to workers, which exchange their results through files.
//!
//! ```text
//!   input files        intermediate files             output: a line for each key
//!   a.txt ─ map 0 ─▶ mr-0-0  mr-0-1  mr-0-2
//!   b.txt ─ map 1 ─▶ mr-1-0  mr-1-1  mr-1-2
//!                       │       │       └─ reduce 2 ─▶ mr-out-2
//!                       │       └───────── reduce 1 ─▶ mr-out-1
//!                       └───────────────── reduce 0 ─▶ mr-out-0
//! ```
//!
//! Read the source in this order:
//!
//! 1. `app.rs` defines an application ([`App`]), with [`WordCount`] and [`Indexer`] as examples.
//! 2. `rpc.rs` has the messages between the workers and the coordinator.
//! 3. `coordinator.rs` has the [`Coordinator`], which tracks the tasks and assigns them to workers.
//! 4. `worker.rs` has [`work`], which executes one task after another.
//! 5. `files.rs` has the storage that all workers share ([`Files`], [`Directory`]).
//! 6. `main.rs`, `job.rs`, `pieces.rs` and `socket.rs` run the same job as real processes.
//!
//! A crash of the coordinator itself is not tolerated: you have to start the job again.
#![forbid(unsafe_code)]

mod app;
mod coordinator;
mod files;
mod rpc;
mod worker;

pub use app::{App, Indexer, WordCount};
pub use coordinator::Coordinator;
pub use files::{Directory, Files};
pub use worker::work;
