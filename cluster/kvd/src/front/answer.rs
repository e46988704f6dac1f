//! Carries answers from other threads back to the front end, whose thread alone writes to sockets.
//!
//! ```text
//!   any thread:  Answer::give(Output) ──▶ AnswerQueue ──▶ the front end wakes up, and sends it
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use grpc::Payload;
use mio::Waker;
use parking_lot::Mutex;

use crate::store::Bytes;

/// Identifies the connection that waits for an answer. Slots are reused, serial numbers are not.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ConnectionId {
    /// The connection's index in the front end's table.
    pub(crate) slot: usize,
    /// Keeps a late answer from reaching a newer connection in the same slot.
    pub(crate) serial: u64,
}

/// Bytes to send to a client.
#[derive(Debug, Default)]
pub struct Output {
    pub bytes: Payload,
    /// Whether to close the connection after sending them.
    pub close: bool,
    /// How many bytes of input this answer consumes, in addition to those consumed when the request
    /// began.
    pub used: usize,
}

impl<T: Into<Payload>> From<T> for Output {
    fn from(bytes: T) -> Output {
        Output { bytes: bytes.into(), ..Output::default() }
    }
}

/// Lets an answer hold a value of the store without copying it. [`Bytes`] itself cannot implement
/// `AsRef`, because it can be created from everything that does.
pub(super) struct StoredValue(pub(super) Bytes);

impl AsRef<[u8]> for StoredValue {
    fn as_ref(&self) -> &[u8] {
        self.0.as_slice()
    }
}

/// The answers that the front end has not sent yet.
pub(crate) struct AnswerQueue {
    ready: Mutex<Vec<(ConnectionId, Output)>>,
    /// Whether the front end has already been woken.
    woken: AtomicBool,
    waker: Waker,
}

impl AnswerQueue {
    pub(crate) fn new(waker: Waker) -> AnswerQueue {
        AnswerQueue { ready: Mutex::default(), woken: AtomicBool::new(false), waker }
    }

    /// Wakes the front end, unless that has happened since it last took the answers.
    pub(crate) fn wake(&self) {
        if !self.woken.swap(true, Ordering::AcqRel) {
            let _ = self.waker.wake(); // the front also wakes up by itself
        }
    }

    /// Removes all answers. The flag is cleared first, so that a later answer wakes it again.
    pub(crate) fn take(&self) -> Vec<(ConnectionId, Output)> {
        self.woken.store(false, Ordering::Release);
        std::mem::take(&mut *self.ready.lock())
    }
}

/// A handle for answering one request once, from any thread. If it is dropped without an answer,
/// the connection is closed, so that the client does not wait forever.
pub struct Answer {
    connection_id: ConnectionId,
    /// `None` once the answer has been given.
    answers: Option<Arc<AnswerQueue>>,
}

impl Answer {
    pub(crate) fn new(connection_id: ConnectionId, answers: &Arc<AnswerQueue>) -> Answer {
        Answer { connection_id, answers: Some(Arc::clone(answers)) }
    }

    /// Sends the answer.
    pub fn give(mut self, output: impl Into<Output>) {
        self.send_once(output.into());
    }

    fn send_once(&mut self, output: Output) {
        if let Some(answers) = self.answers.take() {
            answers.ready.lock().push((self.connection_id, output));
            answers.wake();
        }
    }
}

impl Drop for Answer {
    fn drop(&mut self) {
        self.send_once(Output { close: true, ..Output::default() });
    }
}
