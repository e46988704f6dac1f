//! The client's side of a key/value service: its API, and the rule that turns a rejected Put into a
//! "maybe".

use labrpc::NEVER;
use labrt::Instant;

// This is a glob because the file must also build in a handout of lab 2, where `ask` is empty.
pub use crate::ask::*;
use crate::{Error, Version};

/// A client of a key/value service.
///
/// [`get`](Clerk::get) and [`put`](Clerk::put) repeat their request until a server answers.
/// [`get_until`](Clerk::get_until) and [`put_until`](Clerk::put_until) end at a deadline. None of
/// them returns `WrongLeader` or `WrongGroup`. Calls of one clerk must not overlap, unless the
/// implementation allows it.
pub trait Clerk {
    /// The key's value and version.
    ///
    /// # Errors
    /// [`Error::NoKey`] if the key is absent, [`Error::TooLarge`], and [`Error::TimedOut`] if no
    /// server has answered before `deadline`.
    fn get_until(&self, deadline: Instant, key: &str) -> Result<(String, Version), Error>;

    /// [`put`](Clerk::put) with a deadline.
    ///
    /// # Errors
    /// Those of [`put`](Clerk::put), and [`Error::TimedOut`]: the Put may have been executed, may
    /// be executed later, or never.
    fn put_until(
        &self,
        deadline: Instant,
        key: &str,
        value: &str,
        version: Version,
    ) -> Result<(), Error>;

    /// The key's value and version.
    ///
    /// # Errors
    /// [`Error::NoKey`] if the key is absent; [`Error::TooLarge`].
    fn get(&self, key: &str) -> Result<(String, Version), Error> {
        self.get_until(NEVER, key)
    }

    /// Stores `value` if the key's version is still `version`, or if the key is absent and
    /// `version` is [`Version::ZERO`]. The Put takes effect at most once, however often it is sent.
    ///
    /// # Errors
    /// * [`Error::NoKey`]: the key is absent and `version` is not 0. Nothing has changed. But
    ///   if the request was sent more than once, a delayed copy can still succeed once the key has
    ///   reached `version`. That cannot happen with a version that you have read.
    /// * [`Error::Version`]: the key has another version. Nothing has changed.
    /// * [`Error::Maybe`]: a server has rejected a retry for its version, so an earlier copy was
    ///   executed or none was. A [`get`](Clerk::get) may show which. A call that has no answer
    ///   never returns this error: it keeps asking.
    /// * [`Error::TooLarge`]: the key or the value is too long. Nothing has changed.
    fn put(&self, key: &str, value: &str, version: Version) -> Result<(), Error> {
        self.put_until(NEVER, key, value, version)
    }
}

/// The result of a Put for the caller, given the decisive answer of a server.
///
/// `first_try` is true if that answer belongs to the first request of this call. A request counts
/// as a repetition if the one before it got no answer, or the answer `WrongLeader`: the deposed
/// leader may have put the operation into its log, and the next leader may still execute it. This
/// holds even if the repetition goes to another server or group. (A request with the answer
/// `WrongGroup` was certainly not executed, so it does not make the next one a repetition. Nor
/// does one that came back with a [`labrpc::Refusal`].)
///
/// ```text
///   answer         to the first request             to a repetition
///   ─────────────  ───────────────────────────────  ───────────────────────────────────────
///   done           done                             done
///   ErrNoKey       ErrNoKey                         ErrNoKey
///   ErrVersion     ErrVersion: certainly not done   ErrMaybe: not done, or done by an earlier
///                                                   copy whose reply was lost
/// ```
///
/// Why `ErrVersion` alone changes: a Put that names version *n* leaves version *n*+1 behind. If an
/// earlier copy was executed, a later copy finds version *n*+1 or more and is rejected with
/// `ErrVersion`. The same answer comes if no copy was executed and another client wrote first. The
/// clerk cannot distinguish the two cases, so it returns `ErrMaybe`. The other two answers are
/// certain: "done" comes from the copy that was executed, and `ErrNoKey` shows that no copy was
/// executed, because keys are never removed.
///
/// Why not always `ErrMaybe`: a caller that gets `ErrVersion` can rely on its write not having
/// happened. A lock, for example, then knows that another client holds it.
///
/// `WrongLeader` and `WrongGroup` are not decisive, so the clerk sends the request again. This
/// function returns them unchanged.
///
/// ```
/// use kvapi::{Error, clerk::put_outcome};
///
/// assert_eq!(put_outcome(true, Err(Error::Version)), Err(Error::Version));
/// assert_eq!(put_outcome(false, Err(Error::Version)), Err(Error::Maybe));
/// assert_eq!(put_outcome(false, Ok(())), Ok(()));
/// ```
///
/// # Errors
/// The server's error, or [`Error::Maybe`].
pub fn put_outcome(first_try: bool, answer: Result<(), Error>) -> Result<(), Error> {
    match answer {
        Err(Error::Version) if !first_try => Err(Error::Maybe),
        answer => answer,
    }
}
