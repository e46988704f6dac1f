//! Raft: a group of servers that agree on one sequence of commands while a majority of them lives.
//!
//! The implementation is in `raft.rs`. This file and the others describe how services and tests use
//! it: they are the same for every implementation.
//!
//! ```text
//!   service above      propose(command)   snapshot(index, bytes)        apply channel
//!                            │                    │                          ▲
//!                            ▼                    ▼                          │
//!   Raft             one lock over the state; tasks for elections, replication, applying
//!                            │ ▲                                  │
//!                            ▼ │ RPCs                             ▼
//!   below            labrpc: the other servers             labrt::Persister: the disk
//! ```
#![forbid(unsafe_code)]

mod apply_msg;
mod beyond;
mod inside;
mod options;
mod raft;
mod status;
mod types;

pub use apply_msg::ApplyMsg;
pub use beyond::{ReadError, TransferError, read_snapshot};
pub use inside::{Inside, WithoutInside};
pub use options::{Error, Options, ProposeError, Proposed, Tuning};
pub use raft::Raft;
pub use status::{Role, Status};
pub use types::{Command, Index, ServerId, Term};
