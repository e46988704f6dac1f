//! The server's handle for replying to one request.

use crate::CallError;

/// The client that is waiting for the reply to a request.
///
/// You need this trait only to write a transport: pass an implementation to
/// [`Server::serve`](crate::Server::serve) with each request. The simulated
/// [`Network`](crate::Network) has its own. If it is dropped without [`answer`](Caller::answer)
/// having been called, the client must get [`CallError::NoReply`].
pub trait Caller: Send {
    /// Whether the client may still be waiting. If not, the server can skip the work.
    fn is_awaited(&self) -> bool;

    /// Whether the client may be running release 0.1.4 or older, which reads only
    /// [shallow fingerprints](labgob::Fingerprint::shallow_of). If so, the reply is encoded in that
    /// form.
    fn may_be_early_build(&self) -> bool {
        false
    }

    /// Sends the encoded reply, or the error, to the client. It runs inside a handler, so it must
    /// not block.
    fn answer(self: Box<Self>, outcome: Result<Vec<u8>, CallError>);
}
