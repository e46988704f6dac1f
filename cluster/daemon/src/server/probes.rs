//! A small HTTP server for `/livez`, `/readyz` and `/metrics`. It starts before the server itself,
//! because a server may wait a long time to be added to its cluster, and is alive meanwhile.

use std::io::ErrorKind::{ConnectionReset, UnexpectedEof};
use std::io::{self, Read as _, Write as _};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use labrt::net::{Acceptor, Listener, Stream};
use labrt::{channel, oneshot};

use crate::server::running::Running;
use crate::web_pages::{PUBLIC_HOST_REFUSAL, public_host};

/// The number of HTTP requests that are answered at the same time. Further ones wait.
const WORKERS: usize = 4;

/// So many requests for `/readyz` get a task of their own, because they may wait seconds for the
/// state machine, and must not hold up `/livez` meanwhile. Further ones occupy a worker.
const MAX_READINESS_TASKS: usize = 32;

/// The timeout for receiving a request, and for sending its response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The largest request, in bytes.
const MAX_REQUEST_BYTES: usize = 16 << 10;

const MAX_HEADERS: usize = 64;

const OK: &str = "200 OK";
const FORBIDDEN: &str = "403 Forbidden";
const NOT_FOUND: &str = "404 Not Found";
const UNAVAILABLE: &str = "503 Service Unavailable";

/// Answers requests until it is dropped.
pub(crate) struct Probes {
    listener: Listener,
    acceptor: Arc<Acceptor>,
    server: Arc<ServerSlot>,
}

/// The source of the server's readiness and metrics. Empty until the server has started.
type ServerSlot = OnceLock<Box<dyn Monitored>>;

/// The part of [`Running`] that the pages need, as a trait object.
trait Monitored: Send + Sync {
    /// Waits for the result of a readiness check.
    fn readiness(&self) -> Result<(), &'static str>;
    fn metrics(&self) -> String;
}

impl<R: Running> Monitored for Arc<R> {
    fn readiness(&self) -> Result<(), &'static str> {
        let (sender, receiver) = oneshot::channel();
        self.check_ready(Box::new(move |outcome| _ = sender.send(outcome)));
        receiver.recv().unwrap_or(Err("this server is stopping"))
    }

    fn metrics(&self) -> String {
        R::metrics(self)
    }
}

impl Probes {
    /// Starts one task that accepts connections, and [`WORKERS`] that answer them.
    pub(crate) fn start(listener: Listener) -> io::Result<Probes> {
        let is_loopback = listener.local_addr()?.ip().is_loopback();
        let acceptor = Arc::new(Acceptor::new(listener.try_clone()?)?);
        let probes = Probes { listener, acceptor: Arc::clone(&acceptor), server: Arc::default() };

        let (accepted, streams) = channel::bounded(WORKERS);
        labrt::spawn_named("probes", move || {
            while let Some(stream) = acceptor.accept() {
                if accepted.send(stream).is_err() {
                    break;
                }
            }
        });
        let worker = Worker {
            server: Arc::clone(&probes.server),
            readiness_checks: Arc::default(),
            is_loopback,
        };
        for _ in 0..WORKERS {
            let streams = streams.clone();
            let worker = worker.clone();
            labrt::spawn_named("probe", move || worker.run(&streams));
        }
        Ok(probes)
    }

    pub(crate) fn listener(&self) -> &Listener {
        &self.listener
    }

    /// Reports on `server` from now on.
    pub(crate) fn report_on(&self, server: Arc<impl Running>) {
        self.server.get_or_init(|| Box::new(server));
    }
}

impl Drop for Probes {
    fn drop(&mut self) {
        self.acceptor.stop();
    }
}

#[derive(Clone)]
struct Worker {
    server: Arc<ServerSlot>,
    /// The requests for `/readyz` that all workers together have in progress.
    readiness_checks: Arc<AtomicUsize>,
    /// The port is only for this machine, so its metrics are not for web pages either.
    is_loopback: bool,
}

impl Worker {
    /// Answers one connection after the other, until no more are accepted.
    fn run(&self, streams: &channel::Receiver<Stream>) {
        while let Ok(stream) = streams.recv() {
            log_failure(self.serve(stream));
        }
    }

    fn serve(&self, mut stream: Stream) -> io::Result<()> {
        stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
        stream.set_write_timeout(Some(REQUEST_TIMEOUT))?;
        let request = read_request(&mut stream)?;
        if request.path == "/metrics" && request.has_public_host && self.is_loopback {
            return respond(stream, &request, FORBIDDEN, &format!("{PUBLIC_HOST_REFUSAL}\n"));
        }
        if request.path != "/readyz" {
            return answer(stream, &request, &self.server);
        }

        let worker = self.clone();
        let check = move || {
            log_failure(answer(stream, &request, &worker.server));
            worker.readiness_checks.fetch_sub(1, Ordering::Relaxed);
        };
        if self.readiness_checks.fetch_add(1, Ordering::Relaxed) < MAX_READINESS_TASKS {
            labrt::spawn_named("readiness", check);
        } else {
            check();
        }
        Ok(())
    }
}

fn log_failure(result: io::Result<()>) {
    // Some health checks only connect, and leave again.
    if let Err(problem) = result
        && !matches!(problem.kind(), UnexpectedEof | ConnectionReset)
    {
        log::info!(target: "server", "closed a monitoring connection: {problem}");
    }
}

/// Answers one request, and closes the connection.
fn answer(stream: Stream, request: &Request, server: &ServerSlot) -> io::Result<()> {
    let (status, body) = render_page(&request.path, server);
    respond(stream, request, status, &body)
}

fn respond(mut stream: Stream, request: &Request, status: &str, body: &str) -> io::Result<()> {
    let length = body.len();
    let body = if request.is_head { "" } else { body };
    let answer = format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain\r\nContent-Length: {length}\r\n\
         Connection: close\r\n\r\n{body}"
    );
    stream.write_all(answer.as_bytes())
}

/// What matters of an HTTP request. Every method but HEAD is treated as GET.
struct Request {
    is_head: bool,
    /// Without any query.
    path: String,
    has_public_host: bool,
}

/// Reads up to the end of a request's headers.
fn read_request(stream: &mut Stream) -> io::Result<Request> {
    let began = labrt::now();
    let mut input = Vec::new();
    let mut buffer = [0; 1024];
    loop {
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut request = httparse::Request::new(&mut headers);
        if request.parse(&input).map_err(io::Error::other)?.is_complete() {
            let target = request.path.unwrap_or_default();
            let path = target.split('?').next().unwrap_or_default().to_owned();
            let has_public_host = request.headers.iter().any(|header| {
                header.name.eq_ignore_ascii_case("host") && public_host(header.value).is_some()
            });
            return Ok(Request { is_head: request.method == Some("HEAD"), path, has_public_host });
        }

        let bytes = stream.read(&mut buffer)?;
        if bytes == 0 {
            return Err(UnexpectedEof.into());
        }
        if input.len() > MAX_REQUEST_BYTES || began.elapsed() > REQUEST_TIMEOUT {
            return Err(io::Error::other("the request is too long, or arrives too slowly"));
        }
        input.extend_from_slice(&buffer[..bytes]);
    }
}

/// The status and the body of the page at `path`.
fn render_page(path: &str, server: &ServerSlot) -> (&'static str, String) {
    match (path, server.get()) {
        ("/livez", _) => (OK, "ok\n".to_owned()),
        ("/readyz", Some(server)) => match server.readiness() {
            Ok(()) => (OK, "ok\n".to_owned()),
            Err(reason) => (UNAVAILABLE, format!("{reason}\n")),
        },
        ("/metrics", Some(server)) => (OK, server.metrics()),
        // kvd serves `/health` itself once it has started.
        ("/readyz" | "/health" | "/metrics", None) => {
            let reason = "this server is starting, or is waiting to join its cluster\n";
            (UNAVAILABLE, reason.to_owned())
        }
        _ => (NOT_FOUND, "not found: try /livez, /readyz or /metrics\n".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;

    use super::*;

    #[test]
    fn a_web_page_gets_no_metrics_from_a_loopback_port() {
        let listener = Listener::bind(&[([127, 0, 0, 1], 0).into()]).unwrap();
        let probes = Probes::start(listener).unwrap();

        for (path, host, status) in [
            ("/metrics", "page.example:9479", FORBIDDEN),
            ("/metrics", "localhost:9479", UNAVAILABLE),
            ("/livez", "balancer.example", OK),
        ] {
            let mut stream = TcpStream::connect(probes.listener().local_addr().unwrap()).unwrap();
            let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n");
            stream.write_all(request.as_bytes()).unwrap();
            let response = io::read_to_string(stream).unwrap();
            assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{request}{response}");
        }
    }
}
