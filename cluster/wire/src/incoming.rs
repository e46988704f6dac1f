//! Connections that other processes have opened to this one. They carry requests and our replies.
//!
//! Each connection gets two threads, and whichever of them ends first closes it:
//!
//! ```text
//!   wire-in    welcome or refuse the caller, then read requests ─▶ Dispatcher ─▶ handler
//!   wire-out   write replies ◀───────────────────────────────────── Outbox ◀───────┘
//! ```
//! If the system refuses either thread, some clients are disconnected in order to free theirs.

use std::io;
use std::sync::Arc;

use labrt::net;
use log::info;

use crate::accepted::ConnectionId;
use crate::connection::{self, CloseReason};
use crate::dispatch::Dispatcher;
use crate::frame::FrameReader;
use crate::hello::{CLIENT, Greeting};
use crate::outbox::Outbox;
use crate::shared::Shared;
use crate::stream::Stream;
use crate::tasks;
use crate::welcome::{Welcomed, welcome};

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
    let Some(Welcomed { greeting, stream, mut reader }) = welcome(shared, id, tcp) else { return };

    reader.set_timeout(connection::IDLE_TIMEOUT);
    if let Some(reason) = run_connection(shared, id, greeting, &stream, reader) {
        log_closed(greeting.from, &reason);
    }
}

/// Logs the end of a connection, unless a client has simply hung up.
fn log_closed(from: u32, reason: &CloseReason) {
    if from != CLIENT {
        info!(target: "wire", "the connection from server {from} was closed: {reason}");
    } else if !reason.is_ordinary() {
        info!(target: "wire", "the connection from a client was closed: {reason}");
    }
}

/// Serves the requests of a connection until it ends, and returns the reason for the log. Returns
/// `None` for a server that was not accepted, because its retries would flood the log.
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

    // The peer is evidently up, so our own link to it can reconnect. If peers must introduce
    // themselves first, the dispatcher reports that once it has accepted the introduction.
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
