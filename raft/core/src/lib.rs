//! Raft as a pure state machine: the rules of Figure 2 and Section 7 of the paper.
//!
//! The code follows the extended version of Ongaro and Ousterhout's *In Search of an Understandable
//! Consensus Algorithm*. Section and figure numbers in the comments refer to that paper.
//!
//! [`consensus::Node`] is one server. You feed it an event, such as a message, a tick or a command,
//! and it returns [`consensus::Effects`] that say what to save, send and apply. Because the core
//! has no clock, threads, I/O, locks or randomness of its own, it runs anywhere, and a test can put
//! it into any situation directly. A node is also `Clone`, `Eq` and `Hash`, so a model checker can
//! store and compare its states.
//!
//! Start with [`consensus`], which builds on [`types`], [`messages`] and [`timing`]. [`marks`]
//! lists the coverage points: rare steps that tests should reach. The `raft` crate connects a node
//! to tasks, RPCs and a disk.

#![forbid(unsafe_code)]

pub mod consensus;
pub mod marks;
pub mod messages;
pub mod timing;
pub mod types;
