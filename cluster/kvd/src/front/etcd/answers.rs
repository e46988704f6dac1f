//! Builds etcd's responses from the replies of the store.
//!
//! The store executes every call as a transaction, whose reply does not say what the client asked
//! for. So the translation of a request also yields a [`ResponsePlan`], with an [`OpPlan`] for each
//! range, put or deletion. The plan turns the reply into the response that the client expects.

use grpc::messages::{
    DeleteRangeResponse, KeyValue, PutResponse, RangeResponse, ResponseHeader, ResponseKind,
    ResponseOp, TxnResponse,
};
use grpc::{Response, Status};

use crate::front::answer::StoredValue;
use crate::store::{Bytes, Entry, Found, MAX_RANGE_BYTES, OpResult, Reply};

/// What is needed to turn the store's reply into the response to a call.
pub(super) struct ResponsePlan {
    /// The operations that run if all comparisons hold.
    pub(super) then: Vec<OpPlan>,
    /// The operations that run if one does not.
    pub(super) otherwise: Vec<OpPlan>,
    /// `false` if the call is a single range, put or deletion.
    pub(super) is_txn: bool,
}

/// How to build the response to one request. It consumes the result of one step of the transaction,
/// unless stated otherwise.
pub(super) enum OpPlan {
    Range {
        /// The client has set a limit, so it will check `more`.
        is_limited: bool,
        /// The revision at which the client wants to read; 0 or less means the current one.
        revision: i64,
    },
    Put {
        /// The key, if the client wants the previous entry.
        prev_key: Option<Bytes>,
    },
    Delete {
        /// The client wants the deleted entries, so an extra step has read them first.
        reads_first: bool,
    },
}

impl ResponsePlan {
    /// Drops the previous entries of puts that the client does not want.
    pub(super) fn drop_unwanted_entries(&self, reply: &mut Reply) {
        let op_plans = if reply.succeeded { &self.then } else { &self.otherwise };
        let puts = op_plans.iter().filter(|op_plan| matches!(op_plan, OpPlan::Put { .. }));
        let results = reply.results.iter_mut().filter(|result| matches!(result, OpResult::Put(_)));
        for (op_plan, result) in puts.zip(results) {
            if let OpPlan::Put { prev_key: None } = op_plan {
                *result = OpResult::Put(None);
            }
        }
    }

    /// Builds the response from a reply that has been through [`Self::drop_unwanted_entries`].
    /// `header` describes this server, and gets its revision from the reply.
    pub(super) fn answer(self, reply: Reply, header: ResponseHeader) -> Result<Response, Status> {
        let has_effect = has_changed(&reply);
        if response_bytes(&reply) > MAX_RANGE_BYTES {
            return Err(too_large(has_effect));
        }

        let Reply { revision, succeeded, results } = reply;
        let header = ResponseHeader { revision: revision as i64, ..header };
        let op_plans = if succeeded { self.then } else { self.otherwise };
        let mut results = StepResults::new(results, header.revision);

        let mut responses = Vec::new();
        for op_plan in op_plans {
            op_plan.check_revision(header.revision)?;
            let result = results.take_for(&op_plan);
            // Within a transaction, a header contains only the revision after its own operation.
            let op_header = if self.is_txn {
                ResponseHeader { revision: results.revision, ..Default::default() }
            } else {
                header.clone()
            };
            let response = op_plan.answer(result, op_header);
            responses.push(response.map_err(|Truncated| too_large(has_effect))?);
        }

        if self.is_txn {
            Ok(txn_response(header, succeeded, responses))
        } else {
            single_response(responses.pop())
        }
    }
}

/// Hands out a transaction's results in order, and tracks the store's revision along the way. The
/// whole transaction raises the revision by one, with its first change.
struct StepResults {
    remaining: std::vec::IntoIter<OpResult>,
    /// The revision after the steps that have been taken so far.
    revision: i64,
    final_revision: i64,
}

/// The results that belong to one of the client's operations.
struct OpOutput {
    /// The entries that were read before a deletion, if the client wants them.
    previous: Found,
    result: Option<OpResult>,
}

/// The store has cut a range short in a way that the client would not notice or cannot resume.
struct Truncated;

impl StepResults {
    fn new(results: Vec<OpResult>, final_revision: i64) -> StepResults {
        let revision =
            if results.iter().any(is_change) { final_revision - 1 } else { final_revision };
        StepResults { remaining: results.into_iter(), revision, final_revision }
    }

    fn take_for(&mut self, op_plan: &OpPlan) -> OpOutput {
        let previous = match op_plan {
            OpPlan::Delete { reads_first: true } => range_result(self.remaining.next()),
            _ => Found::default(),
        };
        let result = self.remaining.next();
        if result.as_ref().is_some_and(is_change) {
            self.revision = self.final_revision;
        }
        OpOutput { previous, result }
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

impl OpPlan {
    /// Rejects a read at any revision but the current one. The store keeps no history, so to a
    /// client it appears to be compacted immediately.
    fn check_revision(&self, current: i64) -> Result<(), Status> {
        let OpPlan::Range { revision: wanted, .. } = *self else { return Ok(()) };
        if wanted <= 0 || wanted == current {
            return Ok(());
        }
        let problem = if wanted < current { "has been compacted" } else { "is a future revision" };
        Err(Status::out_of_range(format!("etcdserver: mvcc: required revision {problem}")))
    }

    /// Builds the response to this operation.
    fn answer(self, output: OpOutput, header: ResponseHeader) -> Result<ResponseKind, Truncated> {
        let OpOutput { previous, result } = output;
        let header = Some(header);
        match self {
            OpPlan::Range { is_limited, .. } => {
                let Found { entries, count, more } = range_result(result);
                if more && (!is_limited || entries.is_empty()) {
                    return Err(Truncated);
                }
                let kvs = entries.into_iter().map(key_value).collect();
                Ok(ResponseKind::Range(RangeResponse { header, kvs, more, count: count as i64 }))
            }
            OpPlan::Put { prev_key } => {
                let before = if let Some(OpResult::Put(before)) = result { before } else { None };
                let prev_kv = prev_key.zip(before).map(key_value);
                Ok(ResponseKind::Put(PutResponse { header, prev_kv }))
            }
            OpPlan::Delete { .. } => {
                let deleted = if let Some(OpResult::Deleted(count)) = result { count } else { 0 };
                if previous.more {
                    return Err(Truncated);
                }
                let prev_kvs = previous.entries.into_iter().map(key_value).collect();
                let answer = DeleteRangeResponse { header, deleted: deleted as i64, prev_kvs };
                Ok(ResponseKind::DeleteRange(answer))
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
        value: grpc::Bytes::from_owner(StoredValue(entry.value)),
        lease: 0,
    }
}
