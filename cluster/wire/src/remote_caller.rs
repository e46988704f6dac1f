//! A handler's way back to a caller in another process.
//!
//! Each incoming request gets a [`RemoteCaller`], which the handler answers or simply drops. Until
//! then, the request counts towards the [`Load`] of its connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use labrpc::{Answer, CallError, Caller};
use labrt::events::rpc;

use crate::call_events::Direction;
use crate::frame::Kind;
use crate::hello::{READS_FULL_FINGERPRINTS, READS_REFUSALS};
use crate::outbox::{Message, Outbox};

/// The calls of one connection that are being handled.
#[derive(Default)]
pub(crate) struct Load {
    calls: AtomicUsize,
    bytes: AtomicUsize,
}

impl Load {
    /// Counts one more call in any case, and returns whether there was room for it.
    pub(crate) fn add(&self, bytes: usize, max_calls: usize, max_bytes: usize) -> bool {
        let calls = self.calls.fetch_add(1, Ordering::Relaxed);
        let bytes_before = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        calls < max_calls && bytes_before < max_bytes
    }

    fn remove(&self, bytes: usize) {
        self.calls.fetch_sub(1, Ordering::Relaxed);
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// The caller of a request that arrived over the network. Dropping it sends the answer, so
/// every call completes, even if its handler never answers.
pub(crate) struct RemoteCaller {
    pub(crate) direction: Direction,
    /// The flags from the connection's hello.
    pub(crate) flags: u64,
    pub(crate) call: u64,
    /// The size of the request.
    pub(crate) bytes: usize,
    pub(crate) outbox: Arc<Outbox>,
    pub(crate) load: Arc<Load>,
    /// The kind of frame for a reply, which tells whether it is a refusal.
    pub(crate) reply_kind: Kind,
    /// The message to send when this is dropped. Without one, the caller gets `NoReply`.
    pub(crate) answer: Option<Message>,
}

impl RemoteCaller {
    fn set_answer(&mut self, kind: Kind, body: Vec<u8>) {
        self.answer = Some(Message { kind, call: self.call, body });
    }

    /// Passes another server's answer on as it arrived, so that the client understands its errors.
    pub(crate) fn relay(mut self: Box<RemoteCaller>) -> Answer {
        Answer::from_fn_with_refusal(move |outcome, refusal| match outcome {
            Err(CallError::Remote(text)) => self.set_answer(Kind::Failed, text.into_bytes()),
            outcome => {
                if let Some(refusal) = refusal {
                    self.set_refusal(refusal);
                }
                self.answer(outcome);
            }
        })
    }
}

impl Caller for RemoteCaller {
    fn is_awaited(&self) -> bool {
        !self.outbox.is_closed()
    }

    fn may_be_early_build(&self) -> bool {
        self.flags & READS_FULL_FINGERPRINTS == 0
    }

    fn set_refusal(&mut self, refusal: labrpc::Refusal) {
        self.reply_kind = match refusal {
            // An older build would close the connection at a kind that it does not know.
            _ if self.flags & READS_REFUSALS == 0 => Kind::Reply,
            labrpc::Refusal::Busy => Kind::Busy,
            _ => Kind::NotLeader,
        };
    }

    fn answer(mut self: Box<Self>, outcome: Result<Vec<u8>, CallError>) {
        match outcome {
            Ok(reply) => self.set_answer(self.reply_kind, reply),
            Err(CallError::NoReply) => self.set_answer(Kind::NoReply, Vec::new()),
            Err(error) => self.set_answer(Kind::Failed, error.to_string().into_bytes()),
        }
    }
}

impl Drop for RemoteCaller {
    fn drop(&mut self) {
        self.direction.emit(self.call, || rpc::What::Handled);
        self.load.remove(self.bytes);

        let no_reply = Message { kind: Kind::NoReply, call: self.call, body: Vec::new() };
        // If the queue is full, the reply is dropped and the caller times out.
        let _ = self.outbox.push(self.answer.take().unwrap_or(no_reply));
    }
}
