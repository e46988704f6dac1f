//! The membership changes that users can request, and the reasons for refusing them.
//!
//! A [`Wish`] names a server by the id that the operator chose. It is checked against the current
//! members, and becomes a [`Change`], which names the server by its number in Raft.

use raft::ServerId;
use raft::consensus::ChangeRejected;
use raft::membership::Change;

use crate::config::for_servers;
use crate::peer::{Peer, Role};

/// A membership change that a user has requested.
#[derive(Clone, Debug)]
pub enum Wish {
    /// Adds a new server as a learner. Without an id, it gets the next one.
    Add { id: Option<u32>, address: String },
    /// Turns a learner that has caught up into a voter.
    Promote(u32),
    /// Removes a member, whose id can never be used again.
    Remove(u32),
    /// Gives a member another address.
    Move { id: u32, address: String },
}

/// Why the members were not changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Problem {
    #[error("server {0} is not a member")]
    NoMember(u32),
    #[error("server {0} is a member already")]
    Exists(u32),
    #[error("server {0} is a former member, and ids are never reused: choose a new id")]
    Former(u32),
    #[error(
        "{1} is the address of server {0}. If a new machine has taken it over, start that one as \
         server {0} with an empty data directory, or remove server {0} first"
    )]
    Address(u32, String),
    #[error("server {0} is the only voter: promote another one first")]
    Last(u32),
    #[error("server {0} is a voter already")]
    Voter(u32),
    #[error("server {0} does not answer the leader: start it, and check its address")]
    Unreachable(u32),
    #[error("server {id} does not have the whole log yet{}", describe_lag(*entries))]
    Behind { id: u32, entries: usize },
    #[error("too few of the remaining servers can store entries: start them, or free disk space")]
    NoMajority,
    #[error("{0}")]
    Rejected(ChangeRejected),
    /// The change may take effect later.
    #[error("no leader has confirmed the change: check `member list` before you repeat it")]
    Unknown,
}

/// The end of the message for [`Problem::Behind`].
fn describe_lag(entries: usize) -> String {
    if entries == 0 { String::new() } else { format!(": it is {entries} entries behind") }
}

impl Wish {
    /// Whether the members already reflect this change.
    pub(crate) fn is_true(&self, peers: &[Peer]) -> bool {
        peers.iter().any(|peer| match self {
            Wish::Add { id, address } => {
                peer.is_member() && id.is_none_or(|id| id == peer.id) && peer.address == *address
            }
            Wish::Promote(id) => peer.id == *id && peer.role == Role::Voter,
            Wish::Remove(id) => peer.id == *id && !peer.is_member(),
            Wish::Move { id, address } => peer.id == *id && peer.address == *address,
        })
    }

    /// Checks this wish against the current members, and translates it into Raft's terms.
    pub(super) fn to_change(&self, peers: &[Peer]) -> Result<Change, Problem> {
        match self {
            Wish::Add { id, address } => {
                plan_addition(peers, id.unwrap_or_else(|| next_id(peers)), address)
            }
            Wish::Promote(id) => plan_promotion(peers, *id),
            Wish::Remove(id) => plan_removal(peers, *id),
            Wish::Move { id, address } => plan_move(peers, *id, address),
        }
    }
}

fn plan_addition(peers: &[Peer], id: u32, address: &str) -> Result<Change, Problem> {
    if let Some(peer) = peers.iter().find(|peer| peer.id == id) {
        return Err(if peer.is_member() { Problem::Exists(id) } else { Problem::Former(id) });
    }
    // Removed servers stay in the list, so its length is the first number that was never used.
    let number = ServerId::new(peers.len() as u32);
    Ok(Change::Add { id: number, address: address_for_log(peers, id, address)? })
}

fn plan_promotion(peers: &[Peer], id: u32) -> Result<Change, Problem> {
    let member = find_member(peers, id)?;
    if member.role == Role::Voter {
        return Err(Problem::Voter(id));
    }
    Ok(Change::Promote(ServerId::new(member.number)))
}

fn plan_removal(peers: &[Peer], id: u32) -> Result<Change, Problem> {
    let member = find_member(peers, id)?;
    let has_other_voter = peers.iter().any(|peer| peer.role == Role::Voter && peer.id != id);
    if !has_other_voter {
        return Err(Problem::Last(id));
    }
    Ok(Change::Remove(ServerId::new(member.number)))
}

fn plan_move(peers: &[Peer], id: u32, address: &str) -> Result<Change, Problem> {
    let number = ServerId::new(find_member(peers, id)?.number);
    Ok(Change::Move { id: number, address: address_for_log(peers, id, address)? })
}

/// Finds server `id`, unless it has been removed.
fn find_member(peers: &[Peer], id: u32) -> Result<&Peer, Problem> {
    let peer = peers.iter().find(|peer| peer.id == id);
    peer.filter(|peer| peer.is_member()).ok_or(Problem::NoMember(id))
}

/// Checks that no other member has `address`, and returns it as `id=address` for Raft's log.
fn address_for_log(peers: &[Peer], id: u32, address: &str) -> Result<String, Problem> {
    let mut others = peers.iter().filter(|peer| peer.is_member() && peer.id != id);
    match others.find(|peer| for_servers(&peer.address) == for_servers(address)) {
        Some(other) => Err(Problem::Address(other.id, address.to_owned())),
        None => Ok(format!("{id}={address}")),
    }
}

/// An id that no current or former member has.
pub(super) fn next_id(peers: &[Peer]) -> u32 {
    peers.iter().map(|peer| peer.id).max().unwrap_or(0) + 1
}
