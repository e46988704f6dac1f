//! The clerk: the client library, which finds the leader and retries until it gets an answer.
//!
//! Retrying a Put is safe, because a Put names the version that it expects and increments it, so at
//! most one copy can succeed. But if a retry is rejected with `Error::Version`, the clerk cannot
//! tell whether its own earlier copy or another client changed the version. `put_outcome` turns
//! that answer into `Error::Maybe`.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kvapi::clerk::{decisive, put_outcome};
use kvapi::{Error, Get, GetArgs, Put, PutArgs, Version, check_sizes};
use labrpc::{Answered, ClientEnd, Method, NoServers};
use labrt::Instant;

/// How long the clerk waits for one server. A leader that is cut off from the majority accepts
/// requests but never commits them, so the clerk has to move on by itself.
const RPC_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause after trying every server in vain, which gives them time to elect a leader.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// A client of one replicated group. Calls block until they have an answer or their deadline
/// passes. Several tasks may share a clerk.
#[derive(Debug)]
pub struct Clerk {
    servers: Vec<ClientEnd>,
    /// The server that answered last. It is probably still the leader, so it is tried first.
    leader: AtomicUsize,
}

impl Clerk {
    /// A clerk for the group of these servers.
    ///
    /// # Errors
    /// [`NoServers`] if the list is empty.
    pub fn new(servers: Vec<ClientEnd>) -> Result<Clerk, NoServers> {
        if servers.is_empty() {
            return Err(NoServers);
        }
        Ok(Clerk { servers, leader: AtomicUsize::new(0) })
    }

    /// Sends the request to one server after another until the deadline. `decide` extracts the
    /// answer from a reply, or returns `None` if the server was not the leader.
    fn call_leader<M: Method, R>(
        &self,
        deadline: Instant,
        args: &M::Args,
        decide: impl Fn(M::Reply) -> Option<R>,
    ) -> Result<Answered<R>, Error> {
        let first = self.leader.load(Ordering::Relaxed);
        let mut first_try = true;
        loop {
            for server in (first..self.servers.len()).chain(0..first) {
                let time_left = deadline - labrt::now();
                if time_left.is_zero() {
                    return Err(Error::TimedOut);
                }

                let reply = self.servers[server].call_within::<M>(RPC_TIMEOUT.min(time_left), args);
                if let Some(answer) = reply.ok().and_then(&decide) {
                    self.leader.store(server, Ordering::Relaxed);
                    return Ok(Answered { answer, first_try });
                }

                // This server may have the request in its log, even if it said `WrongLeader`.
                first_try = false;
            }
            labrt::sleep(RETRY_PAUSE.min(deadline - labrt::now()));
        }
    }
}

impl kvapi::Clerk for Clerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Result<(String, Version), Error> {
        check_sizes(key, "")?;
        let args = GetArgs { key: key.to_owned() };
        self.call_leader::<Get, _>(deadline, &args, |reply| decisive(reply.outcome))?.answer
    }

    fn put_until(
        &self,
        deadline: Instant,
        key: &str,
        value: &str,
        version: Version,
    ) -> Result<(), Error> {
        check_sizes(key, value)?;
        let args = PutArgs { key: key.to_owned(), value: value.to_owned(), version };
        let put = self.call_leader::<Put, _>(deadline, &args, |reply| decisive(reply.outcome))?;
        put_outcome(put.first_try, put.answer)
    }
}
