//! The client of a service.

use std::fmt;
use std::marker::PhantomData;

use labrpc::{ClientEnd, NoServers, Servers, Unanswered};
use labrt::Instant;

use super::turns::Turns;
use super::{Answer, Call, Numbered, Open, Service};
use crate::sessions::{Client, SessionId};

/// The reason why a clerk has no reply.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The service has forgotten this client during the call. The request was executed once or not
    /// at all.
    #[error("the service no longer knew this client: the request took effect once or not at all")]
    Unknown,
    /// The deadline has passed. The request was executed once or not at all, or may still be
    /// executed.
    #[error("no server answered in time: the request may or may not take effect")]
    TimedOut,
    /// The service cannot accept the request, for this reason. It was not executed.
    #[error("the service rejects the request: {0}")]
    Rejected(String),
    /// The reply cannot be sent or read, for this reason: it is too large, or the servers run a
    /// newer build. The request was executed once or not at all, or may still be executed.
    #[error("the reply is unreadable, and the request may or may not take effect: {0}")]
    Unreadable(String),
}

impl From<Unanswered> for CallError {
    fn from(unanswered: Unanswered) -> CallError {
        match unanswered {
            Unanswered::TimedOut => CallError::TimedOut,
            Unanswered::Rejected(error) if error.failure().precedes_handler() => {
                CallError::Rejected(error.to_string())
            }
            Unanswered::Rejected(error) => CallError::Unreadable(error.to_string()),
        }
    }
}

/// A client of one group of servers. Each request is executed exactly once, however often it is
/// sent. Several tasks may share one clerk; it sends their requests one after the other.
pub struct Clerk<M> {
    pub(crate) servers: Servers,
    /// That of `client`.
    pub(crate) session: SessionId,
    turns: Turns,
    /// Held during a request, by the task that has the turn.
    client: labrt::Mutex<Client>,
    machine: PhantomData<fn(M)>,
}

impl<M: Service> Clerk<M> {
    /// A clerk for the group of these servers.
    ///
    /// # Errors
    /// [`NoServers`] when the list is empty.
    pub fn new(servers: Vec<ClientEnd>) -> Result<Clerk<M>, NoServers> {
        let client = super::replies::client::<M>();
        let (session, client) = (client.session(), labrt::Mutex::new(client));
        let (servers, turns) = (Servers::new(servers)?, Turns::default());
        Ok(Clerk { servers, session, turns, client, machine: PhantomData })
    }

    /// Blocks until the request has been executed, and returns its reply.
    ///
    /// # Errors
    /// [`CallError::Unknown`] if the session ended during the call, which takes a long outage.
    /// [`CallError::Rejected`] if the service cannot accept the request.
    /// [`CallError::Unreadable`] if the reply cannot be sent or read.
    pub fn call(&self, request: M::Request) -> Result<M::Reply, CallError> {
        self.call_until(labrpc::NEVER, request)
    }

    /// [`call`](Clerk::call) with a deadline. It includes the time spent waiting for other tasks
    /// that use the same clerk.
    ///
    /// # Errors
    /// [`CallError::TimedOut`] after the deadline, and those of [`call`](Clerk::call).
    pub fn call_until(
        &self,
        deadline: Instant,
        request: M::Request,
    ) -> Result<M::Reply, CallError> {
        let _turn = self.turns.wait_until(deadline).ok_or(CallError::TimedOut)?;
        let mut client = self.client.lock();
        if client.is_stale() {
            let now =
                self.servers.ask_until::<Open<M>, _>(deadline, &(), |answer| match answer {
                    Answer::Done(now) => Some(now),
                    _ => None,
                })?;
            client.open(now.answer);
        }
        let args = Numbered { id: client.next_request(), request };
        let decided = |answer| match answer {
            Answer::Done(reply) => Some(Ok(reply)),
            // Another copy may have been executed while the session lived.
            Answer::SessionEnded => Some(Err(CallError::Unknown)),
            Answer::Rejected(reason) => Some(Err(CallError::Rejected(reason))),
            Answer::NotLeader => None,
        };
        let answered = self.servers.ask_until::<Call<M>, _>(deadline, &args, decided);
        let outcome = answered.map_err(CallError::from).and_then(|answered| answered.answer);
        client.answered(outcome.is_ok());
        outcome
    }
}

impl<M> fmt::Debug for Clerk<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Clerk").field("servers", &self.servers).finish_non_exhaustive()
    }
}
