//! The caller of a request, as a handler sees it.

use crate::CallError;

/// The caller of a request, whichever transport received the request. A [`Network`](crate::Network)
/// creates its own callers; other transports pass one to [`Server::serve`](crate::Server::serve).
///
/// A caller that is dropped without an answer gets [`CallError::NoReply`].
pub trait Caller: Send {
    /// Whether the caller may still wait. The server can skip work for a caller that has given up.
    fn is_awaited(&self) -> bool;

    /// Whether the caller may run a build so old that it reads only
    /// [shallow fingerprints](labgob::Fingerprint::shallow_of). Replies are then encoded for it.
    fn may_be_early_build(&self) -> bool {
        false
    }

    /// Sends the encoded reply or the error to the caller. Handlers call this method, so it must
    /// not block.
    fn answer(self: Box<Self>, outcome: Result<Vec<u8>, CallError>);
}
