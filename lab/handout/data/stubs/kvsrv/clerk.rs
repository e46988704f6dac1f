//! The client's side: ask until there is an answer.

use kvapi::{Error, Version};
use labrpc::ClientEnd;
use labrt::Instant;

/// Talks to one server. Calls block until they have an answer; one clerk may be used by several
/// tasks at once.
#[derive(Clone, Debug)]
pub struct Clerk {
    server: ClientEnd,
}

impl Clerk {
    /// A clerk for the server at this end.
    pub fn new(server: ClientEnd) -> Clerk {
        Clerk { server }
    }
}

/// The network may lose a request or its reply. `kvapi::Clerk` has the contract.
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
