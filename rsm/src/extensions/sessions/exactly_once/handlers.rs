//! The RPC handlers of a service with sessions.

use raft::{Index, Term};

use super::replies::Caller;
use super::{Answer, Call, ExactlyOnce, Numbered, Open, Service, SessionEnded};
use crate::marks::Mark;
use crate::{Rsm, StateMachine, SubmitError};

/// A replicated state that contains a service and its sessions.
pub(crate) trait Hosts: StateMachine {
    type Service: Service;

    fn hosted(&self) -> &ExactlyOnce<Self::Service>;
}

impl<M: Service> Hosts for ExactlyOnce<M> {
    type Service = M;

    fn hosted(&self) -> &ExactlyOnce<M> {
        self
    }
}

/// Finds out whether a new leader has executed the entries of earlier terms.
#[derive(Default, Debug)]
pub struct Backlog {
    /// The last term that was checked, and the end of the log at its first check.
    end: labrt::Mutex<(Term, Index)>,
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
        let (term, mut end) = *self.end.lock();
        if term != status.term {
            end = rsm.raft().inspect(|node| node.last_delivered(node.last().index));
            *self.end.lock() = (status.term, end);
        }
        let is_executed = rsm.shared.pending.lock().has_executed(end);
        if !is_executed {
            rsm.write_first_entry_of_term();
        }
        is_executed
    }
}

/// Builds the RPC service with the methods [`Open`] and [`Call`]. `submit` handles each call.
pub(crate) fn service<H: Hosts<Service = M>, M: Service>(
    rsm: &Rsm<H>,
    submit: impl Fn(Numbered<M::Request>, Caller<M>) + Send + Sync + 'static,
) -> labrpc::Service {
    let (opening, calling, backlog) = (rsm.clone(), rsm.clone(), Backlog::default());
    // A new leader must catch up before it reports the time. If it reported a time that is far
    // behind, the new session would count as expired before its first request.
    let open = move |()| match backlog.is_executed(&opening) {
        true => Answer::Done(opening.with_machine(|state| state.hosted().sessions().now())),
        false => Answer::NotLeader,
    };
    labrpc::Service::new(M::NAME).method::<Open<M>>(open).quick_method::<Call<M>>(
        move |request, caller| {
            if calling.leads().is_ok() {
                return Err((request, caller));
            }
            Caller::new(request.id, caller).respond(&Answer::NotLeader);
            Ok(())
        },
        move |request, caller| match caller.is_awaited() {
            true => {
                let caller = Caller::new(request.id, caller);
                submit(request, caller);
            }
            // The request took so long that its clerk has given up and asked another server.
            false => Mark::CallerGone.reach(),
        },
    )
}

/// Converts the outcome of a submitted request to the answer for its clerk.
pub(crate) fn answer<R>(
    outcome: Result<Result<Option<R>, SessionEnded>, SubmitError>,
) -> Answer<R> {
    match outcome {
        Ok(Ok(Some(reply))) => Answer::Done(reply),
        Ok(Err(SessionEnded)) => Answer::SessionEnded,
        Err(
            error @ (SubmitError::Encode(_)
            | SubmitError::TooLarge { .. }
            | SubmitError::NotYet { .. }),
        ) => Answer::Rejected(error.to_string()),
        Ok(Ok(None)) | Err(_) => Answer::NotLeader,
    }
}
