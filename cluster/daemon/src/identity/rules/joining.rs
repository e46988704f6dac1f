//! The rules that assign a new data directory to a cluster.
//!
//! A directory is *new* if it is empty or has just been restored from a backup. It either joins a
//! cluster that exists, or bootstraps one with other new directories, which become that cluster's
//! *founders*. The danger is a second, empty cluster next to the one with the data, so a directory
//! waits whenever it is in doubt.
//!
//! `ours` is the next content of this server's `identity.json`, and `theirs` is that of a peer. A
//! rule returns `Ok` once the directory has a cluster, and otherwise says what it is waiting for.
//! The *roster* is the list of members that the file has once the membership has changed.

use super::{
    Handshake, Ruling, Situation, exit, majority, refuse, refuse_foreign_cluster,
    refuse_other_members,
};
use crate::advice::{Advice, IF_LOST};
use crate::config::Founding;
use crate::identity::disk::DiskSummary;
use crate::identity::stored::{Founders, Roster, Stored};

/// Assigns a new directory to a cluster. Sets `offer` if this server proposes to bootstrap one.
pub(super) fn find_cluster(
    situation: Situation<'_>,
    ours: &mut Stored,
    offer: &mut Founders,
) -> Ruling {
    if let Some(peer) = peer_that_names_us_founder(situation) {
        join_cluster(situation, ours, peer)
    } else if situation.disk.has_data {
        assign_restored_directory(situation, ours, offer)
    } else {
        assign_empty_directory(situation, ours, offer)
    }
}

/// The best informed member of a cluster that has this directory among its founders.
///
/// A founder joins without a majority, unless it may be a copy from before the bootstrap. Two such
/// copies would elect each other, and serve an empty store.
fn peer_that_names_us_founder(situation: Situation<'_>) -> Option<&Handshake> {
    let ours = situation.stored;
    let peers = || situation.cluster_members().filter(|peer| ours.is_among(&peer.stored.founders));
    let may_be_stale =
        !situation.is_created_here && !situation.disk.has_data && peers().any(|peer| peer.has_data);
    if may_be_stale {
        return None;
    }
    peers().max_by_key(|peer| peer.stored.membership_changes())
}

/// A restored directory goes only with others from the same backup, because any other log differs.
fn assign_restored_directory(
    situation: Situation<'_>,
    ours: &mut Stored,
    offer: &mut Founders,
) -> Ruling {
    if let Some(peer) = peer_restored_earlier(situation) {
        return join_cluster(situation, ours, peer);
    }

    let ruling = bootstrap(situation, ours, offer);
    let is_stuck = ruling.is_err() && offer.is_empty();
    match situation.cluster_members().next() {
        Some(peer) if is_stuck => refuse_foreign_cluster(situation, ours, peer),
        _ => ruling,
    }
}

/// A member of a cluster that has already bootstrapped from the same backup, without this server.
fn peer_restored_earlier(situation: Situation<'_>) -> Option<&Handshake> {
    let ours = situation.stored;
    let same_backup =
        || situation.cluster_members().filter(|peer| peer.stored.origin() == ours.origin());

    // If the cluster knows this server by another directory, the backup is stale by now.
    let is_stale = same_backup().any(|peer| {
        let known = peer.stored.known.get(&ours.id);
        peer.stored.founders.contains_key(&ours.id)
            || known.is_some_and(|known| known.dir != ours.epoch.dir)
    });
    if is_stale {
        return None;
    }

    same_backup().find(|peer| {
        let members_fit = peer.stored.roster.is_some() || peer.stored.members == ours.members;
        peer.stored.raft_number(ours.id) == ours.raft_number(ours.id) && members_fit
    })
}

/// An empty directory joins a cluster once a majority of its voters has answered with data, because
/// fewer may be strays from another cluster. It bootstraps only if nobody has data.
fn assign_empty_directory(
    situation: Situation<'_>,
    ours: &mut Stored,
    offer: &mut Founders,
) -> Ruling {
    let mut advice_for_majority = None;
    let mut peer_without_us = None;
    for peer in situation.cluster_members().filter(|peer| peer.has_data) {
        // Only the latest list of a cluster's voters counts.
        let with_data = || situation.cluster_of(peer).filter(|other| other.has_data);
        let changes = peer.stored.membership_changes();
        if with_data().any(|other| other.stored.membership_changes() > changes) {
            continue;
        }

        let answered: Vec<u32> = with_data().map(|other| other.stored.id).collect();
        match require_majority(&peer.stored.voters(), &answered, ours.id) {
            Ok(()) if peer.stored.members.contains(&ours.id) => {
                return join_cluster(situation, ours, peer);
            }
            // This cluster may be foreign, so try the others first.
            Ok(()) => peer_without_us = Some(peer),
            Err(advice) => advice_for_majority = Some(advice),
        }
    }

    if let Some(peer) = peer_without_us
        && advice_for_majority.is_none()
    {
        return join_cluster(situation, ours, peer); // refuses, and names the reason
    }
    if let Some(peer) = situation.pending.values().find(|peer| peer.has_data) {
        return wait_for_majority(situation, peer, advice_for_majority.unwrap_or(Advice::Restore));
    }

    // Earlier releases bootstrap a cluster without founders.
    match situation.cluster_members().find(|peer| peer.stored.founders.is_empty()) {
        Some(peer) => join_cluster(situation, ours, peer),
        None => bootstrap(situation, ours, offer),
    }
}

/// Checks that most `voters` have answered. The error tells the operator how to get a majority
/// without the empty server `own_id`.
fn require_majority(voters: &[u32], answered: &[u32], own_id: u32) -> Result<(), Advice> {
    let quorum = majority(voters.len());
    if voters.iter().filter(|id| answered.contains(id)).count() >= quorum {
        return Ok(());
    }

    let others = voters.iter().copied().filter(|id| *id != own_id);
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

/// Whether a directory may become a founder. An empty one that has a roster got it from a running
/// cluster, so it must join that cluster instead.
pub(super) fn may_bootstrap(stored: &Stored, disk: DiskSummary, founding: Founding) -> bool {
    let is_joining = founding == Founding::Never || stored.roster.is_some();
    stored.is_new && (disk.has_data || !is_joining)
}

/// Bootstraps a cluster with other new servers, or says which of them are missing.
///
/// All must agree on the founders, so only the server with the lowest id makes an offer. That
/// server stays new until a peer has accepted it ([`peer_that_names_us_founder`]).
fn bootstrap(situation: Situation<'_>, ours: &mut Stored, offer: &mut Founders) -> Ruling {
    let id = ours.id;
    if !may_bootstrap(ours, situation.disk, situation.founding) {
        let others = ours.voters().into_iter().filter(|other| *other != id).collect();
        return refuse(
            format!("server {id} has an empty data directory, and waits to join its cluster"),
            Advice::Start(others),
        );
    }

    // Both lists are in the order of the servers' ids.
    let (compatible, incompatible): (Vec<_>, Vec<_>) = situation
        .pending
        .values()
        .filter(|peer| peer.offer.is_some())
        .partition(|peer| can_bootstrap_with(situation, peer));
    let mut candidates: Founders =
        compatible.iter().map(|peer| (peer.stored.id, peer.stored.epoch.dir)).collect();
    candidates.insert(id, ours.epoch.dir);
    let has_enough = are_enough_founders(situation, &candidates);

    if let Some(lowest) = compatible.first().filter(|peer| peer.stored.id < id) {
        // Another server is responsible for the offer, and this one can only accept it.
        if let Some(offered) = &lowest.offer
            && ours.is_among(offered)
            && are_enough_founders(situation, offered)
        {
            ours.assign_to_cluster(offered);
            return Ok(());
        }
    } else if ours.members.len() == 1 {
        // An empty server that lists only itself may be the original member of a cluster that has
        // since grown. So it first waits to see whether other members call.
        if situation.has_waited || situation.disk.has_data {
            ours.assign_to_cluster(&candidates);
            return Ok(());
        }
    } else if candidates.len() == ours.members.len() || (situation.has_waited && has_enough) {
        offer.clone_from(&candidates);
    }

    if let Some(peer) = incompatible.first()
        && offer.is_empty()
    {
        report_incompatibility(situation, peer)?;
    }
    wait_for_founders(situation, ours, &candidates)
}

/// The bootstrap is not complete yet. If the `candidates` are still too few after all running
/// servers have had time to call, the operator is told to start the others.
fn wait_for_founders(situation: Situation<'_>, ours: &Stored, candidates: &Founders) -> Ruling {
    let id = ours.id;
    let missing = ours.members.iter().copied().filter(|other| !candidates.contains_key(other));
    let is_overdue = situation.has_waited && !are_enough_founders(situation, candidates);
    let advice = if is_overdue { Advice::Start(missing.collect()) } else { Advice::Wait };
    refuse(format!("server {id} is new, and waits for the others to bootstrap a cluster"), advice)
}

/// Founders must begin with the same members and the same data: none, or that of one backup.
fn can_bootstrap_with(situation: Situation<'_>, peer: &Handshake) -> bool {
    peer.stored.members == situation.stored.members
        && peer.has_data == situation.disk.has_data
        && peer.stored.origin() == situation.stored.origin()
}

/// A cluster needs a majority of its members to elect a leader. `--wait-for-all` demands all.
fn are_enough_founders(situation: Situation<'_>, founders: &Founders) -> bool {
    let member_count = situation.stored.members.len();
    match situation.founding {
        Founding::All => founders.len() == member_count,
        Founding::Majority | Founding::Never => founders.len() >= majority(member_count),
    }
}

/// Says why `peer` fails [`can_bootstrap_with`], unless it merely has not been restored.
fn report_incompatibility(situation: Situation<'_>, peer: &Handshake) -> Ruling {
    let ours = situation.stored;
    let theirs = &peer.stored;
    if theirs.members != ours.members {
        return refuse_other_members(ours, theirs);
    }
    if peer.has_data {
        let finding = format!("server {} and server {} have different backups", theirs.id, ours.id);
        return refuse(finding, Advice::Choose(situation.history(), peer.history()));
    }
    Ok(())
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

    // Only an empty directory adopts the peer's members, because a restored directory has its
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
