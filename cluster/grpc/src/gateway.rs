//! Executes calls that arrive as JSON, as etcd's gateway does.
//!
//! The caller provides the transport. The path selects the types of the request and of its answer
//! ([`read_json`]), and the same [`Backend`] executes the call as for gRPC.

use tonic::Status;

use crate::json::{self, Json};
use crate::routes::{into_request, read_json};
use crate::{Backend, Payload, Request, Response, Role, Share, size};

/// The initial size of the buffer for an answer in JSON, which is enough for a small one.
const JSON_BUFFER_BYTES: usize = 256;

/// Writes the answer to a call as JSON.
pub(crate) type WriteJson = fn(Response) -> Result<Payload, Status>;

/// Executes the call with this path of etcd's JSON gateway, such as `/v3/kv/range`. The caller has
/// found out the client's `role`. The call's memory is charged to `share`, and its answer is JSON
/// text.
pub fn call_json(
    backend: &impl Backend,
    role: Role,
    path: &str,
    body: &[u8],
    share: &Share,
    on_result: impl FnOnce(Result<Payload, Status>) + Send + 'static,
) {
    let (request, write) = match read_json(path, body) {
        Ok(call) => call,
        Err(problem) => return on_result(Err(problem)),
    };
    if let Err(refusal) = role.authorise(&request) {
        return on_result(Err(refusal));
    }

    backend.call(request, share, Box::new(move |answer| on_result(answer.and_then(write))));
}

/// Reads the arguments of one type of call. Returns them with the function that writes its answer.
pub(crate) fn decode_call<Args, Answer>(body: &[u8]) -> Result<(Request, WriteJson), Status>
where
    Args: Json + Into<Request> + 'static,
    Answer: Json + TryFrom<Response, Error = Status>,
{
    size::check_json(body)?;
    let write: WriteJson = |answer| {
        let mut text = Payload::from(Vec::with_capacity(JSON_BUFFER_BYTES));
        Answer::try_from(answer)?.write_json(&mut text);
        Ok(text)
    };
    Ok((into_request(json::read::<Args>(body)?)?, write))
}
