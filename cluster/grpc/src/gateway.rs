//! Executes calls that arrive as JSON, as etcd's gateway does.
//!
//! The caller provides the transport. The path selects the types of the request and of its answer
//! ([`read_json`]), and the same [`Backend`] executes the call as for gRPC.

use serde_json::Value;
use tonic::Status;

use crate::json::{self, Json};
use crate::routes::{into_request, read_json};
use crate::{Backend, Budget, Request, Response, Share, size};

/// The initial size of the buffer for an answer in JSON, which is enough for a small one.
const JSON_BUFFER_BYTES: usize = 256;

/// Writes the answer to a call as JSON.
pub(crate) type WriteJson = fn(Response) -> Result<Vec<u8>, Status>;

/// Executes the call with this path of etcd's JSON gateway, such as `/v3/kv/range`. The caller has
/// checked that the client may call.
pub fn call_json(
    backend: &impl Backend,
    path: &str,
    body: &[u8],
    on_result: impl FnOnce(Result<Value, Status>) + Send + 'static,
) {
    let unlimited = Budget::new(usize::MAX).share();
    let parse = |text: Vec<u8>| {
        serde_json::from_slice(&text).map_err(|problem| Status::internal(problem.to_string()))
    };
    call_json_within(backend, path, body, &unlimited, move |text| on_result(text.and_then(parse)));
}

/// Like [`call_json`], but charges the call's memory to a share of a budget, and returns the answer
/// as JSON text.
pub fn call_json_within(
    backend: &impl Backend,
    path: &str,
    body: &[u8],
    share: &Share,
    on_result: impl FnOnce(Result<Vec<u8>, Status>) + Send + 'static,
) {
    let (request, write) = match read_json(path, body) {
        Ok(call) => call,
        Err(problem) => return on_result(Err(problem)),
    };

    let is_learner = path == "/v3/maintenance/status" && backend.is_learner();
    let on_answer = move |answer: Result<Response, Status>| {
        let mut text = answer.and_then(write);
        if is_learner && let Ok(status) = &mut text {
            append_is_learner(status);
        }
        on_result(text);
    };
    backend.call_within(request, share, Box::new(on_answer));
}

/// Reads the arguments of one type of call. Returns them with the function that writes its answer.
pub(crate) fn decode_call<Args, Answer>(body: &[u8]) -> Result<(Request, WriteJson), Status>
where
    Args: Json + Into<Request> + 'static,
    Answer: Json + TryFrom<Response, Error = Status>,
{
    size::check_json(body)?;
    let write: WriteJson = |answer| {
        let mut text = Vec::with_capacity(JSON_BUFFER_BYTES);
        Answer::try_from(answer)?.write_json(&mut text);
        Ok(text)
    };
    Ok((into_request(json::read::<Args>(body)?)?, write))
}

/// Adds etcd's field `isLearner` to the JSON text of a status. `StatusResponse` cannot have it,
/// because a new field would break the backends that construct that struct.
fn append_is_learner(text: &mut Vec<u8>) {
    text.pop(); // the closing brace
    text.extend_from_slice(br#","isLearner":true}"#);
}
