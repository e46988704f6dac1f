//! The reaction of a group to shard requests that are repeated, late, or from controllers that
//! others have overtaken. These tests call the state machine directly, without a network.
//!
//! A shard moves by a Freeze in its old group, an Install in the new one, and a Delete in the old
//! one. A Thaw undoes a Freeze. Each request names its configuration, written `config(2)` below.

#[path = "../../../rsm/tests/lab-extensions/load.rs"]
mod load;
mod moves;
mod overload;
mod restarts_under_load;
#[path = "../../../raft/tests/disk/same_disk.rs"]
mod same_disk;
#[path = "../../../rsm/tests/lab-extensions/same_disk_service.rs"]
mod same_disk_service;
mod stopped;
#[path = "../../../kvraft/tests/lab-extensions/versioned_writer.rs"]
mod versioned_writer;

use kvapi::{Error, GetArgs, PutArgs, Version};
use rsm::Snapshot as _;
use rsm::typed::Request as _;
use shardkv::group::Machine;
use shardkv::messages::{
    CHUNK_BYTES, Chunk, CopyArgs, DeleteArgs, FreezeArgs, InstallArgs, ThawArgs,
};
use shardkv::{ConfigNum, ShardId};

const KEY: &str = "k";

/// The shard of [`KEY`], which all requests are about.
fn shard() -> ShardId {
    ShardId::of_key(KEY)
}

fn config(number: u64) -> ConfigNum {
    ConfigNum::new(number)
}

fn version(number: u64) -> Version {
    Version::new(number)
}

/// The answer to a Get that finds this value.
fn found(value: &str, version: Version) -> Result<(String, Version), Error> {
    Ok((value.to_owned(), version))
}

/// The endless sequence `k0`, `k1`, …, which has keys of all shards.
fn all_keys() -> impl Iterator<Item = String> {
    (0..).map(|number| format!("k{number}"))
}

/// The state machine of a group, with a method for each request.
struct Group {
    machine: Machine,
}

impl Group {
    /// A group that has never had the shard.
    fn new() -> Group {
        Group { machine: Machine::new() }
    }

    /// A group that received the shard in configuration 1, without keys.
    fn owner() -> Group {
        let mut group = Group::new();
        assert_eq!(group.install(&Chunk::empty(), config(1)), Ok(()));
        group
    }

    /// Like [`Group::owner`], after a Put that has given [`KEY`] this value and the version 1.
    fn owner_with(value: &str) -> Group {
        let mut group = Group::owner();
        assert_eq!(group.put(value, Version::ZERO), Ok(()));
        group
    }

    fn put(&mut self, value: &str, version: Version) -> Result<(), Error> {
        PutArgs { key: KEY.to_owned(), value: value.to_owned(), version }.execute(&mut self.machine)
    }

    fn get(&mut self) -> Result<(String, Version), Error> {
        GetArgs { key: KEY.to_owned() }.execute(&mut self.machine)
    }

    /// Freezes the shard and returns its first chunk, which for a small shard is all its data.
    fn freeze(&mut self, num: ConfigNum) -> Result<Chunk, Error> {
        FreezeArgs { shard: shard(), num }.execute(&mut self.machine)?;
        let args = CopyArgs { shard: shard(), num, number: 0, after: None };
        Ok(self.machine.chunk(&args).expect("the shard is frozen"))
    }

    /// Freezes the shard and returns all its chunks.
    fn freeze_and_copy_all(&mut self, num: ConfigNum) -> Vec<Chunk> {
        let mut chunks = vec![self.freeze(num).unwrap()];
        while let Some(previous) = chunks.last().filter(|chunk| !chunk.is_last) {
            let after = previous.entries.last().map(|(key, ..)| key.clone());
            let args = CopyArgs { shard: shard(), num, number: chunks.len() as u64, after };
            chunks.push(self.machine.chunk(&args).unwrap());
        }
        chunks
    }

    fn thaw(&mut self, num: ConfigNum) -> Result<(), Error> {
        ThawArgs { shard: shard(), num }.execute(&mut self.machine)
    }

    fn install(&mut self, chunk: &Chunk, num: ConfigNum) -> Result<(), Error> {
        InstallArgs { shard: shard(), chunk: chunk.clone(), num }.execute(&mut self.machine)
    }

    fn delete(&mut self, num: ConfigNum) -> Result<(), Error> {
        DeleteArgs { shard: shard(), num }.execute(&mut self.machine)
    }

    /// Forgets everything that is not in a snapshot.
    fn restart(&mut self) {
        let snapshot = self.machine.snapshot();
        self.machine = Machine::new();
        self.machine.restore(&snapshot).unwrap();
    }
}

/// The shard moves to another group and back. The key moves with its value and version, and at most
/// one group serves them at any time.
#[test]
fn a_shard_moves_and_comes_back() {
    let mut first = Group::owner_with("a");
    let mut second = Group::new();
    assert_eq!(second.get(), Err(Error::WrongGroup), "a group begins without shards");

    let data = first.freeze(config(2)).unwrap();
    assert_eq!(first.get(), Err(Error::WrongGroup));
    assert_eq!(first.put("b", version(1)), Err(Error::WrongGroup));

    assert_eq!(second.install(&data, config(2)), Ok(()));
    assert_eq!(second.get(), found("a", version(1)));
    assert_eq!(second.put("b", version(1)), Ok(()));

    assert_eq!(first.delete(config(2)), Ok(()));
    assert_eq!(first.machine.data_bytes(), 0);
    assert_eq!(first.get(), Err(Error::WrongGroup));

    // The shard comes back with the write that it has had in the meantime.
    let data = second.freeze(config(3)).unwrap();
    assert_eq!(first.install(&data, config(3)), Ok(()));
    assert_eq!(first.get(), found("b", version(2)));
}

// ---- repeated requests ----

#[test]
fn a_repeated_freeze_gives_the_same_data() {
    let mut group = Group::owner_with("a");
    let data = group.freeze(config(2)).unwrap();
    assert_eq!(group.freeze(config(2)), Ok(data));
}

#[test]
fn a_repeated_install_keeps_newer_writes() {
    let data = Group::owner_with("a").freeze(config(2)).unwrap();
    let mut group = Group::new();
    assert_eq!(group.install(&data, config(2)), Ok(()));
    assert_eq!(group.put("b", version(1)), Ok(()));

    assert_eq!(group.install(&data, config(2)), Ok(()));
    assert_eq!(group.get(), found("b", version(2)));
}

/// A Freeze that succeeded after the Delete would hand out an empty shard as if it were the data.
#[test]
fn after_a_delete_only_the_delete_can_be_repeated() {
    let mut group = Group::owner_with("a");
    group.freeze(config(2)).unwrap();
    assert_eq!(group.delete(config(2)), Ok(()));

    assert_eq!(group.delete(config(2)), Ok(()));
    assert_eq!(group.freeze(config(2)), Err(Error::WrongGroup));
}

// ---- late requests ----

#[test]
fn the_configuration_that_brings_a_shard_cannot_take_it_away() {
    let data = Group::owner_with("a").freeze(config(2)).unwrap();
    let mut group = Group::new();
    assert_eq!(group.install(&data, config(2)), Ok(()));

    assert_eq!(group.freeze(config(2)), Err(Error::WrongGroup));
    assert_eq!(group.delete(config(2)), Err(Error::WrongGroup));
    assert_eq!(group.put("b", version(1)), Ok(()));
}

#[test]
fn requests_with_an_old_number_change_nothing() {
    let mut first = Group::owner_with("a");
    let mut second = Group::new();
    let old_data = first.freeze(config(2)).unwrap();
    assert_eq!(second.install(&old_data, config(2)), Ok(()));
    assert_eq!(second.put("b", version(1)), Ok(()));

    // The shard returns, and replaces the frozen copy, whose Delete has not arrived yet.
    let new_data = second.freeze(config(3)).unwrap();
    assert_eq!(first.install(&new_data, config(3)), Ok(()));

    assert_eq!(first.freeze(config(2)), Err(Error::WrongGroup));
    assert_eq!(first.delete(config(2)), Err(Error::WrongGroup));
    assert_eq!(second.install(&old_data, config(2)), Err(Error::WrongGroup));

    assert_eq!(first.get(), found("b", version(2)));
    assert_eq!(second.get(), Err(Error::WrongGroup));
}

#[test]
fn a_frozen_copy_is_deleted_by_a_later_configuration_but_not_by_an_earlier_one() {
    let mut group = Group::owner_with("a");
    group.freeze(config(5)).unwrap();

    assert_eq!(group.delete(config(4)), Err(Error::WrongGroup));
    assert_eq!(group.machine.data_bytes(), KEY.len() + "a".len());

    assert_eq!(group.delete(config(7)), Ok(()));
    assert_eq!(group.machine.data_bytes(), 0);
}

// ---- withdrawn changes ----

/// The withdrawal of a change has the next number, which makes the change's requests outdated.
#[test]
fn a_withdrawn_change_gives_the_shard_back() {
    let mut group = Group::owner_with("a");
    group.freeze(config(2)).unwrap();

    assert_eq!(group.thaw(config(3)), Ok(()));
    assert_eq!(group.thaw(config(3)), Ok(()), "a repeated Thaw");
    assert_eq!(group.put("b", version(1)), Ok(()));

    assert_eq!(group.freeze(config(2)), Err(Error::WrongGroup));
    assert_eq!(group.get(), found("b", version(2)));
    assert_eq!(group.thaw(config(2)), Err(Error::WrongGroup));
}

#[test]
fn a_thaw_does_not_create_a_shard() {
    assert_eq!(Group::new().thaw(config(3)), Err(Error::WrongGroup));
}

// ---- snapshots ----

#[test]
fn a_snapshot_replaces_the_data_the_phase_and_the_number_of_a_shard() {
    let mut frozen = Group::owner_with("a");
    let data = frozen.freeze(config(2)).unwrap();

    let mut restored = Group::owner();
    restored.machine.restore(&frozen.machine.snapshot()).unwrap();
    assert_eq!(restored.get(), Err(Error::WrongGroup));
    assert_eq!(restored.freeze(config(2)), Ok(data));
    assert_eq!(restored.machine.snapshot(), frozen.machine.snapshot());
}

#[test]
fn arbitrary_bytes_are_not_restored() {
    assert!(Machine::new().restore(b"no snapshot").is_err());
}

/// No controller puts a key into the wrong shard, so a snapshot with such a key is rejected.
#[test]
fn a_stray_key_is_not_restored() {
    let stray_key = all_keys().find(|key| ShardId::of_key(key) != shard()).unwrap();
    let entries = vec![(stray_key.clone(), "v".to_owned(), version(1))];
    let mut group = Group::new();
    assert_eq!(group.install(&Chunk { number: 0, entries, is_last: true }, config(1)), Ok(()));

    let error = Machine::new().restore(&group.machine.snapshot()).unwrap_err();
    assert!(error.reason.contains(&stray_key), "{error}");
}

// ---- chunks ----

/// A large shard moves in chunks. Each chunk may arrive twice, but not before its predecessor. The
/// shard is served when the last chunk has arrived, even if the group restarts in between.
#[test]
fn a_large_shard_moves_in_chunks() {
    const KEYS_PER_CHUNK: usize = 2;
    /// The last chunk is only half full.
    const KEYS: usize = 7;

    let mut old_owner = Group::owner();
    let keys: Vec<String> =
        all_keys().filter(|key| ShardId::of_key(key) == shard()).take(KEYS).collect();
    for key in &keys {
        let value = "v".repeat(CHUNK_BYTES / KEYS_PER_CHUNK);
        let put = PutArgs { key: key.clone(), value, version: Version::ZERO };
        assert_eq!(put.execute(&mut old_owner.machine), Ok(()));
    }
    let chunks = old_owner.freeze_and_copy_all(config(2));
    assert_eq!(chunks.len(), KEYS.div_ceil(KEYS_PER_CHUNK));

    let mut new_owner = Group::new();
    assert_eq!(new_owner.install(&chunks[1], config(2)), Err(Error::WrongGroup), "before its turn");
    for chunk in &chunks {
        assert_eq!(new_owner.get(), Err(Error::WrongGroup), "the shard is incomplete");
        assert_eq!(new_owner.install(chunk, config(2)), Ok(()));
        assert_eq!(new_owner.install(chunk, config(2)), Ok(()), "a repeated chunk");
        new_owner.restart();
    }

    assert_eq!(new_owner.machine.data_bytes(), old_owner.machine.data_bytes());
    for key in keys {
        let (_, moved_version) = GetArgs { key }.execute(&mut new_owner.machine).unwrap();
        assert_eq!(moved_version, version(1));
    }
}

/// The old group loses its disks after the first chunk, so the controller sends `Chunk::lost` in
/// place of the rest.
#[test]
fn a_shard_whose_source_is_lost_is_served_as_it_is() {
    let entries = vec![(KEY.to_owned(), "v".to_owned(), version(3))];
    let mut group = Group::new();
    assert_eq!(group.install(&Chunk { number: 0, entries, is_last: false }, config(2)), Ok(()));
    assert_eq!(group.get(), Err(Error::WrongGroup));

    assert_eq!(group.install(&Chunk::lost(), config(2)), Ok(()));
    assert_eq!(group.get(), found("v", version(3)));
    assert_eq!(group.put("w", version(3)), Ok(()));

    // Like any other chunk, it does no harm if it is repeated or late.
    assert_eq!(group.install(&Chunk::lost(), config(2)), Ok(()));
    assert_eq!(group.get(), found("w", version(4)));
    assert_eq!(group.install(&Chunk::lost(), config(1)), Err(Error::WrongGroup));
}

#[test]
fn a_shard_whose_source_is_lost_before_the_first_chunk_starts_empty() {
    let mut group = Group::new();
    assert_eq!(group.install(&Chunk::lost(), config(2)), Ok(()));
    assert_eq!(group.get(), Err(Error::NoKey));
}
