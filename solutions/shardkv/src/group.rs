//! One shard group: a state machine that holds shards, and the RPC server around it.
//!
//! ```text
//!   Absent ──install──▶ Serving ──freeze──▶ Frozen ──delete──▶ Absent
//! ```
//!
//! The steps of a move go through the Raft log like Gets and Puts, so all servers of the group
//! agree on which requests came before a freeze. Each step carries the number of its configuration,
//! which acts as a fencing token: a duplicate or a delayed request from an old move has no effect.

use std::collections::BTreeMap;

use kvapi::{Error, Get, GetArgs, GetReply, Put, PutArgs, PutReply, Version, VersionedStore};
use labrpc::{Method, Service};
use rsm::{Rsm, StateMachine};
use serde::{Deserialize, Serialize};

use crate::messages::{
    DeleteShard, DeleteShardArgs, DeleteShardReply, FreezeShard, FreezeShardArgs, FreezeShardReply,
    InstallShard, InstallShardArgs, InstallShardReply,
};
use crate::shard::{ConfigNum, Gid, ShardId};

pub use rsm::Options;

/// Where a shard is in its life cycle, from this group's point of view.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
enum Phase {
    #[default]
    Absent,
    Serving,
    /// The shard is leaving. Its data stays unchanged until the new owner has it.
    Frozen,
}

/// What a group knows about one shard.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Shard {
    phase: Phase,
    /// The latest configuration that moved the shard to or from this group. It is kept after the
    /// data is deleted, because otherwise a delayed install would bring the shard back.
    num: ConfigNum,
    data: VersionedStore,
}

impl Shard {
    /// Stops serving, and returns the data. A repeated request gets the same data, unless the shard
    /// was deleted or has moved again.
    fn freeze(&mut self, num: ConfigNum) -> Result<VersionedStore, Error> {
        if self.phase == Phase::Serving && num > self.num {
            self.phase = Phase::Frozen;
            self.num = num;
        }
        if self.is_frozen_by(num) { Ok(self.data.clone()) } else { Err(Error::WrongGroup) }
    }

    /// Starts serving `data`. A duplicate or an old request must not overwrite later Puts.
    fn install(&mut self, num: ConfigNum, data: VersionedStore) {
        if num > self.num {
            *self = Shard { phase: Phase::Serving, num, data };
        }
    }

    /// Drops the data, but only if this same move froze it: the shard may have come back since.
    fn delete(&mut self, num: ConfigNum) {
        if self.is_frozen_by(num) {
            *self = Shard { phase: Phase::Absent, num, data: VersionedStore::new() };
        }
    }

    /// Whether the move to configuration `num` has frozen the shard, and not yet deleted it.
    fn is_frozen_by(&self, num: ConfigNum) -> bool {
        self.phase == Phase::Frozen && self.num == num
    }
}

/// The machine that every server of a group runs. All its fields go into snapshots.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Machine {
    shards: BTreeMap<ShardId, Shard>,
}

impl Machine {
    /// The state before the first request. [`Gid::FIRST`] serves all shards, and other groups none.
    fn new(gid: Gid) -> Machine {
        let phase = if gid == Gid::FIRST { Phase::Serving } else { Phase::Absent };
        let shards = ShardId::all().map(|id| (id, Shard { phase, ..Shard::default() }));
        Machine { shards: shards.collect() }
    }

    fn shard(&mut self, id: ShardId) -> &mut Shard {
        self.shards.entry(id).or_default()
    }

    /// The data of the key's shard, if this group serves it. This is checked when a request is
    /// executed, not when it arrives, because a freeze may be ahead of it in the log.
    fn served(&mut self, key: &str) -> Result<&mut VersionedStore, Error> {
        let shard = self.shard(ShardId::of_key(key));
        if shard.phase == Phase::Serving { Ok(&mut shard.data) } else { Err(Error::WrongGroup) }
    }
}

/// A command in the log: one variant for each RPC.
#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    Get(GetArgs),
    Put(PutArgs),
    Freeze(FreezeShardArgs),
    Install(InstallShardArgs),
    Delete(DeleteShardArgs),
}

/// The replies to the requests. An install and a delete cannot fail.
#[derive(Debug)]
pub enum Reply {
    Get(Result<(String, Version), Error>),
    Put(Result<(), Error>),
    Freeze(Result<VersionedStore, Error>),
    Done,
}

impl StateMachine for Machine {
    type Request = Request;
    type Reply = Reply;

    fn do_op(&mut self, request: Request) -> Reply {
        match request {
            Request::Get(GetArgs { key }) => {
                Reply::Get(self.served(&key).and_then(|data| data.get(&key)))
            }
            Request::Put(PutArgs { key, value, version }) => {
                Reply::Put(self.served(&key).and_then(|data| data.put(key, value, version)))
            }
            Request::Freeze(FreezeShardArgs { shard, num }) => {
                Reply::Freeze(self.shard(shard).freeze(num))
            }
            Request::Install(InstallShardArgs { shard, num, data }) => {
                self.shard(shard).install(num, data);
                Reply::Done
            }
            Request::Delete(DeleteShardArgs { shard, num }) => {
                self.shard(shard).delete(num);
                Reply::Done
            }
        }
    }
}

/// One server of a shard group. Clones are handles to the same server.
#[derive(Clone, Debug)]
pub struct ShardServer {
    rsm: Rsm<Machine>,
}

impl ShardServer {
    /// Starts a server of the group `gid` from its disk. Returns quickly. The tests call this
    /// function for every start and restart.
    ///
    /// # Errors
    /// [`rsm::Error`] if the saved state cannot be read.
    pub fn start_in_group(gid: Gid, options: Options) -> Result<ShardServer, rsm::Error> {
        Ok(ShardServer { rsm: Rsm::start(options, Machine::new(gid))? })
    }

    /// Starts a server of a group that is not the first one.
    ///
    /// # Errors
    /// Those of [`start_in_group`](ShardServer::start_in_group).
    pub fn start(options: Options) -> Result<ShardServer, rsm::Error> {
        ShardServer::start_in_group(Gid::NONE, options)
    }

    /// The services to register under the server's name.
    pub fn services(&self) -> [Service; 2] {
        let [on_get, on_put, on_freeze, on_install, on_delete] = [(); 5].map(|()| self.clone());
        let own = Service::new(Get::SERVICE)
            .method::<Get>(move |args| on_get.get(args))
            .method::<Put>(move |args| on_put.put(args))
            .method::<FreezeShard>(move |args| on_freeze.freeze(args))
            .method::<InstallShard>(move |args| on_install.install(args))
            .method::<DeleteShard>(move |args| on_delete.delete(args));
        self.rsm.services(own)
    }

    fn get(&self, args: GetArgs) -> GetReply {
        match self.rsm.submit(Request::Get(args)) {
            Ok(Reply::Get(outcome)) => GetReply { outcome },
            _ => GetReply { outcome: Err(Error::WrongLeader) },
        }
    }

    fn put(&self, args: PutArgs) -> PutReply {
        match self.rsm.submit(Request::Put(args)) {
            Ok(Reply::Put(outcome)) => PutReply { outcome },
            _ => PutReply { outcome: Err(Error::WrongLeader) },
        }
    }

    fn freeze(&self, args: FreezeShardArgs) -> FreezeShardReply {
        match self.rsm.submit(Request::Freeze(args)) {
            Ok(Reply::Freeze(outcome)) => FreezeShardReply { outcome },
            _ => FreezeShardReply { outcome: Err(Error::WrongLeader) },
        }
    }

    fn install(&self, args: InstallShardArgs) -> InstallShardReply {
        let submitted = self.rsm.submit(Request::Install(args));
        InstallShardReply { outcome: submitted.map(drop).map_err(|_| Error::WrongLeader) }
    }

    fn delete(&self, args: DeleteShardArgs) -> DeleteShardReply {
        let submitted = self.rsm.submit(Request::Delete(args));
        DeleteShardReply { outcome: submitted.map(drop).map_err(|_| Error::WrongLeader) }
    }

    /// This server's replicated state machine.
    pub fn rsm(&self) -> &Rsm<Machine> {
        &self.rsm
    }

    /// Stops this server and its Raft.
    pub fn kill(&self) {
        self.rsm.kill();
    }
}
