//! Builds etcd's responses from the replies of the store.
//!
//! The store executes every call as a transaction, whose reply does not say what the client asked
//! for. So the translation of a request also yields a [`Form`], which has a [`Shape`] for each
//! range, put or deletion, and turns the reply into the response that the client expects.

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
    Delete {
        /// The client wants the deleted entries, so an extra step has read them first.
        reads_first: bool,
    },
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
    /// `header` describes this server, and gets its revision from the reply.
    pub(super) fn answer(self, reply: Reply, header: ResponseHeader) -> Result<Response, Status> {
        let has_effect = has_changed(&reply);
        if response_bytes(&reply) > MAX_RANGE_BYTES {
            return Err(too_large(has_effect));
        }

        let Reply { revision, succeeded, results } = reply;
        let header = ResponseHeader { revision: revision as i64, ..header };
        let shapes = if succeeded { self.then } else { self.otherwise };
        let mut results = results.into_iter();
        let mut is_before_first_change = has_effect;
        let mut responses = Vec::new();
        for shape in shapes {
            let read = match shape {
                Shape::Delete { reads_first: true } => results.next(),
                _ => None,
            };
            let result = results.next();
            if result.as_ref().is_some_and(is_change) {
                is_before_first_change = false;
            }

            // Within a transaction, each response's header contains only the revision after its own
            // step. The whole transaction raises the revision by one, with its first change.
            let step_header = if self.is_txn {
                let revision =
                    if is_before_first_change { header.revision - 1 } else { header.revision };
                ResponseHeader { revision, ..Default::default() }
            } else {
                header.clone()
            };
            if let Shape::Range { revision, .. } = shape {
                check_revision(revision, header.revision)?;
            }
            let response = shape.answer(read, result, step_header);
            responses.push(response.ok_or_else(|| too_large(has_effect))?);
        }

        if self.is_txn {
            Ok(txn_response(header, succeeded, responses))
        } else {
            single_response(responses.pop())
        }
    }
}

fn txn_response(header: ResponseHeader, succeeded: bool, responses: Vec<ResponseKind>) -> Response {
    let responses = responses.into_iter().map(|kind| ResponseOp { response: Some(kind) }).collect();
    Response::Txn(TxnResponse { header: Some(header), succeeded, responses })
}

/// The response to a call that is a single range, put or deletion.
fn single_response(response: Option<ResponseKind>) -> Result<Response, Status> {
    match response {
        Some(ResponseKind::Range(answer)) => Ok(Response::Range(answer)),
        Some(ResponseKind::Put(answer)) => Ok(Response::Put(answer)),
        Some(ResponseKind::DeleteRange(answer)) => Ok(Response::DeleteRange(answer)),
        None => Err(Status::internal("the store returned no result for this call")),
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
                let Found { entries, count, more } = range_result(result);
                if more && (!is_limited || entries.is_empty()) {
                    return None;
                }
                let kvs = entries.into_iter().map(key_value).collect();
                Some(ResponseKind::Range(RangeResponse { header, kvs, more, count: count as i64 }))
            }
            Shape::Put(key) => {
                let before = if let Some(OpResult::Put(before)) = result { before } else { None };
                let prev_kv = key.zip(before).map(key_value);
                Some(ResponseKind::Put(PutResponse { header, prev_kv }))
            }
            Shape::Delete { .. } => {
                let deleted = if let Some(OpResult::Deleted(count)) = result { count } else { 0 };
                let previous = range_result(read);
                if previous.more {
                    return None;
                }
                let prev_kvs = previous.entries.into_iter().map(key_value).collect();
                let answer = DeleteRangeResponse { header, deleted: deleted as i64, prev_kvs };
                Some(ResponseKind::DeleteRange(answer))
            }
        }
    }
}

/// The bytes of keys and values in the response, including the previous values of puts.
fn response_bytes(reply: &Reply) -> usize {
    let previous = |result: &OpResult| match result {
        OpResult::Put(Some(before)) => before.value.len(),
        _ => 0,
    };
    reply.bytes() + reply.results.iter().map(previous).sum::<usize>()
}

/// Only the current revision is kept, so to a client the store appears to be compacted immediately.
fn check_revision(wanted: i64, current: i64) -> Result<(), Status> {
    if wanted <= 0 || wanted == current {
        return Ok(());
    }
    let problem = if wanted < current { "has been compacted" } else { "is a future revision" };
    Err(Status::out_of_range(format!("etcdserver: mvcc: required revision {problem}")))
}

fn is_change(result: &OpResult) -> bool {
    !matches!(result, OpResult::Range(_) | OpResult::Deleted(0))
}

/// Whether the transaction has changed the store.
pub(super) fn has_changed(reply: &Reply) -> bool {
    reply.results.iter().any(is_change)
}

/// The error for a truncated range. It must not pass for a complete one, and clients that set no
/// limit do not check `more`.
fn too_large(has_effect: bool) -> Status {
    let limit = MAX_RANGE_BYTES >> 20;
    if has_effect {
        let text = "the request has taken effect, but its answer would have more than";
        return Status::unknown(format!("kvd: {text} {limit} MiB"));
    }
    let text = "set a limit, and continue after the last key while the answer has `more`";
    Status::resource_exhausted(format!("kvd: the answer would have more than {limit} MiB: {text}"))
}

/// The entries that a step has read, if there was such a step.
fn range_result(result: Option<OpResult>) -> Found {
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
