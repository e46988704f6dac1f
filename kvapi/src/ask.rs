//! Requests to a group of servers, for the clerks of later labs. They are not part of lab 2.
//!
//! A clerk does not know which server leads its group, so it tries one after the other. An answer
//! is *decisive* if it ends that search, which every answer but `WrongLeader` does.

use labrpc::{Answered, Servers};
use labrt::Instant;

use crate::{Error, Get, GetArgs, GetReply, Put, PutArgs, PutReply, Version, check_sizes};

/// The answer, or `None` if this server cannot decide ([`Error::WrongLeader`]). The clerk then asks
/// another server.
pub fn decisive<R>(outcome: Result<R, Error>) -> Option<Result<R, Error>> {
    match outcome {
        Err(Error::WrongLeader) => None,
        outcome => Some(outcome),
    }
}

/// Sends a Get to the servers of one group, until one of them decides.
///
/// # Errors
/// Those of [`Clerk::get_until`](crate::Clerk::get_until), and [`Error::WrongGroup`].
pub fn ask_get(
    servers: &Servers,
    deadline: Instant,
    key: &str,
) -> Result<(String, Version), Error> {
    check_sizes(key, "")?;
    let args = GetArgs { key: key.to_owned() };
    let decide = |reply: GetReply| decisive(reply.outcome);
    servers.retry_until::<Get, _>(deadline, &args, decide)?.answer
}

/// Sends a Put to the servers of one group, until one of them decides. Pass the answer to
/// [`put_outcome`](crate::clerk::put_outcome).
///
/// # Errors
/// [`Error::TimedOut`], [`Error::TooLarge`].
pub fn ask_put(
    servers: &Servers,
    deadline: Instant,
    key: &str,
    value: &str,
    version: Version,
) -> Result<Answered<Result<(), Error>>, Error> {
    check_sizes(key, value)?;
    let args = PutArgs { key: key.to_owned(), value: value.to_owned(), version };
    let decide = |reply: PutReply| decisive(reply.outcome);
    Ok(servers.retry_until::<Put, _>(deadline, &args, decide)?)
}
