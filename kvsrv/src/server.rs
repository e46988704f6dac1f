//! The server: a store protected by a lock.
//!
//! The rules of Get and Put are in [`VersionedStore`]. The server needs no table of past requests,
//! because a duplicate of a Put names a version that the first copy has already replaced.

use std::sync::Arc;

use kvapi::{Get, GetArgs, GetReply, Put, PutArgs, PutReply, VersionedStore};
use labrpc::{Method, Service};

/// The server. Clones are handles to the same store.
#[derive(Clone, Debug)]
pub struct KvServer {
    /// Locked for one request at a time, so each request is atomic.
    store: Arc<labrt::Mutex<VersionedStore>>,
}

impl KvServer {
    /// A server without keys. Reports of the simulator name its lock after the caller's line.
    #[track_caller]
    pub fn new() -> KvServer {
        KvServer { store: Arc::new(labrt::Mutex::new(VersionedStore::new())) }
    }

    /// The service to register under the server's name.
    pub fn service(&self) -> Service {
        // Each handler owns a handle, because it may outlive this one.
        let get_server = self.clone();
        let put_server = self.clone();
        Service::new(Get::SERVICE)
            .method::<Get>(move |args| get_server.get(&args))
            .method::<Put>(move |args| put_server.put(args))
    }

    fn get(&self, args: &GetArgs) -> GetReply {
        GetReply { outcome: self.store.lock().get(&args.key) }
    }

    /// Compares the version and writes under one lock, so only one of two competing Puts succeeds.
    fn put(&self, args: PutArgs) -> PutReply {
        let PutArgs { key, value, version } = args;
        PutReply { outcome: self.store.lock().put(key, value, version) }
    }
}

impl Default for KvServer {
    #[track_caller]
    fn default() -> KvServer {
        KvServer::new()
    }
}
