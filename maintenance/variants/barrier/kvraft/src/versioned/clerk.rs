//! A clerk that searches from the first server whenever the leader fails it. It waits long for a
//! reply, and hardly pauses.

use std::time::Duration;

use kvapi::clerk::{decisive, put_outcome};
use kvapi::{Error, Get, GetArgs, Put, PutArgs, Version};
use labrpc::{Answered, ClientEnd, Method, NoServers};
use labrt::{Instant, Mutex};

const RPC_TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(5);

#[derive(Debug)]
pub struct Clerk {
    servers: Vec<ClientEnd>,
    /// The server that answered last, if any has.
    leader: Mutex<Option<usize>>,
}

impl Clerk {
    pub fn new(servers: Vec<ClientEnd>) -> Result<Clerk, NoServers> {
        if servers.is_empty() {
            return Err(NoServers);
        }
        Ok(Clerk { servers, leader: Mutex::new(None) })
    }

    /// `decide` returns the answer in a reply, if it has one.
    fn ask<M: Method, R>(
        &self,
        deadline: Instant,
        args: &M::Args,
        decide: fn(M::Reply) -> Option<R>,
    ) -> Result<Answered<R>, Error> {
        let mut leader = *self.leader.lock();
        let mut first_try = true;
        loop {
            for server in leader.take().into_iter().chain(0..self.servers.len()) {
                let timeout = RPC_TIMEOUT.min(deadline - labrt::now());
                if timeout.is_zero() {
                    return Err(Error::TimedOut);
                }
                let reply = self.servers[server].call_within::<M>(timeout, args);
                if let Some(answer) = reply.ok().and_then(decide) {
                    *self.leader.lock() = Some(server);
                    return Ok(Answered { answer, first_try });
                }
                first_try = false;
            }
            labrt::sleep(PAUSE);
        }
    }
}

impl kvapi::Clerk for Clerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Result<(String, Version), Error> {
        let args = GetArgs { key: key.to_owned() };
        self.ask::<Get, _>(deadline, &args, |reply| decisive(reply.outcome))?.answer
    }

    fn put_until(
        &self,
        deadline: Instant,
        key: &str,
        value: &str,
        version: Version,
    ) -> Result<(), Error> {
        let args = PutArgs { key: key.to_owned(), value: value.to_owned(), version };
        let put = self.ask::<Put, _>(deadline, &args, |reply| decisive(reply.outcome))?;
        put_outcome(put.first_try, put.answer)
    }
}
