//! A sharded key/value service, whose shards move between replicated groups (lab 5).
//!
//! ```text
//!  ShardClerk ──┬─ which group? ──▶ kvsrv: the configuration ◀──┬── ShardController
//!               └─ Get, Put ──────▶ group 1   group 2   …    ◀──┘   Freeze, Install, Delete
//! ```
//! A shard moves in three steps: the controller freezes it in its old group, installs its data in
//! the new group, and deletes it in the old one. docs/labs/5-shards.md explains why, and what the
//! tests require.
//!
//! | File | Content |
//! |---|---|
//! | `shard`, `config`, `rebalance` | given: shards, configurations, joining and leaving |
//! | `messages` | the three RPCs of a move; change them as you like |
//! | `group` | the machine and the server of a group |
//! | `group_clerk` | calls to the leader of one group |
//! | `controller` | stores the configuration and moves shards |
//! | `clerk` | the client for applications |
#![forbid(unsafe_code)]

mod clerk;
mod config;
mod controller;
pub mod group;
mod group_clerk;
pub mod messages;
mod rebalance;
mod shard;

use std::sync::Arc;

use labrpc::ClientEnd;

pub use clerk::ShardClerk;
pub use config::{ConfigError, Groups, ParseConfigError, ShardConfig};
pub use controller::{Change, ControllerError, ShardController};
pub use shard::{ConfigNum, Gid, SHARDS, ShardId};

/// Returns a client end to the server with this name. Configurations contain the names of servers.
pub type Connect = Arc<dyn Fn(&str) -> ClientEnd + Send + Sync>;
