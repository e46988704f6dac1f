//! The client's side: repeats a request until there is an answer.
//!
//! The retry loop is that of [`Servers`], which the clerks of the replicated services use too. Here
//! its list has only one server. [`ask_get`] and [`ask_put`] run that loop for one request.

use std::sync::Arc;

use kvapi::clerk::{ask_get, ask_put, put_outcome};
use kvapi::{Error, Version};
use labrpc::{Answered, ClientEnd, Servers};
use labrt::Instant;

/// A client of one server. Calls block until they have an answer. Several tasks can use one clerk
/// at the same time.
///
/// It never returns [`Error::WrongLeader`] or [`Error::WrongGroup`], because this server does not
/// use them.
#[derive(Clone, Debug)]
pub struct Clerk {
    servers: Arc<Servers>,
}

impl Clerk {
    /// A clerk for the server to which this client end is connected.
    pub fn new(server: ClientEnd) -> Clerk {
        let servers = Servers::new(vec![server]).expect("one server is enough");
        Clerk { servers: Arc::new(servers) }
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
        let Answered { answer, first_try } = ask_put(&self.servers, deadline, key, value, version)?;

        // A retry may be rejected because the first try has taken effect. That becomes `Maybe`.
        put_outcome(first_try, answer)
    }
}
