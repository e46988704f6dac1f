//! etcd's API, for gRPC and for JSON: translates its messages into transactions of the store.
//!
//! An unsupported field is rejected by name. Otherwise a client might believe, for example, that
//! its lease is in force. Errors that etcd has, too, have its text, by which Go programs recognise
//! them.

use std::collections::BTreeSet;
use std::sync::Arc;

use grpc::messages::{
    AuthenticateResponse, Compare as CompareMessage, CompareOperand, CompareResult,
    DeleteRangeRequest, DeleteRangeResponse, KeyValue, PutRequest, PutResponse, RangeRequest,
    RangeResponse, RequestKind, RequestOp, ResponseHeader, ResponseKind, ResponseOp,
    SnapshotResponse, StatusResponse, TxnRequest, TxnResponse,
};
use grpc::{Request, Response, Status};

use super::members;
use crate::router::{Failure, Outcome};
use crate::service::Service;
use crate::store::{
    Bytes, Compare, Entry, Found, Keys, MAX_RANGE_BYTES, MAX_STEPS, Op, OpResult, Operand, Range,
    Relation, Reply, Txn,
};

/// The version of etcd whose API this is. Clients use it to choose the form of their requests.
pub(super) const VERSION: &str = "3.5.0";

/// Bytes in one part of a backup. Many clients accept no message of more than 4 MB.
const BACKUP_PART: usize = 1 << 20;

pub(super) struct Calls {
    pub(super) service: Arc<Service>,
    /// Whether the calls arrive over gRPC. Those of the JSON gateway are counted with HTTP.
    pub(super) are_grpc: bool,
}

/// The steps of one request, and the function that makes its answer from their results.
type Part = (Vec<Op>, Finish);

/// Returns `None` if the answer would be cut without the client's consent.
type Finish = Box<dyn FnOnce(Vec<OpResult>, Option<ResponseHeader>) -> Option<ResponseKind> + Send>;

/// The requests of a branch, each with the number of its steps.
type Branch = Vec<(usize, Finish)>;

struct Call {
    txn: Txn,
    branches: [Branch; 2],
    /// `false`: a single request.
    is_txn: bool,
}

impl grpc::Backend for Calls {
    fn call(&self, request: Request, then: grpc::Then) {
        let service = &self.service;
        service.stats.grpc.add(u64::from(self.are_grpc));
        let call = match request {
            Request::Range(request) => range(request).map(Call::of),
            Request::Put(request) => put(request).map(Call::of),
            Request::DeleteRange(request) => delete(request).map(Call::of),
            Request::Txn(request) => txn(request),
            Request::Status(_) => return then(Ok(Response::Status(status(service)))),
            Request::Members(_)
            | Request::AddMember(_)
            | Request::RemoveMember(_)
            | Request::UpdateMember(_)
            | Request::PromoteMember(_) => {
                return members::call(service, request, self.are_grpc, then);
            }
            Request::Authenticate(request) => {
                return then(match &service.access {
                    // After this text, etcd's Go client continues without a token.
                    None => Err(Status::failed_precondition(
                        "etcdserver: authentication is not enabled",
                    )),
                    Some(access) if access.accepts(request.password.as_bytes()) => {
                        let token = request.password;
                        Ok(Response::Authenticate(AuthenticateResponse { header: None, token }))
                    }
                    Some(_) => {
                        Err(Status::unauthenticated("the password is not this server's token"))
                    }
                });
            }
        };
        let Call { txn, branches, is_txn } = match call {
            Ok(call) => call,
            Err(problem) => return then(Err(problem)),
        };
        let (header, are_grpc) = (header(service, 0), self.are_grpc);
        let answer = move |outcome: Outcome| match outcome {
            Ok(reply) => then(answer(branches, is_txn, reply, header)),
            Err(failure) => then(Err(problem(&failure, are_grpc))),
        };
        service.router.anywhere(txn, Box::new(answer));
    }

    fn back_up(&self, send: &mut dyn FnMut(Result<SnapshotResponse, Status>) -> bool) {
        self.service.stats.grpc.add(1);
        let passed = self.service.backups.pass_on(|part, left| {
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

impl Call {
    fn of((then, finish): Part) -> Call {
        let branches = [vec![(then.len(), finish)], Vec::new()];
        Call { txn: Txn { then, ..Txn::default() }, branches, is_txn: false }
    }
}

fn problem(failure: &Failure, is_grpc: bool) -> Status {
    let text = format!("kvd: {failure}");
    match failure {
        Failure::Rejected(_) => Status::invalid_argument(text),
        Failure::Unavailable => Status::unavailable(text),
        // etcd's Go client repeats every call after `DeadlineExceeded`, also a write, and other
        // libraries do so after `Unavailable`. The gateway needs `DeadlineExceeded` for its 504.
        Failure::Unknown if is_grpc => Status::unknown(text),
        Failure::Unknown => Status::deadline_exceeded(text),
        Failure::NotYet(_) => Status::failed_precondition(text),
    }
}

pub(super) fn invalid(text: &str) -> Status {
    Status::invalid_argument(format!("etcdserver: {text}"))
}

/// Rejects the first unsupported field that has a value.
fn only(call: &str, fields: &[(&str, bool)]) -> Result<(), Status> {
    match fields.iter().find(|(_, is_used)| *is_used) {
        None => Ok(()),
        Some((name, _)) => {
            let text = format!("kvd does not support the field {name} of {call}");
            Err(Status::unimplemented(text))
        }
    }
}

/// An empty key is an error. Otherwise a script whose variable is empty could delete everything.
fn key(key: Vec<u8>) -> Result<Bytes, Status> {
    if key.is_empty() { Err(invalid("key is not provided")) } else { Ok(key.into()) }
}

/// Converts etcd's form of a range: without an end it is one key, and a zero byte as its end means
/// all keys from `from` on.
fn keys(from: Vec<u8>, end: Vec<u8>) -> Result<Keys, Status> {
    let from = key(from)?;
    Ok(match (from.as_slice(), end.as_slice()) {
        (_, []) => Keys::One(from),
        ([0], [0]) => Keys::From(Bytes::default()),
        (_, [0]) => Keys::From(from),
        _ => Keys::Span(from, end.into()),
    })
}

fn range(mut request: RangeRequest) -> Result<Part, Status> {
    only("range", &[("revision", request.revision != 0)])?;
    if !(0..=2).contains(&request.sort_order) || !(0..=4).contains(&request.sort_target) {
        return Err(invalid("invalid sort option"));
    }
    let key = std::mem::take(&mut request.key);
    let range = Range {
        keys: keys(key, std::mem::take(&mut request.range_end))?,
        limit: if is_arranged(&request) { 0 } else { request.limit.max(0) as u64 },
        keys_only: request.keys_only && request.sort_target != 4,
        count_only: request.count_only,
    };
    let finish = move |mut results: Vec<OpResult>, header| {
        let found = found(results.pop());
        let is_limited = request.limit > 0 && !is_arranged(&request);
        if found.more && (!is_limited || found.entries.is_empty()) {
            return None;
        }
        let count = found.count as i64;
        let (kvs, more) = arrange(&request, found);
        Some(ResponseKind::Range(RangeResponse { header, kvs, more, count }))
    };
    // All reads are linearizable, which also satisfies a request for a serializable read.
    Ok((vec![Op::Range(range)], Box::new(finish)))
}

/// Whether all entries of the range are needed to choose those of the answer. The store returns
/// them in the order of their keys.
fn is_arranged(request: &RangeRequest) -> bool {
    let RangeRequest { min_mod_revision, max_mod_revision, .. } = request;
    let RangeRequest { min_create_revision, max_create_revision, .. } = request;
    let limits = [min_mod_revision, max_mod_revision, min_create_revision, max_create_revision];
    request.sort_order == 2 || request.sort_target != 0 || limits.iter().any(|limit| **limit != 0)
}

fn put(request: PutRequest) -> Result<Part, Status> {
    only(
        "put",
        &[
            ("lease", request.lease != 0),
            ("ignore_value", request.ignore_value),
            ("ignore_lease", request.ignore_lease),
        ],
    )?;
    let (key, value) = (key(request.key)?, request.value.into());
    let previous = request.prev_kv.then(|| key.clone());
    let finish = move |mut results: Vec<OpResult>, header| {
        let before = match results.pop() {
            Some(OpResult::Put(before)) => before,
            _ => None,
        };
        let prev_kv = previous.zip(before).map(key_value);
        Some(ResponseKind::Put(PutResponse { header, prev_kv }))
    };
    Ok((vec![Op::Put { key, value }], Box::new(finish)))
}

fn delete(request: DeleteRangeRequest) -> Result<Part, Status> {
    let keys = keys(request.key, request.range_end)?;
    let read = request.prev_kv.then(|| Op::Range(Range::all(keys.clone())));
    let finish = |mut results: Vec<OpResult>, header| {
        let deleted = match results.pop() {
            Some(OpResult::Deleted(count)) => count as i64,
            _ => 0,
        };
        let gone = found(results.pop());
        let prev_kvs = gone.entries.into_iter().map(key_value).collect();
        let answer = DeleteRangeResponse { header, deleted, prev_kvs };
        (!gone.more).then_some(ResponseKind::DeleteRange(answer))
    };
    Ok((read.into_iter().chain([Op::Delete(keys)]).collect(), Box::new(finish)))
}

fn txn(request: TxnRequest) -> Result<Call, Status> {
    if request.compare.len() > MAX_STEPS {
        return Err(invalid("too many operations in txn request"));
    }
    let compares = request.compare.into_iter().map(compare).collect::<Result<_, _>>()?;
    let (then, success) = branch(request.success)?;
    let (otherwise, failure) = branch(request.failure)?;
    let txn = Txn { compares, then, otherwise };
    Ok(Call { txn, branches: [success, failure], is_txn: true })
}

fn branch(requests: Vec<RequestOp>) -> Result<(Vec<Op>, Branch), Status> {
    if requests.len() > MAX_STEPS {
        return Err(invalid("too many operations in txn request"));
    }
    let (mut steps, mut branch) = (Vec::new(), Branch::new());
    for request in requests {
        let (own, finish) = match request.request {
            Some(RequestKind::Range(request)) => range(request)?,
            Some(RequestKind::Put(request)) => put(request)?,
            Some(RequestKind::DeleteRange(request)) => delete(request)?,
            Some(RequestKind::Txn(_)) => {
                return Err(Status::unimplemented("kvd does not support request_txn in txn"));
            }
            None => return Err(Status::invalid_argument("a request of txn is empty")),
        };
        branch.push((own.len(), finish));
        steps.extend(own);
    }
    let mut written = BTreeSet::new();
    for step in &steps {
        let Op::Put { key, .. } = step else { continue };
        // As in etcd, a deletion of all keys from one on may stand beside any put.
        let deletes = |step: &Op| match step {
            Op::Delete(Keys::From(_)) => false,
            Op::Delete(keys) => keys.contains(key.as_slice()),
            _ => false,
        };
        if !written.insert(key) || steps.iter().any(deletes) {
            return Err(invalid("duplicate key given in txn request"));
        }
    }
    Ok((steps, branch))
}

fn compare(message: CompareMessage) -> Result<Compare, Status> {
    only("compare", &[("range_end", !message.range_end.is_empty())])?;
    let is = match message.result() {
        CompareResult::Equal => Relation::Equal,
        CompareResult::Greater => Relation::Greater,
        CompareResult::Less => Relation::Less,
        CompareResult::NotEqual => Relation::NotEqual,
    };
    // No key has a negative number.
    let number = |number: i64| {
        let text = format!("compare: no key has the number {number}");
        u64::try_from(number).map_err(|_| Status::invalid_argument(text))
    };
    // An absent operand is 0 or empty, depending on the target.
    let to = match (message.target, message.operand) {
        (0, None) => Operand::Version(0),
        (1, None) => Operand::CreateRevision(0),
        (2, None) => Operand::ModRevision(0),
        (3, None) => Operand::Value(Bytes::default()),
        (0, Some(CompareOperand::Version(n))) => Operand::Version(number(n)?),
        (1, Some(CompareOperand::CreateRevision(n))) => Operand::CreateRevision(number(n)?),
        (2, Some(CompareOperand::ModRevision(n))) => Operand::ModRevision(number(n)?),
        (3, Some(CompareOperand::Value(value))) => Operand::Value(value.into()),
        // No key has a lease, so this is known: a version is at least 0.
        (4, None | Some(CompareOperand::Lease(0))) => {
            let is = if is == Relation::Equal { Relation::Less } else { Relation::Greater };
            return Ok(Compare { key: key(message.key)?, is, to: Operand::Version(u64::MAX) });
        }
        (4, _) => return Err(Status::unimplemented("kvd does not support leases in compare")),
        _ => return Err(Status::invalid_argument("target and operand of compare do not match")),
    };
    Ok(Compare { key: key(message.key)?, is, to })
}

fn answer(
    [then, otherwise]: [Branch; 2],
    is_txn: bool,
    reply: Reply,
    about: ResponseHeader,
) -> Result<Response, Status> {
    let Reply { revision, succeeded, results } = reply;
    let header = ResponseHeader { revision: revision as i64, ..about };
    let is_change =
        |result: &OpResult| !matches!(result, OpResult::Range(_) | OpResult::Deleted(0));
    let changes = results.iter().any(is_change);
    let (mut results, mut changed, mut responses) = (results.into_iter(), false, Vec::new());
    for (steps, finish) in if succeeded { then } else { otherwise } {
        let own: Vec<OpResult> = results.by_ref().take(steps).collect();
        changed |= own.iter().any(is_change);
        // Within a transaction, the headers have the revision alone: that after their own step.
        let revision = header.revision - i64::from(changes && !changed);
        let inner = ResponseHeader { revision, ..Default::default() };
        let inner = if is_txn { inner } else { header.clone() };
        responses.push(finish(own, Some(inner)).ok_or_else(|| too_large(changes))?);
    }
    if is_txn {
        let responses =
            responses.into_iter().map(|response| ResponseOp { response: Some(response) }).collect();
        return Ok(Response::Txn(TxnResponse { header: Some(header), succeeded, responses }));
    }
    match responses.pop() {
        Some(ResponseKind::Range(answer)) => Ok(Response::Range(answer)),
        Some(ResponseKind::Put(answer)) => Ok(Response::Put(answer)),
        Some(ResponseKind::DeleteRange(answer)) => Ok(Response::DeleteRange(answer)),
        None => Err(Status::internal("a call without an answer")),
    }
}

/// A part of the entries must not look like all of them: clients that set no limit do not look at
/// `more`.
fn too_large(changes: bool) -> Status {
    let limit = MAX_RANGE_BYTES >> 20;
    if changes {
        let text = "the request has taken effect, but its answer would have more than";
        return Status::unknown(format!("kvd: {text} {limit} MiB"));
    }
    let text = "set a limit, and continue after the last key while the answer has `more`";
    Status::resource_exhausted(format!("kvd: the answer would have more than {limit} MiB: {text}"))
}

/// The entries that a step has read, if there was such a step.
fn found(result: Option<OpResult>) -> Found {
    match result {
        Some(OpResult::Range(found)) => found,
        _ => Found::default(),
    }
}

/// Chooses and sorts entries. Returns them, and whether there are more.
fn arrange(request: &RangeRequest, found: Found) -> (Vec<KeyValue>, bool) {
    let Found { entries, mut more, .. } = found;
    let mut kvs: Vec<KeyValue> = entries.into_iter().map(key_value).collect();
    if !is_arranged(request) {
        return (kvs, more);
    }
    let within = |number, min, max| number >= min && (max == 0 || number <= max);
    kvs.retain(|kv| {
        within(kv.mod_revision, request.min_mod_revision, request.max_mod_revision)
            && within(kv.create_revision, request.min_create_revision, request.max_create_revision)
    });
    match request.sort_target {
        0 => {}
        1 => kvs.sort_by_key(|kv| kv.version),
        2 => kvs.sort_by_key(|kv| kv.create_revision),
        3 => kvs.sort_by_key(|kv| kv.mod_revision),
        _ => kvs.sort_by(|one, other| one.value.cmp(&other.value)),
    }
    if request.sort_order == 2 {
        kvs.reverse();
    }
    let limit = usize::try_from(request.limit).unwrap_or(0);
    if limit > 0 && kvs.len() > limit {
        kvs.truncate(limit);
        more = true;
    }
    if request.keys_only {
        kvs.iter_mut().for_each(|kv| kv.value = Vec::new());
    }
    (kvs, more)
}

fn key_value((key, entry): (Bytes, Entry)) -> KeyValue {
    KeyValue {
        key: key.as_slice().to_vec(),
        create_revision: entry.create_revision as i64,
        mod_revision: entry.mod_revision as i64,
        version: entry.version as i64,
        value: entry.value.as_slice().to_vec(),
        lease: 0,
    }
}

pub(super) fn header(service: &Service, revision: u64) -> ResponseHeader {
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
