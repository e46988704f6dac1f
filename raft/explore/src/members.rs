//! Membership changes, as actions of a leader.

use raft_core::consensus::{ChangeRejected, Effects, Member, MemberKind, Members, Node};
use raft_core::timing::Time;
use raft_core::types::ServerId;

use crate::Action;

pub(crate) fn is_voter(node: &Node, at: u8) -> bool {
    node.members().voters.contains(ServerId::new(at.into()))
}

/// Whether a leader can be asked for this change.
pub(crate) fn can_change(node: &Node, action: Action) -> bool {
    let Members { voters, learners } = node.members();
    let (at, among) = match action {
        Action::Promote(at) => (at, learners),
        Action::Remove(at) => (at, voters.without(node.id())),
        _ => return false,
    };
    node.is_leader() && node.config().members.is_some() && among.contains(ServerId::new(at.into()))
}

/// The first members of a group of `servers`, of which the last `learners` do not vote.
pub(crate) fn first(servers: u32, learners: u32) -> Members {
    let voters = Members::first(servers - learners).voters;
    let others = Members::first(servers).voters.iter().filter(|id| !voters.contains(*id));
    Members { voters, learners: others.collect() }
}

/// Asks a leader for a change. If the leader has no entry of its own term yet, it appends the
/// current configuration again instead, as the driver does.
pub(crate) fn change(node: &mut Node, action: Action) -> Effects {
    let now = node.members();
    let list = |changed: Option<(u8, MemberKind)>| -> Vec<Member> {
        let kind = |id: ServerId| match changed {
            Some((at, kind)) if id.get() == usize::from(at) => kind,
            _ if now.voters.contains(id) => MemberKind::Voter,
            _ => MemberKind::Learner,
        };
        let member = |id| Member { id, kind: kind(id), address: String::new() };
        now.all().iter().map(member).collect()
    };
    let changed = match action {
        Action::Promote(at) => Some((at, MemberKind::Voter)),
        Action::Remove(at) => Some((at, MemberKind::Removed)),
        _ => None,
    };
    let (effects, outcome) = node.change_members(Time::ZERO, &list(changed));
    match outcome {
        Err(ChangeRejected::NothingCommitted) if node.last().term != node.term() => {
            node.change_members(Time::ZERO, &list(None)).0
        }
        _ => effects,
    }
}

/// A number that identifies a configuration entry, and differs from the numbers of all commands.
pub(crate) fn number(command: &[u8]) -> Option<u32> {
    let list = Member::decode(command)?;
    let voters = list.iter().filter(|member| member.kind == MemberKind::Voter);
    Some(voters.fold(1 << 31, |sum, member| sum | 1 << member.id.get()))
}
