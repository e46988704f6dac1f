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
#![forbid(unsafe_code)]

mod json;
pub mod messages;

use std::convert::Infallible;
use std::future::{Future, Ready, ready};
use std::io;
use std::marker::PhantomData;
use std::net::TcpStream;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use prost::Message;
use rustls::ServerConfig;
use serde_json::Value;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{mpsc, oneshot};
use tokio_rustls::TlsAcceptor;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::server::{Grpc, ServerStreamingService, UnaryService};
use tonic_prost::ProstCodec;

pub use json::Json;
use messages::*;
pub use tonic::{Code, Status};

/// The first bytes of an HTTP/2 connection without TLS.
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0";

/// The protocol that gRPC offers in a TLS handshake (ALPN).
pub const PROTOCOL: &[u8] = b"h2";

/// A TLS handshake may take this long.
const GREETING: Duration = Duration::from_secs(5);

/// A silent connection is pinged after this time, and closed if it does not answer.
const ALIVE: Duration = Duration::from_secs(20);

/// The largest number of simultaneous calls on one connection.
const CALLS: u32 = 256;

/// The most bytes of a request.
const REQUEST_BYTES: usize = 16 << 20;

/// The only call whose answer has several parts: `etcdctl snapshot save`.
const SNAPSHOT: &str = "/etcdserverpb.Maintenance/Snapshot";

/// Declares the calls of a backend, and calls that are answered with the header of another one.
macro_rules! calls {
    (
        $($(#[$about:meta])* $call:ident($path:literal, $json:literal):
            $request:ident => $response:ident,)*
        ;
        $($of:ident as ($other:literal, $other_json:literal): $from:ident => $to:ident,)*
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
                    other => Err(Status::internal(format!("the answer is a {other:?}"))),
                }
            }
        })*

        $(impl From<$from> for Request {
            fn from(_: $from) -> Request {
                Request::$of(Default::default())
            }
        }

        impl TryFrom<Response> for $to {
            type Error = Status;

            #[allow(clippy::needless_update, reason = "some answers have more than a header")]
            fn try_from(response: Response) -> Result<$to, Status> {
                match response {
                    Response::$of(other) => Ok($to { header: other.header, ..$to::default() }),
                    other => Err(Status::internal(format!("the answer is a {other:?}"))),
                }
            }
        })*

        /// Executes the call with this path of etcd's JSON gateway, such as `/v3/kv/range`. The
        /// caller has checked that the client may call.
        pub fn call_json(
            backend: &impl Backend,
            path: &str,
            body: &[u8],
            then: impl FnOnce(Result<Value, Status>) + Send + 'static,
        ) {
            match path {
                $($json => answer_json::<$request, $response>(backend, body, then),)*
                $($other_json => answer_json::<$from, $to>(backend, body, then),)*
                path => then(Err(unsupported(path))),
            }
        }

        async fn route<B: Backend>(
            backend: Arc<B>,
            trusted: bool,
            request: http::Request<Incoming>,
        ) -> http::Response<Body> {
            match request.uri().path() {
                $($path => answer::<B, $request, $response>(backend, trusted, request).await,)*
                $($other => answer::<B, $from, $to>(backend, trusted, request).await,)*
                SNAPSHOT => {
                    let codec = ProstCodec::<SnapshotResponse, SnapshotRequest>::default();
                    let call = Call { backend, trusted, answer: PhantomData };
                    Grpc::new(codec).server_streaming(call, request).await
                }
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

fn unsupported(name: &str) -> Status {
    Status::unimplemented(format!("kvd does not support {name}"))
}

fn answer_json<Q, A>(
    backend: &impl Backend,
    body: &[u8],
    then: impl FnOnce(Result<Value, Status>) + Send + 'static,
) where
    Q: Json + Into<Request>,
    A: Json + TryFrom<Response, Error = Status>,
{
    match json::read::<Q>(body) {
        Ok(request) => backend.call(
            request.into(),
            Box::new(|answer| then(answer.and_then(A::try_from).map(|answer| answer.to_json()))),
        ),
        Err(problem) => then(Err(problem)),
    }
}

/// Receives the outcome of a call. It can be called on any thread.
pub type Then = Box<dyn FnOnce(Result<Response, Status>) + Send>;

/// Executes calls.
pub trait Backend: Send + Sync + 'static {
    /// Begins a call. Must not block.
    fn call(&self, request: Request, then: Then);

    /// Passes a backup to `send`, part by part, or an error. Ends when `send` returns `false`: the
    /// client is gone. Runs on a thread of its own.
    fn back_up(&self, send: &mut dyn FnMut(Result<SnapshotResponse, Status>) -> bool);

    /// Whether this token authenticates a client without a certificate.
    fn accepts(&self, token: &[u8]) -> bool;
}

/// Serves connections that were accepted elsewhere.
pub struct Server<B> {
    backend: Arc<B>,
    runtime: Handle,
    /// Dropping it ends the thread.
    _stop: oneshot::Sender<Infallible>,
    /// Each open connection has a clone.
    open: Arc<()>,
    limit: usize,
}

impl<B: Backend> Server<B> {
    /// Starts a server for at most `limit` connections.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub fn start(backend: B, limit: usize) -> io::Result<Server<B>> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel::<Infallible>();
        // Connections end with the runtime.
        let run = move || drop(runtime.block_on(stopped));
        std::thread::Builder::new().name("grpc".to_owned()).spawn(run)?;
        let (backend, open) = (Arc::new(backend), Arc::new(()));
        Ok(Server { backend, runtime: handle, _stop: stop, open, limit })
    }

    /// Serves a connection from which nothing has been read. With `tls`, it begins with a
    /// handshake. A connection beyond the limit is closed.
    ///
    /// # Errors
    /// If the system reports an error.
    pub fn accept(&self, stream: TcpStream, tls: Option<Arc<ServerConfig>>) -> io::Result<()> {
        let place = Arc::clone(&self.open);
        if self.connections() > self.limit {
            return Err(io::Error::other("too many connections over gRPC"));
        }
        stream.set_nonblocking(true)?;
        let backend = Arc::clone(&self.backend);
        self.runtime.spawn(async move {
            let _place = place;
            if let Err(problem) = serve(backend, stream, tls).await {
                log::info!(target: "grpc", "a connection has ended: {problem}");
            }
        });
        Ok(())
    }

    /// Open connections.
    pub fn connections(&self) -> usize {
        Arc::strong_count(&self.open) - 1
    }
}

async fn serve<B: Backend>(
    backend: Arc<B>,
    stream: TcpStream,
    tls: Option<Arc<ServerConfig>>,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let stream = tokio::net::TcpStream::from_std(stream)?;
    let mut http = http2::Builder::new(TokioExecutor::new());
    http.timer(TokioTimer::new())
        .keep_alive_interval(ALIVE)
        .keep_alive_timeout(ALIVE)
        .max_concurrent_streams(CALLS);
    let answer = |trusted| {
        service_fn(move |request| {
            let backend = Arc::clone(&backend);
            async move { Ok::<_, Infallible>(route(backend, trusted, request).await) }
        })
    };
    match tls {
        None => http.serve_connection(TokioIo::new(stream), answer(true)).await?,
        Some(tls) => {
            let stream = TlsAcceptor::from(tls).accept(stream);
            let stream = tokio::time::timeout(GREETING, stream).await??;
            let trusted = stream.get_ref().1.peer_certificates().is_some();
            http.serve_connection(TokioIo::new(stream), answer(trusted)).await?;
        }
    }
    Ok(())
}

/// Reads the arguments, executes the call and writes the answer.
async fn answer<B, Q, A>(
    backend: Arc<B>,
    trusted: bool,
    request: http::Request<Incoming>,
) -> http::Response<Body>
where
    B: Backend,
    Q: Message + Default + Into<Request> + 'static,
    A: Message + Default + TryFrom<Response, Error = Status> + 'static,
{
    let codec = ProstCodec::<A, Q>::default();
    let mut grpc = Grpc::new(codec).max_decoding_message_size(REQUEST_BYTES);
    grpc.unary(Call { backend, trusted, answer: PhantomData }, request).await
}

struct Call<B, A> {
    backend: Arc<B>,
    trusted: bool,
    answer: PhantomData<fn() -> A>,
}

impl<B: Backend, A> Call<B, A> {
    /// Whether the client may call: it has a certificate, or sends the token.
    fn check(&self, head: &MetadataMap) -> Result<(), Status> {
        let token = head.get("token").or_else(|| head.get("authorization"));
        let known = || token.is_some_and(|token| self.backend.accepts(token.as_bytes()));
        match self.trusted || known() {
            true => Ok(()),
            false => Err(Status::unauthenticated("connect with a certificate, or send the token")),
        }
    }
}

type Parts = ReceiverStream<Result<SnapshotResponse, Status>>;

impl<B: Backend> ServerStreamingService<SnapshotRequest> for Call<B, SnapshotResponse> {
    type Response = SnapshotResponse;
    type ResponseStream = Parts;
    type Future = Ready<Result<tonic::Response<Parts>, Status>>;

    fn call(&mut self, request: tonic::Request<SnapshotRequest>) -> Self::Future {
        if let Err(refused) = self.check(request.metadata()) {
            return ready(Err(refused));
        }
        let (parts, stream) = mpsc::channel(1);
        let backend = Arc::clone(&self.backend);
        let send = move || backend.back_up(&mut |part| parts.blocking_send(part).is_ok());
        let started = std::thread::Builder::new().name("grpc-backup".to_owned()).spawn(send);
        ready(match started {
            Ok(_) => Ok(tonic::Response::new(ReceiverStream::new(stream))),
            Err(problem) => Err(Status::unavailable(problem.to_string())),
        })
    }
}

type Reply<A> = Pin<Box<dyn Future<Output = Result<tonic::Response<A>, Status>> + Send>>;

impl<B, Q, A> UnaryService<Q> for Call<B, A>
where
    B: Backend,
    Q: Into<Request>,
    A: TryFrom<Response, Error = Status> + Send + 'static,
{
    type Response = A;
    type Future = Reply<A>;

    fn call(&mut self, request: tonic::Request<Q>) -> Reply<A> {
        let (head, _, message) = request.into_parts();
        let message = message.into();
        if !matches!(message, Request::Authenticate(_))
            && let Err(refused) = self.check(&head)
        {
            return Box::pin(ready(Err(refused)));
        }
        let (done, outcome) = oneshot::channel();
        // The client may have disconnected in the meantime.
        self.backend.call(message, Box::new(move |answer| drop(done.send(answer))));
        Box::pin(async move {
            let lost = "kvd: the server stops: the request may or may not take effect";
            let answer = outcome.await.map_err(|_| Status::unknown(lost))??;
            Ok(tonic::Response::new(answer.try_into()?))
        })
    }
}
