//! A blocking client of etcd's JSON gateway, for the command `kv`, the load generator and the
//! tests. It works with kvd and with etcd.
//!
//! The client never repeats a write that may have taken effect. Its [`Error`] tells the caller
//! whether a failed request is safe to send again.

pub mod bench;
mod http;
pub mod members;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use daemon::affinity::{Affinity, ClusterId, FOREIGN};
use daemon::certs;
use daemon::health::still_serves;
use rustls::ClientConfig;
use serde_json::Value;
use wire::tls::{TlsError, client_config};

use http::{Connection, Response};

/// The reason why a call has no answer.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The request had no effect. Retry it, at this server or another one.
    #[error("{0}")]
    Unavailable(String),
    /// The server has rejected the request. Nothing has changed. Do not repeat the request.
    #[error("{0}")]
    Rejected(String),
    /// The request may have taken effect, or may still do so. Only a read is safe to repeat.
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
const OUTAGE_ADVICE: &str =
    "no server is ready, so check that a majority is running and connected: ";

/// How long a server has to pass the health check that precedes a request. This is longer than an
/// election, and than the four round trips that the check can take on the longest supported links.
const PROBE_TIMEOUT: Duration = Duration::from_millis(2500);

/// The time for a byte on the slowest supported link.
const BYTE_TIME: Duration = Duration::from_micros(1);

/// A longer request gets [`BYTE_TIME`] for each byte, in addition to the client's timeout.
const LARGE_REQUEST_BYTES: usize = 64 << 10;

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
        let certificate_name = if token.is_none() { Some("client") } else { None };
        let credentials = Credentials::of(dir, certificate_name)?;
        Ok(Credentials { token: token.map(read_token).transpose()?, ..credentials })
    }

    /// Loads the credentials from the directory, with the certificate `name` or without one.
    pub(crate) fn of(dir: &Path, name: Option<&str>) -> Result<Credentials, TlsError> {
        let identity = name.map(|name| certs::identity(dir, name));
        let identity =
            identity.as_ref().map(|(certificate, key)| (certificate.as_path(), key.as_path()));
        let tls = client_config(&certs::authority(dir), identity)?;
        Ok(Credentials { tls, token: None })
    }
}

fn read_token(path: &Path) -> anyhow::Result<String> {
    let name = path.display();
    let text = wire::text::read(path).with_context(|| format!("cannot read {name}"))?;
    anyhow::ensure!(
        !text.trim().contains(['\n', char::REPLACEMENT_CHARACTER]),
        "{name}: the token must be one line of text, because it is sent in an HTTP header"
    );
    Ok(text.trim().to_owned())
}

/// Calls one server after the other until one answers. It stays with the cluster that it has
/// reached first, as a [`daemon::Client`] does.
#[derive(Debug)]
pub struct Client {
    servers: Vec<String>,
    /// The index of the server that gets the next request.
    current: usize,
    /// The connection to that server, if one is open.
    connection: Option<Connection>,
    timeout: Duration,
    credentials: Option<Credentials>,
    /// Remembers the cluster that was reached first.
    affinity: Affinity,
}

impl Client {
    /// A client of these servers (`host:port`), which waits at most `timeout` for an answer.
    pub fn new(servers: Vec<String>, timeout: Duration) -> Client {
        let affinity = Affinity::default();
        Client { servers, current: 0, connection: None, timeout, credentials: None, affinity }
    }

    /// Uses TLS from the next connection on.
    #[must_use]
    pub fn with_credentials(mut self, credentials: Option<Credentials>) -> Client {
        self.credentials = credentials;
        self
    }

    /// The address of the server that answered last.
    pub fn server(&self) -> &str {
        self.servers.get(self.current).map_or("", String::as_str)
    }

    /// Posts `body` to `path`. Tries each server once, but moves on only if the request has
    /// certainly had no effect, which is always true of a read.
    ///
    /// # Errors
    /// The error of the last server. If all servers were tried in vain, its text gives the reason
    /// for each, because one that is running may know more than one that is down.
    pub fn call(&mut self, path: &str, body: &Value) -> Result<Value, Error> {
        let is_write =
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
                    Err(error @ Error::Unknown(_)) if !is_write => error,
                    outcome => return outcome,
                },
            };
            errors.push(error);
            self.current = (self.current + 1) % self.servers.len();
            self.connection = None;
        }

        Err(combine_errors(&errors, is_any_ready))
    }

    /// Like [`call`](Client::call), but tries only the current server.
    ///
    /// # Errors
    /// [`Error`].
    pub fn call_here(&mut self, path: &str, body: &Value) -> Result<Value, Error> {
        let request = self.format_post(path, body);
        let server = self.server().to_owned();
        let unavailable = |error: io::Error| Error::Unavailable(format!("{server}: {error}"));
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.connect().map_err(unavailable)?,
        };

        // A large request may still be in the system's buffers when the wait for its answer begins.
        let is_large = request.len() > LARGE_REQUEST_BYTES;
        if is_large {
            let timeout = self.timeout.saturating_add(BYTE_TIME * request.len() as u32);
            connection.set_read_timeout(timeout).map_err(unavailable)?;
        }

        // From here on, the server may have received the request.
        let unknown = |error: io::Error| match rustls_error(&error) {
            // The handshake has failed, or the server has rejected the certificate after it.
            Some(problem) => Error::Rejected(format!("{server}: {problem}")),
            None => Error::Unknown(describe(&server, &error)),
        };
        let response = connection.request(&request).map_err(unknown)?;

        let is_usable = !is_large || connection.set_read_timeout(self.timeout).is_ok();
        if is_usable && !response.closes {
            self.connection = Some(connection);
        }
        interpret_response(&server, response)
    }

    fn format_post(&self, path: &str, body: &Value) -> String {
        let body = body.to_string();
        let token = self.credentials.as_ref().and_then(|credentials| credentials.token.as_ref());
        let token = token.map(|token| format!("Authorization: {token}\r\n")).unwrap_or_default();
        format!(
            "POST {path} HTTP/1.1\r\nHost: kvd\r\nContent-Type: application/json\r\n{token}\
             Content-Length: {}\r\n\r\n{body}",
            body.len()
        )
    }

    fn connect(&self) -> io::Result<Connection> {
        let tls = self.credentials.as_ref().map(|credentials| &credentials.tls);
        Connection::open(self.server(), self.timeout, tls)
    }
}

/// The health check.
impl Client {
    /// If there are several servers, connects to this one and checks that it is healthy. The check
    /// comes first because, if a server hangs after receiving a write, the outcome is unknown and
    /// the write must not be sent to another server.
    fn probe(&mut self) -> Result<(), Error> {
        if self.connection.is_some() || self.servers.len() == 1 {
            return Ok(());
        }

        let server = self.server().to_owned();
        let (connection, health) =
            self.fetch_health().map_err(|error| match rustls_error(&error) {
                Some(problem) => Error::Rejected(format!("{server}: {problem}")),
                None => Error::Unavailable(describe(&server, &error)),
            })?;

        if health.status == 400 {
            // For example, the port accepts only TLS.
            let text = String::from_utf8_lossy(&health.body);
            return Err(Error::Rejected(format!("{server}: {}", text.trim_end())));
        }
        if !self.admits(&health) {
            return Err(Error::Unavailable(format!("{server}: {FOREIGN}")));
        }
        let is_out_of_service = health.status == 503 && !still_serves(&unready_reason(&health));
        if health.closes || is_out_of_service {
            let reason = unready_reason(&health);
            return Err(Error::Unavailable(format!("{server} is not ready: {reason}")));
        }

        self.connection = Some(connection);
        Ok(())
    }

    /// Connects to the current server, and requests `/health`.
    fn fetch_health(&self) -> io::Result<(Connection, Response)> {
        let mut connection = self.connect()?;
        connection.set_read_timeout(PROBE_TIMEOUT.min(self.timeout))?;
        let health = connection.request("GET /health HTTP/1.1\r\nHost: kvd\r\n\r\n")?;
        connection.set_read_timeout(self.timeout)?;
        Ok((connection, health))
    }

    /// Whether the current server, which has given this answer to `/health`, belongs to the
    /// client's cluster. etcd and earlier releases do not say.
    fn admits(&mut self, health: &Response) -> bool {
        let mut json = serde_json::from_slice::<Value>(&health.body).unwrap_or_default();
        let Some(field) = json.get_mut("cluster") else { return true };
        let Ok(cluster) = serde_json::from_value::<ClusterId>(field.take()) else { return true };
        self.affinity.admits(self.current as u32, self.servers.len(), cluster, health.status == 200)
    }
}

/// Why `/health` has failed, in the server's own words.
fn unready_reason(health: &Response) -> String {
    let json = serde_json::from_slice::<Value>(&health.body).unwrap_or_default();
    match ["reason", "error"].iter().find_map(|field| json[field].as_str()) {
        Some("") => "it is closing the connection".to_owned(),
        Some(reason) => reason.to_owned(),
        None => String::from_utf8_lossy(&health.body).trim_end().to_owned(),
    }
}

// ---- Responses and errors ----

/// Extracts the JSON of a successful response, or decides what a failed one says about the effect
/// of the request.
fn interpret_response(server: &str, response: Response) -> Result<Value, Error> {
    let Response { status, body, .. } = response;
    let value = serde_json::from_slice::<Value>(&body).ok();
    // Other servers, and servers that require TLS, answer with plain text.
    let reason = value.as_ref().and_then(|value| value["error"].as_str());
    let text = reason.map_or_else(|| String::from_utf8_lossy(&body), Into::into);
    let text = text.trim_end().to_owned();

    match (status, value) {
        (200, Some(value)) => Ok(value),
        // Only from kvd does this mean "no effect". etcd also returns it for pending writes.
        (503, _) if text.starts_with("kvd: ") => {
            Err(Error::Unavailable(format!("{server}: {text}")))
        }
        (400..=499 | 501, _) => Err(Error::Rejected(text)),
        _ => Err(Error::Unknown(format!("{server}: {text}"))),
    }
}

/// The error of a call that every server has failed: the kind of the last error, with the reasons
/// of all. `is_any_ready` says whether a server has passed the health check.
fn combine_errors(errors: &[Error], is_any_ready: bool) -> Error {
    // A server without a leader answers the health check too late to give this advice itself.
    let is_outage =
        !is_any_ready && errors.iter().all(|error| matches!(error, Error::Unavailable(_)));
    let advice = if is_outage { OUTAGE_ADVICE } else { "" };

    let reasons = errors.iter().map(Error::reason).collect::<Vec<_>>().join("; ");
    match errors.last() {
        None => Error::Unavailable("no server is given".to_owned()),
        Some(Error::Unavailable(_)) => Error::Unavailable(format!("{advice}{reasons}")),
        Some(Error::Rejected(_)) => Error::Rejected(reasons),
        Some(Error::Unknown(_)) => Error::Unknown(reasons),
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

// ---- The gateway's JSON ----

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
