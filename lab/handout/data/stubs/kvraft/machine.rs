//! The replicated state machine: lab 2's versioned store, driven by requests from the Raft log.

use kvapi::{Error, GetArgs, PutArgs, Version, VersionedStore};
use rsm::StateMachine;
use serde::{Deserialize, Serialize};

/// The state that every server keeps.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Machine {
    store: VersionedStore,
}

/// A command in the log.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Request {
    Get(GetArgs),
    Put(PutArgs),
}

/// The result of a request.
#[derive(Clone, PartialEq, Debug)]
pub enum Reply {
    Get(Result<(String, Version), Error>),
    Put(Result<(), Error>),
}

impl StateMachine for Machine {
    type Request = Request;
    type Reply = Reply;

    fn do_op(&mut self, request: Request) -> Reply {
        todo!("4B: execute {request:?} on the store")
    }
}
