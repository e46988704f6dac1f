//! Keeps the reads of a cluster with a single voter off the caller's thread.
//!
//! A read runs on the thread that confirms it, and waits there for the store. Usually that thread
//! has received a follower's reply. But a single voter needs no reply, so its reads would run on
//! the event loop. They go to a task of their own instead, which starts with the first of them.

use labrt::Mutex;
use labrt::channel::{self, Sender, TrySendError};
use rsm::ReadError;

use super::{MAJORITY_TIMEOUT, Router};
use crate::store::Store;

/// The most reads, or batches of reads, that wait for the task. Further ones are refused.
const MAX_WAITING: usize = 4096;

/// A read that waits for the task. It is called once, to execute it or to refuse it.
type WaitingRead = Box<dyn FnOnce(Result<(), ReadError>) + Send>;

/// The way to the task, which ends when this is dropped.
#[derive(Default)]
pub(super) struct ReadTask(Mutex<Option<Sender<WaitingRead>>>);

impl ReadTask {
    fn enqueue(&self, read: WaitingRead) {
        let sent = self.0.lock().get_or_insert_with(start).try_send(read);
        if let Err(TrySendError::Full(read) | TrySendError::Disconnected(read)) = sent {
            read(Err(ReadError::TimedOut));
        }
    }
}

fn start() -> Sender<WaitingRead> {
    let (sender, reads) = channel::bounded::<WaitingRead>(MAX_WAITING);
    labrt::spawn_named("reads", move || {
        while let Ok(read) = reads.recv() {
            read(Ok(()));
        }
    });
    sender
}

impl Router {
    /// Like [`rsm::Rsm::read_then`], but never runs `read` on the caller's thread.
    pub(super) fn read_store<R: 'static>(
        &self,
        read: impl FnOnce(&Store) -> R + Send + 'static,
        then: impl FnOnce(Result<R, ReadError>) + Send + 'static,
    ) {
        if !self.rsm.raft().inspect(|node| node.members().voters.is_single()) {
            return self.rsm.read_then(MAJORITY_TIMEOUT, read, then);
        }

        // A read that has waited too long is refused, so that an overloaded server does not work
        // for clients that have left.
        let deadline = labrt::now() + MAJORITY_TIMEOUT;
        let rsm = self.rsm.clone();
        self.read_task.enqueue(Box::new(move |turn| match turn {
            Ok(()) if labrt::now() > deadline => then(Err(ReadError::TimedOut)),
            Ok(()) => rsm.read_then(MAJORITY_TIMEOUT, read, then),
            Err(refusal) => then(Err(refusal)),
        }));
    }
}
