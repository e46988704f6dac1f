//! The clerk: the client library, which finds the leader and retries until it gets an answer.

use kvapi::{Error, Version};
use labrpc::{ClientEnd, NoServers};
use labrt::Instant;

/// A client of one replicated group. Calls block until they have an answer or their deadline
/// passes. Several tasks may share a clerk.
#[derive(Debug)]
pub struct Clerk {
    servers: Vec<ClientEnd>,
}

impl Clerk {
    /// A clerk for the group of these servers.
    ///
    /// # Errors
    /// [`NoServers`] if the list is empty.
    pub fn new(servers: Vec<ClientEnd>) -> Result<Clerk, NoServers> {
        if servers.is_empty() { Err(NoServers) } else { Ok(Clerk { servers }) }
    }
}

/// `kvapi::Clerk` documents each result, and docs/labs/4-service.md lists what the tests require.
impl kvapi::Clerk for Clerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Result<(String, Version), Error> {
        todo!("4B: ask one server after the other until the leader answers")
    }

    fn put_until(
        &self,
        deadline: Instant,
        key: &str,
        value: &str,
        version: Version,
    ) -> Result<(), Error> {
        todo!("4B: as in lab 2, with several servers")
    }
}
