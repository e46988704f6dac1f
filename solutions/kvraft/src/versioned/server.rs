//! The server: two RPC handlers, which submit their arguments to rsm and wait for the result.
//!
//! Whatever makes `submit` fail, the clerk's remedy is to try another server, so every failure is
//! reported as `WrongLeader`. That answer does not promise that the request had no effect.

use kvapi::{Error, Get, GetArgs, GetReply, Put, PutArgs, PutReply};
use labrpc::{Method, Service};

use super::machine::{Machine, Reply, Request};
use crate::replica::Replica;

pub use rsm::Options;

/// One server of the replicated store. Clones are handles to the same server.
pub type KvServer = Replica<Machine>;

impl Replica<Machine> {
    /// Starts this server from the state on its disk. Returns quickly.
    ///
    /// # Errors
    /// If the saved Raft state or the snapshot cannot be decoded.
    pub fn start(options: Options) -> Result<KvServer, rsm::Error> {
        Replica::launch(options, Machine::default())
    }

    /// The RPC services to register under this server's name: the store's and Raft's.
    pub fn services(&self) -> [Service; 2] {
        let on_get = self.clone();
        let on_put = self.clone();
        let own = Service::new(Get::SERVICE)
            .method::<Get>(move |args| on_get.get(args))
            .method::<Put>(move |args| on_put.put(args));
        self.rsm().services(own)
    }

    fn get(&self, args: GetArgs) -> GetReply {
        match self.rsm().submit(Request::Get(args)) {
            Ok(Reply::Get(outcome)) => GetReply { outcome },
            _ => GetReply { outcome: Err(Error::WrongLeader) },
        }
    }

    fn put(&self, args: PutArgs) -> PutReply {
        match self.rsm().submit(Request::Put(args)) {
            Ok(Reply::Put(outcome)) => PutReply { outcome },
            _ => PutReply { outcome: Err(Error::WrongLeader) },
        }
    }
}
