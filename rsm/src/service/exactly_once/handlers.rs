//! The RPC methods of a service with sessions, and their handlers.
//!
//! A clerk calls [`Open`] to learn the time with which it opens or renews its session, and [`Call`]
//! for each request. Only the leader serves them.
//!
//! Throughout, `M` is the user's machine, and `H` is the replicated machine that [hosts](Hosts) it:
//! `M` wrapped in sessions and, in a timed service, in a clock.

use std::marker::PhantomData;

use labrpc::{Method, Refusal, Responder};
use raft::{Index, Term};
use serde::{Deserialize, Serialize};

use super::reached_time::ReachedTime;
use super::{Hosts, Numbered, Service, SessionEnded};
use crate::marks::Mark;
use crate::pending::Then;
use crate::service::panics::serialize_reply;
use crate::sessions::Stamp;
use crate::{Rsm, StateMachine, SubmitError, SubmitFailure};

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

/// A server's answer. It must not grow, because every release's clients have this definition.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Answer<R> {
    /// The request was executed, and this is its reply.
    Done(R),
    /// The session has ended. This copy was not executed.
    SessionEnded,
    /// This server is not the leader, so ask another one. The request may still take effect.
    NotLeader,
    /// No server can accept the request, for this reason. This copy was not executed.
    Rejected(String),
}

/// Finds out whether a new leader has executed the entries of earlier terms.
#[derive(Default, Debug)]
pub struct Backlog {
    end: labrt::Mutex<BacklogEnd>,
}

/// Where the log ended at the first check in a term.
#[derive(Clone, Copy, Default, Debug)]
struct BacklogEnd {
    checked_in: Term,
    index: Index,
}

impl Backlog {
    /// Whether this server is the leader and has executed all entries that it had when it was
    /// elected. If some are outstanding, this gets them committed with
    /// [`Rsm::write_first_entry_of_term`].
    pub fn is_executed<M: StateMachine>(&self, rsm: &Rsm<M>) -> bool {
        let status = rsm.raft().state();
        if !status.is_leader() {
            return false;
        }

        let end = self.find_end(rsm.raft(), status.term);
        let is_executed = rsm.shared.pending.lock().has_executed(end);
        if !is_executed {
            rsm.write_first_entry_of_term();
        }
        // This comes last, because a server passes over its entries once it has withdrawn.
        is_executed && !rsm.has_withdrawn()
    }

    /// The last index of the backlog in `term`. It is cached, so that new entries don't extend it.
    fn find_end(&self, raft: &raft::Raft, term: Term) -> Index {
        let cached = *self.end.lock();
        if cached.checked_in == term {
            return cached.index;
        }
        let index = raft.inspect(|node| node.last_delivered(node.last().index));
        *self.end.lock() = BacklogEnd { checked_in: term, index };
        index
    }
}

/// The reply of a machine with sessions. `Ok(None)` answers a duplicate for which nobody waits.
type Executed<M> = Result<Option<<M as StateMachine>::Reply>, SessionEnded>;

/// Builds the RPC service with the methods [`Open`] and [`Call`]. `submit` proposes each call that
/// has been admitted.
pub(crate) fn service<H: Hosts<Service = M, Reply = Executed<M>>, M: Service>(
    rsm: &Rsm<H>,
    submit: impl Fn(&Rsm<H>, Numbered<M::Request>, Then<H::Reply>) + Clone + Send + Sync + 'static,
) -> labrpc::Service {
    let open_rsm = rsm.clone();
    let backlog = Backlog::default();
    let reached = ReachedTime::default();
    let reported = reached.clone();
    let service = labrpc::Service::new(M::NAME).deferred_method::<Open<M>>(move |(), caller| {
        on_open(&open_rsm, &backlog, reported.clone(), caller);
    });

    // A call has a fast path, on which a follower refuses it without the cost of a task. A leader
    // hands the call back as an `Err`, and labrpc then passes it to the full handler.
    let quick_rsm = rsm.clone();
    let refuse_unless_leader = move |request: Numbered<M::Request>, caller: Responder<Call<M>>| {
        if quick_rsm.leads().is_ok() {
            return Err((request, caller));
        }
        caller.refusing(Some(Refusal::NotLeader)).respond(&Answer::NotLeader);
        Ok(())
    };

    let call_rsm = rsm.clone();
    service.quick_method::<Call<M>>(refuse_unless_leader, move |request, caller| {
        let submit = submit.clone();
        if reached.covers(&call_rsm, request.id) {
            return on_call(&call_rsm, request, caller, submit);
        }
        reached.confirm(&call_rsm, request.id.opened, caller, move |rsm, caller| {
            on_call(rsm, request, caller, submit);
        });
    })
}

/// Reports the time of the sessions. A new leader must catch up first: if it reported a time that
/// is far behind, the new session would count as expired before its first request.
fn on_open<H: Hosts>(
    rsm: &Rsm<H>,
    backlog: &Backlog,
    reached: ReachedTime,
    caller: Responder<Open<H::Service>>,
) {
    if backlog.is_executed(rsm) {
        rsm.respond_between_entries(move |state| Answer::Done(reached.observe(state)), caller);
    } else {
        caller.respond(&Answer::NotLeader);
    }
}

/// Passes a request through admission control to `submit`, and responds with its outcome.
fn on_call<H: Hosts<Service = M, Reply = Executed<M>>, M: Service>(
    rsm: &Rsm<H>,
    request: Numbered<M::Request>,
    caller: Responder<Call<M>>,
    submit: impl FnOnce(&Rsm<H>, Numbered<M::Request>, Then<H::Reply>) + Send + 'static,
) {
    // Skip the request if nobody would receive its reply. The exception is a request that releases
    // a stored reply, because its sender has usually gone, and need not wait for it.
    let id = request.id;
    if !caller.is_connected() && !id.is_release() {
        Mark::CallerGone.reach();
        return;
    }

    let then = move |outcome: Result<_, SubmitFailure>| {
        let refusal = outcome.as_ref().err().and_then(SubmitFailure::refusal);
        let answer = answer(outcome.map_err(|failure| failure.error));
        serialize_reply(|| caller.refusing(refusal).respond(&answer));
    };
    rsm.admit(move |rsm, then| submit(rsm, request, then), then);
}

/// Converts the outcome of a submitted request to the answer for its clerk.
fn answer<R>(outcome: Result<Result<Option<R>, SessionEnded>, SubmitError>) -> Answer<R> {
    match outcome {
        Ok(Ok(Some(reply))) => Answer::Done(reply),
        Ok(Err(SessionEnded)) => Answer::SessionEnded,
        // Another server would refuse these requests too.
        Err(
            error @ (SubmitError::Encode(_)
            | SubmitError::TooLarge { .. }
            | SubmitError::NotYet { .. }),
        ) => Answer::Rejected(error.to_string()),
        // Nobody waits for an old duplicate, and after any other error the clerk should retry.
        Ok(Ok(None)) | Err(_) => Answer::NotLeader,
    }
}
