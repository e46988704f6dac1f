//! One group of servers: the replicated shards, the server, and the clerk.
//!
//! A [`GroupClerk`] finds the group's leader and sends it a request. That [`ShardServer`] puts the
//! request into the Raft log, and every server's [`Machine`] executes it. A group never reads the
//! configuration: it serves the shards that a controller has installed and not yet frozen.

mod clerk;
mod machine;
mod server;
mod shard_state;

pub use clerk::{Decided, GroupClerk, Unanswered};
pub use machine::{Machine, Reply, Request};
pub use server::{Options, ShardServer};
