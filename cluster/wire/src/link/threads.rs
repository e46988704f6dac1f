//! The two threads of a [`Link`], which keep a connection open until the link is stopped.
//!
//! ```text
//!   ┌─▶ connect ─▶ write requests, while a second thread reads replies ─┐
//!   │      └─ failed ─────────┐                                         │ lost
//!   └── back off ◀── fail the waiting calls ◀───────────────────────────┘
//! ```
//! The [parent module](super) has the rules for locking.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use labrpc::{CallError, Refusal};
use labrt::Node;
use log::{info, warn};

use super::handshake::Connection;
use super::{Link, is_same_problem};
use crate::connection::{self, CloseReason};
use crate::frame::{FrameReader, Kind};
use crate::outbox::{Message, Outbox};
use crate::stream::Stream;
use crate::{introduction, tasks};

/// The initial back-off after a connection is lost or cannot be opened. It doubles with each
/// consecutive failure.
const MIN_BACKOFF: Duration = Duration::from_millis(10);

const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// How often a starting server checks whether all of its peers have been tried.
const STARTUP_POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Link {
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

    /// Keeps connecting until the link is stopped.
    fn run(self: &Arc<Link>) {
        let mut backoff = MIN_BACKOFF;
        while !self.is_stopped() {
            let attempt = self.connect();
            self.tried.store(true, Ordering::Release);
            let problem = match attempt {
                Ok(connection) => {
                    backoff = MIN_BACKOFF;
                    self.use_until_lost(connection).to_string()
                }
                Err(problem) => problem,
            };

            self.on_failure(&problem);
            self.back_off(backoff);
            backoff = (2 * backoff).min(MAX_BACKOFF);
        }
        self.reset();
    }

    /// Runs a new connection, during which the link counts as connected.
    fn use_until_lost(self: &Arc<Link>, connection: Connection) -> CloseReason {
        self.wait_until_all_peers_tried();
        self.on_connected();
        let reason = self.run_connection(connection);
        self.mark_disconnected();
        reason
    }

    /// Holds back the requests of a starting server until each peer has had a chance to refuse it.
    fn wait_until_all_peers_tried(&self) {
        while self.shared.upgrade().is_some_and(|shared| !shared.has_tried_all_peers()) {
            labrt::sleep(STARTUP_POLL_INTERVAL);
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

    /// Both threads call this before they close the outbox, because a caller whom the closed outbox
    /// rejects must already see the link as disconnected.
    fn mark_disconnected(&self) {
        self.stats.lock().connected = false;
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
                // The system is out of threads. Free some, so that the next attempt can succeed.
                if let Some(shared) = self.shared.upgrade() {
                    shared.incoming.shed_clients(&error);
                }
                return error.into();
            }
        };

        let written = connection::run_writer(&mut writer, &outbox, |ids| self.calls.on_sent(ids));

        self.mark_disconnected();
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
        let read = connection::run_reader(
            reader,
            outbox,
            self.options.limits.message_bytes,
            |call| self.calls.restart_timeouts_from(call),
            |reply| self.on_reply(reply),
        );

        self.mark_disconnected();
        outbox.close();
        read
    }

    /// Completes the call that `message` answers. An error closes the connection.
    fn on_reply(&self, message: Message) -> Result<(), CloseReason> {
        let Message { kind, call, body } = message;
        if call == introduction::CALL {
            return self.on_introduction_reply(kind, &body);
        }

        let (outcome, refusal) = match kind {
            Kind::Reply => (Ok(body), None),
            Kind::NotLeader => (Ok(body), Some(Refusal::NotLeader)),
            Kind::Busy => (Ok(body), Some(Refusal::Busy)),
            Kind::NoReply => (Err(CallError::NoReply), None),
            Kind::Failed => (Err(CallError::Remote(String::from_utf8_lossy_owned(body))), None),
            kind => return Err(CloseReason::Unexpected(kind)),
        };
        self.calls.complete_with_refusal(call, outcome, refusal);
        Ok(())
    }

    /// Fails all calls, and puts an empty outbox in place for the next connection.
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
}
