//! A sharded key/value service whose shards move between Raft groups (lab 5 of 2025).
//!
//! In a single Raft group, every write passes through one leader, so adding servers does not add
//! capacity. This service splits the keys into [`SHARDS`] shards and spreads them over several
//! groups. A numbered *configuration* says which group owns which shard. The hard part is to move a
//! shard when a group joins or leaves, without losing a write and without two groups serving the
//! shard at the same time.
//!
//! ```text
//!               ┌────────────────────────────────┐        ┌───────────────┐
//!  ShardClerk ──┤ 1. which group has the shard?  ├───────▶│ kvsrv         │  one versioned value
//!               │ 2. ask that group              │        │  current      │  for all controllers
//!               └───────────────┬────────────────┘   ┌───▶│  next, garbage│
//!                               ▼                    │    └───────────────┘
//!              ┌───────┐   ┌───────┐   ┌───────┐     │
//!              │group 1│   │group 2│   │group 3│ ◀───┴── ShardController (any number of them)
//!              │ rsm   │   │ rsm   │   │ rsm   │
//!              └───────┘   └───────┘   └───────┘
//! ```
//!
//! # Where to start
//! | item | purpose | source |
//! |---|---|---|
//! | [`ShardClerk`] | the client for applications, which sends each request to the key's group | `clerk.rs` |
//! | [`ShardConfig`], [`ShardId`], [`Gid`], [`ConfigNum`] | configurations, and how shards are balanced over groups (no I/O) | `config.rs`, `shard.rs`, `rebalance.rs` |
//! | [`ShardController`] | changes the configuration and moves the shards | `controller/`: the operations in `mod.rs`, their steps in `change.rs` and `sweep.rs`, the requests in `phases.rs`, the stored record (no I/O) in `record.rs` |
//! | [`group`] | one replicated group, built on `rsm` | `group/`: the rules in `shard_state.rs`, then `machine.rs`, `server.rs` and `clerk.rs` |
//! | [`messages`] | the requests that a group accepts | `messages.rs` |
//!
//! # How a shard moves
//! Suppose that configuration *n* moves a shard from group 1 to group 2. The controller records its
//! progress in `kvsrv`, and at every moment at most one group serves the shard:
//! ```text
//!              record in kvsrv            group 1                group 2
//!              current n-1                serves (num < n)       absent
//!   1. Put     … next n: asking           serves                 absent        are both groups up?
//!   2. Put     … next n: freezing         serves                 absent
//!      Freeze  n                          frozen at n            absent
//!   3. Put     … next n: installing       frozen at n            absent        no way back
//!      Copy, Install n, in chunks         frozen                 serves (num n)
//!   4. Put     current n, garbage         frozen                 serves        clerks find group 2
//!   5. Delete  n                          absent                 serves
//!   6. Put     current n                  absent                 serves
//! ```
//! The controller sends Freeze, Copy, Install and Delete for each shard that moves. All other
//! shards are served without interruption.
//!
//! # When a controller fails
//! If a controller crashes, the next one resumes from the record
//! ([`ShardController::init_controller`]). Every step is idempotent, so it may be executed twice,
//! or by two controllers concurrently. A controller that returns after a partition does no harm
//! either, because its Puts carry a stale version and its shard requests a stale configuration
//! number (see the table in `group/shard_state.rs`). The protocol therefore needs neither leases
//! nor clocks.
//!
//! Until step 3, you can cancel a change with [`ShardController::withdraw`]. The frozen shards are
//! then served again under a number greater than *n*, so that delayed requests of the cancelled
//! change are rejected.
//!
//! # When a group loses its data
//! A group serves only shards that were explicitly installed on it; even the first group receives
//! its shards when the first configuration is stored. A group that has lost its disks therefore
//! serves nothing, and may join again. It refuses to hand over the lost shards until the operator
//! withdraws the change or accepts the loss ([`ShardController::accept_loss`]), in which case those
//! shards start empty.
//!
//! # Left out on purpose
//! The configuration store is not replicated: as in the course, a single server keeps it. It is
//! accessed only through the Get and Put of [`kvapi::Clerk`].
#![forbid(unsafe_code)]

mod clerk;
mod config;
mod controller;
pub mod group;
pub mod messages;
mod rebalance;
mod shard;

use std::sync::Arc;

use labrpc::ClientEnd;

pub use clerk::ShardClerk;
pub use config::{ConfigError, Groups, ParseConfigError, ShardConfig};
pub use controller::{Change, ControllerError, Progress, ShardController};
pub use shard::{ConfigNum, Gid, SHARDS, ShardId};

/// Returns a client end to the server with this name. Configurations contain the names of servers.
pub type Connect = Arc<dyn Fn(&str) -> ClientEnd + Send + Sync>;
