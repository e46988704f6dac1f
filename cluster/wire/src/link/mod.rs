//! The outgoing connection to one server. It carries our requests and their replies.
//!
//! ```text
//!   ClientEnd ─▶ send: call table, outbox ─▶ this link's thread: connect, write
//!                                            a second thread: read replies, end calls
//! ```
//! Without a connection, requests wait in the outbox for the next attempt to connect. They fail
//! only if that attempt fails, which keeps a caller that retries immediately from spinning.
//!
//! # Locking
//! A link is used concurrently by its two threads, by callers, by incoming connections and by the
//! thread that checks deadlines. Four rules keep them from deadlocking and from losing calls:
//!
//! 1. **Each mutex of a link is a leaf.** It is held only to read or change its own value: never
//!    while taking another lock, and never during I/O. So there is no lock order to observe, but
//!    two fields are never read as one snapshot either.
//! 2. **Callbacks run with none of them held**, because a call's [`Answer`] may make the next call.
//!    [`Link::call`], [`Link::expire`] and [`Link::stop`] may run answers on the calling thread.
//!    Code that holds a lock which an answer needs stops a link with [`Link::retire`] instead.
//! 3. **Only the link's thread waits or replaces the outbox.** It waits on `control_changed`, which
//!    belongs to `control`. Other threads end a connection by closing its outbox.
//! 4. **A call enters the table before the outbox, and an outbox is closed before the table is
//!    emptied.** So if a call races with the end of its connection, the old outbox rejects it,
//!    [`Link::reset`] fails it, or it is queued for the next connection. It is never forgotten.

mod handshake;

use std::borrow::Cow;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use labrpc::{Answer, CallError, Request, Transport};
use labrt::events::rpc;
use labrt::{Condvar, Instant, Mutex, Node};
use log::{info, warn};

use self::handshake::Connection;
use crate::call_events::Direction;
use crate::calls::{Calls, RequestBytes};
use crate::connection::{self, CloseReason};
use crate::frame::{CHUNK, FrameReader, Kind};
use crate::options::Options;
use crate::outbox::{Message, Outbox};
use crate::shared::Shared;
use crate::stream::Stream;
use crate::tls::server_name;
use crate::{introduction, request, tasks};

/// The initial back-off after a connection is lost or cannot be opened. It doubles with each
/// consecutive failure.
const MIN_BACKOFF: Duration = Duration::from_millis(10);

const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// Limits the unanswered bytes that all followers together forward to what a link carries in this
/// time. The leader replicates each of these bytes to each follower, so this is how long the links
/// delay a request. With more, a request would arrive when its caller's timeout has nearly run out.
const MAX_BACKLOG_TIME: Duration = Duration::from_millis(1500);

/// The slowest supported link, in bytes per second. No link counts as slower, measured or not.
const MIN_RATE: usize = 1_000_000;

/// The state of the connection to one server.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct PeerStats {
    pub peer: u32,
    pub connected: bool,
    /// The reason why the last attempt to connect failed, or why the last connection ended. `None`
    /// while connected.
    pub problem: Option<String>,
    /// Connections made so far.
    pub connects: u64,
    /// Bytes that wait to be sent.
    pub queue_bytes: usize,
    /// Calls that wait for a reply.
    pub calls: usize,
    /// Calls that failed immediately because a queue was full.
    pub dropped: u64,
    /// Calls that timed out.
    pub expired: u64,
}

impl PeerStats {
    /// Whether the server at the peer's address has said, or its certificate shows, that it has
    /// another id or belongs to a cluster of another name. A refusal crosses the network only as
    /// text, so this looks for the phrases that every release uses.
    #[doc(hidden)] // for daemon
    pub fn is_another_server(&self) -> bool {
        let phrases =
            [", but this is server ", ", but this server belongs to ", "not valid for name"];
        self.problem
            .as_ref()
            .is_some_and(|problem| phrases.iter().any(|phrase| problem.contains(phrase)))
    }
}

/// The calls to one server, and the thread that keeps a connection open for them.
pub(crate) struct Link {
    options: Arc<Options>,
    /// The endpoint, which owns this link.
    shared: Weak<Shared>,
    /// The other server's id.
    to: u32,
    /// The configured `host:port`.
    address: Mutex<String>,
    /// The address that the peer has advertised. It is tried after `address`, which may be
    /// outdated.
    advertised: Mutex<Option<String>>,
    /// Set once the first attempt to connect has ended. It is an atomic because the endpoint reads
    /// it while holding the lock on its list of links.
    tried: AtomicBool,
    /// The last reason why this server has refused the other one.
    last_refusal: Mutex<String>,
    calls: Calls,
    /// The outbox of the current connection, or of the next one.
    outbox: Mutex<Arc<Outbox>>,
    control: Mutex<Control>,
    control_changed: Condvar,
    /// `queue_bytes` and `calls` are not kept here; [`Link::stats`] computes them.
    stats: Mutex<PeerStats>,
}

/// What other threads ask of the link's thread.
#[derive(Default)]
struct Control {
    stopped: bool,
    /// The other server has connected to this one, so it can be reached now.
    skip_backoff: bool,
}

impl Link {
    pub(crate) fn new(
        options: &Arc<Options>,
        shared: Weak<Shared>,
        to: u32,
        address: String,
    ) -> Arc<Link> {
        Arc::new(Link {
            options: Arc::clone(options),
            shared,
            to,
            address: Mutex::new(address),
            advertised: Mutex::default(),
            tried: AtomicBool::new(false),
            last_refusal: Mutex::default(),
            calls: Calls::new(Direction { from: options.me, to }),
            outbox: Mutex::new(Arc::new(Outbox::new(options.limits.queue_bytes))),
            control: Mutex::default(),
            control_changed: Condvar::new(),
            stats: Mutex::new(PeerStats { peer: to, ..PeerStats::default() }),
        })
    }

    /// A handle to the current outbox, so that the caller can use it without holding our lock.
    fn outbox(&self) -> Arc<Outbox> {
        Arc::clone(&self.outbox.lock())
    }

    pub(crate) fn stats(&self) -> PeerStats {
        let queue_bytes = self.outbox().bytes();
        let calls = self.calls.count();
        PeerStats { queue_bytes, calls, ..self.stats.lock().clone() }
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.stats.lock().connected
    }

    /// Fails the calls whose deadline has passed. Returns the next deadline.
    pub(crate) fn expire(&self) -> Option<Instant> {
        self.calls.expire(|expired| self.stats.lock().expired += expired)
    }

    /// Whether the first attempt to connect has ended, with or without success.
    pub(crate) fn was_tried(&self) -> bool {
        self.tried.load(Ordering::Acquire)
    }

    /// Records why the other server was refused. Returns whether the reason is new.
    pub(crate) fn record_refusal(&self, reason: &str) -> bool {
        let previous = std::mem::replace(&mut *self.last_refusal.lock(), reason.to_owned());
        !is_same_problem(reason, &previous)
    }

    pub(crate) fn set_advertised(&self, address: Option<String>) {
        *self.advertised.lock() = address;
    }

    /// Starts the link's thread. Fails if the system refuses a thread.
    pub(crate) fn start(self: &Arc<Link>, node: &Node) -> io::Result<()> {
        let link = Arc::clone(self);
        tasks::start(node, "wire-to", Some(self.to), move || link.run()).map(drop)
    }

    /// Like [`start`](Link::start), but if the system refuses a thread, the link waits for one of
    /// labrt's pool. Otherwise the server would stay unreachable until the members change again.
    pub(crate) fn start_eventually(self: &Arc<Link>, node: &Node) {
        if let Err(problem) = self.start(node) {
            warn!(target: "wire", "the link to server {} waits for a thread: {problem}", self.to);
            let link = Arc::clone(self);
            node.spawn_detached("wire-to", move || link.run());
        }
    }

    /// Sets the configured address, and reconnects if it has changed.
    pub(crate) fn set_address(&self, address: &str) {
        let before = std::mem::replace(&mut *self.address.lock(), address.to_owned());
        if before != address {
            if self.is_connected() {
                self.disconnect();
            }
            self.reconnect_now();
        }
    }

    /// Ends the current connection, or else the one that is being opened.
    pub(crate) fn disconnect(&self) {
        self.outbox().close();
    }

    /// Cuts the current or the next back-off short.
    pub(crate) fn reconnect_now(&self) {
        self.control.lock().skip_backoff = true;
        self.control_changed.notify_all();
    }

    /// Stops the link permanently, and fails its calls on this thread.
    pub(crate) fn stop(&self) {
        self.retire();
        self.calls.fail_all();
    }

    /// Like [`stop`](Link::stop), but leaves failing the calls to the link's thread, so the caller
    /// may hold locks that their callbacks need.
    pub(crate) fn retire(&self) {
        self.control.lock().stopped = true;
        self.control_changed.notify_all();
        self.outbox().close();
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.control.lock().stopped
    }

    /// Keeps connecting until the link is stopped.
    fn run(self: &Arc<Link>) {
        let mut backoff = MIN_BACKOFF;
        while !self.is_stopped() {
            let attempt = self.connect();
            self.tried.store(true, Ordering::Release);
            let problem = match attempt {
                Ok(connection) => {
                    backoff = MIN_BACKOFF;
                    self.wait_until_all_peers_tried();
                    self.on_connected();
                    let reason = self.run_connection(connection);
                    self.stats.lock().connected = false;
                    reason.to_string()
                }
                Err(problem) => problem,
            };

            self.on_failure(&problem);
            self.back_off(backoff);
            backoff = (2 * backoff).min(MAX_BACKOFF);
        }
        self.reset();
    }

    /// Holds back the requests of a starting server until each peer has had a chance to refuse it.
    fn wait_until_all_peers_tried(&self) {
        while self.shared.upgrade().is_some_and(|shared| !shared.has_tried_all_peers()) {
            labrt::sleep(MIN_BACKOFF);
        }
    }

    fn on_connected(&self) {
        let address = self.address.lock().clone();
        info!(target: "wire", "connected to server {} at {address}", self.to);

        let mut stats = self.stats.lock();
        stats.connects += 1;
        stats.connected = true;
        stats.problem = None;
    }

    /// Fails the waiting calls, and logs the problem unless the previous attempt had the same one.
    fn on_failure(&self, problem: &str) {
        // The problem is recorded first, so that the callers whose calls fail can ask why.
        let previous = self.stats.lock().problem.replace(problem.to_owned());
        self.reset();

        let is_new = previous.is_none_or(|previous| !is_same_problem(&previous, problem));
        if !self.is_stopped() && is_new {
            let address = self.address.lock().clone();
            warn!(target: "wire", "no connection to server {} at {address}: {problem}", self.to);
        }
    }

    /// Waits for `backoff`, or until the link is stopped or told to reconnect now.
    fn back_off(&self, backoff: Duration) {
        let mut control = self.control.lock();
        if !control.stopped && !control.skip_backoff {
            self.control_changed.wait_timeout(&mut control, backoff);
        }
        control.skip_backoff = false;
    }

    /// Writes requests on this thread and reads replies on another, until the connection ends.
    fn run_connection(self: &Arc<Link>, connection: Connection) -> CloseReason {
        let Connection { mut writer, mut reader } = connection;
        let outbox = self.outbox();

        let started = tasks::start(&Node::current(), "wire-from", Some(self.to), {
            let link = Arc::clone(self);
            let outbox = Arc::clone(&outbox);
            move || link.read_replies(&mut reader, &outbox)
        });
        let reader_thread = match started {
            Ok(thread) => thread,
            Err(error) => {
                if let Some(shared) = self.shared.upgrade() {
                    shared.incoming.shed_clients(&error);
                }
                return error.into();
            }
        };

        let written = connection::write_all(&mut writer, &outbox, |ids| self.calls.on_sent(ids));

        self.stats.lock().connected = false;
        connection::close(&writer.tcp, &outbox);
        let read = reader_thread.join().unwrap_or(Err(CloseReason::Closed));
        CloseReason::first_of(written, read)
    }

    /// Reads until the connection ends, and then closes the outbox, which wakes the writer.
    fn read_replies(
        &self,
        reader: &mut FrameReader<Stream>,
        outbox: &Outbox,
    ) -> Result<(), CloseReason> {
        let read = connection::read_all(
            reader,
            outbox,
            self.options.limits.message_bytes,
            |call| self.calls.restart_timeouts_from(call),
            |reply| self.on_reply(reply),
        );

        // A caller whom the closed outbox rejects must already see the link as disconnected.
        self.stats.lock().connected = false;
        outbox.close();
        read
    }

    /// Completes the call that `message` answers. An error closes the connection.
    fn on_reply(&self, message: Message) -> Result<(), CloseReason> {
        let Message { kind, call, body } = message;
        if call == introduction::CALL {
            return self.on_introduction_reply(kind, &body);
        }

        let refusal = match kind {
            Kind::NotLeader => Some(labrpc::Refusal::NotLeader),
            Kind::Busy => Some(labrpc::Refusal::Busy),
            _ => None,
        };
        let outcome = match kind {
            Kind::Reply | Kind::NotLeader | Kind::Busy => Ok(body),
            Kind::NoReply => Err(CallError::NoReply),
            Kind::Failed => Err(CallError::Remote(String::from_utf8_lossy(&body).into_owned())),
            kind => return Err(CloseReason::Unexpected(kind)),
        };
        self.calls.complete_with_refusal(call, outcome, refusal);
        Ok(())
    }

    /// Fails all calls, because the connection was lost or could not be opened.
    fn reset(&self) {
        let fresh = Arc::new(Outbox::new(self.options.limits.queue_bytes));
        let old = std::mem::replace(&mut *self.outbox.lock(), fresh);
        old.close();

        // Close the outbox before failing the calls. Otherwise a call made in between would wait
        // for ever, because nobody checks the deadlines of a former member.
        if self.is_stopped() {
            self.outbox().close();
        }
        self.calls.fail_all();
    }

    /// Whether a client's call of this size may be forwarded. Half of each limit is kept for Raft's
    /// own calls.
    pub(crate) fn can_forward(&self, bytes: usize) -> bool {
        self.is_connected()
            && self.calls.count() < self.options.limits.calls / 2
            && !self.is_congested(bytes)
    }

    /// Whether a call of this size should wait, because it may fail for lack of room or be late.
    pub(crate) fn is_congested(&self, bytes: usize) -> bool {
        let limits = &self.options.limits;
        let outbox = self.outbox();
        if self.calls.count() >= limits.calls || outbox.bytes() >= limits.queue_bytes / 2 {
            return true;
        }

        let RequestBytes { short, long } = self.calls.bytes();
        if short + long < CHUNK {
            return false;
        }

        // The limit depends on the link's rate, because the backlog may be due to slow disks, and a
        // fast link must not wait for those.
        let rate = outbox.measure().max(MIN_RATE);
        let followers = self.shared.upgrade().map_or(1, |shared| shared.links.lock().len().max(1));
        let max_backlog = (rate as f64 * MAX_BACKLOG_TIME.as_secs_f64()) as usize / followers;

        // One large value must not keep all small ones out, so those may always use an eighth.
        let fits_reserve = bytes <= CHUNK && short < max_backlog / 8;
        short + long >= max_backlog && !fits_reserve
    }

    /// Queues a request without blocking. If the table of calls or the outbox is full, `answer`
    /// gets `NoReply` before this returns.
    pub(crate) fn call(
        &self,
        service: Cow<'static, str>,
        method: Cow<'static, str>,
        args: Vec<u8>,
        answer: Answer,
    ) {
        let timeout = self.options.deadline(&service, &method);
        let bytes = args.len() as u64;
        let body = request::encode(args, &service, &method);
        let call = match self.calls.add(answer, timeout, body.len(), self.options.limits.calls) {
            Ok(call) => call,
            Err(answer) => {
                self.stats.lock().dropped += 1;
                return answer.give(Err(CallError::NoReply));
            }
        };

        let direction = Direction { from: self.options.me, to: self.to };
        direction.emit(call, || rpc::What::Sent {
            from: server_name(direction.from).into(),
            to: Some(server_name(direction.to).into()),
            service,
            method,
            bytes,
            fate: rpc::Fate::Delivered,
        });

        let outbox = self.outbox();
        if !outbox.push(Message { kind: Kind::Request, call, body }) {
            self.stats.lock().dropped += 1;
            self.calls.complete(call, Err(CallError::NoReply));
        }
    }
}

impl Transport for Link {
    fn send(&self, request: Request, answer: Answer) {
        self.call(request.service.into(), request.method.into(), request.args, answer);
    }

    fn server_id(&self) -> Option<u32> {
        Some(self.to)
    }
}

/// Whether two error messages differ only in their numbers. The message about an expired
/// certificate contains the current time, for example, and should be logged only once.
fn is_same_problem(one: &str, other: &str) -> bool {
    let is_text = |c: &char| !c.is_ascii_digit();
    one.chars().filter(is_text).eq(other.chars().filter(is_text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_the_same_a_second_later() {
        assert!(is_same_problem("expired 9 seconds ago", "expired 10 seconds ago"));
        assert!(!is_same_problem("expired 9 seconds ago", "refused"));
    }
}
