//! Raft: a group of servers that agree on one sequence of commands as long as a majority of them
//! runs.
//!
//! Written from the extended version of Ongaro and Ousterhout's *In Search of an Understandable
//! Consensus Algorithm*; section and figure numbers in the comments are that paper's.
//!
//! # The idea, in the paper's order
//!
//! - **Terms** (§5.1). Time is divided into numbered terms. A server that learns of a later term
//!   enters it and becomes a follower. Messages of an earlier term are rejected.
//! - **Election** (§5.2). A server that receives nothing from a leader for a random time starts a
//!   new term and asks for votes. Each server has one vote in each term, and saves it before it
//!   answers. So a term has at most one leader.
//! - **Replication** (§5.3). Only the leader accepts commands. It makes each follower's log equal
//!   to its own, entry by entry, and checks that the preceding entries match. An entry on a
//!   majority of the servers is committed.
//! - **Safety** (§5.4). A server votes only for a candidate whose log is at least as up to date as
//!   its own, so a leader has every committed entry. A leader counts copies only of entries of its
//!   own term; earlier entries are committed with them.
//! - **Snapshots** (§7). The service's state replaces the beginning of the log. A follower that
//!   lacks entries from before the snapshot receives the whole state.
//!
//! # The two halves
//!
//! ```text
//!   service above          rsm, or a test: propose(command), snapshot(index, bytes), apply channel
//!   ──────────────────────────────────────────────────────────────────────────────────────────────
//!   driver                 tasks, clock, RPCs, disk: turns what happens into events
//!        │ event  ▲ effects                          and carries the effects out, in order
//!        ▼        │
//!   consensus (raft-core)  every rule of the paper, pure: no clock, thread, I/O, lock, randomness
//!   ──────────────────────────────────────────────────────────────────────────────────────────────
//!   labrpc, labrt below    messages to other servers; tasks, time, disk
//! ```
//!
//! Read [`consensus`] to learn Raft, and `raft/core/tests/figure2` next to it: one small test for
//! every rule. Both halves share [`types`], [`messages`], [`timing`] and
//! [`apply_msg`].
//!
//! # What to know before use
//!
//! - An accepted command may still be lost: another server may become leader before a majority has
//!   the command. The proposer must look for it on the apply channel, at its index and with its
//!   term.
//! - The members of a group are fixed, unless it is started with [`Raft::start_changing`] (§6).
//! - Commands are bytes that Raft does not interpret.
//! - [`Raft::shutdown`] transfers leadership first; [`Raft::kill`] acts like a crash.

#![forbid(unsafe_code)]

pub mod apply_msg;
mod driver;
mod events;
mod marks;
pub mod observer;
mod observers;
mod status;

/// Changes to the disk of a stopped server, for commands such as a restore.
pub mod offline {
    pub use crate::driver::{
        begin_era, begin_group, begin_group_with, is_settled, replace_members,
    };
}

pub use apply_msg::ApplyMsg;
pub use driver::{
    AppendEntries, Change, ChangeError, ChangeMembers, Connect, CorruptState, Directory, Error,
    InstallSnapshot, ListMembers, Options, ProposeError, Proposed, Raft, RequestVote, SavedHeader,
    TimeoutNow, TransferError, Tuning, read_log, read_snapshot,
};
pub use offline::{begin_era, begin_group, begin_group_with, is_settled, replace_members};
pub use raft_core::consensus::ReadError;
pub use raft_core::{consensus, messages, timing, types};
pub use status::{Role, Status};
pub use types::{Command, Index, ServerId, Term};
