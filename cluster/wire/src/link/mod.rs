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

mod congestion;
mod handshake;
mod stats;
mod threads;

use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use labrpc::CallError;
use labrpc::transport::{Answer, Request, Transport};
use labrt::events::rpc;
use labrt::{Condvar, Instant, Mutex};

pub use self::stats::PeerStats;
use crate::call_events::Direction;
use crate::calls::Calls;
use crate::frame::Kind;
use crate::options::Options;
use crate::outbox::{Message, Outbox};
use crate::request;
use crate::shared::Shared;
use crate::tls::server_name;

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

    /// The calls that wait for a reply.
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

        self.emit_sent(call, service, method, bytes);

        let outbox = self.outbox();
        if !outbox.push(Message { kind: Kind::Request, call, body }) {
            self.stats.lock().dropped += 1;
            self.calls.complete(call, Err(CallError::NoReply));
        }
    }

    /// Emits the event with which a call begins in a recording.
    fn emit_sent(
        &self,
        call: u64,
        service: Cow<'static, str>,
        method: Cow<'static, str>,
        bytes: u64,
    ) {
        let direction = Direction { from: self.options.me, to: self.to };
        direction.emit(call, || rpc::What::Sent {
            from: server_name(direction.from).into(),
            to: Some(server_name(direction.to).into()),
            service,
            method,
            bytes,
            fate: rpc::Fate::Delivered,
        });
    }

    /// Fails the calls whose deadline has passed. Returns the next deadline.
    pub(crate) fn expire(&self) -> Option<Instant> {
        self.calls.expire(|expired| self.stats.lock().expired += expired)
    }

    /// A handle to the current outbox, so that the caller can use it without holding our lock.
    fn outbox(&self) -> Arc<Outbox> {
        Arc::clone(&self.outbox.lock())
    }
}

/// What is known about the other server.
impl Link {
    pub(crate) fn stats(&self) -> PeerStats {
        let queue_bytes = self.outbox().bytes();
        let calls = self.calls.count();
        PeerStats { queue_bytes, calls, ..self.stats.lock().clone() }
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.stats.lock().connected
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
}

/// Requests to the link's thread. None of them waits for it.
impl Link {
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
