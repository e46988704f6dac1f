//! The clerk: the client library, which retries until it gets an answer.

use kvapi::{Error, Version};
use labrpc::ClientEnd;
use labrt::Instant;

/// A client of one server. Calls block until they have an answer or their deadline passes. Several
/// tasks may share a clerk.
#[derive(Clone, Debug)]
pub struct Clerk {
    server: ClientEnd,
}

impl Clerk {
    /// A clerk for the server behind this RPC endpoint.
    pub fn new(server: ClientEnd) -> Clerk {
        Clerk { server }
    }
}

/// The network may lose a request or its reply. `kvapi::Clerk` documents each result, and
/// docs/labs/2-key-value-server.md lists what the tests require.
impl kvapi::Clerk for Clerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Result<(String, Version), Error> {
        todo!("2: call kvapi::Get until there is an answer, and return it")
    }

    fn put_until(
        &self,
        deadline: Instant,
        key: &str,
        value: &str,
        version: Version,
    ) -> Result<(), Error> {
        todo!("2: call kvapi::Put until there is an answer, and decide what it means")
    }
}
