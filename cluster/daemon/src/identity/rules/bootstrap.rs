//! The rules by which servers with new data directories agree to form a cluster.
//!
//! A cluster is identified by its *founders*: the random ids of the directories that formed it. All
//! of them must save the same set, so only the server with the lowest id proposes one:
//!
//! ```text
//!   server 1                                     server 2
//!                    ◀── "I am new" ──
//!   saves nothing    ── offers the founders ──▶  saves them, and belongs to the cluster
//!   saves them       ◀── names the founders ──
//! ```
//! Each arrow is a handshake. In the last step, server 1 joins a cluster that exists, so that rule
//! is in `joining`. Below, `ours` is this server's `identity.json`, and `theirs` is that of a peer.

use super::{Handshake, Ruling, Situation, majority, refuse, refuse_other_members};
use crate::advice::Advice;
use crate::config::Founding;
use crate::identity::disk::DiskSummary;
use crate::identity::stored::{Founders, Stored};

/// Whether a directory may become a founder. An empty one that has a roster got it from a running
/// cluster, so it must join that cluster instead.
pub(super) fn may_bootstrap(stored: &Stored, disk: DiskSummary, founding: Founding) -> bool {
    let is_joining = founding == Founding::Never || stored.roster.is_some();
    stored.is_new && (disk.has_data || !is_joining)
}

/// Bootstraps a cluster with other new servers, or says which of them are missing.
/// Sets `offer` if this server's next handshakes should propose the founders.
pub(super) fn bootstrap(
    situation: Situation<'_>,
    ours: &mut Stored,
    offer: &mut Founders,
) -> Ruling {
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

    match choose_action(situation, compatible.first().copied(), &candidates) {
        Action::Accept(founders) => {
            ours.assign_to_cluster(founders);
            return Ok(());
        }
        Action::Offer => offer.clone_from(&candidates),
        Action::Wait => {
            if let Some(peer) = incompatible.first() {
                report_incompatibility(situation, peer)?;
            }
        }
    }
    wait_for_founders(situation, ours, &candidates)
}

/// What a server does next in a bootstrap.
enum Action<'a> {
    /// Save these founders, and so become part of their cluster.
    Accept(&'a Founders),
    /// Propose the current candidates as the founders.
    Offer,
    Wait,
}

/// Chooses this server's next step. The `candidates` are this server and all compatible peers that
/// have called, and `lowest_peer` is the one with the lowest id among those peers.
fn choose_action<'a>(
    situation: Situation<'_>,
    lowest_peer: Option<&'a Handshake>,
    candidates: &'a Founders,
) -> Action<'a> {
    let ours = situation.stored;

    // If another server is responsible for the offer, this one can only accept it.
    if let Some(proposer) = lowest_peer.filter(|peer| peer.stored.id < ours.id) {
        return match &proposer.offer {
            Some(offer) if ours.is_among(offer) && are_enough_founders(situation, offer) => {
                Action::Accept(offer)
            }
            _ => Action::Wait,
        };
    }

    // An empty server that lists only itself may be the original member of a cluster that has
    // since grown. So it first waits to see whether other members call.
    if ours.members.len() == 1 {
        let may_begin = situation.has_waited || situation.disk.has_data;
        return if may_begin { Action::Accept(candidates) } else { Action::Wait };
    }

    let are_all_present = candidates.len() == ours.members.len();
    let may_omit_absent = situation.has_waited && are_enough_founders(situation, candidates);
    if are_all_present || may_omit_absent { Action::Offer } else { Action::Wait }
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
