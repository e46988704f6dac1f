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

mod backend;
mod budget;
mod call;
mod gateway;
mod json;
mod limits;
pub mod messages;
mod progress;
mod server;
mod size;

use hyper::body::Incoming;
use tonic::body::Body;
use tonic::codegen::http;

pub use backend::{Backend, Then};
pub use budget::{Budget, Share};
use call::Caller;
use gateway::{WriteJson, read_json_of};
pub use gateway::{call_json, call_json_within};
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
