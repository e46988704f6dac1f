//! One key/value server without replicas, its clerk, and a lock that uses only this clerk (2025 lab
//! 2).
//!
//! [`Lock`] works on any [`kvapi::Clerk`], also on one of a replicated store.
//!
//! # Left out on purpose
//! A disk. The server starts empty. Use `kvraft` for data that survives a restart.
#![forbid(unsafe_code)]

mod clerk;
mod lock;
mod server;

pub use clerk::Clerk;
pub use kvapi::{Get, Put};
pub use lock::{Lock, NotAcquired, NotHeld};
pub use server::KvServer;
