//! The API that the key/value services share: requests, versions, errors and the clerk's interface.
//!
//! A client that gets no reply cannot tell whether its request or only the reply was lost, so it
//! has to retry. With a plain Put that is dangerous, because a second execution could overwrite
//! what another client has written in between. The services of the labs therefore store a
//! [`Version`] with each string value, which counts how often the key has been written. A Put names
//! the version that it expects, and that makes it safe to retry:
//!
//! ```text
//!   clerk                                server            stored
//!     │  Put(k, "a", version 0)            │               (absent)
//!     │ ─────────────────────────────────► │  0 = absent   k = "a", version 1
//!     │              reply lost  ╳ ◄────── │
//!     │  Put(k, "a", version 0)  again     │
//!     │ ─────────────────────────────────► │  0 ≠ 1        unchanged
//!     │ ◄────────────── ErrVersion ─────── │
//!     └─► the caller is told ErrMaybe: one of the two may have been executed
//! ```
//!
//! The server does not have to remember past requests, because a duplicate of a Put finds a newer
//! version and is rejected. However, the server cannot know whether the first copy or another
//! client wrote that version, so the clerk must decide what to return ([`clerk::put_outcome`]).
//!
//! | item | purpose |
//! |---|---|
//! | [`Clerk`] | the client interface that applications call |
//! | [`clerk::put_outcome`] | decides when a rejected Put is reported as [`Error::Maybe`] |
//! | [`VersionedStore`] | the effect of Get and Put on the data, without any I/O; the servers build on it |
//! | [`Get`], [`Put`] | the RPC methods, with their arguments and replies |
//! | [`Version`], [`Error`] | the version of a key, and the ways in which a call can fail |
//! | [`MAX_KEY_BYTES`], [`MAX_VALUE_BYTES`] | the size limits, which [`check_sizes`] enforces |
//! | [`append::Clerk`] | the client interface of the service that has Append instead of versions |
//!
//! The model for the linearizability checker is not here, on purpose: a checker that shares code
//! with the service would share its mistakes.
//!
//! ```
//! use kvapi::{Error, Version, VersionedStore};
//!
//! let mut store = VersionedStore::new();
//! store.put("k".into(), "a".into(), Version::ZERO)?;
//! let (value, version) = store.get("k")?;
//! assert_eq!((value.as_str(), version.get()), ("a", 1));
//!
//! assert_eq!(store.put("k".into(), "b".into(), Version::ZERO), Err(Error::Version));
//! # Ok::<(), Error>(())
//! ```

#![forbid(unsafe_code)]

pub mod append;
mod ask;
pub mod clerk;
mod error;
mod messages;
pub mod store;
mod version;

pub use clerk::Clerk;
pub use error::{Error, MAX_KEY_BYTES, MAX_VALUE_BYTES, UnknownError, check_sizes};
pub use messages::{Get, GetArgs, GetReply, Put, PutArgs, PutReply};
pub use store::VersionedStore;
pub use version::Version;
