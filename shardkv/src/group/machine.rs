//! The replicated state of a group: all shards, behind the interface of `rsm`.
//!
//! Clerks send Get and Put, and controllers send the other requests to move a shard. *Freeze* stops
//! serving the shard in its old group, *Install* adds its data to the new group chunk by chunk, and
//! *Delete* drops the old copy. *Thaw* undoes a Freeze if the change is withdrawn. Each of these
//! carries `num`, the number of its configuration. The machine passes them to the shard's
//! [`ShardState`], which uses that number to recognise late and repeated requests.
//!
//! The machine checks whether the group serves a key when it applies the request. A check before
//! the request enters the log would be too early: the shard may be frozen in between.

use kvapi::{Error, GetArgs, PutArgs, Version, VersionedStore};
use rsm::{RestoreError, Snapshot};

use super::shard_state::ShardState;
use crate::messages::{Chunk, CopyArgs, DeleteArgs, FreezeArgs, InstallArgs, ThawArgs};
use crate::shard::{SHARDS, ShardId};

/// The machine that every server of a group runs.
#[derive(Debug)]
pub struct Machine {
    /// The state of all [`SHARDS`] shards by number, including those that the group does not have.
    shards: Vec<ShardState>,
    /// Bytes of data dropped since the last call of `take_freed_bytes`. They tell rsm when a new
    /// snapshot would be smaller.
    freed_bytes: usize,
}

impl Machine {
    /// The state of a new group, and of a group that has lost its disks. It serves no shard.
    pub fn new() -> Machine {
        Machine { shards: vec![ShardState::default(); SHARDS], freed_bytes: 0 }
    }

    /// A chunk of a shard that is frozen on this server for the configuration in `args`. `None` if
    /// it is not frozen, or not yet.
    pub fn chunk(&self, args: &CopyArgs) -> Option<Chunk> {
        let shard = self.shards.get(args.shard.get())?;
        shard.chunk(args)
    }

    /// Bytes of all keys and values, including those of frozen shards.
    pub fn data_bytes(&self) -> usize {
        self.shards.iter().map(ShardState::bytes).sum()
    }

    /// The state of a shard. A number from the network may be out of range, and gets `WrongGroup`.
    fn shard(&mut self, shard: ShardId) -> Result<&mut ShardState, Error> {
        self.shards.get_mut(shard.get()).ok_or(Error::WrongGroup)
    }

    /// The data of the key's shard, if this group serves it.
    fn store_of(&mut self, key: &str) -> Result<&mut VersionedStore, Error> {
        self.shard(ShardId::of_key(key))?.serving()
    }
}

rsm::requests! {
    /// The requests in the log.
    pub enum Request for Machine => Reply {
        Get(GetArgs),
        Put(PutArgs),
        Freeze(FreezeArgs),
        Thaw(ThawArgs),
        Install(InstallArgs),
        Delete(DeleteArgs),
    }
}

impl rsm::typed::Request<Machine> for GetArgs {
    type Reply = Result<(String, Version), Error>;

    fn execute(self, machine: &mut Machine) -> Self::Reply {
        machine.store_of(&self.key)?.get(&self.key)
    }
}

impl rsm::typed::Request<Machine> for PutArgs {
    type Reply = Result<(), Error>;

    fn execute(self, machine: &mut Machine) -> Self::Reply {
        machine.store_of(&self.key)?.put(self.key, self.value, self.version)
    }
}

impl rsm::typed::Request<Machine> for FreezeArgs {
    type Reply = Result<(), Error>;

    fn execute(self, machine: &mut Machine) -> Self::Reply {
        machine.shard(self.shard)?.freeze(self.num)
    }
}

impl rsm::typed::Request<Machine> for ThawArgs {
    type Reply = Result<(), Error>;

    fn execute(self, machine: &mut Machine) -> Self::Reply {
        machine.shard(self.shard)?.thaw(self.num)
    }
}

impl rsm::typed::Request<Machine> for InstallArgs {
    type Reply = Result<(), Error>;

    fn execute(self, machine: &mut Machine) -> Self::Reply {
        machine.freed_bytes += machine.shard(self.shard)?.install(self.num, self.chunk)?;
        Ok(())
    }
}

impl rsm::typed::Request<Machine> for DeleteArgs {
    type Reply = Result<(), Error>;

    fn execute(self, machine: &mut Machine) -> Self::Reply {
        machine.freed_bytes += machine.shard(self.shard)?.delete(self.num)?;
        Ok(())
    }
}

impl Snapshot for Machine {
    fn snapshot(&self) -> Vec<u8> {
        self.shards.snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        let mut shards: Vec<ShardState> = Vec::new();
        shards.restore(snapshot)?;
        check_restored(&shards).map_err(|reason| RestoreError { reason })?;
        self.shards = shards;
        Ok(())
    }

    fn take_freed_bytes(&mut self) -> usize {
        std::mem::take(&mut self.freed_bytes)
    }
}

/// Checks that a snapshot divides the keys as this build does. A key in another shard than its own
/// could never be read again. The error describes what is wrong with the snapshot.
fn check_restored(shards: &[ShardState]) -> Result<(), String> {
    if shards.len() != SHARDS {
        return Err(format!("it has {} shards instead of {SHARDS}", shards.len()));
    }

    for (state, shard) in shards.iter().zip(ShardId::all()) {
        let Some(store) = state.store() else { continue };
        for (key, ..) in store.iter() {
            if ShardId::of_key(key) != shard {
                return Err(format!("shard {shard} has key {key:?} of another shard"));
            }
        }
    }
    Ok(())
}

impl Default for Machine {
    fn default() -> Machine {
        Machine::new()
    }
}
