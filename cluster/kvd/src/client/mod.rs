//! A blocking client of etcd's JSON gateway, for the command `kv`, the load generator and the
//! tests. It works with kvd and with etcd.

pub mod bench;
pub mod members;

use std::fmt::Debug;
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use daemon::affinity::{Affinity, ClusterId, FOREIGN};
use daemon::certs;
use daemon::health::still_serves;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use serde_json::Value;
use wire::tls::{TlsError, client_config};

/// The reason why a call has no answer.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The request had no effect. Retry it, at this server or another one.
    #[error("{0}")]
    Unavailable(String),
    /// The server has rejected the request. Nothing has changed. Do not repeat the request.
    #[error("{0}")]
    Rejected(String),
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
}

impl Error {
    fn reason(&self) -> &str {
        let (Error::Unavailable(reason) | Error::Rejected(reason) | Error::Unknown(reason)) = self;
        reason
    }
}

/// Precedes the servers' reasons if none of them has passed the health check.
const OUTAGE: &str = "no server is ready, so check that a majority is running and connected: ";

/// How long a server has to pass the health check that precedes a request. This is longer than an
/// election, and than the four round trips that the check can take on the longest supported links.
const PROBE_TIMEOUT: Duration = Duration::from_millis(2500);

/// The time for a byte on the slowest supported link.
const BYTE_TIME: Duration = Duration::from_micros(1);

/// Calls one server after the other until one answers. It stays with the cluster that it has
/// reached first, as a [`daemon::Client`] does.
#[derive(Debug)]
pub struct Client {
    servers: Vec<String>,
    at: usize,
    connection: Option<Connection>,
    timeout: Duration,
    credentials: Option<Credentials>,
    affinity: Affinity,
}

/// The certificates or the token of a client, for a cluster with TLS.
#[derive(Clone, Debug)]
pub struct Credentials {
    pub tls: Arc<ClientConfig>,
    /// Used instead of a certificate.
    pub token: Option<String>,
}

impl Credentials {
    /// Reads a directory that `kvd certs` has written. With a token, only the certificate of the
    /// authority is needed.
    ///
    /// # Errors
    /// If a file is unusable. The message names the file.
    pub fn load(dir: &Path, token: Option<&Path>) -> anyhow::Result<Credentials> {
        let read = |path: &Path| {
            let at = path.display();
            let text = wire::text::read(path).with_context(|| format!("cannot read {at}"))?;
            anyhow::ensure!(
                !text.trim().contains(['\n', char::REPLACEMENT_CHARACTER]),
                "{at}: the token must be one line of text, because it is sent in an HTTP header"
            );
            anyhow::Ok(text.trim().to_owned())
        };
        let known = Credentials::of(dir, Some("client").filter(|_| token.is_none()))?;
        Ok(Credentials { token: token.map(read).transpose()?, ..known })
    }

    /// Loads the credentials from the directory, with the certificate `name` or without one.
    pub(crate) fn of(dir: &Path, name: Option<&str>) -> Result<Credentials, TlsError> {
        let own = name.map(|name| certs::identity(dir, name));
        let own = own.as_ref().map(|(certificate, key)| (certificate.as_path(), key.as_path()));
        let tls = client_config(&certs::authority(dir), own)?;
        Ok(Credentials { tls, token: None })
    }
}

#[derive(Debug)]
struct Connection {
    tcp: TcpStream,
    /// The same connection, with or without TLS.
    stream: BufReader<Box<dyn Stream>>,
}

trait Stream: Read + Write + Send + Sync + Debug {}

impl<T: Read + Write + Send + Sync + Debug> Stream for T {}

impl Client {
    /// A client of these servers (`host:port`), which waits at most `timeout` for an answer.
    pub fn new(servers: Vec<String>, timeout: Duration) -> Client {
        let affinity = Affinity::default();
        Client { servers, at: 0, connection: None, timeout, credentials: None, affinity }
    }

    /// Uses TLS from the next connection on.
    #[must_use]
    pub fn with_credentials(mut self, credentials: Option<Credentials>) -> Client {
        self.credentials = credentials;
        self
    }

    /// The address of the server that answered last.
    pub fn server(&self) -> &str {
        self.servers.get(self.at).map_or("", String::as_str)
    }

    /// Posts `body` to `path`. Tries each server once, but moves on only if the request has
    /// certainly had no effect, which is always true of a read.
    ///
    /// # Errors
    /// The error of the last server. If all servers were tried in vain, its text gives the reason
    /// for each, because one that is running may know more than one that is down.
    pub fn call(&mut self, path: &str, body: &Value) -> Result<Value, Error> {
        let writes =
            !matches!(path, "/v3/kv/range" | "/v3/maintenance/status" | "/v3/cluster/member/list");
        let mut errors = Vec::new();
        let mut is_any_ready = false;
        for _ in 0..self.servers.len() {
            let probed = self.probe();
            is_any_ready |= probed.is_ok();
            let error = match probed {
                // Try the next server: for example, only this one's certificate may have expired.
                Err(error) => error,
                Ok(()) => match self.call_here(path, body) {
                    Err(error @ Error::Unavailable(_)) => error,
                    Err(error @ Error::Unknown(_)) if !writes => error,
                    outcome => return outcome,
                },
            };
            errors.push(error);
            self.at = (self.at + 1) % self.servers.len();
            self.connection = None;
        }

        // A server without a leader answers the health check too late to give this advice itself.
        let is_outage =
            !is_any_ready && errors.iter().all(|error| matches!(error, Error::Unavailable(_)));
        let advice = if is_outage { OUTAGE } else { "" };
        let reasons = errors.iter().map(Error::reason).collect::<Vec<_>>().join("; ");
        Err(match errors.last() {
            None => Error::Unavailable("no server is given".to_owned()),
            Some(Error::Unavailable(_)) => Error::Unavailable(format!("{advice}{reasons}")),
            Some(Error::Rejected(_)) => Error::Rejected(reasons),
            Some(Error::Unknown(_)) => Error::Unknown(reasons),
        })
    }

    /// If there are several servers, connects to this one and checks that it is healthy. The check
    /// comes first because, if a server hangs after receiving a write, the outcome is unknown and
    /// the write must not be sent to another server.
    fn probe(&mut self) -> Result<(), Error> {
        if self.connection.is_some() || self.servers.len() == 1 {
            return Ok(());
        }
        let ask = || {
            let mut connection = self.connect()?;
            connection.tcp.set_read_timeout(Some(PROBE_TIMEOUT.min(self.timeout)))?;
            let answer = connection.ask("GET /health HTTP/1.1\r\nHost: kvd\r\n\r\n")?;
            connection.tcp.set_read_timeout(Some(self.timeout))?;
            io::Result::Ok((connection, answer))
        };
        match ask() {
            // For example, the port accepts only TLS.
            Ok((_, answer)) if answer.status == 400 => {
                let text = String::from_utf8_lossy(&answer.body);
                Err(Error::Rejected(format!("{}: {}", self.server(), text.trim_end())))
            }
            Ok((_, answer)) if !self.admits(&answer) => {
                Err(Error::Unavailable(format!("{}: {FOREIGN}", self.server())))
            }
            Ok((_, answer))
                if answer.closes || answer.status == 503 && !still_serves(&answer.reason()) =>
            {
                Err(Error::Unavailable(format!(
                    "{} is not ready: {}",
                    self.server(),
                    answer.reason()
                )))
            }
            Ok((connection, _)) => {
                self.connection = Some(connection);
                Ok(())
            }
            Err(error) => Err(match rustls_error(&error) {
                Some(problem) => Error::Rejected(format!("{}: {problem}", self.server())),
                None => Error::Unavailable(describe(self.server(), &error)),
            }),
        }
    }

    /// Whether the current server, which has given this answer to `/health`, belongs to the
    /// client's cluster. etcd and earlier releases do not say.
    fn admits(&mut self, health: &Answer) -> bool {
        let mut json = serde_json::from_slice::<Value>(&health.body).unwrap_or_default();
        let cluster = json.get_mut("cluster").map(|it| serde_json::from_value(it.take()));
        cluster.and_then(Result::ok).is_none_or(|cluster: ClusterId| {
            self.affinity.admits(self.at as u32, self.servers.len(), cluster, health.status == 200)
        })
    }

    /// Like [`call`](Client::call), but tries only the current server.
    ///
    /// # Errors
    /// [`Error`].
    pub fn call_here(&mut self, path: &str, body: &Value) -> Result<Value, Error> {
        let body = body.to_string();
        let token = self.credentials.as_ref().and_then(|credentials| credentials.token.as_ref());
        let token = token.map(|token| format!("Authorization: {token}\r\n")).unwrap_or_default();
        let request = format!(
            "POST {path} HTTP/1.1\r\nHost: kvd\r\nContent-Type: application/json\r\n{token}\
             Content-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let server = self.server().to_owned();
        let unavailable = |error: io::Error| Error::Unavailable(format!("{server}: {error}"));
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.connect().map_err(unavailable)?,
        };
        // A large request may still be in the system's buffers when the wait for its answer begins.
        let is_large = request.len() > 64 << 10;
        if is_large {
            let timeout = self.timeout.saturating_add(BYTE_TIME * request.len() as u32);
            connection.tcp.set_read_timeout(Some(timeout)).map_err(unavailable)?;
        }
        // From here on, the server may have received the request.
        let unknown = |error: io::Error| match rustls_error(&error) {
            // The handshake has failed, or the server has rejected the certificate after it.
            Some(problem) => Error::Rejected(format!("{server}: {problem}")),
            None => Error::Unknown(describe(&server, &error)),
        };
        let Answer { status, body, closes } = connection.ask(&request).map_err(unknown)?;
        let is_usable = !is_large || connection.tcp.set_read_timeout(Some(self.timeout)).is_ok();
        self.connection = Some(connection).filter(|_| is_usable && !closes);
        let value = serde_json::from_slice::<Value>(&body).ok();
        // Other servers, and servers that require TLS, answer with plain text.
        let reason = value.as_ref().and_then(|value| value["error"].as_str());
        let text = reason.map_or_else(|| String::from_utf8_lossy(&body), Into::into);
        let text = text.trim_end().to_owned();
        match (status, value) {
            (200, Some(value)) => Ok(value),
            // etcd also returns this status for writes that may still take effect.
            (503, _) if text.starts_with("kvd: ") => {
                Err(Error::Unavailable(format!("{server}: {text}")))
            }
            (400..=499 | 501, _) => Err(Error::Rejected(text)),
            _ => Err(Error::Unknown(format!("{server}: {text}"))),
        }
    }

    fn connect(&self) -> io::Result<Connection> {
        let tcp = connect(self.server(), self.timeout)?;
        let copy = tcp.try_clone()?;
        let Some(credentials) = &self.credentials else {
            return Ok(Connection { tcp, stream: BufReader::new(Box::new(copy)) });
        };
        let host = self.server().rsplit_once(':').map_or("", |(host, _)| host);
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
        let tls =
            ClientConnection::new(Arc::clone(&credentials.tls), name.map_err(io::Error::other)?);
        let stream = StreamOwned::new(tls.map_err(io::Error::other)?, copy);
        Ok(Connection { tcp, stream: BufReader::new(Box::new(stream)) })
    }
}

/// Describes a connection error. The operating system's message for a timeout is misleading.
fn describe(server: &str, error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {
            format!("{server}: no answer in time")
        }
        _ => format!("{server}: {error}"),
    }
}

/// The TLS error inside the error of a connection.
fn rustls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

fn connect(server: &str, timeout: Duration) -> io::Result<TcpStream> {
    let mut last = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in server.to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, timeout) {
            Ok(stream) => {
                stream.set_nodelay(true)?;
                stream.set_read_timeout(Some(timeout))?;
                stream.set_write_timeout(Some(timeout))?;
                return Ok(stream);
            }
            Err(error) => last = error,
        }
    }
    Err(last)
}

struct Answer {
    status: u16,
    body: Vec<u8>,
    closes: bool,
}

impl Answer {
    /// Why `/health` has failed, in the server's own words.
    fn reason(&self) -> String {
        let json = serde_json::from_slice::<Value>(&self.body).unwrap_or_default();
        match ["reason", "error"].iter().find_map(|field| json[field].as_str()) {
            Some("") => "it is closing the connection".to_owned(),
            Some(reason) => reason.to_owned(),
            None => String::from_utf8_lossy(&self.body).trim_end().to_owned(),
        }
    }
}

/// The maximum length of a line in the head of a response, in bytes.
const MAX_LINE: u64 = 64 << 10;

impl Connection {
    fn ask(&mut self, request: &str) -> io::Result<Answer> {
        self.stream.get_mut().write_all(request.as_bytes())?;
        self.stream.get_mut().flush()?;
        let status = self.line()?;
        let status = status.strip_prefix("http/1.").and_then(|rest| rest.get(2..5)?.parse().ok());
        let status = status.ok_or_else(|| bad("the response is not HTTP"))?;
        let (mut length, mut closes, mut is_chunked) = (None, false, false);
        while let Some((name, value)) = self.line()?.split_once(':') {
            match (name, value.trim()) {
                ("content-length", value) => length = value.parse().ok(),
                ("connection", value) => closes = value == "close",
                ("transfer-encoding", value) => is_chunked = value == "chunked",
                _ => {}
            }
        }
        let mut body = Vec::new();
        if !is_chunked {
            self.read(length.ok_or_else(|| bad("the response has no Content-Length"))?, &mut body)?;
            return Ok(Answer { status, body, closes });
        }
        // Servers written in Go send long responses in chunks, each preceded by its length.
        loop {
            let length = u64::from_str_radix(&self.line()?, 16);
            let length = length.map_err(|_| bad("the response has an invalid chunk length"))?;
            self.read(length, &mut body)?;
            self.line()?;
            if length == 0 {
                return Ok(Answer { status, body, closes });
            }
        }
    }

    /// Reads a line of the response head, and returns it in lower case without the line ending.
    fn line(&mut self) -> io::Result<String> {
        let mut line = Vec::new();
        (&mut self.stream).take(MAX_LINE).read_until(b'\n', &mut line)?;
        match line.pop() {
            Some(b'\n') => Ok(String::from_utf8_lossy(line.trim_ascii()).to_ascii_lowercase()),
            _ => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    /// Appends exactly `length` bytes to `to`.
    fn read(&mut self, length: u64, to: &mut Vec<u8>) -> io::Result<()> {
        let bytes = (&mut self.stream).take(length).read_to_end(to)?;
        if bytes as u64 == length { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }
}

fn bad(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// Encodes bytes as the gateway expects them.
pub fn base64(bytes: impl AsRef<[u8]>) -> Value {
    BASE64.encode(bytes).into()
}

/// The bytes in a field of an answer; empty if the field is missing.
pub fn bytes(value: &Value) -> Vec<u8> {
    value.as_str().and_then(|text| BASE64.decode(text).ok()).unwrap_or_default()
}

/// The number in a field of an answer; 0 if the field is missing, as in protobuf's JSON.
pub fn number(value: &Value) -> u64 {
    value.as_str().and_then(|text| text.parse().ok()).or_else(|| value.as_u64()).unwrap_or(0)
}
