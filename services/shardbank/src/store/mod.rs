//! A second design, beside the bank of docs/services/shards.md: a store of texts with a controller,
//! whose sessions move with their shards.
//!
//! The [`controller`] is a Raft group of its own type, which decides where each shard is. Clients
//! therefore ask only the [`group`] that owns a shard. Because a shard takes its sessions along, a
//! [`client`] can repeat a request at another group, so no group has to outlive its last shard.
//! Either that client carries the shards, or each group's [`puller`] fetches them.
//! `src/bin/store.rs` runs the pullers on real servers.
//!
//! # Groups that call each other
//!
//! A puller proposes what it has fetched through a clerk of its own group. A deposed leader may
//! still be at work, and any request may arrive late, so the machines check epochs, as they do for
//! a mover. Each call has a timeout, so that the task ends with its server. There are two more
//! traps:
//!
//! - **Never call another group under the machine's lock**, that is, in `execute`, `query` or
//!   `with_machine`. Your group executes nothing meanwhile, so two groups that pull from each other
//!   deadlock. Copy what you need, and call afterwards.
//! - **A new leader's machine may be stale** until it has committed an entry of its term. To act on
//!   your group's state, query it through that clerk, which waits for this, rather than use
//!   `with_machine`.
//!
//! # Testing such a design
//!
//! As `tests.rs` shows, `harness.add_with_queries` adds the controller to the harness of the
//! groups, so that it gets faults and its replicas are compared. Build a mover from the
//! `flaky_clerks()` of both handles. Don't start a second `Harness`, whose servers `harness.run`
//! would not reach.
//!
//! For a task on every server, add all groups, and then call
//! `harness.spawn_on_servers(|server, host| …)`, which starts the task again after each restart.
//! `host.group()` is the number of the server's group. Groups are numbered as they were added, so
//! with three groups of stores, `host.clerk(3)` reaches the controller, and `host.ends(3)` would
//! serve RPCs of your own. These calls share the server's network faults, end when it crashes, and
//! bear its name in reports. The clerks are flaky, too.

pub mod client;
pub mod controller;
pub mod group;
pub mod puller;
#[cfg(test)]
mod tests;

/// The number of shards, all of which begin in group 0.
pub const SHARDS: usize = 4;

/// The shard of a key. This function must never change, so it cannot use `DefaultHasher`.
pub fn shard_of(key: &str) -> usize {
    // A polynomial hash modulo the largest 16-bit prime, so it overflows on no platform.
    key.bytes().fold(0, |hash, byte| (hash * 31 + usize::from(byte)) % 65_521) % SHARDS
}
