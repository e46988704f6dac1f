//! HTTP/1.1: health, metrics, and etcd's JSON gateway.
//!
//! | request | answer |
//! |---|---|
//! | `GET /livez` | 200 while the server runs |
//! | `GET /readyz`, `GET /health` | 200 if the server has the leader's entries, and room |
//! | `GET /metrics` | counts and times for Prometheus |
//! | `GET /version` | the version of etcd's API |
//! | `POST /v3/…` | the calls of [`etcd`](super::etcd), as JSON |
//!
//! HEAD is answered as GET, without the body. With TLS, all requests except the first two need a
//! client certificate, or the token in the header `Authorization`.

use std::sync::Arc;

use grpc::{Code, Status};
use serde_json::{Value, json};

use super::answer::Output;
use super::etcd::{Calls, VERSION};
use super::protocol::{Context, Parsed};
use crate::access::Access;

const MAX_HEADERS: usize = 64;

/// The most bytes before the body.
const MAX_HEAD: usize = 32 << 10;

#[derive(Clone, Copy)]
struct Form {
    closes: bool,
    /// The request was HEAD. The answer has the headers alone.
    is_head: bool,
}

/// Parses the next request. `continued`: the client was asked for the body of this request.
/// `monitoring`: only monitoring is served.
pub(super) fn parse(
    input: &[u8],
    monitoring: bool,
    continued: &mut bool,
    context: &Context<'_>,
) -> Parsed {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut request = httparse::Request::new(&mut headers);
    let bad = |status, text: &str| {
        let form = Form { closes: true, is_head: false };
        Parsed::Done(input.len(), response(status, "text/plain", text.as_bytes(), form))
    };
    let head = match request.parse(input) {
        Ok(httparse::Status::Complete(bytes)) => bytes,
        Ok(httparse::Status::Partial) if input.len() <= MAX_HEAD => return Parsed::Incomplete,
        Ok(httparse::Status::Partial) => return bad("431 Request Header Fields Too Large", ""),
        Err(problem) => return bad("400 Bad Request", &format!("{problem}\n")),
    };
    let all = |name: &'static str| {
        let found = request.headers.iter().filter(move |h| h.name.eq_ignore_ascii_case(name));
        found.map(|header| String::from_utf8_lossy(header.value).trim().to_ascii_lowercase())
    };
    let header = |name| all(name).next();
    if header("transfer-encoding").is_some() {
        return bad("411 Length Required", "send the body with a Content-Length\n");
    }
    let length = header("content-length").unwrap_or_else(|| "0".to_owned());
    let is_number = !length.is_empty() && length.bytes().all(|digit| digit.is_ascii_digit());
    if !is_number || all("content-length").any(|other| other != length) {
        return bad("400 Bad Request", "Content-Length must be one number\n");
    }
    let length = match length.parse::<usize>() {
        Ok(length) if length <= context.limits.request_bytes - MAX_HEAD => length,
        _ => {
            let limit = context.limits.request_bytes - MAX_HEAD;
            let text = format!("the request has more than {limit} bytes\n");
            return bad("413 Content Too Large", &text);
        }
    };
    let Some(body) = input.get(head..head + length) else {
        let waits = header("expect").is_some_and(|expected| expected == "100-continue");
        if waits && !std::mem::replace(continued, true) {
            return Parsed::Done(0, b"HTTP/1.1 100 Continue\r\n\r\n".to_vec().into());
        }
        return Parsed::Incomplete;
    };
    *continued = false;
    let used = head + length;
    let old = request.version == Some(0);
    let closes = context.is_crowded
        || context.ends
        || match header("connection") {
            Some(wish) => wish.contains("close") || old && !wish.contains("keep-alive"),
            None => old,
        };
    context.service.stats.http.add(1);
    let method = request.method.unwrap_or_default();
    let form = Form { closes, is_head: method == "HEAD" };
    let path = request.path.unwrap_or_default().split('?').next().unwrap_or_default();
    // The absolute form, as proxies send it.
    let path = match path.split_once("://") {
        Some((_, rest)) => rest.find('/').map_or("/", |slash| &rest[slash..]),
        None => path,
    };
    let text = |status, text: &str| {
        Parsed::Done(used, response(status, "text/plain", text.as_bytes(), form))
    };
    let token = request.headers.iter().find(|h| h.name.eq_ignore_ascii_case("authorization"));
    let token = token.map(|header| header.value.strip_prefix(b"Bearer ").unwrap_or(header.value));
    let accepted = |access: &Access| token.is_some_and(|token| access.accepts(token));
    let trusted = context.trusted.get() || context.service.access.as_ref().is_some_and(accepted);
    match (if method == "HEAD" { "GET" } else { method }, path) {
        ("GET", "/livez") => text("200 OK", "ok\n"),
        ("GET", "/readyz" | "/health") => {
            ready(path == "/health", form, context);
            Parsed::Later(used)
        }
        // HAProxy checks servers in this way.
        ("OPTIONS", _) => text("200 OK", ""),
        _ if !trusted && path != "/v3/auth/authenticate" => {
            let text = "connect with a certificate, or send the token as Authorization";
            Parsed::Done(used, problem(&Status::unauthenticated(text), form))
        }
        ("GET", "/metrics") => text("200 OK", &context.service.metrics(context.clients)),
        ("GET", "/version") => {
            let version = json!({ "etcdserver": VERSION, "etcdcluster": VERSION });
            Parsed::Done(used, json_response("200 OK", &version, form))
        }
        ("POST", path) if path.starts_with("/v3/") && !monitoring => {
            let answer = context.answer();
            let calls = Calls { service: Arc::clone(context.service), are_grpc: false };
            grpc::call_json(&calls, path, body, move |outcome| {
                answer.give(match outcome {
                    Ok(value) => json_response("200 OK", &value, form),
                    Err(status) => problem(&status, form),
                });
            });
            Parsed::Later(used)
        }
        _ if context.is_crowded => {
            let full = Status::unavailable("kvd: max number of clients reached");
            Parsed::Done(used, problem(&full, form))
        }
        _ => text("404 Not Found", "there are /livez, /readyz, /metrics, /version, /v3/kv/…\n"),
    }
}

/// The answer to a client that must connect in another way.
pub(super) fn refuse(text: &str) -> Output {
    let form = Form { closes: true, is_head: false };
    response("400 Bad Request", "text/plain", format!("{text}\n").as_bytes(), form)
}

/// Answers once the server has checked whether it is ready.
fn ready(as_json: bool, form: Form, context: &Context<'_>) {
    let answer = context.answer();
    context.service.check_ready(Box::new(move |checked| {
        let status = if checked.is_ok() { "200 OK" } else { "503 Service Unavailable" };
        answer.give(if as_json {
            json_response(status, &json!({ "health": checked.is_ok().to_string() }), form)
        } else {
            let text = format!("{}\n", checked.err().unwrap_or("ok"));
            response(status, "text/plain", text.as_bytes(), form)
        });
    }));
}

/// An error, with the status that etcd's gateway has for it.
fn problem(problem: &Status, form: Form) -> Output {
    let status = match problem.code() {
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => "400 Bad Request",
        Code::Unauthenticated => "401 Unauthorized",
        Code::NotFound => "404 Not Found",
        Code::ResourceExhausted => "429 Too Many Requests",
        Code::Unimplemented => "501 Not Implemented",
        Code::Unavailable => "503 Service Unavailable",
        Code::DeadlineExceeded => "504 Gateway Timeout",
        _ => "500 Internal Server Error",
    };
    let (text, code) = (problem.message(), problem.code() as i32);
    json_response(status, &json!({ "error": text, "code": code, "message": text }), form)
}

fn json_response(status: &str, value: &Value, form: Form) -> Output {
    response(status, "application/json", value.to_string().as_bytes(), form)
}

fn response(status: &str, kind: &str, body: &[u8], Form { closes, is_head }: Form) -> Output {
    let connection = if closes { "Connection: close\r\n" } else { "" };
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: {kind}\r\nContent-Length: {}\r\n{connection}\r\n",
        body.len()
    );
    let body = if is_head { &[] } else { body };
    let mut bytes = Vec::with_capacity(head.len() + body.len());
    bytes.extend_from_slice(head.as_bytes());
    bytes.extend_from_slice(body);
    Output { bytes, close: closes, ..Output::default() }
}
