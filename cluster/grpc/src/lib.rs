//! etcd's key/value API over gRPC, for `etcdctl` and the libraries of etcd.
//!
//! ```text
//!   kvd's port ─▶ Server::accept ─▶ TLS ─▶ HTTP/2 ─▶ messages ─▶ Backend
//! ```
//! This crate contains the messages and the transport. The [`Backend`] executes the calls. It is
//! the only crate of the workspace that uses tokio, on a thread of its own.
//!
//! [`call_json`] executes the same calls for a client that sends them as JSON over another
//! transport. A call that does not exist is answered with `Unimplemented` and its name.
//!
//! The requests and answers of all connections share a [`Budget`] of memory. An answer is a
//! [`Payload`], which does not copy long values.
#![doc(hidden)] // internal: not part of the API reference, and may change in any release
#![forbid(unsafe_code)]

mod backend;
mod base64;
mod budget;
mod call;
mod gateway;
mod json;
mod limits;
pub mod messages;
mod payload;
mod progress;
mod protobuf;
mod role;
mod routes;
mod server;
mod size;

pub use backend::{Backend, Then};
pub use budget::{Budget, Share};
pub use gateway::call_json;
pub use json::Json;
pub use limits::Limits;
pub use payload::Payload;
pub use prost::bytes::Bytes;
pub use role::Role;
pub use routes::{Request, Response};
pub use server::Server;
pub use tonic::{Code, Status};

/// The first bytes of an HTTP/2 connection without TLS.
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0";

/// The protocol that gRPC offers in a TLS handshake (ALPN).
pub const PROTOCOL: &[u8] = b"h2";

/// The error for a call or an option that etcd has, but kvd lacks.
fn unsupported(name: &str) -> Status {
    Status::unimplemented(format!("kvd does not support {name}"))
}

/// The error for a request that exceeds the memory [`Budget`].
pub fn no_room() -> Status {
    let text = "the memory for requests and answers is used up: nothing happened, try again";
    Status::unavailable(format!("kvd: {text}"))
}
