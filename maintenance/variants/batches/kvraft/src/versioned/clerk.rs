//! A clerk that asks all servers at once, unless it knows the leader. It waits for a reply as
//! briefly, and pauses for as long, as the guide allows.

use std::time::Duration;

use kvapi::clerk::{decisive, put_outcome};
use kvapi::{Error, Get, GetArgs, Put, PutArgs, Version};
use labrpc::{Answered, ClientEnd, Method, NoServers};
use labrt::{Instant, Mutex};

const RPC_TIMEOUT: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_millis(100);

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
    fn ask<M: Method, R: Send + 'static>(
        &self,
        deadline: Instant,
        args: &M::Args,
        decide: fn(M::Reply) -> Option<R>,
    ) -> Result<Answered<R>, Error> {
        let mut leader = *self.leader.lock();
        let mut requests = 0;
        while labrt::now() < deadline {
            let asked = leader.map_or(0..self.servers.len(), |server| server..server + 1);
            let (sender, replies) = labrt::channel::unbounded();
            for server in asked {
                let sender = sender.clone();
                self.servers[server].call_then::<M>(args, move |reply| {
                    let _ = sender.try_send((server, reply.ok().and_then(decide)));
                });
                requests += 1;
            }
            drop(sender);

            // The channel closes when all servers have replied.
            let until = deadline.min(labrt::now() + RPC_TIMEOUT);
            while let Ok((server, answer)) = replies.recv_timeout(until - labrt::now()) {
                let Some(answer) = answer else { continue };
                *self.leader.lock() = Some(server);
                return Ok(Answered { answer, first_try: requests == 1 });
            }
            if leader.take().is_none() {
                labrt::sleep(PAUSE.min(deadline - labrt::now()));
            }
        }
        Err(Error::TimedOut)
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
