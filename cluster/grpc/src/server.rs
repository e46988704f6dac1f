//! Accepts connections, serves them with TLS and HTTP/2, and shuts them down.
//!
//! All connections share one thread with a tokio runtime. The methods of [`Server`] are called from
//! ordinary threads, and never block.

use std::convert::Infallible;
use std::future::{Future as _, poll_fn};
use std::io;
use std::net::TcpStream;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;

use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Semaphore, oneshot, watch};
use tokio_rustls::TlsAcceptor;

use crate::call::Connection;
use crate::limits::Limits;
use crate::progress::Progress;
use crate::routes::route;
use crate::{Backend, Role};

/// A TLS handshake may take this long.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// A silent connection is pinged after this time, and closed if it does not answer.
const PING_INTERVAL: Duration = Duration::from_secs(20);

/// The largest number of simultaneous calls on one connection.
const MAX_CALLS: u32 = 256;

/// The largest number of backups that are waiting or in progress. Each has a thread.
const MAX_BACKUPS: usize = 32;

type Error = Box<dyn std::error::Error + Send + Sync>;

/// Serves connections that were accepted elsewhere.
pub struct Server<B> {
    backend: Arc<B>,
    runtime: Handle,
    /// Dropping this sender stops the server's thread.
    _stop: oneshot::Sender<Infallible>,
    /// Each open connection has a receiver. Sending a value asks them all to shut down.
    shutdown: watch::Sender<()>,
    /// The number of open calls on all connections.
    calls: Arc<AtomicUsize>,
    /// Has one permit for each of the [`MAX_BACKUPS`].
    backups: Arc<Semaphore>,
    limits: Limits,
}

impl<B: Backend> Server<B> {
    /// Starts a server with these limits.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub fn start(backend: B, limits: Limits) -> io::Result<Server<B>> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel::<Infallible>();
        // Dropping the runtime closes all connections.
        let run = move || drop(runtime.block_on(stopped));
        std::thread::Builder::new().name("grpc".to_owned()).spawn(run)?;

        Ok(Server {
            backend: Arc::new(backend),
            runtime: handle,
            _stop: stop,
            shutdown: watch::Sender::new(()),
            calls: Arc::default(),
            backups: Arc::new(Semaphore::new(MAX_BACKUPS)),
            limits,
        })
    }

    /// Serves a connection from which nothing has been read. With `tls`, it begins with a
    /// handshake. A connection beyond the limit is closed.
    ///
    /// # Errors
    /// If the system reports an error.
    pub fn accept(&self, stream: TcpStream, tls: Option<Arc<ServerConfig>>) -> io::Result<()> {
        if self.connections() >= self.limits.connections {
            return Err(io::Error::other("too many connections over gRPC"));
        }
        stream.set_nonblocking(true)?;

        let connection = Connection {
            backend: Arc::clone(&self.backend),
            limits: self.limits.clone(),
            role: Role::Operator, // with TLS, the handshake decides
            progress: Arc::new(Progress::new(&self.calls)),
            backups: Arc::clone(&self.backups),
        };
        let shutdown = self.shutdown.subscribe();
        self.runtime.spawn(async move {
            if let Err(problem) = serve_connection(stream, tls, connection, shutdown).await {
                log::info!(target: "grpc", "a connection was closed: {problem}");
            }
        });
        Ok(())
    }

    /// Open connections.
    pub fn connections(&self) -> usize {
        self.shutdown.receiver_count()
    }

    /// The number of calls whose answer has not been sent yet.
    pub fn calls(&self) -> usize {
        self.calls.load(Ordering::Relaxed)
    }

    /// Asks the connected clients to send further calls elsewhere (GOAWAY). Each connection is
    /// closed once its open calls have finished.
    pub fn send_away(&self) {
        self.shutdown.send_replace(());
    }
}

/// Completes the TLS handshake, if there is to be one, and then serves the connection.
async fn serve_connection<B: Backend>(
    stream: TcpStream,
    tls: Option<Arc<ServerConfig>>,
    connection: Connection<B>,
    shutdown: watch::Receiver<()>,
) -> Result<(), Error> {
    let stream = tokio::net::TcpStream::from_std(stream)?;
    let Some(tls) = tls else { return serve_http2(stream, connection, shutdown).await };

    let handshake = TlsAcceptor::from(tls).accept(stream);
    let stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await??;
    let (_, session) = stream.get_ref();
    let is_certified = session.peer_certificates().is_some();
    let role = if is_certified { Role::Operator } else { Role::Application };
    serve_http2(stream, Connection { role, ..connection }, shutdown).await
}

/// Serves calls until the connection closes, or its client stops reading the answers.
async fn serve_http2<B: Backend>(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    connection: Connection<B>,
    mut shutdown: watch::Receiver<()>,
) -> Result<(), Error> {
    let mut http = http2::Builder::new(TokioExecutor::new());
    http.timer(TokioTimer::new())
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_INTERVAL)
        .max_concurrent_streams(MAX_CALLS);

    let connection = Arc::new(connection);
    let answer = service_fn(|request| {
        let connection = Arc::clone(&connection);
        async move { Ok::<_, Infallible>(route(&connection, request).await) }
    });
    let mut serving = pin!(http.serve_connection(TokioIo::new(stream), answer));

    // Poll the connection together with the two events that can end it early.
    let mut client_stuck = pin!(connection.progress.until_stuck(connection.limits.timeout));
    let mut shutdown_requested = pin!(shutdown.changed());
    let mut is_shutting_down = false;
    poll_fn(|task| {
        if !is_shutting_down && shutdown_requested.as_mut().poll(task).is_ready() {
            is_shutting_down = true;
            serving.as_mut().graceful_shutdown();
        }
        if client_stuck.as_mut().poll(task).is_ready() {
            return Poll::Ready(Err("the client does not read its answers".into()));
        }
        serving.as_mut().poll(task).map_err(Error::from)
    })
    .await
}
