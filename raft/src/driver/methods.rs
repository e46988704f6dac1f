//! The RPC methods of Raft.
//!
//! Each method is a marker type that ties a name to the types of its arguments and its reply, so
//! that a caller and a handler cannot disagree about them. Servers of different releases call each
//! other, so neither the names nor the types may change.

use labrpc::Method;
use serde::{Deserialize, Serialize};

use super::{Change, ChangeError};
use crate::messages::{
    AppendEntriesArgs, AppendEntriesReply, InstallSnapshotArgs, InstallSnapshotReply,
    RequestVoteArgs, RequestVoteReply, TimeoutNowArgs, TimeoutNowReply,
};
use crate::types::{Command, Snapshot};

/// The name under which a server registers these methods.
pub(super) const SERVICE: &str = "Raft";

/// Defines a marker type for each line of the form `Type = "NameOnTheWire"(Args) -> Reply;`.
macro_rules! methods {
    ($($(#[$attr:meta])* $vis:vis $method:ident = $name:literal($args:ty) -> $reply:ty;)+) => {$(
        $(#[$attr])*
        #[derive(Debug)]
        $vis struct $method;

        impl Method for $method {
            const SERVICE: &'static str = SERVICE;
            const METHOD: &'static str = $name;
            type Args = $args;
            type Reply = $reply;
        }
    )+};
}

methods! {
    /// The RPC `Raft.RequestVote` (Figure 2).
    pub RequestVote = "RequestVote"(RequestVoteArgs) -> RequestVoteReply;

    /// The RPC `Raft.AppendEntries` (Figure 2).
    pub AppendEntries = "AppendEntries"(AppendEntriesArgs) -> AppendEntriesReply;

    /// The RPC `Raft.InstallSnapshot` (Figure 13).
    pub InstallSnapshot = "InstallSnapshot"(InstallSnapshotArgs) -> InstallSnapshotReply;

    /// The RPC `Raft.InstallSnapshotAndMembers`: a snapshot together with the last membership entry
    /// that it covers. A group whose membership has never changed does not use it.
    pub(super) InstallSnapshotAndMembers =
        "InstallSnapshotAndMembers"((InstallSnapshotArgs, Command)) -> InstallSnapshotReply;

    /// The RPC `Raft.SnapshotPart`. The reply is `false` if an earlier part is missing.
    pub(super) SnapshotPart = "SnapshotPart"(Part) -> bool;

    /// The RPC `Raft.Members`: returns the members that the server knows, for
    /// [`Member::decode`](crate::consensus::Member::decode).
    pub ListMembers = "Members"(()) -> Command;

    /// The RPC `Raft.ChangeMembers`: calls [`Raft::change_members`](crate::Raft::change_members) on
    /// the receiver, which must be the leader.
    pub ChangeMembers = "ChangeMembers"(Change) -> Result<(), ChangeError>;

    /// The RPC `Raft.TimeoutNow` (Ongaro's dissertation §3.10).
    pub TimeoutNow = "TimeoutNow"(TimeoutNowArgs) -> TimeoutNowReply;
}

/// The arguments of [`SnapshotPart`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Part {
    /// Position and checksum of the whole snapshot, and the data of this part.
    pub(super) part: Snapshot,
    /// The offset of this part within the snapshot, in bytes.
    pub(super) offset: u64,
    /// The size of the whole snapshot, in bytes.
    pub(super) length: u64,
}
