//! etcd's key/value API over gRPC, for `etcdctl` and the libraries of etcd.
//!
//! ```text
//!   kvd's port ─▶ Server::accept ─▶ TLS ─▶ HTTP/2 ─▶ messages ─▶ Backend
//! ```
//! This crate contains the messages and the transport. The [`Backend`] executes the calls. It is
//! the only crate of the workspace that uses tokio, on a thread of its own.
//!
//! [`call_json`] executes the same calls for a client that sends them as JSON over another
//! transport. A call that does not exist is answered with `Unimplemented` and its name.
//!
//! The requests and answers of all connections share a [`Budget`] of memory.
#![doc(hidden)] // internal: not part of the API reference, and new items are not promised
#![forbid(unsafe_code)]

mod budget;
mod call;
mod json;
mod limits;
pub mod messages;
mod progress;
mod server;
mod size;

use hyper::body::Incoming;
use serde_json::Value;
use tonic::body::Body;
use tonic::codegen::http;

pub use budget::{Budget, Share};
use call::Caller;
pub use json::Json;
pub use limits::Limits;
use messages::*;
pub use server::Server;
pub use tonic::{Code, Status};

/// The first bytes of an HTTP/2 connection without TLS.
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0";

/// The protocol that gRPC offers in a TLS handshake (ALPN).
pub const PROTOCOL: &[u8] = b"h2";

// The paths of calls that are treated specially.
const AUTHENTICATE: &str = "/etcdserverpb.Auth/Authenticate";
const SNAPSHOT: &str = "/etcdserverpb.Maintenance/Snapshot";
const STATUS: &str = "/etcdserverpb.Maintenance/Status";
const TXN: &str = "/etcdserverpb.KV/Txn";
const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// The value of [`AlarmRequest::action`] that raises an alarm.
const ACTIVATE: i32 = 1;

/// The initial size of the buffer for an answer in JSON, which is enough for a small one.
const JSON_BUFFER_BYTES: usize = 256;

/// Generates [`Request`], [`Response`], their conversions and both routers from a table of calls.
///
/// ```text
///   Variant(gRPC path, JSON path): request => response,       the backend executes this call
///   ;
///   Variant as (gRPC path, JSON path): request => response,   a stub
/// ```
/// For a stub, the backend executes `Variant` instead, and only the header of its answer is kept.
macro_rules! calls {
    (
        $($(#[$about:meta])* $call:ident($path:literal, $json:literal):
            $request:ident => $response:ident,)*
        ;
        $($executed:ident as ($stub_path:literal, $stub_json:literal):
            $stub_request:ident => $stub_response:ident,)*
    ) => {
        /// A call with its arguments.
        #[derive(Clone, PartialEq, Debug)]
        pub enum Request {
            $($(#[$about])* $call($request),)*
        }

        /// The answer to the [`Request`] of the same name.
        #[derive(Clone, PartialEq, Debug)]
        pub enum Response {
            $($call($response),)*
        }

        $(impl From<$request> for Request {
            fn from(request: $request) -> Request {
                Request::$call(request)
            }
        }

        impl TryFrom<Response> for $response {
            type Error = Status;

            fn try_from(response: Response) -> Result<$response, Status> {
                match response {
                    Response::$call(response) => Ok(response),
                    other => Err(Status::internal(format!("unexpected response: {other:?}"))),
                }
            }
        })*

        $(impl From<$stub_request> for Request {
            fn from(_: $stub_request) -> Request {
                Request::$executed(Default::default())
            }
        }

        impl TryFrom<Response> for $stub_response {
            type Error = Status;

            #[allow(clippy::needless_update, reason = "some answers have more than a header")]
            fn try_from(response: Response) -> Result<$stub_response, Status> {
                match response {
                    Response::$executed(other) => {
                        Ok($stub_response { header: other.header, ..$stub_response::default() })
                    }
                    other => Err(Status::internal(format!("unexpected response: {other:?}"))),
                }
            }
        })*

        /// Reads the arguments of the call with this path of the gateway.
        fn read_json(path: &str, body: &[u8]) -> Result<(Request, WriteJson), Status> {
            match path {
                $($json => read_json_of::<$request, $response>(body),)*
                $($stub_json => read_json_of::<$stub_request, $stub_response>(body),)*
                path => Err(unsupported(path)),
            }
        }

/// Serves one gRPC call, according to its path.
        async fn route<B: Backend>(
            caller: &Caller<B>,
            request: http::Request<Incoming>,
        ) -> http::Response<Body> {
            match request.uri().path() {
                $($path => caller.unary::<$request, $response>(request).await,)*
                $($stub_path => caller.unary::<$stub_request, $stub_response>(request).await,)*
                SNAPSHOT => caller.back_up(request).await,
                WATCH => caller.refuse_watch(request).await,
                path => unsupported(path.trim_start_matches('/')).into_http(),
            }
        }
    };
}

calls! {
    Range("/etcdserverpb.KV/Range", "/v3/kv/range"): RangeRequest => RangeResponse,
    Put("/etcdserverpb.KV/Put", "/v3/kv/put"): PutRequest => PutResponse,
    DeleteRange("/etcdserverpb.KV/DeleteRange", "/v3/kv/deleterange"):
        DeleteRangeRequest => DeleteRangeResponse,
    Txn("/etcdserverpb.KV/Txn", "/v3/kv/txn"): TxnRequest => TxnResponse,
    Status("/etcdserverpb.Maintenance/Status", "/v3/maintenance/status"):
        StatusRequest => StatusResponse,
    Members("/etcdserverpb.Cluster/MemberList", "/v3/cluster/member/list"):
        MemberListRequest => MemberListResponse,
    AddMember("/etcdserverpb.Cluster/MemberAdd", "/v3/cluster/member/add"):
        MemberAddRequest => MemberAddResponse,
    RemoveMember("/etcdserverpb.Cluster/MemberRemove", "/v3/cluster/member/remove"):
        MemberRemoveRequest => MemberRemoveResponse,
    UpdateMember("/etcdserverpb.Cluster/MemberUpdate", "/v3/cluster/member/update"):
        MemberUpdateRequest => MemberUpdateResponse,
    PromoteMember("/etcdserverpb.Cluster/MemberPromote", "/v3/cluster/member/promote"):
        MemberPromoteRequest => MemberPromoteResponse,
    /// The only call that needs no authentication. Its password is the token.
    Authenticate("/etcdserverpb.Auth/Authenticate", "/v3/auth/authenticate"):
        AuthenticateRequest => AuthenticateResponse,
    ;
    // There are no alarms, and nothing to defragment. The answers have the header of the status.
    Status as ("/etcdserverpb.Maintenance/Alarm", "/v3/maintenance/alarm"):
        AlarmRequest => AlarmResponse,
    Status as ("/etcdserverpb.Maintenance/Defragment", "/v3/maintenance/defragment"):
        DefragmentRequest => DefragmentResponse,
}

/// The error for a call or an option that etcd has, but kvd lacks.
fn unsupported(name: &str) -> Status {
    Status::unimplemented(format!("kvd does not support {name}"))
}

/// The error for a request that exceeds the memory [`Budget`].
pub fn no_room() -> Status {
    let text = "the memory for requests and answers is used up: nothing happened, try again";
    Status::unavailable(format!("kvd: {text}"))
}

/// Converts a message into a call. Refuses to raise an alarm, because no server would keep it.
fn into_request(message: impl Into<Request> + 'static) -> Result<Request, Status> {
    match (&message as &dyn std::any::Any).downcast_ref() {
        Some(AlarmRequest { action: ACTIVATE, .. }) => {
            Err(unsupported("the action ACTIVATE of alarm"))
        }
        _ => Ok(message.into()),
    }
}

/// Writes the answer to a call as JSON.
type WriteJson = fn(Response) -> Result<Vec<u8>, Status>;

/// Reads the arguments of one type of call. Returns them with the function that writes its answer.
fn read_json_of<Args, Answer>(body: &[u8]) -> Result<(Request, WriteJson), Status>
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

/// Executes the call with this path of etcd's JSON gateway, such as `/v3/kv/range`. The caller has
/// checked that the client may call.
pub fn call_json(
    backend: &impl Backend,
    path: &str,
    body: &[u8],
    then: impl FnOnce(Result<Value, Status>) + Send + 'static,
) {
    let unlimited = Budget::new(usize::MAX).share();
    let parse = |text: Vec<u8>| {
        serde_json::from_slice(&text).map_err(|problem| Status::internal(problem.to_string()))
    };
    call_json_within(backend, path, body, &unlimited, move |text| then(text.and_then(parse)));
}

/// Like [`call_json`], but charges the call's memory to a share of a budget, and returns the answer
/// as JSON text.
pub fn call_json_within(
    backend: &impl Backend,
    path: &str,
    body: &[u8],
    share: &Share,
    then: impl FnOnce(Result<Vec<u8>, Status>) + Send + 'static,
) {
    let (request, write) = match read_json(path, body) {
        Ok(call) => call,
        Err(problem) => return then(Err(problem)),
    };

    let is_learner = path == "/v3/maintenance/status" && backend.is_learner();
    let on_answer = move |answer: Result<Response, Status>| {
        let mut text = answer.and_then(write);
        if is_learner && let Ok(status) = &mut text {
            append_is_learner(status);
        }
        then(text);
    };
    backend.call_within(request, share, Box::new(on_answer));
}

/// Adds the field that [`StatusResponse`] lacks to its JSON text.
fn append_is_learner(text: &mut Vec<u8>) {
    text.pop(); // the closing brace
    text.extend_from_slice(br#","isLearner":true}"#);
}

/// Receives the outcome of a call. It can be called on any thread.
pub type Then = Box<dyn FnOnce(Result<Response, Status>) + Send>;

/// Executes calls.
pub trait Backend: Send + Sync + 'static {
    /// Begins a call. Must not block.
    fn call(&self, request: Request, then: Then);

    /// Begins a call whose request is counted in `share`. A backend with large answers enlarges the
    /// share before it makes one, or answers with [`no_room`]. By default, answers are counted only
    /// after they are made.
    fn call_within(&self, request: Request, share: &Share, then: Then) {
        let _ = share;
        self.call(request, then);
    }

    /// Whether this server receives the log without voting: the field `isLearner` of the status.
    fn is_learner(&self) -> bool {
        false
    }

    /// Passes a backup to `send`, part by part, or an error. Returns early if `send` returns
    /// `false`, which means that the client has disconnected. Runs on a thread of its own.
    fn back_up(&self, send: &mut dyn FnMut(Result<SnapshotResponse, Status>) -> bool);

    /// Like [`back_up`](Backend::back_up), for a backend that may have to wait before the first
    /// part. It should give up once `is_awaited` returns `false`.
    fn back_up_while(
        &self,
        is_awaited: &dyn Fn() -> bool,
        send: &mut dyn FnMut(Result<SnapshotResponse, Status>) -> bool,
    ) {
        let _ = is_awaited;
        self.back_up(send);
    }

    /// Whether this token authenticates a client without a certificate.
    fn accepts(&self, token: &[u8]) -> bool;
}
