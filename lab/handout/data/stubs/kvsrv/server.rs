//! The server, which executes Get and Put on a store in memory.

use kvapi::VersionedStore;
use labrpc::Service;

/// The server. Clones are handles to the same store.
#[derive(Clone, Debug)]
pub struct KvServer {
    // 2: a `VersionedStore` behind a `labrt::Mutex`, shared by the clones.
}

impl KvServer {
    /// A server without keys.
    pub fn new() -> KvServer {
        todo!("2: a server whose store is empty")
    }

    /// The RPC handlers, to be registered under the server's name.
    pub fn service(&self) -> Service {
        todo!("2: a labrpc::Service with the methods kvapi::Get and kvapi::Put")
    }
}

impl Default for KvServer {
    fn default() -> KvServer {
        KvServer::new()
    }
}
