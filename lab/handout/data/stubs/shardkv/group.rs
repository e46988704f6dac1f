//! One shard group: a state machine that holds shards, and the RPC server around it.

use kvapi::{Get, Put};
use labrpc::{Method, Service};
use rsm::{Rsm, StateMachine};
use serde::{Deserialize, Serialize};

use crate::messages::{DeleteShard, FreezeShard, InstallShard};
use crate::shard::Gid;

pub use rsm::Options;

/// The machine that every server of a group runs. All its fields go into snapshots.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Machine {
    // 5A: for each shard, its data, whether this group serves it, and a configuration number.
}

impl Machine {
    /// The state before the first request. [`Gid::FIRST`] serves all shards, and other groups none.
    fn new(gid: Gid) -> Machine {
        todo!("5A: the first state of group {gid}")
    }
}

impl StateMachine for Machine {
    // 5A: enums with a variant for each of the five RPCs, as in part 4B.
    type Request = ();
    type Reply = ();

    fn do_op(&mut self, _request: ()) {
        todo!("5A: execute Get, Put, FreezeShard, InstallShard and DeleteShard")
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

    /// The RPC services to register under this server's name: its own and Raft's.
    pub fn services(&self) -> [Service; 2] {
        // 5A: move a clone of `self.rsm` into each handler.
        let own = Service::new(Get::SERVICE)
            .method::<Get>(move |args| todo!("5A: submit {args:?}"))
            .method::<Put>(move |args| todo!("5A: submit {args:?}"))
            .method::<FreezeShard>(move |args| todo!("5A: submit {args:?}"))
            .method::<InstallShard>(move |args| todo!("5A: submit {args:?}"))
            .method::<DeleteShard>(move |args| todo!("5A: submit {args:?}"));
        self.rsm.services(own)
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
