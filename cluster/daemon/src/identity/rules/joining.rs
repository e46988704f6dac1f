//! The rules that assign a new data directory to a cluster.
//!
//! A directory is *new* if it is empty, or if `init` or `restore` has just filled it. An empty one
//! can only join a cluster that exists. A filled one may also bootstrap a cluster with other new
//! directories, which become that cluster's *founders*. The danger is a second, empty cluster next
//! to the one with the data, so a directory waits whenever it is in doubt.
//!
//! `ours` is the next content of this server's `identity.json`, and `theirs` is that of a peer. A
//! rule returns `Ok` once the directory has a cluster, and otherwise says what it is waiting for.
//! The *roster* is the list of members that the file has once the membership has changed, and an
//! *epoch* is a version of a directory, which peers remember in order to detect stale copies.

use super::bootstrap::bootstrap;
use super::{
    Handshake, Ruling, Situation, exit, majority, refuse, refuse_foreign_cluster,
    refuse_other_members,
};
use crate::advice::{Advice, IF_LOST, IF_NEW};
use crate::identity::roster::Roster;
use crate::identity::stored::{Founders, Stored};

/// Assigns a new directory to a cluster. Sets `offer` if this server proposes to bootstrap one.
pub(super) fn find_cluster(
    situation: Situation<'_>,
    ours: &mut Stored,
    offer: &mut Founders,
) -> Ruling {
    if situation.disk.has_data {
        assign_filled_directory(situation, ours, offer)
    } else {
        assign_empty_directory(situation, ours)
    }
}

/// A filled directory goes only with others that have the same origin, because any other log
/// differs.
fn assign_filled_directory(
    situation: Situation<'_>,
    ours: &mut Stored,
    offer: &mut Founders,
) -> Ruling {
    let member = peer_that_names_us_founder(situation).or_else(|| peer_started_earlier(situation));
    if let Some(peer) = member {
        return join_cluster(situation, ours, peer);
    }

    // `restore` is meant to replace a cluster that was in use, but `init` never is.
    let ruling = if ours.began_with_init() && situation.knows_used_cluster {
        wait_for_known_cluster(situation)
    } else {
        bootstrap(situation, ours, offer)
    };

    // If the bootstrap makes no progress while another cluster calls, report that cluster instead.
    let is_stuck = ruling.is_err() && offer.is_empty();
    match situation.cluster_members().next() {
        Some(peer) if is_stuck => refuse_foreign_cluster(situation, ours, peer),
        _ => ruling,
    }
}

/// The best informed member of a cluster that has this directory among its founders.
fn peer_that_names_us_founder(situation: Situation<'_>) -> Option<&Handshake> {
    let ours = situation.stored;
    let peers = situation.cluster_members().filter(|peer| ours.is_among(&peer.stored.founders));
    peers.max_by_key(|peer| peer.stored.membership_changes())
}

/// A directory from `init` waits for a handshake of the cluster that it has heard from.
fn wait_for_known_cluster(situation: Situation<'_>) -> Ruling {
    let id = situation.stored.id;
    let finding =
        format!("server {id} has heard from a cluster with data, and bootstraps no other");
    refuse(finding, advice_to_reach_cluster(situation))
}

/// What to do if no member of a cluster has called, although all have had time to.
pub(super) fn advice_to_reach_cluster(situation: Situation<'_>) -> Advice {
    let id = situation.stored.id;
    let voters = situation.stored.voters();
    let is_absent = |other: &u32| *other != id && !situation.pending.contains_key(other);
    let absent: Vec<u32> = voters.iter().copied().filter(is_absent).collect();
    if !situation.has_waited {
        Advice::Wait
    } else if voters.len() == 1 {
        Advice::Join(id)
    } else if absent.is_empty() {
        Advice::MountVolumes
    } else {
        Advice::Start(absent)
    }
}

/// A member of a cluster that has already bootstrapped from the same data, without this server.
fn peer_started_earlier(situation: Situation<'_>) -> Option<&Handshake> {
    let ours = situation.stored;
    let same_origin =
        || situation.cluster_members().filter(|peer| peer.stored.origin() == ours.origin());

    // If the cluster knows this server by another directory, this one is stale by now.
    let is_stale = same_origin().any(|peer| {
        let known = peer.stored.known.get(&ours.id);
        peer.stored.founders.contains_key(&ours.id)
            || known.is_some_and(|known| known.dir != ours.epoch.dir)
    });
    if is_stale {
        return None;
    }

    same_origin().find(|peer| {
        let members_fit = peer.stored.roster.is_some() || peer.stored.members == ours.members;
        peer.stored.raft_number(ours.id) == ours.raft_number(ours.id) && members_fit
    })
}

/// An empty directory joins a cluster once a majority of its voters has answered with data, because
/// fewer may be strays from another cluster. It never bootstraps one, because a volume that is not
/// mounted looks empty too.
fn assign_empty_directory(situation: Situation<'_>, ours: &mut Stored) -> Ruling {
    let is_fresh_from_init = |peer: &Handshake| peer.stored.is_new && peer.stored.began_with_init();
    let mut peers = situation.pending.values();
    let Some(peer_with_data) = peers.find(|peer| peer.has_data && !is_fresh_from_init(peer)) else {
        let id = ours.id;
        let finding = format!(
            "server {id} has an empty data directory, and waits to join its cluster. {IF_NEW}"
        );
        return refuse(finding, advice_to_reach_cluster(situation));
    };

    match choose_cluster(situation) {
        Ok(member) => join_cluster(situation, ours, member),
        Err(advice) => wait_for_majority(situation, peer_with_data, advice),
    }
}

/// Returns a member of the cluster that an empty directory should try to join, or else the advice
/// on how to get a majority. Servers of several clusters may have called.
pub(super) fn choose_cluster(situation: Situation<'_>) -> Result<&Handshake, Advice> {
    let id = situation.stored.id;
    let informed_peers: Vec<_> = situation
        .cluster_members()
        .filter(|peer| peer.has_data && has_latest_members(situation, peer))
        .collect();

    for peer in &informed_peers {
        if peer.stored.members.contains(&id) && require_majority(situation, peer).is_ok() {
            return Ok(peer);
        }
    }

    // A cluster that lacks its majority may still turn out to be ours, so wait for it.
    for peer in informed_peers.iter().rev() {
        require_majority(situation, peer)?;
    }

    // No cluster lists this server. Try one anyway, so that the refusal names the reason.
    informed_peers.last().copied().ok_or(Advice::Restore)
}

/// Whether no server with data in the cluster of `peer` knows a later change of the members.
fn has_latest_members(situation: Situation<'_>, peer: &Handshake) -> bool {
    let changes = peer.stored.membership_changes();
    situation
        .cluster_of(peer)
        .filter(|other| other.has_data)
        .all(|other| other.stored.membership_changes() <= changes)
}

/// Checks that most voters in the cluster of `peer` have answered, and have data. The error tells
/// the operator how to get a majority without this empty server.
fn require_majority(situation: Situation<'_>, peer: &Handshake) -> Result<(), Advice> {
    let with_data = situation.cluster_of(peer).filter(|other| other.has_data);
    let answered: Vec<u32> = with_data.map(|other| other.stored.id).collect();
    let voters = peer.stored.voters();
    let quorum = majority(voters.len());
    if voters.iter().filter(|id| answered.contains(id)).count() >= quorum {
        return Ok(());
    }

    let others = voters.iter().copied().filter(|id| *id != situation.stored.id);
    if others.clone().count() >= quorum {
        Err(Advice::Start(others.filter(|id| !answered.contains(id)).collect()))
    } else {
        Err(Advice::Restore)
    }
}

/// An empty server waits because `peer` has data. It withholds `advice` until all running servers
/// have had time to call, since the majority may be about to answer.
fn wait_for_majority(situation: Situation<'_>, peer: &Handshake, advice: Advice) -> Ruling {
    let id = situation.stored.id;
    let mut finding = format!(
        "server {id} has an empty data directory, and server {} has data: server {id} waits until \
         a majority with data answers",
        peer.stored.id
    );
    let advice = if situation.has_waited { advice } else { Advice::Wait };
    if matches!(advice, Advice::Start(_)) {
        finding = format!("{finding}. {IF_LOST}");
    }
    refuse(finding, advice)
}

/// Assigns a new directory to the cluster of `peer`.
fn join_cluster(situation: Situation<'_>, ours: &mut Stored, peer: &Handshake) -> Ruling {
    let id = ours.id;
    let theirs = &peer.stored;
    // A new directory cannot be sure that this is its cluster, so its server does not exit.
    if theirs.has_removed(id) {
        let finding = format!("the cluster of server {} has removed server {id}", theirs.id);
        return refuse(finding, Advice::Retire);
    }

    // Only an empty directory adopts the peer's members, because a filled directory has its
    // members in its own log.
    if !situation.disk.has_data {
        adopt_members(ours, theirs)?;
        adopt_epochs(situation, ours, peer);
    }
    ours.assign_to_cluster(&theirs.founders);
    restart_if_members_are_outdated(situation, ours)
}

/// An empty directory joins only under a number in Raft that the cluster has committed, or two
/// servers could get the same one. It takes the cluster's roster, if there is one.
fn adopt_members(ours: &mut Stored, theirs: &Stored) -> Ruling {
    let id = ours.id;
    // An empty directory has a roster only if a running cluster has supplied it before the start.
    let is_joining = ours.roster.is_some();
    match &theirs.roster {
        Some(roster) if theirs.raft_number(id).is_some() => {
            ours.roster = Some(Roster { first: 0, ..roster.clone() });
            ours.members.clone_from(&theirs.members);
            ours.moved.clone_from(&theirs.moved);
        }
        // The peer knows of no change, so the members that this server started with must fit.
        None if is_joining && theirs.raft_number(id) == ours.raft_number(id) => {}
        None if !is_joining && theirs.members == ours.members => {}
        None if !is_joining => return refuse_other_members(ours, theirs),
        _ => return refuse(format!("server {id} is not a member yet"), Advice::Wait),
    }
    Ok(())
}

/// An empty directory takes over what `peer` remembers, so that it can detect stale servers too.
fn adopt_epochs(situation: Situation<'_>, ours: &mut Stored, peer: &Handshake) {
    ours.known.clone_from(&peer.stored.known);
    ours.known.remove(&ours.id);

    // This directory may receive data before each of these peers has admitted it. Its epoch
    // must then be later than any that they remember for this server.
    for other in situation.cluster_of(peer) {
        let remembered = other.stored.known.get(&ours.id).copied();
        ours.epoch = ours.epoch.continuing_from(remembered, situation.disk.has_data);
    }
}

/// Raft may already be running with the members from the options. If the cluster has more voters
/// than that, a few empty servers could mistake themselves for a majority. So if the list has
/// grown, or this server's number in Raft has changed, it restarts with the members in `ours`.
fn restart_if_members_are_outdated(situation: Situation<'_>, ours: &Stored) -> Ruling {
    let id = ours.id;
    let before = situation.stored;
    let has_grown = before.roster.is_none() && ours.voters().len() > before.members.len();
    let is_renumbered = ours.raft_number(id) != before.raft_number(id);
    if situation.raft_runs && (is_renumbered || has_grown) {
        let finding = format!(
            "server {id} has started with outdated members, and has now saved the current ones"
        );
        return exit(finding, Advice::Restart(id));
    }
    Ok(())
}
