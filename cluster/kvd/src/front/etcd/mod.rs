//! Implements etcd's API on top of the store, for clients that use gRPC or the JSON gateway.
//!
//! The crate `grpc` decodes a call and passes it to [`EtcdBackend`]. A call for keys then takes
//! three steps: the module `requests` translates it into a transaction and a [`ResponsePlan`], the
//! router has the leader execute the transaction, and the plan turns the reply into a response.
//!
//! Errors that also exist in etcd use its messages, because Go programs recognise errors by them.

mod answers;
mod members;
mod requests;

use std::sync::Arc;

use grpc::messages::{
    AuthenticateRequest, AuthenticateResponse, RequestKind, ResponseHeader, SnapshotResponse,
    StatusResponse,
};
use grpc::{Request, Response, Share, Status};

use super::reading::{ANSWER_COPIES, PendingRead, ReadFailure};
use crate::router::{Deadline, Failure, Outcome, Summary};
use crate::service::Service;
use crate::store::{Query, Reply};
use answers::ResponsePlan;

/// The version of etcd whose API this is. Clients use it to choose the form of their requests.
pub(super) const VERSION: &str = "3.5.0";

/// The revision in the header of a response that does not come from the store.
const NO_REVISION: u64 = 0;

/// Bytes in one part of a backup. Many clients accept no message of more than 4 MB.
const BACKUP_PART_BYTES: usize = 1 << 20;

/// Executes etcd's calls on this server. Each call passes its result to a callback, `then`, and has
/// a [`Share`] of the memory budget, which must grow before a large answer is built.
pub(super) struct EtcdBackend {
    service: Arc<Service>,
    transport: Transport,
    /// `None` if the clock of a call starts when it is executed.
    deadline: Option<Deadline>,
}

/// How calls arrive. This decides which counter they increase, and some of their error codes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Transport {
    Grpc,
    JsonGateway,
}

impl EtcdBackend {
    /// The backend for all calls over gRPC.
    pub(super) fn for_grpc(service: &Arc<Service>) -> EtcdBackend {
        EtcdBackend { service: Arc::clone(service), transport: Transport::Grpc, deadline: None }
    }

    /// The backend for one HTTP request, which already has a deadline.
    pub(super) fn for_gateway(service: &Arc<Service>, deadline: Deadline) -> EtcdBackend {
        EtcdBackend {
            service: Arc::clone(service),
            transport: Transport::JsonGateway,
            deadline: Some(deadline),
        }
    }
}

impl grpc::Backend for EtcdBackend {
    fn call(&self, request: Request, share: &Share, then: grpc::Then) {
        let service = &self.service;
        if self.transport == Transport::Grpc {
            service.stats.grpc.add(1);
        }

        match request {
            Request::Range(request) => self.execute(RequestKind::Range(request), share, then),
            Request::Put(request) => self.execute(RequestKind::Put(request), share, then),
            Request::DeleteRange(request) => {
                self.execute(RequestKind::DeleteRange(request), share, then);
            }
            Request::Txn(request) => self.execute(RequestKind::Txn(request), share, then),
            Request::Status(_) => then(Ok(Response::Status(status(service)))),
            Request::Members(_)
            | Request::AddMember(_)
            | Request::RemoveMember(_)
            | Request::UpdateMember(_)
            | Request::PromoteMember(_) => members::call(service, request, self.transport, then),
            Request::Authenticate(request) => then(authenticate(service, request)),
        }
    }

    fn back_up(
        &self,
        is_awaited: &dyn Fn() -> bool,
        send: &mut dyn FnMut(Result<SnapshotResponse, Status>) -> bool,
    ) {
        self.service.stats.grpc.add(1);
        let passed = self.service.backups.pass_on(is_awaited, |part, bytes_left| {
            let mut remaining_bytes = bytes_left + part.len() as u64;
            for blob in part.as_slice().chunks(BACKUP_PART_BYTES) {
                remaining_bytes -= blob.len() as u64;
                let header = Some(header(&self.service, NO_REVISION));
                if !send(Ok(SnapshotResponse { header, remaining_bytes, blob: blob.to_vec() })) {
                    return false;
                }
            }
            true
        });
        if let Err(problem) = passed {
            send(Err(Status::unavailable(format!("kvd: {problem}"))));
        }
    }

    fn accepts(&self, token: &[u8]) -> bool {
        self.service.access.as_ref().is_some_and(|access| access.accepts(token))
    }
}

impl EtcdBackend {
    /// Executes a request for keys on the leader.
    fn execute(&self, request: RequestKind, share: &Share, then: grpc::Then) {
        let (query, plan) = match requests::translate(request) {
            Ok(call) => call,
            Err(problem) => return then(Err(problem)),
        };
        let router = &self.service.router;
        let header = header(&self.service, NO_REVISION); // the reply will supply the revision
        let transport = self.transport;
        let deadline = self.deadline.unwrap_or_else(Deadline::start);

        // A read bypasses the log, and waits until there is memory for its reply.
        if query.txn.is_read() {
            let answer = move |read| {
                then(reply_of_read(read, transport).and_then(|reply| plan.answer(reply, header)));
            };
            return PendingRead::new(router, vec![query], share, deadline, Box::new(answer))
                .begin();
        }

        // The log holds only the transaction, so the filters and the sort order of its ranges
        // (`choices`) are applied to the reply.
        let Query { txn, choices } = query;
        let share = share.clone();
        router.anywhere_until(txn, deadline, move |ending| match ending.into_outcome() {
            Ok(reply) => then(answer_write(choices.apply(reply), plan, header, &share)),
            Err(failure) => then(Err(error_status(&failure, transport))),
        });
    }
}

/// The store's reply to a single query, or the error for its client.
fn reply_of_read(
    read: Result<Vec<Outcome>, ReadFailure>,
    transport: Transport,
) -> Result<Reply, Status> {
    let outcome = match read {
        Ok(mut outcomes) => outcomes.pop().unwrap_or(Err(Failure::Unavailable)),
        Err(ReadFailure::NoLeader) => Err(Failure::Unavailable),
        Err(ReadFailure::OutOfMemory) => return Err(grpc::no_room()),
    };
    outcome.map_err(|failure| error_status(&failure, transport))
}

/// Builds the response to a write that has been executed, if there is memory for it. Otherwise the
/// error invites a retry only if the write has changed nothing.
fn answer_write(
    mut reply: Reply,
    plan: ResponsePlan,
    header: ResponseHeader,
    share: &Share,
) -> Result<Response, Status> {
    plan.drop_unwanted_entries(&mut reply);
    if share.grow_to(ANSWER_COPIES * reply.weight()) {
        plan.answer(reply, header)
    } else if answers::has_changed(&reply) {
        let text = "the request has taken effect, but there is no memory for its answer";
        Err(Status::unknown(format!("kvd: {text}")))
    } else {
        Err(grpc::no_room())
    }
}

/// Accepts the server's token as the password of any user, and returns it as the session's token.
fn authenticate(service: &Service, request: AuthenticateRequest) -> Result<Response, Status> {
    match &service.access {
        // When it receives this message, etcd's Go client continues without a token.
        None => Err(Status::failed_precondition("etcdserver: authentication is not enabled")),
        Some(access) if access.accepts(request.password.as_bytes()) => {
            let revision = service.router.summary().revision;
            let header = Some(header(service, revision));
            let token = request.password;
            Ok(Response::Authenticate(AuthenticateResponse { header, token }))
        }
        Some(_) => Err(Status::unauthenticated("the password is not this server's token")),
    }
}

/// The error for a failed transaction. Its code decides whether clients send the request again.
fn error_status(failure: &Failure, transport: Transport) -> Status {
    let text = format!("kvd: {failure}");
    match failure {
        Failure::Rejected(_) => Status::invalid_argument(text),
        Failure::Unavailable => Status::unavailable(text),
        // etcd's Go client retries every call after `DeadlineExceeded`, even a write, and other
        // libraries do so after `Unavailable`. The gateway needs `DeadlineExceeded` for its 504.
        Failure::Unknown if transport == Transport::Grpc => Status::unknown(text),
        Failure::Unknown => Status::deadline_exceeded(text),
        Failure::NotYet(_) => Status::failed_precondition(text),
    }
}

/// The header with which every response begins.
fn header(service: &Service, revision: u64) -> ResponseHeader {
    // etcd identifies a cluster by a number, so derive one from its name.
    let cluster_id = daemon::identity::digest(service.cluster.as_bytes());
    let member_id = service.id.into();
    let raft_term = service.term();
    ResponseHeader { cluster_id, member_id, revision: revision as i64, raft_term }
}

/// This server's own view of the cluster, for which it does not ask the leader.
fn status(service: &Service) -> StatusResponse {
    let rsm = service.router.rsm();
    let applied = rsm.executed_index();
    let commit = rsm.raft().inspect(|node| node.commit());
    let Summary { bytes, revision, .. } = service.router.summary();
    let header = header(service, revision);
    let is_learner =
        service.members().iter().any(|member| member.id == service.id && member.is_learner);
    StatusResponse {
        version: VERSION.to_owned(),
        db_size: bytes as i64,
        leader: service.leader().map_or(0, |member| member.id.into()),
        raft_index: commit.get(),
        raft_term: header.raft_term,
        raft_applied_index: applied.get(),
        db_size_in_use: bytes as i64,
        is_learner,
        header: Some(header),
    }
}
