//! A small HTTP server for `/livez`, `/readyz` and `/metrics`. It starts before the server itself,
//! because a server may wait a long time to be added to its cluster, and is alive meanwhile.

use std::io::ErrorKind::{ConnectionReset, UnexpectedEof};
use std::io::{self, Read as _, Write as _};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use labrt::net::{Acceptor, Listener, Stream};
use labrt::{channel, oneshot};

use crate::running::Running;

/// The number of HTTP requests that are answered at the same time. Further ones wait.
const WORKERS: usize = 4;

/// The timeout for receiving a request, and for sending its response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The largest request, in bytes.
const MAX_REQUEST: usize = 16 << 10;

/// Answers requests until it is dropped.
pub(crate) struct Probes {
    listener: Listener,
    acceptor: Arc<Acceptor>,
    /// The source of the server's readiness and metrics. Empty until the server has started.
    pages: Arc<OnceLock<Box<dyn Pages>>>,
}

trait Pages: Send + Sync {
    fn readiness(&self) -> Result<(), &'static str>;
    fn metrics(&self) -> String;
}

impl<R: Running> Pages for Arc<R> {
    fn readiness(&self) -> Result<(), &'static str> {
        let (to, outcome) = oneshot::channel();
        self.check_ready(Box::new(move |outcome| _ = to.send(outcome)));
        outcome.recv().unwrap_or(Err("this server is stopping"))
    }

    fn metrics(&self) -> String {
        R::metrics(self)
    }
}

impl Probes {
    pub(crate) fn start(listener: Listener) -> io::Result<Probes> {
        let acceptor = Arc::new(Acceptor::new(listener.try_clone()?)?);
        let probes = Probes { listener, acceptor: Arc::clone(&acceptor), pages: Arc::default() };
        let (accepted, streams) = channel::bounded(WORKERS);
        labrt::spawn_named("probes", move || {
            while acceptor.accept().is_some_and(|stream| accepted.send(stream).is_ok()) {}
        });
        for _ in 0..WORKERS {
            let (streams, pages) = (streams.clone(), Arc::clone(&probes.pages));
            labrt::spawn_named("probe", move || {
                while let Ok(stream) = streams.recv() {
                    // Some health checks only connect, and leave again.
                    if let Err(problem) = answer(stream, &pages)
                        && !matches!(problem.kind(), UnexpectedEof | ConnectionReset)
                    {
                        log::info!(target: "server", "closed a monitoring connection: {problem}");
                    }
                }
            });
        }
        Ok(probes)
    }

    pub(crate) fn listener(&self) -> &Listener {
        &self.listener
    }

    /// Reports on `server` from now on.
    pub(crate) fn show(&self, server: Arc<impl Running>) {
        self.pages.get_or_init(|| Box::new(server));
    }
}

impl Drop for Probes {
    fn drop(&mut self) {
        self.acceptor.stop();
    }
}

/// Answers one request, and closes the connection.
fn answer(mut stream: Stream, pages: &OnceLock<Box<dyn Pages>>) -> io::Result<()> {
    stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    stream.set_write_timeout(Some(REQUEST_TIMEOUT))?;
    let (mut input, mut buffer, began) = (Vec::new(), [0; 1024], labrt::now());
    let (is_head, target) = loop {
        let mut headers = [httparse::EMPTY_HEADER; 64];
        let mut request = httparse::Request::new(&mut headers);
        if request.parse(&input).map_err(io::Error::other)?.is_complete() {
            break (request.method == Some("HEAD"), request.path.unwrap_or_default().to_owned());
        }
        let bytes = stream.read(&mut buffer)?;
        if bytes == 0 {
            return Err(UnexpectedEof.into());
        } else if input.len() > MAX_REQUEST || began.elapsed() > REQUEST_TIMEOUT {
            return Err(io::Error::other("the request is too long, or arrives too slowly"));
        }
        input.extend_from_slice(&buffer[..bytes]);
    };
    let (status, body) = match (target.split('?').next().unwrap_or_default(), pages.get()) {
        ("/livez", _) => ("200 OK", "ok\n".to_owned()),
        ("/readyz", Some(pages)) => match pages.readiness() {
            Ok(()) => ("200 OK", "ok\n".to_owned()),
            Err(reason) => ("503 Service Unavailable", format!("{reason}\n")),
        },
        ("/metrics", Some(pages)) => ("200 OK", pages.metrics()),
        ("/readyz" | "/health" | "/metrics", None) => {
            let reason = "this server is starting, or is waiting to join its cluster\n";
            ("503 Service Unavailable", reason.to_owned())
        }
        _ => ("404 Not Found", "not found: try /livez, /readyz or /metrics\n".to_owned()),
    };
    let (length, body) = (body.len(), if is_head { "" } else { &body });
    let answer = format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain\r\nContent-Length: {length}\r\n\
             Connection: close\r\n\r\n{body}"
    );
    stream.write_all(answer.as_bytes())
}
