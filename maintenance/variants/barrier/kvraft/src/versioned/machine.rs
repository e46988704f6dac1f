//! The store. A Get puts only a barrier into the log, and its handler reads the store afterwards.

use kvapi::{Error, PutArgs, VersionedStore};
use rsm::StateMachine;
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Machine {
    pub(super) store: VersionedStore,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Request {
    Barrier,
    Put(PutArgs),
}

pub type Reply = Result<(), Error>;

impl StateMachine for Machine {
    type Request = Request;
    type Reply = Reply;

    fn do_op(&mut self, request: Request) -> Reply {
        match request {
            Request::Barrier => Ok(()),
            Request::Put(put) => self.store.put(put.key, put.value, put.version),
        }
    }
}
