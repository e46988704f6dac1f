//! API types and rules of the key/value services.
//!
//! Every service of the labs stores strings under keys and counts how often each key was written.
//! This count is the key's [`Version`]. It makes a write safe to repeat:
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
//! The server needs no memory of past requests for this. A second copy of a Put finds a newer
//! version and is rejected. The server cannot know whether the first copy or another client wrote
//! that version, so the clerk must decide what to return ([`clerk::put_outcome`]).
//!
//! | File | Content |
//! |---|---|
//! | [`store`] | [`VersionedStore`]: the effect of Get and Put on the data. Pure; every server uses it |
//! | [`clerk`] | [`Clerk`]: the API for applications; the rule that turns a rejection into a "maybe" |
//! | `messages` | the RPC methods [`Get`] and [`Put`] with their arguments and replies |
//! | [`append`] | [`append::Clerk`]: the API of the service without versions |
//! | `version`, `error` | [`Version`], [`Error`] |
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
