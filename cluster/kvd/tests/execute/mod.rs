//! An RPC that stands for kvd's client protocols in tests that cannot use them: the simulator has
//! no real sockets, and the protocols lack the operations of a later release.
//!
//! The unit tests share this file, and cannot name the crate `kvd`, so the parent module imports
//! its types.

use labrpc::{Method, Service};

use super::{Outcome, Router, Txn};

/// Executes a transaction on the leader, through any server.
pub struct Execute;

impl Method for Execute {
    const SERVICE: &'static str = "Front";
    const METHOD: &'static str = "Execute";
    type Args = Txn;
    type Reply = Outcome;
}

/// Passes each transaction to the router, as the real front end does.
pub fn kvd_front(router: &Router) -> Service {
    let router = router.clone();
    Service::new(Execute::SERVICE).deferred_method::<Execute>(move |txn, caller| {
        router.anywhere(txn, Box::new(move |outcome| caller.respond(&outcome)));
    })
}
