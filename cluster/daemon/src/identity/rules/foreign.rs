//! The rule for a peer whose data directory belongs to another cluster, a *foreign* one.
//!
//! Such a peer is always refused, because Raft would mix the two logs. What remains to be decided
//! is which of the two servers is out of place. A single stray machine must not stop a healthy
//! server, so this server exits only if its own cluster can no longer form a majority.
//!
//! `ours` is this server's `identity.json`. A cluster's *founders* are the directories that
//! bootstrapped it, and a directory is *new* as long as it belongs to no cluster.

use super::{Handshake, Ruling, Situation, exit, majority, refuse};
use crate::advice::Advice;
use crate::identity::stored::Stored;

/// Refuses the foreign `peer`, and decides whether this server must exit.
pub(super) fn refuse_foreign_cluster(
    situation: Situation<'_>,
    ours: &Stored,
    peer: &Handshake,
) -> Ruling {
    let id = ours.id;
    let quorum = majority(ours.voters().len());
    let foreign = foreign_voters(situation, ours);
    let is_outnumbered = foreign.len() >= quorum;

    // The directory has nothing but the initial state, so there is no history to choose.
    if ours.is_new && ours.began_with_init() {
        let finding = describe_needless_init(ours, &peer.stored);
        let advice = Advice::Refill(id);
        return if is_outnumbered { exit(finding, advice) } else { refuse(finding, advice) };
    }

    // Servers that start together can accept different bootstrap offers. If too few of this
    // server's founders are left for a majority, it must try again.
    let is_unused = !ours.is_new && ours.is_unused(situation.disk);
    let founders_left = ours.founders.keys().filter(|founder| !foreign.contains(founder)).count();
    let has_bootstrap_failed = is_unused && ours.is_among(&ours.founders) && founders_left < quorum;

    let finding = format!(
        "the data directories of server {} and server {id} belong to different clusters",
        peer.stored.id
    );
    let own = situation.history();
    let other = peer.history();
    if is_outnumbered || has_bootstrap_failed {
        // An unused directory can become new again, in most cases without an exit.
        let advice = if is_unused { Advice::Restart(id) } else { Advice::Choose(own, other) };
        return exit(finding, advice);
    }

    // The advice suggests moving the directory of the suspect aside.
    let (suspect, established) = if ours.is_new { (own, other) } else { (other, own) };
    refuse(finding, Advice::Choose(suspect, established))
}

/// Why a directory from `init` cannot become part of the cluster of `theirs`.
fn describe_needless_init(ours: &Stored, theirs: &Stored) -> String {
    let reason = if theirs.began_with_init() && theirs.origin() != ours.origin() {
        "that began with another initial state"
    } else {
        "already"
    };
    format!(
        "the command `init` was run for server {}, but server {} belongs to a cluster {reason}",
        ours.id, theirs.id
    )
}

/// The ids of this server's voters that have recently called from another cluster.
fn foreign_voters(situation: Situation<'_>, ours: &Stored) -> Vec<u32> {
    let voters = ours.voters();
    situation
        .cluster_members()
        .filter(|peer| voters.contains(&peer.stored.id))
        .filter(|peer| ours.is_new || !peer.is_in_cluster_of(ours, situation.disk.has_data))
        // Do not count a retired machine that merely has the id of a connected member.
        .filter(|peer| !peer.is_duplicate)
        .map(|peer| peer.stored.id)
        .collect()
}
