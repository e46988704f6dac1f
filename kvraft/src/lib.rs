//! Linearizable key/value services, replicated with Raft through [`rsm`]. They keep their data and
//! stay available as long as a majority of the servers can communicate.
//!
//! Start a [`versioned::KvServer`] on each machine, and call the group through a
//! [`versioned::Clerk`], whose `get` and `put` come from the trait [`kvapi::Clerk`]:
//!
//! ```
//! use kvapi::{Clerk as _, Version};
//! use kvraft::versioned::{Clerk, KvServer, Options};
//!
//! # fn example() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
//! let group = labrpc::Group::new(3); // a network, and three disks that are declared new
//! for host in group.hosts() {
//!     let server = KvServer::start(Options {
//!         peers: host.peers(),
//!         me: host.index(),
//!         persister: host.disk(),
//!         max_raft_state: None, // no snapshots
//!         tuning: Default::default(),
//!     })?;
//!     host.serve(server.services());
//! }
//!
//! let clerk = Clerk::new(group.ends())?;
//! clerk.put("colour", "blue", Version::ZERO)?; // version 0 creates the key
//! let (value, version) = clerk.get("colour")?;
//! assert_eq!(value, "blue");
//! clerk.put("colour", "green", version)?;
//! # Ok(()) }
//! # labrt::sim::run(labrt::sim::Config::new(1), example).result.unwrap().unwrap();
//! ```
//!
//! [`labrpc::Group`] wires a new group within one process. If you wire one yourself, add each
//! server's `services()` to a [`labrpc::Server`], and register that with
//! [`labrpc::Network::add_server`]. The group gets a leader only if you also
//! [declare its disks new](labrt::Persister::declare_new).
//!
//! # How it works
//! [`versioned`] is the service of the 2025 labs. Every key has a version, and a Put names the
//! version that it expects, so it cannot take effect twice. If a clerk cannot know whether its Put
//! took effect, it reports `ErrMaybe`. [`kvapi`] defines these calls, their deadlines, and the
//! limits for keys and values. This crate replicates them: every server of a group executes the
//! same requests in the same order.
//!
//! ```text
//!   Clerk ──Get/Put──▶ KvServer ──submit──▶ rsm ──propose──▶ raft ──▶ the disks of a majority
//!     ▲                                                        │
//!     └──────────── reply ◀── the store ◀────── apply ────────┘
//! ```
//! Gets go through the log like Puts, so a server that is cut off from the majority cannot return
//! stale data. With [`Reads::ReadIndex`], the leader of either service instead answers from its own
//! state, once a majority has confirmed that it is still the leader (§8 of the paper).
#![forbid(unsafe_code)]

pub mod append;
mod marks;
mod replica;
pub mod versioned;

pub use replica::Replica;
pub use rsm::Reads;
