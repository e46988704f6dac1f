//! A blocking client of etcd's JSON gateway, for the command `kv`, the load generator and the
//! tests. It works with kvd and with etcd.
//!
//! The client never repeats a write that may have taken effect. Its [`Error`] tells the caller
//! whether a failed request is safe to send again.

pub mod bench;
mod credentials;
mod health;
mod http;
pub mod members;

use std::io;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use daemon::affinity::Affinity;
use serde_json::Value;

pub use credentials::Credentials;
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
    /// Whether a call to `path` that has failed in this way may be sent to another server.
    fn allows_retry(&self, path: &str) -> bool {
        match self {
            Error::Unavailable(_) => true,
            Error::Unknown(_) => READ_ONLY_PATHS.contains(&path),
            Error::Rejected(_) => false,
        }
    }

    fn reason(&self) -> &str {
        let (Error::Unavailable(reason) | Error::Rejected(reason) | Error::Unknown(reason)) = self;
        reason
    }
}

/// The calls that have no effect, and so are always safe to repeat.
const READ_ONLY_PATHS: [&str; 3] =
    ["/v3/kv/range", "/v3/maintenance/status", "/v3/cluster/member/list"];

/// Precedes the servers' reasons if none of them has passed the health check.
const OUTAGE_ADVICE: &str =
    "no server is ready, so check that a majority is running and connected: ";

/// The time for a byte on the slowest supported link.
const BYTE_TIME: Duration = Duration::from_micros(1);

/// A longer request gets [`BYTE_TIME`] for each byte, in addition to the client's timeout.
const LARGE_REQUEST_BYTES: usize = 64 << 10;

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
        let mut errors = Vec::new();
        let mut is_any_ready = false;
        for _ in 0..self.servers.len() {
            match self.check_health() {
                // Even a rejection may concern only this server, for example its certificate.
                Err(error) => errors.push(error),
                Ok(()) => {
                    is_any_ready = true;
                    match self.call_here(path, body) {
                        Err(error) if error.allows_retry(path) => errors.push(error),
                        outcome => return outcome,
                    }
                }
            }
            self.current = (self.current + 1) % self.servers.len();
            self.connection = None;
        }

        Err(combine_errors(&errors, is_any_ready))
    }

    /// Like [`call`](Client::call), but tries only the current server.
    ///
    /// # Errors
    /// If the call fails. The kind of the [`Error`] says whether it may have taken effect.
    pub fn call_here(&mut self, path: &str, body: &Value) -> Result<Value, Error> {
        let request = self.format_post(path, body);
        let server = self.server().to_owned();
        let unavailable = |error: io::Error| Error::Unavailable(format!("{server}: {error}"));
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.connect().map_err(unavailable)?,
        };

        connection.finish_handshake().map_err(|error| error_before_sending(&server, &error))?;

        // A large request may still be in the system's buffers when the wait for its answer begins.
        let is_large = request.len() > LARGE_REQUEST_BYTES;
        if is_large {
            let timeout = self.timeout.saturating_add(BYTE_TIME * request.len() as u32);
            connection.set_read_timeout(timeout).map_err(unavailable)?;
        }

        let response =
            connection.request(&request).map_err(|error| error_after_sending(&server, &error))?;

        // Keep the connection for the next call, with its usual timeout.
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
        // etcd and proxies give these for a request that they have cancelled, perhaps too late.
        (408 | 499, _) => Err(Error::Unknown(format!("{server}: {text}"))),
        (400..=499 | 501, _) => Err(Error::Rejected(text)),
        _ => Err(Error::Unknown(format!("{server}: {text}"))),
    }
}

/// Classifies a connection error at a time when the request has not been sent.
fn error_before_sending(server: &str, error: &io::Error) -> Error {
    match rustls_error(error) {
        Some(problem) => Error::Rejected(format!("{server}: {problem}")),
        None => Error::Unavailable(describe_io_error(server, error)),
    }
}

/// Classifies a connection error at a time when the server may have received the request.
fn error_after_sending(server: &str, error: &io::Error) -> Error {
    match rustls_error(error) {
        // The server has refused what it has received, such as the certificate. Any other error of
        // TLS may be a damaged reply.
        Some(problem @ rustls::Error::AlertReceived(_)) => {
            Error::Rejected(format!("{server}: {problem}"))
        }
        _ => Error::Unknown(describe_io_error(server, error)),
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
fn describe_io_error(server: &str, error: &io::Error) -> String {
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

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_damaged_reply_leaves_the_outcome_open() {
        let damaged = io::Error::new(io::ErrorKind::InvalidData, rustls::Error::DecryptError);
        assert_matches!(error_after_sending("server", &damaged), Error::Unknown(_));
    }

    #[test]
    fn a_cancelled_request_leaves_the_outcome_open() {
        for status in [408, 499] {
            let response = Response { status, body: b"context canceled".into(), closes: false };
            assert_matches!(interpret_response("server", response), Err(Error::Unknown(_)));
        }
    }
}
