//! Connections that other processes have opened to this one. They carry requests and our replies.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use labrpc::{Answer, CallError, Caller};
use labrt::events::rpc;
use labrt::net;
use log::{info, warn};

use crate::call_events::Direction;
use crate::connection::{self, CloseReason};
use crate::forward::Route;
use crate::frame::{self, FrameReader, Kind};
use crate::hello::{
    CLIENT, Hello, MAGIC, OPERATOR, READS_FULL_FINGERPRINTS, READS_REFUSALS, Refusal,
};
use crate::introduction;
use crate::link::split_names;
use crate::options::Options;
use crate::outbox::{Message, Outbox};
use crate::shared::Shared;
use crate::stream::{self, Stream};
use crate::{tasks, tls};

/// A connection without a complete hello is closed after this time.
const HELLO_TIMEOUT: Duration = Duration::from_secs(2);

/// How many connections operators may open on top of the limit for clients.
const OPERATORS: usize = 16;

/// Once this many servers are connected, unknown servers are refused.
const SERVERS: usize = 256;

/// Serves a new connection on threads of its own.
pub(crate) fn accept(shared: &Arc<Shared>, stream: net::Stream) -> io::Result<()> {
    connection::prepare(&stream)?;
    let id = shared.incoming.add(&stream, shared.options.limits.greetings)?;
    let serving = Arc::clone(shared);
    let serve = move || {
        serve(&serving, id, stream);
        serving.incoming.remove(id);
    };
    let started = tasks::start(&shared.node, "wire-in", None, serve);
    if let Err(cause) = &started {
        shared.incoming.remove(id);
        shared.incoming.shed_clients(cause);
    }
    started.map(drop)
}

fn serve(shared: &Arc<Shared>, id: u64, tcp: net::Stream) {
    let Options { limits, .. } = &*shared.options;
    let Some(mut stream) = secured(&shared.options, tcp) else { return };
    let mut reader = match stream.try_clone() {
        Ok(copy) => FrameReader::new(copy, HELLO_TIMEOUT),
        Err(_) => return,
    };
    let greeted = greeting(shared, &stream, &mut reader);
    let (from, flags) = match greeted {
        Ok(greeted) => greeted,
        Err(None) => return, // silent or another protocol, such as a port scan
        Err(Some(refusal)) => return refuse(stream, &refusal.to_string()),
    };
    let is_known = shared.link(from).is_some();
    let clients = shared.incoming.client_limit(limits.clients);
    let limit = match from {
        CLIENT if flags & OPERATOR != 0 => clients.saturating_add(OPERATORS),
        CLIENT => clients,
        _ => SERVERS,
    };
    if !shared.incoming.greeted(id, from, is_known, limit) {
        let advice =
            if from == CLIENT { ": stop some clients, or raise --max-clients" } else { "" };
        return refuse(stream, &format!("too many connections, the limit is {limit}{advice}"));
    }
    let mut welcome = Vec::new();
    frame::write(&mut welcome, Kind::Welcome, false, 0, &[]);
    if stream.write_all(&welcome).is_err() {
        return;
    }
    reader.set_timeout(connection::IDLE_TIMEOUT);
    let Some(ended) = run_connection(shared, id, from, flags, &stream, reader) else { return };
    if from != CLIENT {
        info!(target: "wire", "the connection from server {from} was closed: {ended}");
    } else if !ended.is_ordinary() {
        info!(target: "wire", "the connection from a client was closed: {ended}");
    }
}

/// Performs the TLS handshake, if TLS is on. Plain text and invalid certificates are then rejected.
fn secured(options: &Options, tcp: net::Stream) -> Option<Stream> {
    let Some(tls) = &options.tls else { return Some(Stream::plain(tcp)) };
    let (mut first, began) = ([0], labrt::now());
    loop {
        match tcp.peek(&mut first) {
            Ok(0) => return None,
            Ok(_) => break,
            Err(error) if stream::is_transient(&error) && began.elapsed() < HELLO_TIMEOUT => {}
            Err(_) => return None,
        }
    }
    if first[0] != tls::HANDSHAKE {
        refuse(Stream::plain(tcp), "this server accepts TLS only, and this is plain text");
        return None;
    }
    let copy = tcp.try_clone().ok()?;
    match Stream::answer(tcp, tls, HELLO_TIMEOUT) {
        Ok(stream) => Some(stream),
        Err(problem) => {
            warn!(target: "wire", "a connection from {} is refused: {problem}", peer(&copy));
            stream::close_gracefully(&copy);
            None
        }
    }
}

/// Reads the hello, and returns the sender's id and flags. The error is `None` if no hello arrives.
fn greeting(
    shared: &Shared,
    stream: &Stream,
    reader: &mut FrameReader<Stream>,
) -> Result<(u32, u64), Option<Refusal>> {
    let options = &shared.options;
    if !matches!(reader.begins_with(&MAGIC), Ok(true)) {
        return Err(None);
    }
    let Ok(frame) = reader.next() else { return Err(None) };
    if frame.kind != Kind::Hello {
        return Err(Some(Refusal::NoHello));
    }
    let hello = Hello::decode(&frame.body)?;
    if hello.cluster != options.cluster {
        let (theirs, ours) = (hello.cluster, options.cluster.clone());
        return Err(Some(Refusal::Cluster { theirs, ours }));
    }
    if hello.to != options.me {
        return Err(Some(Refusal::Receiver { wanted: hello.to, me: options.me }));
    }
    let is_possible =
        options.members.contains_key(&hello.from) || shared.can_change.load(Ordering::Acquire);
    if hello.from != CLIENT && (hello.from == options.me || !is_possible) {
        return Err(Some(Refusal::Sender(hello.from)));
    }
    let is_certified =
        |certificate| hello.from == CLIENT || tls::is_server(certificate, hello.from);
    if options.tls.is_some() && !stream.certificate().as_ref().is_some_and(is_certified) {
        return Err(Some(Refusal::Certificate(hello.from)));
    }
    Ok((hello.from, frame.call))
}

fn peer(tcp: &net::Stream) -> String {
    tcp.peer_addr().map_or_else(|_| "?".to_owned(), |address| address.to_string())
}

fn refuse(mut stream: Stream, reason: &str) {
    warn!(target: "wire", "a connection from {} is refused: {reason}", peer(&stream.tcp));
    let mut bytes = Vec::new();
    frame::write(&mut bytes, Kind::Refused, false, 0, reason.as_bytes());
    let _ = stream.write_all(&bytes); // it may be gone
    stream::close_gracefully(&stream.tcp);
}

/// Answers the introduction of server `from`. Returns whether its requests are served.
fn introduced(shared: &Shared, id: u64, from: u32, body: Vec<u8>, outbox: &Outbox) -> bool {
    let Some((_, _, facts)) = split_names(body) else { return false };
    let Some(introduction) = &shared.introduction else { return false };
    let is_connected = shared.incoming.has_other(id, from);
    let judged = shared.enforce(&**introduction, introduction.judge(from, &facts, is_connected));
    let body = introduction.facts(from, judged.as_ref().err().map(String::as_str));
    outbox.push(Message { kind: Kind::Reply, call: introduction::CALL, body });
    let link = shared.link(from);
    if let (Err(reason), Some(link)) = (&judged, &link)
        && link.is_new_refusal(reason)
    {
        warn!(target: "wire", "server {from} is refused: {reason}");
    }
    judged.map(|advertised| link.map(|link| link.learn(advertised))).is_ok()
}

/// Serves the requests of a connection until it ends. Returns the reason, or `None` if the other
/// side was refused.
fn run_connection(
    shared: &Arc<Shared>,
    id: u64,
    from: u32,
    flags: u64,
    stream: &Stream,
    mut reader: FrameReader<Stream>,
) -> Option<CloseReason> {
    let direction = Direction { from, to: shared.options.me };
    let limits = &shared.options.limits;
    let outbox = Arc::new(Outbox::new(limits.queue_bytes));
    let mut writer = match stream.try_clone() {
        Ok(copy) => copy,
        Err(error) => return Some(error.into()),
    };
    let to_write = Arc::clone(&outbox);
    let write = move || {
        let ended = connection::write_all(&mut writer, &to_write, |_| ());
        connection::close(&writer.tcp, &to_write);
        ended
    };
    let writing = match tasks::start(&shared.node, "wire-out", None, write) {
        Ok(writing) => writing,
        Err(error) => {
            shared.incoming.shed_clients(&error);
            return Some(error.into());
        }
    };
    let load = Arc::new(Load::default());
    // A client is always served. For a server, its first request decides whether it is.
    let mut is_served = (from == CLIENT).then_some(true);
    let mut route = (from == CLIENT).then(Route::default);
    // The peer is evidently up, so reconnect to it without waiting for the back-off.
    let reconnect_now = || shared.link(from).map(|link| link.reconnect_now());
    if shared.introduction.is_none() {
        reconnect_now();
    }
    let read = connection::read_all(&mut reader, &outbox, limits.message_bytes, drop, |message| {
        if message.kind != Kind::Request {
            return Err(CloseReason::Unexpected(message.kind));
        }
        let Message { call, body, .. } = message;
        let introduces = shared.introduction.is_some()
            && from != CLIENT
            && call == introduction::CALL
            && introduction::is(&body);
        if introduces || is_served.is_none() {
            let is_first = is_served.is_none();
            // An older build does not introduce itself.
            let accepted = !introduces || introduced(shared, id, from, body.clone(), &outbox);
            if let Some(introduction) = shared.introduction.as_ref().filter(|_| !introduces) {
                introduction.is_missing();
            }
            is_served = Some(accepted);
            if accepted && is_first {
                shared.incoming.close_older(id, from);
                reconnect_now();
            }
            if introduces {
                return Ok(());
            }
        }
        let bytes = body.len();
        direction.emit(call, || rpc::What::Delivered);
        let is_within_limits = load.add(bytes, limits.handled_calls, limits.handled_bytes);
        let (outbox, load) = (Arc::clone(&outbox), Arc::clone(&load));
        let answer = (Kind::NoReply, Vec::new());
        let reply_kind = Kind::Reply;
        let caller =
            Box::new(Remote { direction, flags, call, bytes, outbox, load, reply_kind, answer });
        let Some((service, method, args)) = split_names(body) else {
            return Err(CloseReason::Unexpected(Kind::Request));
        };
        let is_allowed = from == CLIENT || is_served == Some(true) && shared.has_asked_all();
        let server = shared.server.lock().clone();
        if let (true, true, Some(server)) = (is_within_limits, is_allowed, server) {
            match route.as_mut().and_then(|route| route.link(shared, &service, &method, bytes)) {
                Some(leader) => leader.call(service.into(), method.into(), args, caller.relay()),
                None if from == CLIENT => server.serve(&service, &method, args, caller),
                // If two of Raft's pipelined requests swapped places, it would resend all of them.
                None => server.serve_promptly(&service, &method, args, caller),
            }
        }
        Ok(())
    });
    connection::close(&stream.tcp, &outbox);
    let written = writing.join().unwrap_or(Err(CloseReason::Closed));
    let ended = match (read, written) {
        (Err(CloseReason::Closed) | Ok(()), Err(reason)) => reason,
        (Err(reason), _) => reason,
        (Ok(()), Ok(())) => CloseReason::Closed,
    };
    (is_served == Some(true)).then_some(ended)
}

/// The calls of one connection that are being handled.
#[derive(Default)]
struct Load {
    calls: AtomicUsize,
    bytes: AtomicUsize,
}

impl Load {
    /// Counts one more call. Returns whether it is within the limits.
    fn add(&self, bytes: usize, max_calls: usize, max_bytes: usize) -> bool {
        let calls = self.calls.fetch_add(1, Ordering::Relaxed);
        let before = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        calls < max_calls && before < max_bytes
    }
}

/// The caller of a request that arrived over the network. Dropping a `Remote` sends the answer, so
/// every call completes, even if its handler never answers.
struct Remote {
    direction: Direction,
    /// The flags from the connection's hello.
    flags: u64,
    call: u64,
    /// The size of the request.
    bytes: usize,
    outbox: Arc<Outbox>,
    load: Arc<Load>,
    /// The kind of frame for a reply, which tells whether it is a refusal.
    reply_kind: Kind,
    answer: (Kind, Vec<u8>),
}

impl Remote {
    /// Passes another server's answer on as it arrived, so that the client understands its errors.
    fn relay(mut self: Box<Remote>) -> Answer {
        Answer::from_fn_with_refusal(move |outcome, refusal| match outcome {
            Err(CallError::Remote(text)) => self.answer = (Kind::Failed, text.into_bytes()),
            outcome => {
                if let Some(refusal) = refusal {
                    self.set_refusal(refusal);
                }
                self.answer(outcome);
            }
        })
    }
}

impl Caller for Remote {
    fn is_awaited(&self) -> bool {
        !self.outbox.is_closed()
    }

    fn may_be_early_build(&self) -> bool {
        self.flags & READS_FULL_FINGERPRINTS == 0
    }

    fn set_refusal(&mut self, refusal: labrpc::Refusal) {
        self.reply_kind = match refusal {
            _ if self.flags & READS_REFUSALS == 0 => Kind::Reply,
            labrpc::Refusal::Busy => Kind::Busy,
            _ => Kind::NotLeader,
        };
    }

    fn answer(mut self: Box<Self>, outcome: Result<Vec<u8>, CallError>) {
        self.answer = match outcome {
            Ok(reply) => (self.reply_kind, reply),
            Err(CallError::NoReply) => (Kind::NoReply, Vec::new()),
            Err(error) => (Kind::Failed, error.to_string().into_bytes()),
        };
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        self.direction.emit(self.call, || rpc::What::Handled);
        self.load.calls.fetch_sub(1, Ordering::Relaxed);
        self.load.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        let (kind, body) = (self.answer.0, std::mem::take(&mut self.answer.1));
        // If the queue is full, the reply is dropped and the caller times out.
        let _ = self.outbox.push(Message { kind, call: self.call, body });
    }
}
