//! Decides whether an [incoming](crate::incoming) connection is welcomed or refused.
//!
//! A connection must pass three checks, in this order:
//!
//! 1. If TLS is on, its handshake succeeds with a certificate of the cluster's authority.
//! 2. Its first frame is a [hello](crate::hello) for this server, from a client or from a possible
//!    member. With TLS, a server's certificate must confirm the id that it claims.
//! 3. The limit for its kind of connection has not been reached.
//!
//! A connection that is refused is told why, so that the reason appears in both logs.

use std::io::Write;
use std::time::Duration;

use labrt::net;
use log::warn;

use crate::accepted::ConnectionId;
use crate::frame::{self, Frame, FrameReader, Kind, NO_CALL};
use crate::hello::{CLIENT, Greeting, Hello, MAGIC, OPERATOR, Refusal};
use crate::options::Options;
use crate::shared::Shared;
use crate::stream::{self, Stream};
use crate::tls;

/// A connection without a complete hello is closed after this time.
const HELLO_TIMEOUT: Duration = Duration::from_secs(2);

/// How many connections operators may open on top of the limit for clients.
const OPERATOR_RESERVE: usize = 16;

/// Once this many servers are connected, unknown servers are refused.
const MAX_SERVERS: usize = 256;

/// A connection that has passed all checks, and has been told so.
pub(crate) struct Welcomed {
    pub(crate) greeting: Greeting,
    pub(crate) stream: Stream,
    /// Reads from `stream`. It may already hold frames that have followed the hello.
    pub(crate) reader: FrameReader<Stream>,
}

/// Checks a new connection, and answers its hello. Returns `None` if it was refused or has failed.
pub(crate) fn welcome(shared: &Shared, id: ConnectionId, tcp: net::Stream) -> Option<Welcomed> {
    let mut stream = accept_tls(&shared.options, tcp)?;
    let mut reader = FrameReader::new(stream.try_clone().ok()?, HELLO_TIMEOUT);
    let first_frame = read_first_frame(&mut reader)?;

    let greeting = match check_hello(shared, &stream, first_frame) {
        Ok(greeting) => greeting,
        Err(refusal) => {
            refuse(stream, &refusal.to_string());
            return None;
        }
    };
    if let Err(reason) = admit(shared, id, greeting) {
        refuse(stream, &reason);
        return None;
    }

    stream.write_all(&frame::encode(Kind::Welcome, NO_CALL, &[])).ok()?;
    Some(Welcomed { greeting, stream, reader })
}

/// Performs the TLS handshake, if TLS is on. Plain text and invalid certificates are then rejected.
fn accept_tls(options: &Options, tcp: net::Stream) -> Option<Stream> {
    let Some(tls) = &options.tls else { return Some(Stream::plain(tcp)) };
    if peek_first_byte(&tcp)? != tls::HANDSHAKE {
        refuse(Stream::plain(tcp), "this server accepts TLS only, and this is plain text");
        return None;
    }

    let copy = tcp.try_clone().ok()?;
    match Stream::accept_tls(tcp, tls, HELLO_TIMEOUT) {
        Ok(stream) => Some(stream),
        Err(problem) => {
            let peer = peer_address(&copy);
            warn!(target: "wire", "a connection from {peer} is refused: {problem}");
            stream::close_gracefully(&copy);
            None
        }
    }
}

/// Waits for the first byte without consuming it. Returns `None` if none arrives in time.
fn peek_first_byte(tcp: &net::Stream) -> Option<u8> {
    let began = labrt::now();
    let mut first = [0];
    loop {
        match tcp.peek(&mut first) {
            Ok(0) => return None,
            Ok(_) => return Some(first[0]),
            Err(error) if stream::is_transient(&error) && began.elapsed() < HELLO_TIMEOUT => {}
            Err(_) => return None,
        }
    }
}

/// Returns `None` if the other side is silent or speaks another protocol, as a port scan does.
fn read_first_frame(reader: &mut FrameReader<Stream>) -> Option<Frame> {
    if !matches!(reader.skip_prefix(&MAGIC), Ok(true)) {
        return None;
    }
    reader.next().ok()
}

/// Checks that `frame` is a hello for this server, from a client or from a possible member.
fn check_hello(shared: &Shared, stream: &Stream, frame: Frame) -> Result<Greeting, Refusal> {
    if frame.kind != Kind::Hello {
        return Err(Refusal::NoHello);
    }
    let Hello { from, to, cluster, .. } = Hello::decode(&frame.body)?;

    let options = &shared.options;
    if cluster != options.cluster {
        return Err(Refusal::Cluster { theirs: cluster, ours: options.cluster.clone() });
    }
    if to != options.me {
        return Err(Refusal::Receiver { wanted: to, me: options.me });
    }

    if from != CLIENT && !shared.may_be_peer(from) {
        return Err(Refusal::Sender(from));
    }
    if options.tls.is_some() && !certificate_confirms(stream, from) {
        return Err(Refusal::Certificate(from));
    }

    // A hello belongs to no call, so its frame carries the flags in place of a call id.
    Ok(Greeting { from, flags: frame.call })
}

/// Whether the other side's certificate fits the id that it claims. A client may have any name.
fn certificate_confirms(stream: &Stream, from: u32) -> bool {
    let Some(certificate) = stream.certificate() else { return false };
    from == CLIENT || tls::is_server(&certificate, from)
}

/// Counts the connection against the limit for its kind, from which the members of the cluster are
/// exempt. The error is the reason to refuse it.
fn admit(shared: &Shared, id: ConnectionId, greeting: Greeting) -> Result<(), String> {
    let Greeting { from, flags } = greeting;
    let is_member = shared.link(from).is_some();
    let max_clients = shared.incoming.client_limit(shared.options.limits.clients);
    let limit = match from {
        CLIENT if flags & OPERATOR != 0 => max_clients.saturating_add(OPERATOR_RESERVE),
        CLIENT => max_clients,
        _ => MAX_SERVERS,
    };
    let enforced_limit = if is_member { None } else { Some(limit) };
    if shared.incoming.admit(id, from, enforced_limit) {
        return Ok(());
    }

    let advice = if from == CLIENT { ": stop some clients, or raise --max-clients" } else { "" };
    Err(format!("too many connections, the limit is {limit}{advice}"))
}

fn peer_address(tcp: &net::Stream) -> String {
    tcp.peer_addr().map_or_else(|_| "?".to_owned(), |address| address.to_string())
}

/// Logs the reason, sends it to the other side, and closes the connection.
fn refuse(mut stream: Stream, reason: &str) {
    warn!(target: "wire", "a connection from {} is refused: {reason}", peer_address(&stream.tcp));
    let bytes = frame::encode(Kind::Refused, NO_CALL, reason.as_bytes());
    let _ = stream.write_all(&bytes); // The other side may be gone already.
    stream::close_gracefully(&stream.tcp);
}
