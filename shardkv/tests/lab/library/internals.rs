//! Helpers that depend on how this crate works inside: its clerk for a single group, and the format
//! of its record in the store. Other solutions differ in both, so handouts do not get these.

use kvapi::{Clerk as _, Error, Version};
use serde_json::{Value, json};
use shardkv::group::{Decided, GroupClerk};
use shardkv::{Gid, ShardConfig, ShardId};
use tester::Client;

use crate::dataset::Dataset;
use crate::harness::Fixture;
use crate::proxy::STORE_SERVER;

/// The result of a request that a group has executed, or recognised as a repetition.
pub const ACCEPTED: Decided<()> = Ok(Ok(()));
/// The result of a request that a group has rejected as outdated.
pub const REFUSED: Decided<()> = Ok(Err(Error::WrongGroup));

/// The key under which controllers keep their record.
const RECORD_KEY: &str = "shard-configuration";

impl Fixture {
    /// A clerk with a new client that calls one group, whatever the configuration says. With it, a
    /// test can send the requests of a controller.
    pub fn make_group_clerk(&self, gid: u64) -> GroupClerk {
        self.group_clerk_on(&self.cluster().make_client(), gid)
    }

    /// Like [`Fixture::make_group_clerk`], on an existing client.
    pub fn group_clerk_on(&self, client: &Client, gid: u64) -> GroupClerk {
        GroupClerk::new(client.ends_to(&self.group(gid).server_names()))
    }

    /// Restarts all servers of a group with empty disks.
    pub fn wipe_group(&self, gid: u64) {
        self.cluster().exit_group(gid);
        self.start_group(gid);
    }
}

impl Dataset {
    /// The size of all keys and values, as a group's `Machine::data_bytes` counts it.
    pub fn bytes(&self) -> usize {
        self.entries().map(|(key, value)| key.len() + value.len()).sum()
    }

    /// The part of the data that `config` gives to group `gid`.
    pub fn owned_by(&self, config: &ShardConfig, gid: u64) -> Dataset {
        self.in_shards(|shard| config.gid_of(shard).get() == gid)
    }
}

/// The lowest shard of group `gid`. If the group joins in `config`, this shard moves first.
pub fn first_shard_of(config: &ShardConfig, gid: u64) -> ShardId {
    ShardId::all().find(|&shard| config.gid_of(shard) == Gid::new(gid)).expect("it owns a shard")
}

/// The phases in which a test can plant a change. They are stored under these names.
#[derive(serde::Serialize)]
pub enum Phase {
    /// The first shard may be frozen, and the change can still be withdrawn.
    Freezing,
    /// Shards may have been installed, so the change can only be finished.
    Installing,
}

/// Direct access to the JSON record in which controllers keep their progress. Its field `next` is
/// the change in progress, and `garbage` lists the shards that groups have yet to delete.
pub struct StoredRecord {
    store: kvsrv::Clerk,
}

impl StoredRecord {
    /// Reaches the store through `client`.
    pub fn new(client: &Client) -> StoredRecord {
        StoredRecord { store: kvsrv::Clerk::new(client.end_to(STORE_SERVER)) }
    }

    /// The present value of one of the record's fields.
    pub fn field(&self, name: &str) -> Value {
        let (mut record, _) = self.read();
        record[name].take()
    }

    pub fn has_change_in_progress(&self) -> bool {
        !self.field("next").is_null()
    }

    /// Leaves the record as a controller would that exits in this phase of its change to `config`.
    pub fn plant_change(&self, config: &ShardConfig, phase: Phase) {
        let (mut record, version) = self.read();
        record["next"] = json!({ "config": config, "phase": phase });
        self.store.put(RECORD_KEY, &record.to_string(), version).unwrap();
    }

    fn read(&self) -> (Value, Version) {
        let (text, version) = self.store.get(RECORD_KEY).unwrap();
        (serde_json::from_str(&text).unwrap(), version)
    }
}
