//! Membership changes, as actions of a leader.
//!
//! The search promotes learners and removes voters, one at a time. It never adds a server, so one
//! that is to join begins as a learner.

use raft_core::consensus::{ChangeRejected, Effects, Member, MemberKind, Members, Node};
use raft_core::timing::Time;
use raft_core::types::ServerId;

use crate::Action;

/// Set in the [number] of each configuration entry, and in that of no client's command.
const CONFIGURATION_FLAG: u32 = 1 << 31;

pub(crate) fn is_voter(node: &Node, server: u8) -> bool {
    node.members().voters.contains(ServerId::new(server.into()))
}

/// Whether a leader can be asked for this change.
pub(crate) fn can_change(node: &Node, action: Action) -> bool {
    let Members { voters, learners } = node.members();
    let (server, eligible) = match action {
        Action::Promote(server) => (server, learners),
        Action::Remove(server) => (server, voters.without(node.id())),
        _ => return false,
    };
    node.is_leader()
        && node.config().members.is_some()
        && eligible.contains(ServerId::new(server.into()))
}

/// The first members of a group of `servers`, of which the last `learners` do not vote.
pub(crate) fn initial(servers: u32, learners: u32) -> Members {
    let voters = Members::first(servers - learners).voters;
    let others = Members::first(servers).voters.iter().filter(|id| !voters.contains(*id));
    Members { voters, learners: others.collect() }
}

/// Asks a leader for a change. If the leader has no entry of its own term yet, it appends the
/// current configuration again instead, as the driver does.
pub(crate) fn change(node: &mut Node, action: Action) -> Effects {
    let current = node.members();
    let (effects, outcome) = node.change_members(Time::ZERO, &member_list(current, Some(action)));
    match outcome {
        Err(ChangeRejected::NothingCommitted) if node.last().term != node.term() => {
            let (effects, _) = node.change_members(Time::ZERO, &member_list(current, None));
            effects
        }
        _ => effects,
    }
}

/// Lists the `current` members in the form that a leader accepts, with `change` applied.
fn member_list(current: Members, change: Option<Action>) -> Vec<Member> {
    let member = |id: ServerId| {
        let kind = match change {
            Some(Action::Promote(server)) if id.get() == usize::from(server) => MemberKind::Voter,
            Some(Action::Remove(server)) if id.get() == usize::from(server) => MemberKind::Removed,
            _ if current.voters.contains(id) => MemberKind::Voter,
            _ => MemberKind::Learner,
        };
        Member { id, kind, address: String::new() }
    };
    current.all().iter().map(member).collect()
}

/// A number that identifies a configuration entry, with a bit for each voter. Returns `None` for a
/// client's command.
pub(crate) fn number(command: &[u8]) -> Option<u32> {
    let list = Member::decode(command)?;
    let voters = list.iter().filter(|member| member.kind == MemberKind::Voter);
    Some(voters.fold(CONFIGURATION_FLAG, |bits, member| bits | (1 << member.id.get())))
}
