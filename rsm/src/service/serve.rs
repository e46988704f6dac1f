//! The RPC methods of a server. Each submits a request and returns its reply.
//!
//! No task blocks during a request, because the callback that ends the wait owns the [`Responder`],
//! the handle through which the reply is sent. `M` is the state machine, and `G` the RPC method.

use labrpc::{Method, Responder, Service};

use crate::error::{SubmitError, SubmitFailure};
use crate::extensions::reads::ReadError;
use crate::marks::Mark;
use crate::service::request::{Accepts, Query, Request};
use crate::{Rsm, StateMachine};

/// How a server answers requests that do not change the machine. Both ways are linearizable, and
/// the servers of a group may use different ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Reads {
    /// Through the log, like writes.
    #[default]
    Logged,
    /// Without a log entry: from the leader's own state, after a majority has confirmed that it
    /// still leads.
    ReadIndex,
}

/// The reply of the machine `M` to the arguments of the RPC `G`.
type MachineReply<M, G> = <<G as Method>::Args as Request<M>>::Reply;

/// Converts the result of the request to the reply of the RPC.
type Answer<M, G> = fn(Result<MachineReply<M, G>, SubmitError>) -> <G as Method>::Reply;

impl<M: StateMachine> Rsm<M> {
    /// Adds the method `G` to `service`. The arguments of `G` are a request that goes through the
    /// log. `answer` converts the machine's reply, or the error, to the reply of the RPC.
    ///
    /// If the request was never proposed, the reply carries a [`labrpc::Refusal`] that says so.
    #[must_use]
    pub fn serve<G: Method>(&self, service: Service, answer: Answer<M, G>) -> Service
    where
        M: Accepts<G::Args>,
        G::Args: Request<M>,
    {
        let quick_rsm = self.clone();
        let rsm = self.clone();
        service.quick_method::<G>(
            move |args, caller| {
                // A follower refuses immediately. `Err` passes the call on to the second handler.
                let Err(error) = quick_rsm.leads() else { return Err((args, caller)) };
                respond_with_failure(caller, SubmitFailure::refused(error), answer);
                Ok(())
            },
            move |args, caller| rsm.handle_rpc::<G>(args, caller, answer),
        )
    }

    /// Adds the method `G`, whose arguments are a request that does not change the machine. `reads`
    /// selects how the server answers it.
    #[must_use]
    pub fn serve_read<G: Method>(
        &self,
        reads: Reads,
        service: Service,
        answer: Answer<M, G>,
    ) -> Service
    where
        M: Accepts<G::Args>,
        G::Args: Query<M>,
    {
        if reads == Reads::Logged {
            return self.serve::<G>(service, answer);
        }

        let rsm = self.clone();
        service.deferred_method::<G>(move |args, caller| rsm.handle_read::<G>(args, caller, answer))
    }

    /// Answers the read `args` from this server's state, once its leadership has been confirmed.
    fn handle_read<G: Method>(&self, args: G::Args, caller: Responder<G>, answer: Answer<M, G>)
    where
        M: Accepts<G::Args>,
        G::Args: Query<M>,
    {
        let then = move |caller: Responder<G>, outcome| match outcome {
            Ok(Some(reply)) => caller.respond(&answer(Ok(reply))),
            // The read was skipped, because of overload or because the caller has left.
            Ok(None) => {
                let failure = SubmitFailure::refused(SubmitError::Overloaded);
                respond_with_failure(caller, failure, answer);
            }
            Err(ReadError::ShutDown) => caller.respond(&answer(Err(SubmitError::ShutDown))),
            Err(ReadError::TimedOut) => caller.respond(&answer(Err(SubmitError::TimedOut))),
            Err(ReadError::Panicked) => drop(caller), // like a handler that panics
            Err(_) => caller.respond(&answer(Err(SubmitError::WrongLeader))),
        };

        let read = move |machine: &M| args.look(machine);
        self.read_for(caller, Responder::is_connected, self.shared.timeout(), read, then);
    }

    /// Submits the request `args`, and responds to `caller` once it has been executed or has
    /// failed.
    fn handle_rpc<G: Method>(&self, args: G::Args, caller: Responder<G>, answer: Answer<M, G>)
    where
        M: Accepts<G::Args>,
        G::Args: Request<M>,
    {
        if !caller.is_connected() {
            // The client has closed its connection, so nobody would receive the reply.
            Mark::CallerGone.reach();
            return;
        }
        self.submit_for_client(M::request(args), move |outcome| match outcome {
            Ok(reply) => caller.respond(&answer(Ok(M::reply(reply)))),
            Err(failure) => respond_with_failure(caller, failure, answer),
        });
    }
}

/// Replies with the error, and tells the clerk if its request was never proposed.
fn respond_with_failure<G: Method, R>(
    caller: Responder<G>,
    failure: SubmitFailure,
    answer: fn(Result<R, SubmitError>) -> G::Reply,
) {
    caller.refusing(failure.refusal()).respond(&answer(Err(failure.error)));
}
