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
    /// Begins a call whose request is counted in `share`. Must not block. Before it makes a large
    /// answer, the backend enlarges the share, or answers with [`no_room`](crate::no_room).
    fn call(&self, request: Request, share: &Share, then: Then);

    /// Passes a backup to `send`, part by part, or an error. Runs on a thread of its own. Returns
    /// early once `is_awaited` or `send` returns `false`, which means that the client has left.
    fn back_up(
        &self,
        is_awaited: &dyn Fn() -> bool,
        send: &mut dyn FnMut(Result<SnapshotResponse, Status>) -> bool,
    );

    /// Whether this token authenticates a client without a certificate.
    fn accepts(&self, token: &[u8]) -> bool;
}
