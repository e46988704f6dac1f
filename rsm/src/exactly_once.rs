//! A whole service around any machine: a server and a clerk that execute each request exactly once.
//!
//! ```
//! use rsm::StateMachine;
//! use rsm::exactly_once::{Clerk, Server, Service};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Default, Serialize, Deserialize)]
//! struct Counter(u64);
//!
//! impl StateMachine for Counter {
//!     type Request = u64;
//!     type Reply = u64;
//!     fn do_op(&mut self, more: u64) -> u64 {
//!         self.0 += more;
//!         self.0
//!     }
//! }
//!
//! impl Service for Counter {
//!     const NAME: &'static str = "Counter";
//! }
//!
//! type CounterServer = Server<Counter>;
//! type CounterClerk = Clerk<Counter>;
//! ```
//! [`sessions`](crate::sessions) describes how repeated requests are recognised, and for how long.

use std::fmt;
use std::marker::PhantomData;

use labgob::{Description, Fingerprint};
use labrpc::{ClientEnd, Method, NoServers, Servers, Unanswered};
use labrt::Instant;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::{Error, SubmitError};
use crate::sessions::{Admission, Client, RequestId, SESSION_WINDOW, Sessions, Stamp};
use crate::state_machine::{RestoreError, Snapshot, StateMachine};
use crate::{Accepts, Options, Request, Rsm};

/// A machine that is offered as a service. The replicated state includes the last reply to each
/// client.
pub trait Service: StateMachine<Request: Clone, Reply: Saved> {
    /// The name of its RPC service.
    const NAME: &'static str;
}

/// A reply that can be part of the replicated state.
pub trait Saved: Clone + PartialEq + Serialize + DeserializeOwned {}

impl<R: Clone + PartialEq + Serialize + DeserializeOwned> Saved for R {}

/// A machine, and the sessions of its clients.
#[derive(Debug)]
pub struct ExactlyOnce<M: Service> {
    sessions: Sessions<M::Reply>,
    machine: M,
}

impl<M: Service> ExactlyOnce<M> {
    /// The machine, with sessions that end when their client has been silent for one to two
    /// windows. A window is a number of requests.
    pub fn new(machine: M, window: u64) -> ExactlyOnce<M> {
        ExactlyOnce { sessions: Sessions::new(window), machine }
    }

    pub fn machine(&self) -> &M {
        &self.machine
    }

    pub fn sessions(&self) -> &Sessions<M::Reply> {
        &self.sessions
    }
}

impl<M: Service> Snapshot for ExactlyOnce<M> {
    /// The sessions, then the machine's own snapshot.
    fn snapshot(&self) -> Vec<u8> {
        let mut bytes = labgob::encode_with_limit(&self.sessions, labgob::NO_LIMIT)
            .expect("replies can be encoded");
        bytes.extend_from_slice(&self.machine.snapshot());
        bytes
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        let mut decoder = labgob::Decoder::with_limit(snapshot, labgob::NO_LIMIT);
        self.sessions = decoder.decode()?;
        self.machine.restore(&snapshot[decoder.position()..])
    }

    fn take_freed_bytes(&mut self) -> usize {
        self.machine.take_freed_bytes()
    }

    fn definitions() -> Vec<Description> {
        let sessions = Description::of::<Sessions<M::Reply>>();
        [vec![sessions], M::definitions()].concat()
    }

    fn snapshot_as(&self, definitions: &[Fingerprint]) -> Vec<u8> {
        let Some((sessions, machine)) = definitions.split_first() else { return self.snapshot() };
        let mut bytes = self.sessions.snapshot_as(&[*sessions]);
        bytes.extend_from_slice(&self.machine.snapshot_as(machine));
        bytes
    }
}

/// A request and its id.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Numbered<Q> {
    /// All copies of the request have the same id.
    pub id: RequestId,
    pub request: Q,
}

/// The session of the request has ended. This copy was not executed; another copy may have been.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionEnded;

impl<M: Service> StateMachine for ExactlyOnce<M> {
    type Request = Numbered<M::Request>;
    /// `None` is the reply to an old copy, for which no client waits.
    type Reply = Result<Option<M::Reply>, SessionEnded>;

    const VERSION: u32 = M::VERSION;
    const ANNOUNCES: bool = true;

    fn upgraded(&mut self, version: u32) {
        self.machine.upgraded(version);
    }

    fn do_op(&mut self, Numbered { id, request }: Self::Request) -> Self::Reply {
        match self.sessions.admit(id) {
            Admission::Execute => {
                let reply = self.machine.do_op(request);
                self.sessions.executed(id.session, reply.clone());
                Ok(Some(reply))
            }
            Admission::Duplicate(reply) => Ok(reply),
            Admission::Ended { .. } => Err(SessionEnded),
        }
    }
}

impl<M: Service> Request<ExactlyOnce<M>> for Numbered<M::Request> {
    type Reply = Result<Option<M::Reply>, SessionEnded>;

    fn execute(self, machine: &mut ExactlyOnce<M>) -> Self::Reply {
        machine.do_op(self)
    }
}

impl<M: Service> Accepts<Numbered<M::Request>> for ExactlyOnce<M> {
    fn request(request: Numbered<M::Request>) -> Numbered<M::Request> {
        request
    }

    fn reply(reply: Self::Reply) -> Self::Reply {
        reply
    }
}

/// The RPC `<NAME>.Call`: executes a request.
#[derive(Debug)]
pub struct Call<M>(PhantomData<fn(M)>);

impl<M: Service> Method for Call<M> {
    const SERVICE: &'static str = M::NAME;
    const METHOD: &'static str = "Call";
    type Args = Numbered<M::Request>;
    type Reply = Answer<M::Reply>;
}

/// The RPC `<NAME>.Open`: returns the present time, counted in requests. Clients need it to open a
/// session.
#[derive(Debug)]
pub struct Open<M>(PhantomData<fn(M)>);

impl<M: Service> Method for Open<M> {
    const SERVICE: &'static str = M::NAME;
    const METHOD: &'static str = "Open";
    type Args = ();
    type Reply = Answer<Stamp>;
}

/// A server's answer.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Answer<R> {
    /// The request was executed, and this is its reply.
    Done(R),
    /// The session has ended. This copy was not executed.
    SessionEnded,
    /// This server does not lead. Ask another one. The request may still take effect.
    NotLeader,
    /// No server can accept the request, for this reason. It was not executed.
    Rejected(String),
}

/// One server of the service. Clones are handles to the same one.
pub struct Server<M: Service> {
    rsm: Rsm<ExactlyOnce<M>>,
}

impl<M: Service> Server<M> {
    /// Starts the server from its disk. If the disk is empty, the server starts with `machine`.
    /// Returns quickly.
    ///
    /// # Errors
    /// [`Error`] if the saved state cannot be read.
    pub fn start(options: Options, machine: M) -> Result<Server<M>, Error> {
        Server::start_with_window(options, machine, SESSION_WINDOW)
    }

    /// [`start`](Server::start) with another session window. It must be the same on all servers of
    /// the group.
    ///
    /// # Errors
    /// Those of [`start`](Server::start).
    pub fn start_with_window(
        options: Options,
        machine: M,
        window: u64,
    ) -> Result<Server<M>, Error> {
        Ok(Server { rsm: Rsm::start(options, ExactlyOnce::new(machine, window))? })
    }

    /// [`start`](Server::start) for a group whose members can change ([`Rsm::start_changing`]).
    ///
    /// # Errors
    /// Those of [`start`](Server::start).
    pub fn start_changing(
        options: Options,
        directory: raft::Directory,
        machine: M,
    ) -> Result<Server<M>, Error> {
        let machine = ExactlyOnce::new(machine, SESSION_WINDOW);
        Ok(Server { rsm: Rsm::start_changing(options, directory, machine)? })
    }

    /// Checks that a server can start from this disk of a stopped server ([`check`](crate::check)).
    /// Returns the machine, for [`start`](Server::start).
    ///
    /// # Errors
    /// Those of [`start`](Server::start).
    pub fn check(persister: &labrt::Persister, machine: M) -> Result<M, Error> {
        let mut whole = ExactlyOnce::new(machine, SESSION_WINDOW);
        crate::check(persister, &mut whole)?;
        Ok(whole.machine)
    }

    /// The services to register under the server's name.
    pub fn services(&self) -> [labrpc::Service; 2] {
        let rsm = self.rsm.clone();
        let service = labrpc::Service::new(M::NAME).method::<Open<M>>(move |()| {
            // This server may lag behind. A session that is opened at an earlier time ends earlier,
            // which does no harm.
            if rsm.raft().state().is_leader() {
                Answer::Done(rsm.with_machine(|machine| machine.sessions.now()))
            } else {
                Answer::NotLeader
            }
        });
        self.rsm.services(self.rsm.serve::<Call<M>>(service, |outcome| match outcome {
            Ok(Ok(Some(reply))) => Answer::Done(reply),
            Ok(Err(SessionEnded)) => Answer::SessionEnded,
            Err(
                error @ (SubmitError::Encode(_)
                | SubmitError::TooLarge { .. }
                | SubmitError::NotYet { .. }),
            ) => Answer::Rejected(error.to_string()),
            Ok(Ok(None)) | Err(_) => Answer::NotLeader,
        }))
    }

    /// The replicated state machine below.
    pub fn rsm(&self) -> &Rsm<ExactlyOnce<M>> {
        &self.rsm
    }

    pub fn kill(&self) {
        self.rsm.kill();
    }
}

impl<M: Service> Clone for Server<M> {
    fn clone(&self) -> Server<M> {
        Server { rsm: self.rsm.clone() }
    }
}

impl<M: Service> fmt::Debug for Server<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("rsm", &self.rsm).finish()
    }
}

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
}

impl From<Unanswered> for CallError {
    fn from(unanswered: Unanswered) -> CallError {
        match unanswered {
            Unanswered::TimedOut => CallError::TimedOut,
            Unanswered::Rejected(error) => CallError::Rejected(error.to_string()),
        }
    }
}

/// A client of one group of servers. Each request is executed exactly once, however often it is
/// sent. Several tasks may share one clerk; it sends their requests one after the other.
pub struct Clerk<M> {
    servers: Servers,
    /// Held during a request.
    client: labrt::Mutex<Client>,
    machine: PhantomData<fn(M)>,
}

impl<M: Service> Clerk<M> {
    /// A clerk for the group of these servers.
    ///
    /// # Errors
    /// [`NoServers`] when the list is empty.
    pub fn new(servers: Vec<ClientEnd>) -> Result<Clerk<M>, NoServers> {
        let client = labrt::Mutex::new(Client::new());
        Ok(Clerk { servers: Servers::new(servers)?, client, machine: PhantomData })
    }

    /// Blocks until the request has been executed, and returns its reply.
    ///
    /// # Errors
    /// [`CallError::Unknown`] if the session ended during the call, which takes a long outage.
    /// [`CallError::Rejected`] if the service cannot accept the request.
    pub fn call(&self, request: M::Request) -> Result<M::Reply, CallError> {
        self.call_until(Instant::from_nanos(u64::MAX), request)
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
