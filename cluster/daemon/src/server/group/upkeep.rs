//! Keeps the data directory in step with Raft, from the start of a server to its exit.
//!
//! The server's monitoring loop calls [`Group::look`] on every tick. Once Raft has stopped, it
//! calls [`Group::finish`] to save the final state, and [`Group::unfit`] for the error to exit
//! with. A server that keeps everything in memory has no [`Identity`], and saves nothing.

use std::time::Duration;

use anyhow::anyhow;
use raft::consensus::Member;
use raft::membership::Change;
use raft::{Index, Raft, ServerId};
use rsm::internal::Checkpoint;

use super::{Group, Peer};
use crate::identity::{Identity, Unfit};

/// The longest wait for a new address to be committed.
const MOVE_TIMEOUT: Duration = Duration::from_millis(500);

/// How long a removed server keeps its connections. It gets no heartbeats, so by then it has
/// stopped forwarding requests, and has received the answers to those that it did forward.
const REMOVAL_GRACE: Duration = Duration::from_secs(1);

/// While the server runs.
impl Group {
    /// Does the periodic work: saves changes that were committed since the last call, informs
    /// removed servers, and warns if no server leads. Call it several times a second. It blocks on
    /// disk writes.
    pub fn look(&self, raft: &Raft) {
        if let Some(identity) = &self.identity {
            identity.poll(raft);
            identity.start_over_if_due(raft, &self.endpoint);
            if identity.has_moves() {
                self.finish_moves(identity, raft);
            }
        }
        self.save_committed_members(raft);
        self.warn_if_leaderless(raft);
    }

    /// Saves the committed members, if they have changed.
    pub(super) fn save_committed_members(&self, raft: &Raft) {
        let mut last_handled = self.last_committed_change.lock();
        let (entry, commit) =
            raft.inspect(|node| (node.members_entry(node.commit()).cloned(), node.commit().get()));
        if entry == *last_handled {
            return;
        }

        let list = entry.as_ref().and_then(|entry| Member::decode(entry)).unwrap_or_default();
        *last_handled = entry;
        let peers = Peer::all(&list);
        if let Some(identity) = &self.identity
            && identity.save_roster(&peers, commit)
        {
            let members: Vec<String> =
                peers.iter().filter(|peer| peer.is_member()).map(ToString::to_string).collect();
            log::info!(target: "server", "the members are {}", members.join(","));
        }
        self.disconnect_removed_later(peers);
    }

    /// Closes the connections of the removed servers among `peers`, after [`REMOVAL_GRACE`]. They
    /// will reconnect, and learn of their removal from the handshake.
    fn disconnect_removed_later(&self, peers: Vec<Peer>) {
        let endpoint = self.endpoint.clone();
        labrt::later(REMOVAL_GRACE, move || {
            for former in peers.iter().filter(|peer| !peer.is_member()) {
                endpoint.disconnect(former.id);
            }
        });
    }

    /// Brings the log up to date with the addresses that the command `members` has changed.
    ///
    /// That command runs while all servers are stopped, so it can only save overrides (*moves*) in
    /// each data directory. The leader now writes the new addresses into the log, and once they are
    /// committed, each server drops its overrides.
    fn finish_moves(&self, identity: &Identity, raft: &Raft) {
        // Until the leader commits an entry of its own term, an older address may still commit.
        let has_leader_committed = raft.inspect(|node| {
            node.leader().is_some() && node.term_at(node.commit()) == Some(node.term())
        });
        self.save_committed_members(raft);
        if has_leader_committed && identity.settle_moves() {
            let members_in_log = self.members_in_log.lock();
            if !members_in_log.is_empty() {
                self.connect(&members_in_log);
            }
        }
        self.propose_next_move(raft);
    }

    /// On the leader, corrects the first outdated address in the log. The others wait for later
    /// calls, because Raft makes one change at a time.
    fn propose_next_move(&self, raft: &Raft) {
        let in_log = Peer::all(&raft.members());
        let in_use = self.peers();
        let outdated = in_log.iter().zip(&*in_use).find(|(old, new)| old.address != new.address);
        if raft.state().is_leader()
            && let Some((_, peer)) = outdated
        {
            let change = Change::Move { id: ServerId::new(peer.number), address: peer.to_string() };
            let _ = raft.change_members(&change, MOVE_TIMEOUT); // the next call tries again
        }
    }

    /// Checks the next part of the data directory for damage.
    pub(crate) fn verify_files(&self) {
        if let Some(identity) = &self.identity {
            identity.verify_files();
        }
    }

    /// The files that a restart would need, but that were deleted or damaged.
    pub(crate) fn missing_files(&self) -> Vec<String> {
        self.identity.as_ref().map_or_else(Vec::new, |identity| identity.missing_files())
    }
}

/// When the server has stopped.
impl Group {
    /// Saves the end of the log, and a contradiction that Raft has found. Call it when the server
    /// has stopped.
    pub fn finish(&self, raft: &Raft) {
        if let Some(identity) = &self.identity {
            identity.poll(raft);
            identity.finish(raft.contradiction().map(Index::get));
        }
    }

    /// The checkpoint that the last clean stop has left.
    pub(crate) fn checkpoint(&self) -> Option<Checkpoint> {
        self.identity.as_ref()?.stored.lock().reachable_checkpoint()
    }

    /// Replaces that checkpoint. Call it after [`finish`](Group::finish).
    pub(crate) fn save_checkpoint(&self, checkpoint: Checkpoint) {
        if let Some(identity) = &self.identity {
            identity.stored.lock().checkpoint = Some(checkpoint);
            identity.finish(None);
        }
    }

    /// Why this server must exit, if [`wire::Endpoint::unfit`] or [`finish`](Group::finish) has
    /// found a reason: [`Removed`](crate::identity::Removed), [`Unfit`], or another error if it
    /// only has to start again.
    pub fn unfit(&self) -> Option<anyhow::Error> {
        let known = self.identity.as_ref().and_then(|identity| identity.reason_to_exit());
        known.or_else(|| self.endpoint.unfit().map(|reason| anyhow!(Unfit(reason))))
    }
}
