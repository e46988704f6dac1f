//! The status that a server reports about itself.

use crate::types::Term;

/// The term and the role of a server at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Status {
    pub term: Term,
    pub role: Role,
}

/// The role of a server (§5.1).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    Follower,
    Candidate,
    /// This server believes that it is the leader, although a later term may already have another.
    Leader,
    /// The server was killed, or its disk failed. It never takes another step.
    Stopped,
}

impl Status {
    /// Whether this server believes that it is the leader.
    pub fn is_leader(self) -> bool {
        self.role == Role::Leader
    }

    /// Whether the server was killed, or its disk failed.
    pub fn is_stopped(self) -> bool {
        self.role == Role::Stopped
    }
}
