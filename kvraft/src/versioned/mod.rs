//! Get and Put with versions, at most once (2025 labs 4B and 4C).
//!
//! A Put takes effect only if the key has the version that the Put names, and it increments that
//! version. Executing the same Put again therefore changes nothing, so the service needs no table
//! of clients to detect duplicates, and its snapshots contain only the data. The price is some
//! uncertainty: when a clerk has retried a Put and gets `ErrVersion`, either its own first attempt
//! or another client may have changed the version, so it reports `ErrMaybe`.

mod clerk;
mod machine;
mod server;

pub use clerk::Clerk;
pub use kvapi::{Get, Put};
pub use labrpc::NoServers;
pub use machine::{Machine, Reply, Request};
pub use server::{KvServer, Options};
