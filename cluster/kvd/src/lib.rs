//! A small replicated key/value server, on the same Raft as the labs.
//!
//! ```text
//!   redis-cli ── RESP ──┐
//!   curl, etcd3gw, kv ──┤ front ──▶ router ──▶ rsm ──▶ raft ──▶ the disks of a majority
//!   etcdctl ───── gRPC ─┤              │
//!   Prometheus ─ HTTP ──┘              │
//!                                      └▶ the leader, over wire
//! ```
//! One port serves all clients and the other servers. Writes go through the log, reads through
//! ReadIndex: both are linearizable. `docs/servers/operate.md` is the manual;
//! `docs/servers/clients.md` describes the commands.
//!
//! Start with [`store`] for the operations, [`router`] for the path of a request to the leader, and
//! [`front`] for the thread that serves thousands of clients.
//!
//! # Left out
//! Keys that expire, watching keys.
#![doc(hidden)] // internal: not part of the API reference, and may change in any release
#![forbid(unsafe_code)]

pub mod access;
pub mod backup;
pub mod client;
pub mod command;
pub mod config;
mod disk_space;
pub mod front;
mod join;
mod limit;
pub mod local;
pub mod members;
pub mod restore;
pub mod router;
pub mod server;
pub mod service;
pub mod stats;
pub mod store;
#[cfg(test)]
mod tests {
    mod next_release;
}
