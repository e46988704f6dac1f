//! etcd's API, for gRPC and for JSON.
//!
//! ```text
//!   a message ─▶ requests: a transaction ─▶ the leader ─▶ its reply ─▶ answers: a message
//! ```
//! Errors that also exist in etcd use its messages, because Go programs recognise errors by them.

mod answers;
mod members;
mod requests;

use std::sync::Arc;

use grpc::messages::{
    AuthenticateRequest, AuthenticateResponse, RequestKind, ResponseHeader, SnapshotResponse,
    StatusResponse,
};
use grpc::{Budget, Request, Response, Share, Status};

use super::reading::{COPIES, ReadFailure, Reading};
use crate::router::{Deadline, Ending, Failure, Outcome, outcome_of};
use crate::service::Service;
use crate::store::Query;

/// The version of etcd whose API this is. Clients use it to choose the form of their requests.
pub(super) const VERSION: &str = "3.5.0";

/// Bytes in one part of a backup. Many clients accept no message of more than 4 MB.
const BACKUP_PART: usize = 1 << 20;

pub(super) struct Calls {
    pub(super) service: Arc<Service>,
    /// Whether the calls arrive over gRPC. Those of the JSON gateway are counted with HTTP.
    pub(super) are_grpc: bool,
    /// `None` if the clock of a call starts when it is executed.
    pub(super) deadline: Option<Deadline>,
}

impl grpc::Backend for Calls {
    fn call(&self, request: Request, then: grpc::Then) {
        self.call_within(request, &Budget::new(usize::MAX).share(), then);
    }

    fn call_within(&self, request: Request, share: &Share, then: grpc::Then) {
        let service = &self.service;
        service.stats.grpc.add(u64::from(self.are_grpc));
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
            | Request::PromoteMember(_) => members::call(service, request, self.are_grpc, then),
            Request::Authenticate(request) => then(authenticate(service, request)),
        }
    }

    fn is_learner(&self) -> bool {
        let members = self.service.members();
        members.iter().any(|member| member.id == self.service.id && member.is_learner)
    }

    fn back_up(&self, send: &mut dyn FnMut(Result<SnapshotResponse, Status>) -> bool) {
        self.back_up_while(&|| true, send);
    }

    fn back_up_while(
        &self,
        is_awaited: &dyn Fn() -> bool,
        send: &mut dyn FnMut(Result<SnapshotResponse, Status>) -> bool,
    ) {
        self.service.stats.grpc.add(1);
        let passed = self.service.backups.pass_on_while(is_awaited, |part, left| {
            let mut after = left + part.len() as u64;
            part.as_slice().chunks(BACKUP_PART).all(|blob| {
                after -= blob.len() as u64;
                let header = Some(header(&self.service, 0));
                send(Ok(SnapshotResponse { header, remaining_bytes: after, blob: blob.to_vec() }))
            })
        });
        if let Err(problem) = passed {
            send(Err(Status::unavailable(format!("kvd: {problem}"))));
        }
    }

    fn accepts(&self, token: &[u8]) -> bool {
        self.service.access.as_ref().is_some_and(|access| access.accepts(token))
    }
}

impl Calls {
    /// Executes a request for keys on the leader.
    fn execute(&self, request: RequestKind, share: &Share, then: grpc::Then) {
        let (query, form) = match requests::translate(request) {
            Ok(call) => call,
            Err(problem) => return then(Err(problem)),
        };
        let (router, header) = (&self.service.router, header(&self.service, 0));
        let (is_grpc, deadline) = (self.are_grpc, self.deadline.unwrap_or_else(Deadline::start));
        if query.txn.is_read() {
            let answer = move |read: Result<Vec<Outcome>, ReadFailure>| {
                then(match read.map(|mut outcomes| outcomes.pop()) {
                    Ok(Some(Ok(reply))) => form.answer(reply, header),
                    Ok(Some(Err(failure))) => Err(problem(&failure, is_grpc)),
                    Ok(None) | Err(ReadFailure::NoLeader) => {
                        Err(problem(&Failure::Unavailable, is_grpc))
                    }
                    Err(ReadFailure::OutOfMemory) => Err(grpc::no_room()),
                });
            };
            return Reading::new(router, vec![query], share, deadline, Box::new(answer)).begin();
        }
        let (Query { txn, choices }, share) = (query, share.clone());
        let answer = move |ending: Ending| {
            let mut reply = match outcome_of(ending) {
                Ok(reply) => choices.apply(reply),
                Err(failure) => return then(Err(problem(&failure, is_grpc))),
            };
            form.trim(&mut reply);
            then(if share.grow_to(COPIES * reply.weight()) {
                form.answer(reply, header)
            } else if answers::has_changed(&reply) {
                let text = "the request has taken effect, but there is no memory for its answer";
                Err(Status::unknown(format!("kvd: {text}")))
            } else {
                Err(grpc::no_room())
            });
        };
        router.anywhere_until(txn, deadline, answer);
    }
}

fn authenticate(service: &Service, request: AuthenticateRequest) -> Result<Response, Status> {
    match &service.access {
        // When it receives this message, etcd's Go client continues without a token.
        None => Err(Status::failed_precondition("etcdserver: authentication is not enabled")),
        Some(access) if access.accepts(request.password.as_bytes()) => {
            let revision = service.router.rsm().with_machine(|store| store.revision());
            let (header, token) = (Some(header(service, revision)), request.password);
            Ok(Response::Authenticate(AuthenticateResponse { header, token }))
        }
        Some(_) => Err(Status::unauthenticated("the password is not this server's token")),
    }
}

fn problem(failure: &Failure, is_grpc: bool) -> Status {
    let text = format!("kvd: {failure}");
    match failure {
        Failure::Rejected(_) => Status::invalid_argument(text),
        Failure::Unavailable => Status::unavailable(text),
        // etcd's Go client retries every call after `DeadlineExceeded`, even a write, and other
        // libraries do so after `Unavailable`. The gateway needs `DeadlineExceeded` for its 504.
        Failure::Unknown if is_grpc => Status::unknown(text),
        Failure::Unknown => Status::deadline_exceeded(text),
        Failure::NotYet(_) => Status::failed_precondition(text),
    }
}

fn header(service: &Service, revision: u64) -> ResponseHeader {
    // Any number that identifies this cluster.
    let cluster_id = daemon::identity::digest(service.cluster.as_bytes());
    let (member_id, raft_term) = (service.id.into(), service.term());
    ResponseHeader { cluster_id, member_id, revision: revision as i64, raft_term }
}

fn status(service: &Service) -> StatusResponse {
    let rsm = service.router.rsm();
    let (commit, applied) = rsm.raft().inspect(|node| (node.commit(), node.applied()));
    let (bytes, revision) = rsm.with_machine(|store| (store.bytes(), store.revision()));
    let header = header(service, revision);
    StatusResponse {
        version: VERSION.to_owned(),
        db_size: bytes as i64,
        leader: service.leader().map_or(0, |member| member.id.into()),
        raft_index: commit.get(),
        raft_term: header.raft_term,
        raft_applied_index: applied.get(),
        db_size_in_use: bytes as i64,
        header: Some(header),
    }
}
