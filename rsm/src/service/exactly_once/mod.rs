//! Turns any machine into a complete service: a server and a clerk that together execute each
//! request exactly once.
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
//! On each machine, call [`Server::start`], add each of its [`services`](Server::services) to a
//! [`labrpc::Server`], and register that with [`labrpc::Network::add_server`]. The example
//! `kvraft/examples/three_servers.rs` takes the same steps for another service.
//!
//! [`sessions`](crate::sessions) describes how repeated requests are recognised, and for how long.
//!
//! # Servers that differ
//! The leader logs a hash of its replies, and every server compares it with its own, also when it
//! replays its log. One that differs, because a build has changed what a request does or the
//! machine is not deterministic, logs an error and [*withdraws*](crate::Rsm::has_withdrawn): it
//! still votes and stores entries, but executes nothing and answers no client. In a simulation, the
//! run fails instead. With the crate `daemon`, a new build also refuses to start if its replay does
//! not reach the state of the last clean stop.
//!
//! This is a safety net with holes. docs/services/determinism.md lists them, and
//! docs/services/differences.md says how to get back to service.

pub(crate) mod clerk;
pub(crate) mod handlers;
pub(crate) mod mismatch;
pub(crate) mod pool;
mod reached_time;
mod release;
mod requester;
pub(crate) mod server;
pub(crate) mod turns;

use std::ops::RangeInclusive;

use labgob::{Description, Fingerprint, RoundTrip};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::extensions::agreement::{NewReply, StateHasher};
use crate::extensions::stored::restoration::{Occasion, Restoration, UnstoredFields};
use crate::extensions::stored::user_types::UserTypes;
use crate::internal::witness;
use crate::service::wrapper::Wrapper;
use crate::sessions::{Admission, RequestId, Sessions, Stamp};
use crate::state_machine::{RestoreError, Snapshot, StateMachine};
use crate::typed::{Accepts, Request};
pub use clerk::{CallError, Clerk, MAX_ASYNC_QUERIES, MAX_ASYNC_WAITS, MAX_QUEUED_CALLS};
pub(crate) use handlers::{Answer, Call, Open};
pub use requester::Requester;
pub(crate) use server::Hosts;
pub use server::{Server, ServerOf};

/// A machine that is offered as a service. The replicated state includes the last reply to each
/// client.
///
/// If you write the machine with [`requests!`](crate::requests), derive serde's traits for its
/// replies, as in the example of [`Requester`].
pub trait Service: StateMachine<Request: Clone, Reply: Saved> {
    /// The name of its RPC service.
    const NAME: &'static str;
}

/// A reply that can be part of the replicated state.
pub trait Saved: Clone + PartialEq + Serialize + DeserializeOwned {}

impl<R: Clone + PartialEq + Serialize + DeserializeOwned> Saved for R {}

/// A machine, and the sessions of its clients. This wrapper is what a [`Server`] replicates: it
/// passes each new request to the machine, and answers a duplicate with the stored reply.
#[derive(Debug)]
pub struct ExactlyOnce<M: Service> {
    pub(crate) sessions: Sessions<M::Reply>,
    pub(crate) machine: M,
    /// Set by `do_op` until the server takes it. It is not part of the replicated state.
    new_reply: Option<NewReply>,
}

impl<M: Service> ExactlyOnce<M> {
    /// Wraps `machine`. A session expires when its client has been idle for one to two times
    /// `window` requests.
    pub fn new(machine: M, window: u64) -> ExactlyOnce<M> {
        ExactlyOnce { sessions: Sessions::new(window), machine, new_reply: None }
    }

    /// The machine of the service.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// The sessions of its clients.
    pub fn sessions(&self) -> &Sessions<M::Reply> {
        &self.sessions
    }

    /// See [`Wrapper::restore`].
    pub(crate) fn restore_saved(
        &mut self,
        snapshot: &[u8],
        restoration: Restoration,
    ) -> Result<(), RestoreError> {
        let was_unused = self.sessions.is_unused();
        let state = self.restore_sessions(snapshot)?;
        if !was_unused || !self.sessions.is_unused() {
            return restoration.replace(&mut self.machine, state);
        }

        // A snapshot from before the first request holds the initial state. Since 0.3.0, those of
        // `init` have the time 1.
        let is_of_earlier_release =
            self.sessions.now() == Stamp::ZERO && restoration.occasion != Occasion::Start;
        let fields =
            if is_of_earlier_release { UnstoredFields::Keep } else { UnstoredFields::Reset };
        restoration.restore_initial_state(&mut self.machine, state, fields)
    }

    /// See [`Wrapper::take_new_reply`].
    pub(crate) fn take_new_reply(&mut self) -> Option<NewReply> {
        self.new_reply.take()
    }

    /// Restores the sessions, and returns the rest of the snapshot, which belongs to the machine.
    fn restore_sessions<'s>(&mut self, snapshot: &'s [u8]) -> Result<&'s [u8], RestoreError> {
        let mut decoder = labgob::Decoder::with_limit(snapshot, labgob::NO_LIMIT);
        self.sessions = decoder.decode()?;
        Ok(&snapshot[decoder.position()..])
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
    /// `Ok(None)` is the reply to a duplicate for which no client is waiting any more.
    type Reply = Result<Option<M::Reply>, SessionEnded>;

    const VERSION: u32 = M::VERSION;
    const ANNOUNCES: bool = true;
    const WRAPPER: Option<Wrapper<Self>> = Some(Wrapper {
        restore: Self::restore_saved,
        take_new_reply: Self::take_new_reply,
        user_types: UserTypes::of_service::<M>,
    });

    fn do_op(&mut self, Numbered { id, request }: Self::Request) -> Self::Reply {
        match self.sessions.admit(id) {
            Admission::Execute => {
                // This calls the machine's `do_op`, and lets a test harness record the call.
                let reply = witness::execute(&mut self.machine, self.sessions.now(), id, request);
                self.sessions.executed(id.session, reply.clone());
                self.new_reply = Some(NewReply::of(&reply));
                Ok(Some(reply))
            }
            Admission::Duplicate(reply) => Ok(reply),
            Admission::Ended { .. } => Err(SessionEnded),
        }
    }

    fn copy_to_save(&self) -> Option<ExactlyOnce<M>> {
        let machine = self.machine.copy_to_save()?;
        Some(ExactlyOnce { sessions: self.sessions.clone(), machine, new_reply: None })
    }

    fn discard(&mut self) {
        self.machine.discard();
    }

    fn upgraded(&mut self, versions: RangeInclusive<u32>) {
        self.machine.upgraded(versions);
    }
}

impl<M: Service> Snapshot for ExactlyOnce<M> {
    /// The sessions, then the machine's own snapshot.
    fn snapshot(&self) -> Vec<u8> {
        self.try_snapshot(None).expect("the state and the replies can be encoded")
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        let state = self.restore_sessions(snapshot)?;
        self.machine.restore(state)
    }

    fn take_freed_bytes(&mut self) -> usize {
        self.machine.take_freed_bytes()
    }

    fn definitions() -> Vec<Description> {
        let sessions = Description::of::<Sessions<M::Reply>>();
        [vec![sessions], M::definitions()].concat()
    }

    fn stored_values(&self) -> Vec<&dyn RoundTrip> {
        [self.sessions.stored_values(), self.machine.stored_values()].concat()
    }

    fn hash_state(&self, hasher: &StateHasher) -> Option<u64> {
        self.machine.hash_state(hasher)
    }

    fn try_snapshot(&self, older: Option<&[Fingerprint]>) -> Result<Vec<u8>, labgob::Error> {
        // During a rolling upgrade, `older` names the type definitions that old servers can read.
        // The first is that of the sessions, and the others belong to the machine.
        let (older_sessions, older_machine) =
            older.and_then(|older| older.split_at_checked(1)).unzip();
        let mut bytes = self.sessions.try_snapshot(older_sessions)?;
        bytes.extend_from_slice(&self.machine.try_snapshot(older_machine)?);
        Ok(bytes)
    }

    fn snapshot_as(&self, definitions: &[Fingerprint]) -> Vec<u8> {
        self.try_snapshot(Some(definitions)).expect("the state and the replies can be encoded")
    }
}

// These two impls allow `Rsm::serve` for an RPC whose arguments are a `Numbered` request. That is
// the wrapper's only kind of request, so there is nothing to convert.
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
