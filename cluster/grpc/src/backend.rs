//! The interface between this crate's transport and the store that executes the calls.
//!
//! All gRPC connections share one thread, so a call delivers its outcome to a callback ([`Then`])
//! instead of blocking. Only a backup gets a thread of its own.

use tonic::Status;

use crate::messages::SnapshotResponse;
use crate::{Request, Response, Share};

/// Receives the outcome of a call. It can be called on any thread.
pub type Then = Box<dyn FnOnce(Result<Response, Status>) + Send>;

/// Executes calls.
pub trait Backend: Send + Sync + 'static {
    /// Begins a call. Must not block.
    fn call(&self, request: Request, then: Then);

    /// Begins a call whose request is counted in `share`. A backend with large answers enlarges the
    /// share before it makes one, or answers with [`no_room`](crate::no_room). By default, answers
    /// are counted only after they are made.
    fn call_within(&self, request: Request, share: &Share, then: Then) {
        let _ = share;
        self.call(request, then);
    }

    /// Whether this server receives the log without voting: the field `isLearner` of the status.
    fn is_learner(&self) -> bool {
        false
    }

    /// Passes a backup to `send`, part by part, or an error. Returns early if `send` returns
    /// `false`, which means that the client has disconnected. Runs on a thread of its own.
    fn back_up(&self, send: &mut dyn FnMut(Result<SnapshotResponse, Status>) -> bool);

    /// Like [`back_up`](Backend::back_up), for a backend that may have to wait before the first
    /// part. It should give up once `is_awaited` returns `false`.
    fn back_up_while(
        &self,
        is_awaited: &dyn Fn() -> bool,
        send: &mut dyn FnMut(Result<SnapshotResponse, Status>) -> bool,
    ) {
        let _ = is_awaited;
        self.back_up(send);
    }

    /// Whether this token authenticates a client without a certificate.
    fn accepts(&self, token: &[u8]) -> bool;
}
