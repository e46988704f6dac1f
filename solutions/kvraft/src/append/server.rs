//! The server: two RPC handlers, which submit their arguments to rsm and wait for the result.
//!
//! The handlers know nothing about duplicates. Whatever makes `submit` fail, they reply
//! `WrongLeader`, and the clerk sends the same request to another server.

use kvapi::Error;
use labrpc::Service;

use super::machine::{Machine, Request};
use super::messages::{Get, PutAppend, SERVICE};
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
        let on_write = self.clone();
        let own = Service::new(SERVICE)
            .method::<Get>(move |args| on_get.execute(Request::Get(args)))
            .method::<PutAppend>(move |args| on_write.execute(Request::Write(args)).map(drop));
        self.rsm().services(own)
    }

    /// Passes a request through the log, and returns the machine's reply.
    fn execute(&self, request: Request) -> Result<String, Error> {
        self.rsm().submit(request).map_err(|_| Error::WrongLeader)
    }
}
