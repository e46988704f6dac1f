//! The membership changes that an operator can request (§6), and their effect on the member list.
//!
//! ```text
//!   not listed ── Add ──▶ learner ── Promote ──▶ voter
//!                          ▲   │ Remove            │ Remove
//!                      Add │   ▼                   │
//!                         removed ◀────────────────┘
//! ```
//! Every change is idempotent, so a caller can repeat one whose outcome it does not know. This file
//! only edits the list. The leader then checks that the result is safe, and replicates it.

use serde::{Deserialize, Serialize};

use crate::consensus::{ChangeRejected, Member, MemberKind};
use crate::types::ServerId;

/// A change to the membership of a group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Change {
    /// Adds a server as a learner, which receives the log but does not vote. The id may be that of
    /// a [removed](Change::Remove) member.
    Add { id: ServerId, address: String },
    /// Makes a learner a voter, once it has caught up with the log.
    Promote(ServerId),
    /// Removes a voter or a learner. It stays in the list of members, marked as removed.
    Remove(ServerId),
    /// Changes the address of a member.
    Move { id: ServerId, address: String },
}

/// Why a membership change failed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// The leader does not accept the change. Nothing has changed.
    #[error(transparent)]
    Rejected(#[from] ChangeRejected),
    /// The server is not a member. Nothing has changed.
    #[error("{0} is not a member")]
    NoMember(ServerId),
    /// The id belongs to a member with a different address. Nothing has changed.
    #[error("{0} is a member already")]
    Exists(ServerId),
    /// This member was started with fixed members, so it could not follow a change. Nothing has
    /// changed. Servers exchange this type, so the variant keeps its name.
    #[error("{0} has fixed members: restart it with a `Directory` first")]
    OlderBuild(ServerId),
    /// The change was not confirmed in time, and may or may not take effect later. List the members
    /// to find out.
    #[error("the change was not committed in time: list the members before you retry")]
    TimedOut,
}

impl Change {
    /// Returns the membership after the change. Applying a change again has no further effect.
    pub(super) fn apply(&self, mut members: Vec<Member>) -> Result<Vec<Member>, ChangeError> {
        match self {
            Change::Add { id, address } => add_learner(&mut members, *id, address)?,
            Change::Promote(id) => current_member(&mut members, *id)?.kind = MemberKind::Voter,
            Change::Remove(id) => {
                let member = listed_member(&mut members, *id).ok_or(ChangeError::NoMember(*id))?;
                member.kind = MemberKind::Removed;
            }
            Change::Move { id, address } => {
                current_member(&mut members, *id)?.address.clone_from(address);
            }
        }
        Ok(members)
    }
}

/// Adds a learner, unless the server is already a member at this address.
fn add_learner(members: &mut Vec<Member>, id: ServerId, address: &str) -> Result<(), ChangeError> {
    let learner = Member { id, kind: MemberKind::Learner, address: address.to_owned() };
    match listed_member(members, id) {
        None => members.push(learner),
        Some(former) if former.kind == MemberKind::Removed => *former = learner,
        Some(member) => {
            if member.address != *address {
                return Err(ChangeError::Exists(id));
            }
        }
    }
    Ok(())
}

/// Finds a current or former member.
fn listed_member(members: &mut [Member], id: ServerId) -> Option<&mut Member> {
    members.iter_mut().find(|member| member.id == id)
}

/// Finds a voter or a learner.
fn current_member(members: &mut [Member], id: ServerId) -> Result<&mut Member, ChangeError> {
    listed_member(members, id)
        .filter(|member| member.kind != MemberKind::Removed)
        .ok_or(ChangeError::NoMember(id))
}
