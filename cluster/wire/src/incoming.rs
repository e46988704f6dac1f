//! Connections that other processes have opened to this one. They carry requests and our replies.
//!
//! Each connection gets a thread, which performs the TLS handshake, checks the
//! [hello](crate::hello), and then reads requests for a [`Dispatcher`]. A second thread writes the
//! replies. A connection that is refused is told why, so that the reason appears in both logs.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use labrt::net;
use log::{info, warn};

use crate::accepted::ConnectionId;
use crate::connection::{self, CloseReason};
use crate::dispatch::Dispatcher;
use crate::frame::{self, Frame, FrameReader, Kind};
use crate::hello::{CLIENT, Greeting, Hello, MAGIC, OPERATOR, Refusal};
use crate::options::Options;
use crate::outbox::Outbox;
use crate::shared::Shared;
use crate::stream::{self, Stream};
use crate::{tasks, tls};

/// A connection without a complete hello is closed after this time.
const HELLO_TIMEOUT: Duration = Duration::from_secs(2);

/// How many connections operators may open on top of the limit for clients.
const OPERATOR_RESERVE: usize = 16;

/// Once this many servers are connected, unknown servers are refused.
const MAX_SERVERS: usize = 256;

/// Serves a new connection on threads of its own.
pub(crate) fn accept(shared: &Arc<Shared>, stream: net::Stream) -> io::Result<()> {
    connection::prepare(&stream)?;
    let id = shared.incoming.add(&stream, shared.options.limits.greetings)?;

    let started = tasks::start(&shared.node, "wire-in", None, {
        let shared = Arc::clone(shared);
        move || {
            serve(&shared, id, stream);
            shared.incoming.remove(id);
        }
    });
    if let Err(cause) = &started {
        shared.incoming.remove(id);
        shared.incoming.shed_clients(cause);
    }
    started.map(drop)
}

/// Takes a connection from its first byte to its end.
fn serve(shared: &Shared, id: ConnectionId, tcp: net::Stream) {
    let Some(mut stream) = accept_tls(&shared.options, tcp) else { return };
    let Ok(read_half) = stream.try_clone() else { return };
    let mut reader = FrameReader::new(read_half, HELLO_TIMEOUT);

    let Some(first_frame) = read_first_frame(&mut reader) else { return };
    let greeting = match check_hello(shared, &stream, first_frame) {
        Ok(greeting) => greeting,
        Err(refusal) => return refuse(stream, &refusal.to_string()),
    };
    if let Err(reason) = admit(shared, id, greeting) {
        return refuse(stream, &reason);
    }

    let mut welcome = Vec::new();
    frame::write(&mut welcome, Kind::Welcome, 0, &[]);
    if stream.write_all(&welcome).is_err() {
        return;
    }

    reader.set_timeout(connection::IDLE_TIMEOUT);
    let Some(reason) = run_connection(shared, id, greeting, &stream, reader) else { return };
    log_closed(greeting.from, &reason);
}

/// Logs the end of a connection, unless a client has simply hung up.
fn log_closed(from: u32, reason: &CloseReason) {
    if from != CLIENT {
        info!(target: "wire", "the connection from server {from} was closed: {reason}");
    } else if !reason.is_ordinary() {
        info!(target: "wire", "the connection from a client was closed: {reason}");
    }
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

    let may_be_member =
        options.members.contains_key(&from) || shared.members_can_change.load(Ordering::Acquire);
    if from != CLIENT && (from == options.me || !may_be_member) {
        return Err(Refusal::Sender(from));
    }

    let confirms_sender = |certificate| from == CLIENT || tls::is_server(certificate, from);
    if options.tls.is_some() && !stream.certificate().as_ref().is_some_and(confirms_sender) {
        return Err(Refusal::Certificate(from));
    }

    // A hello belongs to no call, so its frame carries the flags in place of a call id.
    Ok(Greeting { from, flags: frame.call })
}

/// Counts the connection against the limit for its kind. The error is the reason to refuse it.
fn admit(shared: &Shared, id: ConnectionId, greeting: Greeting) -> Result<(), String> {
    let Greeting { from, flags } = greeting;
    let is_known = shared.link(from).is_some();
    let max_clients = shared.incoming.client_limit(shared.options.limits.clients);
    let limit = match from {
        CLIENT if flags & OPERATOR != 0 => max_clients.saturating_add(OPERATOR_RESERVE),
        CLIENT => max_clients,
        _ => MAX_SERVERS,
    };
    if shared.incoming.admit(id, from, is_known, limit) {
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
    let mut bytes = Vec::new();
    frame::write(&mut bytes, Kind::Refused, 0, reason.as_bytes());
    let _ = stream.write_all(&bytes); // The other side may be gone already.
    stream::close_gracefully(&stream.tcp);
}

/// Serves the requests of a connection until it ends. Returns the reason, or `None` if the other
/// side is a server that was not accepted.
fn run_connection(
    shared: &Shared,
    id: ConnectionId,
    greeting: Greeting,
    stream: &Stream,
    mut reader: FrameReader<Stream>,
) -> Option<CloseReason> {
    let limits = &shared.options.limits;
    let outbox = Arc::new(Outbox::new(limits.queue_bytes));
    let writer_thread = match start_writer(shared, stream, Arc::clone(&outbox)) {
        Ok(thread) => thread,
        Err(error) => return Some(error.into()),
    };

    // With introductions, the dispatcher does this once it has accepted the peer.
    if shared.introduction.is_none() {
        shared.on_peer_up(greeting.from);
    }
    let mut dispatcher = Dispatcher::new(shared, id, greeting, &outbox);
    let on_message = |message| dispatcher.on_message(message);
    let read =
        connection::run_reader(&mut reader, &outbox, limits.message_bytes, |_| (), on_message);

    connection::close(&stream.tcp, &outbox);
    let written = writer_thread.join().unwrap_or(Err(CloseReason::Closed));
    dispatcher.is_accepted().then_some(CloseReason::first_of(read, written))
}

/// Starts the thread that sends the replies in `outbox`, and closes the connection when it exits.
fn start_writer(
    shared: &Shared,
    stream: &Stream,
    outbox: Arc<Outbox>,
) -> io::Result<tasks::Started<Result<(), CloseReason>>> {
    let mut writer = stream.try_clone()?;
    let started = tasks::start(&shared.node, "wire-out", None, move || {
        let written = connection::run_writer(&mut writer, &outbox, |_| ());
        connection::close(&writer.tcp, &outbox);
        written
    });
    if let Err(cause) = &started {
        shared.incoming.shed_clients(cause);
    }
    started
}
