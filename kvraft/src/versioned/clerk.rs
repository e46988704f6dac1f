//! The client library, which finds the leader, retries requests and reports `ErrMaybe`.
//!
//! If a retried Put is rejected for its version, an earlier copy of it may have changed that
//! version. [`put_outcome`] turns such a rejection into `ErrMaybe`.

use std::time::Duration;

use kvapi::clerk::{ask_get, ask_put, put_outcome};
use kvapi::{Error, Version};
use labrpc::{Answered, CallError, ClientEnd, NoServers, Servers};
use labrt::Instant;

use crate::marks::Mark;

/// A client of one group of servers. Calls block until they have an answer. Several tasks may share
/// one clerk.
///
/// Its methods `get` and `put` belong to the trait [`kvapi::Clerk`], so import that with
/// `use kvapi::Clerk as _;`.
#[derive(Debug)]
pub struct Clerk {
    servers: Servers,
}

impl Clerk {
    /// A clerk for the group of these servers.
    ///
    /// # Errors
    /// [`NoServers`] when the list is empty.
    pub fn new(servers: Vec<ClientEnd>) -> Result<Clerk, NoServers> {
        Ok(Clerk { servers: Servers::new(servers)? })
    }

    /// Sets how long the clerk waits for one server: see [`Servers::with_timeout`].
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Clerk {
        Clerk { servers: self.servers.with_timeout(timeout) }
    }

    /// Why a server's reply was unusable, if one ever was: see [`Servers::last_error`].
    pub fn last_error(&self) -> Option<CallError> {
        self.servers.last_error()
    }
}

impl kvapi::Clerk for Clerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Result<(String, Version), Error> {
        ask_get(&self.servers, deadline, key)
    }

    fn put_until(
        &self,
        deadline: Instant,
        key: &str,
        value: &str,
        version: Version,
    ) -> Result<(), Error> {
        let put = ask_put(&self.servers, deadline, key, value, version)?;
        let Answered { answer, first_try } = put;
        let outcome = put_outcome(first_try, answer);

        // Record which case this was, so that the tests can show that they cover all of them.
        match &outcome {
            Ok(()) if !first_try => Mark::PutRetriedDone.reach(),
            Err(Error::Maybe) => Mark::PutMaybe.reach(),
            Err(Error::Version) => Mark::PutRefused.reach(),
            _ => {}
        }
        outcome
    }
}
