//! Builds etcd's responses from the replies of the store.

use grpc::messages::{
    DeleteRangeResponse, KeyValue, PutResponse, RangeResponse, ResponseHeader, ResponseKind,
    ResponseOp, TxnResponse,
};
use grpc::{Response, Status};

use crate::store::{Bytes, Entry, Found, MAX_RANGE_BYTES, OpResult, Reply};

/// What is needed to turn the store's reply into the response to a call.
pub(super) struct Form {
    /// The shapes of the responses in the two branches: if the comparisons hold, and if they do
    /// not.
    pub(super) then: Vec<Shape>,
    pub(super) otherwise: Vec<Shape>,
    /// `false` if the call is a single range, put or deletion.
    pub(super) is_txn: bool,
}

/// How to build the response to one request. It consumes the result of one step of the transaction,
/// unless stated otherwise.
pub(super) enum Shape {
    Range {
        /// The client has set a limit, so it will check `more`.
        is_limited: bool,
        /// The revision at which the client wants to read; 0 or less means the current one.
        revision: i64,
    },
    /// Holds the key if the client wants the previous entry.
    Put(Option<Bytes>),
    /// `true` if an extra step before the deletion has read the entries.
    Delete(bool),
}

impl Form {
    /// Drops the previous entries of puts that the client does not want.
    pub(super) fn trim(&self, reply: &mut Reply) {
        let shapes = if reply.succeeded { &self.then } else { &self.otherwise };
        let puts = shapes.iter().filter(|shape| matches!(shape, Shape::Put(_)));
        let results = reply.results.iter_mut().filter(|result| matches!(result, OpResult::Put(_)));
        for (shape, result) in puts.zip(results) {
            if let Shape::Put(None) = shape {
                *result = OpResult::Put(None);
            }
        }
    }

    /// Builds the response from a reply that has been through [`trim`](Form::trim).
    pub(super) fn answer(self, reply: Reply, about: ResponseHeader) -> Result<Response, Status> {
        let changes = has_changed(&reply);
        let previous = |result: &OpResult| match result {
            OpResult::Put(Some(before)) => before.value.len(),
            _ => 0,
        };
        if reply.bytes() + reply.results.iter().map(previous).sum::<usize>() > MAX_RANGE_BYTES {
            return Err(too_large(changes));
        }
        let Reply { revision, succeeded, results } = reply;
        let header = ResponseHeader { revision: revision as i64, ..about };
        let (mut results, mut changed, mut responses) = (results.into_iter(), false, Vec::new());
        for shape in if succeeded { self.then } else { self.otherwise } {
            let read = matches!(shape, Shape::Delete(true)).then(|| results.next()).flatten();
            let result = results.next();
            changed |= result.as_ref().is_some_and(is_change);
            // Within a transaction, each response's header contains only the revision after its own
            // step.
            let revision = header.revision - i64::from(changes && !changed);
            let inner = ResponseHeader { revision, ..Default::default() };
            let inner = if self.is_txn { inner } else { header.clone() };
            if let Shape::Range { revision, .. } = shape {
                check_revision(revision, header.revision)?;
            }
            responses.push(shape.answer(read, result, inner).ok_or_else(|| too_large(changes))?);
        }
        if self.is_txn {
            let responses = responses.into_iter().map(|it| ResponseOp { response: Some(it) });
            let responses = responses.collect();
            return Ok(Response::Txn(TxnResponse { header: Some(header), succeeded, responses }));
        }
        match responses.pop() {
            Some(ResponseKind::Range(answer)) => Ok(Response::Range(answer)),
            Some(ResponseKind::Put(answer)) => Ok(Response::Put(answer)),
            Some(ResponseKind::DeleteRange(answer)) => Ok(Response::DeleteRange(answer)),
            None => Err(Status::internal("the store returned no result for this call")),
        }
    }
}

impl Shape {
    /// `read` is the result of the step before a deletion. Returns `None` if the response would be
    /// truncated although the client has set no limit.
    fn answer(
        self,
        read: Option<OpResult>,
        result: Option<OpResult>,
        header: ResponseHeader,
    ) -> Option<ResponseKind> {
        let header = Some(header);
        match self {
            Shape::Range { is_limited, .. } => {
                let Found { entries, count, more } = found(result);
                if more && (!is_limited || entries.is_empty()) {
                    return None;
                }
                let (kvs, count) = (entries.into_iter().map(key_value).collect(), count as i64);
                Some(ResponseKind::Range(RangeResponse { header, kvs, more, count }))
            }
            Shape::Put(key) => {
                let before = if let Some(OpResult::Put(before)) = result { before } else { None };
                let prev_kv = key.zip(before).map(key_value);
                Some(ResponseKind::Put(PutResponse { header, prev_kv }))
            }
            Shape::Delete(_) => {
                let deleted = if let Some(OpResult::Deleted(count)) = result { count } else { 0 };
                let gone = Some(found(read)).filter(|gone| !gone.more)?;
                let prev_kvs = gone.entries.into_iter().map(key_value).collect();
                let answer = DeleteRangeResponse { header, deleted: deleted as i64, prev_kvs };
                Some(ResponseKind::DeleteRange(answer))
            }
        }
    }
}

/// Only the current revision is kept, so to a client the store appears to be compacted immediately.
fn check_revision(wanted: i64, present: i64) -> Result<(), Status> {
    let problem = match wanted {
        _ if wanted <= 0 || wanted == present => return Ok(()),
        _ if wanted < present => "has been compacted",
        _ => "is a future revision",
    };
    Err(Status::out_of_range(format!("etcdserver: mvcc: required revision {problem}")))
}

fn is_change(result: &OpResult) -> bool {
    !matches!(result, OpResult::Range(_) | OpResult::Deleted(0))
}

pub(super) fn has_changed(reply: &Reply) -> bool {
    reply.results.iter().any(is_change)
}

/// The error for a truncated range. It must not pass for a complete one, and clients that set no
/// limit do not check `more`.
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
