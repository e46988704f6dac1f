//! Builds the bytes of HTTP/1.1 responses.
//!
//! A `status` is the end of the status line, such as `200 OK`. Errors of etcd's API arrive as a
//! gRPC [`Status`], and get the HTTP status and the JSON body that etcd's gateway would give them.

use grpc::{Code, Payload, Status};
use serde_json::{Value, json};

use super::request::Head;
use crate::front::answer::Output;
use crate::front::protocol::Context;

pub(super) const JSON: &str = "application/json";

/// The properties of a request that decide the form of its answer.
#[derive(Clone, Copy)]
pub(super) struct Framing {
    /// The connection is closed after the answer.
    closes: bool,
    /// The request was HEAD. The answer has the headers alone.
    is_head: bool,
    /// HTTP/1.0 has no chunks, and closes a connection unless the client asks to keep it.
    is_http_1_0: bool,
}

impl Framing {
    pub(super) fn for_request(head: &Head<'_>, context: &Context<'_>) -> Framing {
        let closes_by_default = head.is_http_1_0 && !head.has("connection", "keep-alive");
        let client_closes = head.has("connection", "close") || closes_by_default;
        Framing {
            closes: context.is_over_limit || context.is_stopping || client_closes,
            is_head: head.method == "HEAD",
            is_http_1_0: head.is_http_1_0,
        }
    }
}

/// The form of an answer that closes the connection, because the next request cannot be located.
const CLOSING: Framing = Framing { closes: true, is_head: false, is_http_1_0: false };

/// A response that refuses a request and closes the connection.
pub(in crate::front) fn refuse(status: &str, text: &str) -> Output {
    text_response(status, &format!("{text}\n"), CLOSING)
}

/// A response that closes the connection because the request exceeds the memory budget.
pub(in crate::front) fn out_of_memory() -> Output {
    error_response(&grpc::no_room(), CLOSING)
}

/// An error response, with the HTTP status that etcd's gateway uses for it.
pub(super) fn error_response(problem: &Status, framing: Framing) -> Output {
    let status = match problem.code() {
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => "400 Bad Request",
        Code::Unauthenticated => "401 Unauthorized",
        Code::PermissionDenied => "403 Forbidden",
        Code::NotFound => "404 Not Found",
        Code::ResourceExhausted => "429 Too Many Requests",
        Code::Unimplemented => "501 Not Implemented",
        Code::Unavailable => "503 Service Unavailable",
        Code::DeadlineExceeded => "504 Gateway Timeout",
        _ => "500 Internal Server Error",
    };
    json_response(status, &error_json(problem), framing)
}

fn error_json(problem: &Status) -> Value {
    let text = problem.message();
    json!({ "error": text, "code": problem.code() as i32, "message": text })
}

pub(super) fn text_response(status: &str, text: &str, framing: Framing) -> Output {
    response(status, "text/plain", Vec::from(text).into(), framing)
}

pub(super) fn json_response(status: &str, value: &Value, framing: Framing) -> Output {
    response(status, JSON, value.to_string().into_bytes().into(), framing)
}

pub(super) fn response(
    status: &str,
    content_type: &str,
    body: Payload,
    framing: Framing,
) -> Output {
    let Framing { closes, is_head, is_http_1_0 } = framing;
    let connection = match (closes, is_http_1_0) {
        (true, _) => "Connection: close\r\n",
        (false, true) => "Connection: keep-alive\r\n",
        (false, false) => "",
    };
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: {content_type}\r\n\
         Content-Length: {}\r\n{connection}\r\n",
        body.len()
    );

    let mut bytes = if is_head { Payload::default() } else { body };
    bytes.prepend(head.as_bytes());
    Output { bytes, close: closes, ..Output::default() }
}

/// Refuses a watch in a form that its client notices.
///
/// etcd3gw, which uses Python's package requests, ignores the status and the content of an error,
/// and would wait for events for ever. It raises an exception only if the answer is not valid HTTP,
/// and then shows this line. Other clients read the answer to a watch only in chunks.
pub(super) fn refuse_watch(head: &Head<'_>, framing: Framing) -> Output {
    let refusal = Status::unimplemented("kvd does not support /v3/watch");
    let text = if head.values("user-agent").any(|agent| agent.starts_with(b"python-requests/")) {
        format!("{}\r\n", refusal.message())
    } else if framing.is_http_1_0 {
        return error_response(&refusal, framing);
    } else {
        let body = error_json(&refusal).to_string();
        format!(
            "HTTP/1.1 501 Not Implemented\r\nContent-Type: {JSON}\r\nTransfer-Encoding: chunked\r\n\
             Connection: close\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n",
            body.len()
        )
    };
    Output { bytes: text.into_bytes().into(), close: true, used: 0 }
}
