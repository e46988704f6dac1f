//! The status of a server, which is read without a lock.
//!
//! Term and role share one atomic word. If they were read separately, a caller could combine an old
//! role with a new term, and conclude that a deposed leader leads its successor's term.

use std::sync::atomic::Ordering;

use labrt::fine::AtomicU64;

use crate::consensus::{Node, RoleKind};
use crate::status::{Role, Status};
use crate::types::Term;

/// The number of low bits that hold the role.
const ROLE_BITS: u32 = 2;
const ROLE_MASK: u64 = (1 << ROLE_BITS) - 1;

/// The roles of a running server, indexed by their discriminants.
const ROLES: [Role; 3] = [Role::Follower, Role::Candidate, Role::Leader];

/// The status of a running server. Users are not told whether a candidate is in its pre-vote.
pub(super) fn status_of(node: &Node) -> Status {
    let role = match node.role() {
        RoleKind::Follower => Role::Follower,
        RoleKind::PreCandidate | RoleKind::Candidate => Role::Candidate,
        RoleKind::Leader => Role::Leader,
    };
    Status { term: node.term(), role }
}

/// The status after the last step, which is changed under Raft's lock and read without it. The term
/// is in the upper 62 bits, the role in the other two. Terms grow by one in an election, so 62 bits
/// are enough.
pub(super) struct AtomicStatus(AtomicU64);

impl AtomicStatus {
    pub(super) fn new(status: Status) -> AtomicStatus {
        AtomicStatus(AtomicU64::new(pack(status)))
    }

    pub(super) fn set(&self, status: Status) {
        self.0.store(pack(status), Ordering::Release);
    }

    #[track_caller]
    pub(super) fn get(&self) -> Status {
        unpack(self.0.load(Ordering::Acquire))
    }
}

fn pack(status: Status) -> u64 {
    (status.term.get() << ROLE_BITS) | status.role as u64
}

fn unpack(word: u64) -> Status {
    Status { term: Term::new(word >> ROLE_BITS), role: ROLES[(word & ROLE_MASK) as usize] }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_is_read_as_it_was_set() {
        let max_term = Term::new(u64::MAX >> ROLE_BITS);
        let atomic = AtomicStatus::new(Status { term: Term::ZERO, role: Role::Follower });
        for role in ROLES {
            for term in [Term::ZERO, max_term] {
                atomic.set(Status { term, role });
                assert_eq!(atomic.get(), Status { term, role });
            }
        }
    }
}
