//! The clerk: the client library, which numbers its writes, finds the leader, and retries until it
//! gets an answer.
//!
//! Every retry carries the same id and number as the first attempt, so the servers can execute the
//! write once however many copies reach them. Unlike lab 4's clerk, this one never returns `Maybe`.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use kvapi::{Error, check_sizes};
use labrpc::{ClientEnd, Method, NoServers};
use labrt::Instant;

use super::messages::{Change, Get, GetArgs, PutAppend, PutAppendArgs};

/// How long the clerk waits for one server. A leader that is cut off from the majority accepts
/// requests but never commits them, so the clerk has to move on by itself.
const RPC_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause after trying every server in vain, which gives them time to elect a leader.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// A client of one replicated group. Calls block until they have an answer or their deadline
/// passes. They must not overlap: a write that was overtaken would be dropped as a duplicate.
#[derive(Debug)]
pub struct Clerk {
    servers: Vec<ClientEnd>,
    /// The server to try first. After a successful call it is the one that answered.
    leader: AtomicUsize,
    /// Random, and so wide that no two clerks draw the same.
    id: u64,
    next_number: AtomicU64,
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
        let id = labrt::random_u64();
        Ok(Clerk { servers, leader: AtomicUsize::new(0), id, next_number: AtomicU64::new(1) })
    }

    /// Gives a write the next number, and sends it until a server has executed it.
    fn write(&self, deadline: Instant, key: &str, change: Change) -> Result<(), Error> {
        // The number is used up even if this call times out, because the write may still take
        // effect. A later write with the same number would then be mistaken for its duplicate.
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let args = PutAppendArgs { clerk: self.id, number, key: key.to_owned(), change };
        self.call_leader::<PutAppend, _>(deadline, &args)
    }

    /// Sends the same request to one server after another, until one has executed it.
    fn call_leader<M, R>(&self, deadline: Instant, args: &M::Args) -> Result<R, Error>
    where
        M: Method<Reply = Result<R, Error>>,
    {
        loop {
            for _ in 0..self.servers.len() {
                let timeout = RPC_TIMEOUT.min(deadline - labrt::now());
                if timeout.is_zero() {
                    return Err(Error::TimedOut);
                }

                let server = self.leader.load(Ordering::Relaxed);
                match self.servers[server].call_within::<M>(timeout, args) {
                    Ok(Ok(answer)) => return Ok(answer),
                    // `WrongLeader` or no reply. Either way, the request may be in the log.
                    _ => self.leader.store((server + 1) % self.servers.len(), Ordering::Relaxed),
                }
            }
            labrt::sleep(RETRY_PAUSE.min(deadline - labrt::now()));
        }
    }
}

impl kvapi::append::Clerk for Clerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Result<String, Error> {
        check_sizes(key, "")?;
        self.call_leader::<Get, _>(deadline, &GetArgs { key: key.to_owned() })
    }

    fn put_until(&self, deadline: Instant, key: &str, value: &str) -> Result<(), Error> {
        check_sizes(key, value)?;
        self.write(deadline, key, Change::Put(value.to_owned()))
    }

    fn append_until(&self, deadline: Instant, key: &str, value: &str) -> Result<(), Error> {
        check_sizes(key, value)?;
        self.write(deadline, key, Change::Append(value.to_owned()))
    }
}
