//! The numbers of shards, groups and configurations. They often appear side by side in a request,
//! so each has a type of its own. All three are displayed and stored as plain numbers.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The number of shards.
pub const SHARDS: usize = 12;

/// A part of the key space: all keys with the same hash modulo [`SHARDS`]. In the range
/// `0 .. SHARDS`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct ShardId(usize);

impl ShardId {
    /// The shard with this number, if there is one.
    pub const fn new(number: usize) -> Option<ShardId> {
        if number < SHARDS { Some(ShardId(number)) } else { None }
    }

    /// The shard of a key: 32-bit FNV-1a of its bytes, modulo [`SHARDS`].
    pub fn of_key(key: &str) -> ShardId {
        const OFFSET_BASIS: u32 = 2_166_136_261;
        const PRIME: u32 = 16_777_619;
        let hash = key
            .bytes()
            .fold(OFFSET_BASIS, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(PRIME));
        ShardId(hash as usize % SHARDS)
    }

    /// All shards, in order.
    pub fn all() -> impl Iterator<Item = ShardId> {
        (0..SHARDS).map(ShardId)
    }

    /// The number of the shard. It may be out of range if it came over the network.
    pub const fn get(self) -> usize {
        self.0
    }
}

impl fmt::Display for ShardId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The number of a replica group, from 1 on. [`Gid::NONE`], 0, means that a shard has no group.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct Gid(u64);

impl Gid {
    /// The owner of a shard that is not assigned. No group may have this number.
    pub const NONE: Gid = Gid(0);
    /// The group that gets all shards, still empty, when a service begins.
    pub const FIRST: Gid = Gid(1);

    /// The group with this number.
    pub const fn new(number: u64) -> Gid {
        Gid(number)
    }

    /// The group's number, which is 0 for [`Gid::NONE`].
    pub const fn get(self) -> u64 {
        self.0
    }
}

impl fmt::Display for Gid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The number of a configuration: 0 before the first one, and one more with each change.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct ConfigNum(u64);

impl ConfigNum {
    /// The number of the empty configuration, which precedes the first join.
    pub const ZERO: ConfigNum = ConfigNum(0);

    /// The number of the configuration after `number` changes.
    pub const fn new(number: u64) -> ConfigNum {
        ConfigNum(number)
    }

    /// How many changes have led to the configuration.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// The number of the configuration after this one.
    #[must_use]
    pub const fn next(self) -> ConfigNum {
        ConfigNum(self.0.saturating_add(1))
    }
}

impl fmt::Display for ConfigNum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
