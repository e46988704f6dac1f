//! Calls to the leader of one group, for the clerk and the controller.
//!
//! A [`GroupClerk`] makes one round over a group's servers. [`GroupClerks`] keeps these clerks
//! between calls, so that each request starts with the server that last led its group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kvapi::Error;
use labrpc::{Answered, ClientEnd, Method};
use labrt::Instant;

use crate::Connect;

/// How long to wait for the reply of one server.
const RPC_TIMEOUT: Duration = Duration::from_millis(600);

/// The pause before a group is asked again.
pub const RETRY_PAUSE: Duration = Duration::from_millis(30);

/// A clerk of one group. Unlike lab 4's clerk it gives up after trying each server once, because
/// the group may have left and been shut down. The caller then rereads the configuration.
pub struct GroupClerk {
    servers: Vec<ClientEnd>,
    /// The server that answered last. It is probably still the leader, so it is tried first.
    leader: AtomicUsize,
}

impl GroupClerk {
    /// A clerk for the servers with these names, which a configuration lists.
    fn new(connect: &Connect, names: &[String]) -> GroupClerk {
        let servers = names.iter().map(|name| connect(name)).collect();
        GroupClerk { servers, leader: AtomicUsize::new(0) }
    }

    /// Asks each server once, until the `outcome` of a reply is not `WrongLeader`. Returns `None`
    /// if there is no such reply before the deadline. The request may then have been executed.
    pub fn call_leader<M: Method, R>(
        &self,
        deadline: Instant,
        args: &M::Args,
        outcome: fn(M::Reply) -> Result<R, Error>,
    ) -> Option<Answered<Result<R, Error>>> {
        let first = self.leader.load(Ordering::Relaxed);
        for server in (first..self.servers.len()).chain(0..first) {
            let time_left = deadline - labrt::now();
            if time_left.is_zero() {
                break;
            }

            let reply = self.servers[server].call_within::<M>(RPC_TIMEOUT.min(time_left), args);
            match reply.map(outcome) {
                Err(_) | Ok(Err(Error::WrongLeader)) => {}
                Ok(answer) => {
                    self.leader.store(server, Ordering::Relaxed);
                    return Some(Answered { answer, first_try: server == first });
                }
            }
        }
        None
    }
}

/// Keeps one clerk for each group, so that its leader is remembered.
pub struct GroupClerks {
    connect: Connect,
    /// Keyed by server names, not by group id, because a group may rejoin with other servers.
    known: labrt::Mutex<BTreeMap<Vec<String>, Arc<GroupClerk>>>,
}

impl GroupClerks {
    pub fn new(connect: Connect) -> GroupClerks {
        GroupClerks { connect, known: labrt::Mutex::new(BTreeMap::new()) }
    }

    /// The clerk for the servers with these names.
    pub fn of(&self, names: &[String]) -> Arc<GroupClerk> {
        let mut known = self.known.lock();
        let create = || Arc::new(GroupClerk::new(&self.connect, names));
        Arc::clone(known.entry(names.to_vec()).or_insert_with(create))
    }
}
