//! Requests and replies between controllers and groups. Clerks use the types of [`kvapi`].
//!
//! To move a shard, a controller *freezes* it in the old group, *copies* it from there and
//! *installs* it in the new group one [`Chunk`] at a time, and finally *deletes* the old copy. If
//! the change is withdrawn before any install, the controller *thaws* the shard instead.
//!
//! Each request carries `num`, the number of its configuration, by which a group recognises late
//! and repeated requests. A field named `number` is the position of a chunk within its shard.

use kvapi::{Error, Version, VersionedStore};
use labrpc::Method;
use serde::{Deserialize, Serialize};

use crate::shard::{ConfigNum, ShardId};

/// The approximate size of a chunk, in bytes of keys and values. A chunk ends with the entry that
/// reaches this size. An entry that reaches it alone gets a chunk of its own, because the largest
/// one leaves no room for others in a request.
pub const CHUNK_BYTES: usize = 1 << 20;

/// Some entries of a shard, in the order of their keys.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Chunk {
    /// Its index among the chunks of the shard, from 0; [`u64::MAX`] for [`Chunk::lost`].
    pub number: u64,
    /// Keys, values and versions.
    pub entries: Vec<(String, String, Version)>,
    /// Whether no chunk follows.
    pub is_last: bool,
}

impl Chunk {
    /// The only chunk of a shard without keys.
    pub fn empty() -> Chunk {
        Chunk { is_last: true, ..Chunk::default() }
    }

    /// The last chunk of a shard whose source has lost its data. The shard consists of the chunks
    /// that have arrived.
    pub fn lost() -> Chunk {
        Chunk { number: u64::MAX, ..Chunk::empty() }
    }

    /// Whether this chunk may be installed after `position` others. [`Chunk::lost`] fits anywhere.
    pub(crate) fn fits_at(&self, position: u64) -> bool {
        self.number == position || self.number == Chunk::lost().number
    }

    /// Makes chunk `number` from the entries that follow the key `after`, up to [`CHUNK_BYTES`].
    pub(crate) fn from_store(store: &VersionedStore, number: u64, after: Option<&str>) -> Chunk {
        let mut rest = store.iter_after(after).peekable();
        let mut entries = Vec::new();
        let mut bytes = 0;
        while bytes < CHUNK_BYTES
            && let Some(&(key, value, version)) = rest.peek()
        {
            let entry_bytes = key.len() + value.len();
            if entry_bytes >= CHUNK_BYTES && !entries.is_empty() {
                break;
            }
            bytes += entry_bytes;
            entries.push((key.to_owned(), value.to_owned(), version));
            rest.next();
        }
        Chunk { number, entries, is_last: rest.peek().is_none() }
    }
}

/// Makes a group stop serving a shard, so that its data can be copied.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FreezeArgs {
    pub shard: ShardId,
    /// The configuration that assigns the shard to another group.
    pub num: ConfigNum,
}

/// Makes a group serve a shard again, because the configuration that took it away was withdrawn.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ThawArgs {
    pub shard: ShardId,
    /// A later configuration than the withdrawn one.
    pub num: ConfigNum,
}

/// Requests a chunk of a frozen shard. Any server that has frozen the shard can answer.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CopyArgs {
    pub shard: ShardId,
    /// The configuration for which the shard was frozen.
    pub num: ConfigNum,
    /// The number that the chunk is to have.
    pub number: u64,
    /// The last key of the previous chunk; `None` for the first chunk.
    pub after: Option<String>,
}

/// Answers [`CopyArgs`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CopyReply {
    /// The chunk, or `WrongLeader` if this server has not frozen the shard, or not yet.
    pub outcome: Result<Chunk, Error>,
}

/// Adds a chunk to a shard. After the last chunk, the group serves the shard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct InstallArgs {
    pub shard: ShardId,
    /// A chunk of the data of the previous group.
    pub chunk: Chunk,
    /// The configuration that assigns the shard to this group.
    pub num: ConfigNum,
}

/// Makes a group delete the data of a frozen shard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DeleteArgs {
    pub shard: ShardId,
    /// The configuration that assigned the shard to another group. It must be complete.
    pub num: ConfigNum,
}

/// Answers [`FreezeArgs`], [`ThawArgs`], [`InstallArgs`] and [`DeleteArgs`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ShardReply {
    /// Success, or `WrongGroup` if the request is out of date.
    pub outcome: Result<(), Error>,
}

/// Declares a marker type for each RPC, as a method of the service that also has Get and Put.
macro_rules! methods {
    ($($(#[$doc:meta])* $name:ident($method:literal): $args:ty => $reply:ty;)+) => {$(
        $(#[$doc])*
        #[derive(Debug)]
        pub struct $name;

        impl Method for $name {
            const SERVICE: &'static str = kvapi::Get::SERVICE;
            const METHOD: &'static str = $method;
            type Args = $args;
            type Reply = $reply;
        }
    )+};
}

methods! {
    /// The RPC `KVServer.FreezeShard`.
    FreezeShard("FreezeShard"): FreezeArgs => ShardReply;
    /// The RPC `KVServer.ThawShard`.
    ThawShard("ThawShard"): ThawArgs => ShardReply;
    /// The RPC `KVServer.CopyShard`.
    CopyShard("CopyShard"): CopyArgs => CopyReply;
    /// The RPC `KVServer.InstallShard`.
    InstallShard("InstallShard"): InstallArgs => ShardReply;
    /// The RPC `KVServer.DeleteShard`.
    DeleteShard("DeleteShard"): DeleteArgs => ShardReply;
}
