//! The store, with one kind of reply for both requests.

use kvapi::{Error, PutArgs, Version, VersionedStore};
use rsm::StateMachine;
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Machine {
    store: VersionedStore,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Request {
    Get(String),
    Put(PutArgs),
}

/// A Put that succeeds has an empty value.
pub type Reply = Result<(String, Version), Error>;

impl StateMachine for Machine {
    type Request = Request;
    type Reply = Reply;

    fn do_op(&mut self, request: Request) -> Reply {
        match request {
            Request::Get(key) => self.store.get(&key),
            Request::Put(put) => {
                self.store.put(put.key, put.value, put.version).map(|()| Default::default())
            }
        }
    }
}
