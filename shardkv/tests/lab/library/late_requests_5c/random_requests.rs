//! Random requests for a group's state machine, in orders that no single controller would send.
//!
//! A test draws a sequence of them, and passes the position in it as `index`. The configuration
//! numbers rise slowly with that index, so the shard keeps changing its state.

use kvapi::{PutArgs, Version};
use shardkv::group::Request;
use shardkv::messages::{Chunk, DeleteArgs, FreezeArgs, InstallArgs, ThawArgs};
use shardkv::{ConfigNum, ShardId};

/// All random requests are about this key and its shard.
const KEY: &str = "k";

/// The configuration numbers rise after this many requests, so each number is used many times.
const REQUESTS_PER_CONFIG: u64 = 40;

/// Draws the request with this index. Numbers and versions come from ranges of three, so that a
/// request is often too old, often just right, and often ahead.
pub fn random_request(index: u64) -> Request {
    let shard = ShardId::of_key(KEY);
    let num = ConfigNum::new(index / REQUESTS_PER_CONFIG + labrt::random_range(0..3));
    let version = Version::new(labrt::random_range(0..3));

    // Installs and Puts are the most frequent, so that the shard is often served and has data.
    match labrt::random_range(0..8) {
        0 => Request::Freeze(FreezeArgs { shard, num }),
        1 => Request::Thaw(ThawArgs { shard, num }),
        2 | 3 => Request::Install(InstallArgs { shard, chunk: Chunk::empty(), num }),
        4 => Request::Delete(DeleteArgs { shard, num }),
        _ => Request::Put(PutArgs { key: KEY.to_owned(), value: index.to_string(), version }),
    }
}

/// Draws a step of a move. Most are Installs of one of three chunks, and few chunks are the last,
/// so that the shard is often partly received.
pub fn random_step(index: u64) -> Request {
    let num = ConfigNum::new(1 + index / REQUESTS_PER_CONFIG);
    let shard = ShardId::of_key(KEY);
    let number = labrt::random_range(0..3);
    let chunk = Chunk { number, is_last: labrt::random_bool(0.2), ..Chunk::empty() };
    match labrt::random_range(0..8) {
        0 => Request::Freeze(FreezeArgs { shard, num }),
        1 => Request::Delete(DeleteArgs { shard, num }),
        _ => Request::Install(InstallArgs { shard, chunk, num }),
    }
}
