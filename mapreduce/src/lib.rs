//! MapReduce (lab 1): workers count the words of many files at the same time, and may crash.
//!
//! ```text
//!   input files        intermediate files             output: a line for each key
//!   a.txt ─ map 0 ─▶ mr-0-0  mr-0-1  mr-0-2
//!   b.txt ─ map 1 ─▶ mr-1-0  mr-1-1  mr-1-2
//!                       │       │       └─ reduce 2 ─▶ mr-out-2
//!                       │       └───────── reduce 1 ─▶ mr-out-1
//!                       └───────────────── reduce 0 ─▶ mr-out-0
//! ```
//! Files in reading order:
//!
//! 1. `app.rs`: the two functions of an application, [`WordCount`] and [`Indexer`]
//! 2. `rpc.rs`: the messages between workers and coordinator
//! 3. `coordinator.rs`: the state of each task, and who gets the next one
//! 4. `worker.rs`: executes one task after the other
//! 5. `files.rs`: the folder that all workers share
//! 6. `main.rs`, `job.rs`, `socket.rs`: the same job as real processes
//!
//! If the coordinator itself crashes, start the job again.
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
