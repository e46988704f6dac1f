//! Calls to the leader of one group, for the clerk and the controller. No test uses this file, so
//! you may change it.

use labrpc::{ClientEnd, Method};

use crate::Connect;

/// A clerk of one group. Unlike the clerk of part 4B, it must give up after a while, because the
/// group may have left and been shut down for good.
pub struct GroupClerk {
    servers: Vec<ClientEnd>,
}

impl GroupClerk {
    /// A clerk for the servers with these names, which a configuration lists.
    pub fn new(connect: &Connect, names: &[String]) -> GroupClerk {
        GroupClerk { servers: names.iter().map(|name| connect(name)).collect() }
    }

    /// Sends the request to one server after another until `decides` accepts a reply. Returns
    /// `None` if no such reply comes for a while, in which case the request may still have been
    /// executed. Callers with a deadline must be able to stop earlier, so add a parameter for it.
    pub fn ask<M: Method>(
        &self,
        args: &M::Args,
        decides: impl FnMut(&M::Reply) -> bool,
    ) -> Option<M::Reply> {
        todo!("5A: find the server that answers {}", M::METHOD)
    }
}
