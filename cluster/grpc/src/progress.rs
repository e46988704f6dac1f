//! Notices a client that has stopped reading its answers.
//!
//! Unread answers hold memory that all connections share, so the server closes such a connection.
//! A client that merely reads slowly keeps it, because each piece of an answer counts as progress.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Counts the calls and answers of a connection.
pub(crate) struct Progress {
    /// The open calls of all connections.
    open_calls: Arc<AtomicUsize>,
    answers_built: AtomicUsize,
    /// The number of answers that were sent completely, or dropped.
    answers_finished: AtomicUsize,
    /// The number of pieces of answers that HTTP/2 has taken, which it does as the client reads.
    pieces_taken: AtomicUsize,
}

impl Progress {
    pub(crate) fn new(open_calls: &Arc<AtomicUsize>) -> Progress {
        Progress {
            open_calls: Arc::clone(open_calls),
            answers_built: 0.into(),
            answers_finished: 0.into(),
            pieces_taken: 0.into(),
        }
    }

    pub(crate) fn note_piece_taken(&self) {
        self.pieces_taken.fetch_add(1, Relaxed);
    }

    /// Returns once answers have been waiting for `timeout` without any of them making progress.
    pub(crate) async fn until_stuck(&self, timeout: Duration) {
        loop {
            let built = self.answers_built.load(Relaxed);
            let finished = self.answers_finished.load(Relaxed);
            let pieces = self.pieces_taken.load(Relaxed);
            tokio::time::sleep(timeout).await;

            let were_waiting = built != finished;
            let has_advanced = self.answers_finished.load(Relaxed) != finished
                || self.pieces_taken.load(Relaxed) != pieces;
            if were_waiting && !has_advanced {
                return;
            }
        }
    }
}

/// Counts a call as open while it exists.
pub(crate) struct OpenCall {
    progress: Arc<Progress>,
    has_answer: bool,
}

impl OpenCall {
    pub(crate) fn new(progress: &Arc<Progress>) -> OpenCall {
        progress.open_calls.fetch_add(1, Relaxed);
        OpenCall { progress: Arc::clone(progress), has_answer: false }
    }

    /// Records that the answer is built. From now on, the call waits for its client to read it.
    pub(crate) fn answered(mut self) -> OpenCall {
        self.progress.answers_built.fetch_add(1, Relaxed);
        self.has_answer = true;
        self
    }
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        self.progress.open_calls.fetch_sub(1, Relaxed);
        if self.has_answer {
            self.progress.answers_finished.fetch_add(1, Relaxed);
        }
    }
}
