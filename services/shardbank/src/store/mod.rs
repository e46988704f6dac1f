//! A second design, beside the bank: a store of texts with a controller, whose sessions move with
//! their shards. See "Add a controller" in docs/services/shards.md.
//!
//! The [`controller`] is a Raft group of its own type, which decides where each shard is. Clients
//! therefore ask only the [`group`] that owns a shard. Because a shard takes its sessions along, a
//! [`client`] can repeat a request at another group, so no group has to outlive its last shard.
//! Either that client carries the shards, or each group's [`puller`] fetches them.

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
