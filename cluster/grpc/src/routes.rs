//! The table of etcd's calls that kvd serves, and the code that is generated from it.
//!
//! Each row has a call's gRPC path, its path in the JSON gateway, and the types of its request and
//! response. From the rows come the enums [`Request`] and [`Response`], which the [`Backend`] works
//! with, and the dispatch by path: [`route`] for gRPC, and [`read_json`] for the gateway.
//!
//! To add a call, declare its messages in [`messages`], add a row, and handle it in the backend.

use std::any::Any;

use hyper::body::Incoming;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http;

use crate::call::Connection;
use crate::gateway::{WriteJson, decode_call};
use crate::messages::{self, AlarmRequest};
use crate::{Backend, unsupported};

// The paths of calls that are treated specially.
pub(crate) const AUTHENTICATE: &str = "/etcdserverpb.Auth/Authenticate";
const SNAPSHOT: &str = "/etcdserverpb.Maintenance/Snapshot";
pub(crate) const TXN: &str = "/etcdserverpb.KV/Txn";
const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// The value of [`AlarmRequest::action`] that raises an alarm.
const ACTIVATE: i32 = 1;

/// Wraps a call's request in its variant of [`Request`], and unwraps its [`Response`].
macro_rules! call_conversions {
    ($call:ident, $request:ty, $response:ty) => {
        impl From<$request> for Request {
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
        }
    };
}

/// The same for a *stub*, a call that has nothing to do in kvd but that etcd's tools expect to
/// succeed. The backend gets the call `$executed` instead, of whose answer only the header is kept.
macro_rules! stub_conversions {
    ($executed:ident, $request:ty, $response:ty) => {
        impl From<$request> for Request {
            fn from(_: $request) -> Request {
                Request::$executed(Default::default())
            }
        }

        impl TryFrom<Response> for $response {
            type Error = Status;

            #[allow(clippy::needless_update, reason = "some answers have more than a header")]
            fn try_from(response: Response) -> Result<$response, Status> {
                match response {
                    Response::$executed(other) => {
                        Ok(Self { header: other.header, ..Self::default() })
                    }
                    other => Err(Status::internal(format!("unexpected response: {other:?}"))),
                }
            }
        }
    };
}

/// Generates [`Request`], [`Response`], their conversions and both routers from a table of calls.
///
/// ```text
///   Variant(gRPC path, JSON path): request => response,       the backend executes this call
///   ;
///   Variant as (gRPC path, JSON path): request => response,   a stub
/// ```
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
            $($(#[$about])* $call(messages::$request),)*
        }

        /// The answer to the [`Request`] of the same name.
        #[derive(Clone, PartialEq, Debug)]
        pub enum Response {
            $($call(messages::$response),)*
        }

        $(call_conversions!($call, messages::$request, messages::$response);)*
        $(stub_conversions!($executed, messages::$stub_request, messages::$stub_response);)*

        /// Reads the arguments of the call with this path of the gateway.
        pub(crate) fn read_json(path: &str, body: &[u8]) -> Result<(Request, WriteJson), Status> {
            match path {
                $($json => decode_call::<messages::$request, messages::$response>(body),)*
                $($stub_json => {
                    decode_call::<messages::$stub_request, messages::$stub_response>(body)
                })*
                path => Err(unsupported(path)),
            }
        }

        /// Serves one gRPC call, according to its path.
        pub(crate) async fn route<B: Backend>(
            connection: &Connection<B>,
            request: http::Request<Incoming>,
        ) -> http::Response<Body> {
            match request.uri().path() {
                $($path => connection
                    .unary::<messages::$request, messages::$response>(request).await,)*
                $($stub_path => connection
                    .unary::<messages::$stub_request, messages::$stub_response>(request).await,)*
                SNAPSHOT => connection.back_up(request).await,
                WATCH => connection.refuse_watch(request).await,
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

/// Converts a decoded message into a request for the backend.
///
/// A request to raise an alarm is refused, because the stub would report success although no server
/// keeps the alarm. The callers are generic over all messages, so it is recognised by a downcast.
pub(crate) fn into_request(message: impl Into<Request> + 'static) -> Result<Request, Status> {
    let alarm = (&message as &dyn Any).downcast_ref::<AlarmRequest>();
    if alarm.is_some_and(|alarm| alarm.action == ACTIVATE) {
        return Err(unsupported("the action ACTIVATE of alarm"));
    }
    Ok(message.into())
}
