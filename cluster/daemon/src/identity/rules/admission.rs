//! The rules by which a server that belongs to a cluster admits a peer.
//!
//! [`admit`] lists the rules in order, and each of them gives its reason. `ours` is the next
//! content of this server's `identity.json`, and `theirs` is that of the peer. Changes to `ours`
//! are saved even if a later rule objects. The rules named `require_…` and `refuse_…` only read.
//!
//! An *epoch* is a version of a data directory. Each server remembers the latest epoch of every
//! peer, and a directory that has not reached that epoch is *stale*. The *roster* is the file's
//! list of current and former members, and the *founders* are the directories that bootstrapped
//! the cluster, by which it is identified.

use super::{
    Caller, Handshake, Objection, Ruling, Situation, exit, refuse, refuse_and_call_back,
    refuse_foreign_cluster, refuse_other_members,
};
use crate::advice::Advice;
use crate::identity::epoch::Epoch;
use crate::identity::stored::Stored;

/// Decides whether to admit the caller. The first rule that objects ends the decision.
pub(super) fn admit(situation: Situation<'_>, ours: &mut Stored, caller: Caller) -> Ruling {
    // Nothing else in the handshake is believed until these rules have established who sent it.
    let Some(peer) = situation.pending.get(&caller.id).filter(|peer| peer.stored.id == caller.id)
    else {
        let finding = format!("server {} has the data directory of another server", caller.id);
        return refuse(finding, Advice::EditOptions);
    };
    refuse_new_directory(peer)?;
    if !peer.is_in_cluster_of(ours, situation.disk.has_data) {
        return refuse_foreign_cluster(situation, ours, peer);
    }
    refuse_second_process(peer)?;

    // Membership comes first, because the state of a removed server's directory does not matter.
    let mut admission = Admission::new(situation, ours, peer);
    admission.handle_removal()?;
    admission.require_same_numbers()?;

    // Rule out stale directories before learning anything from the history of the peer.
    admission.require_own_directory_up_to_date()?;
    admission.require_peer_up_to_date()?;
    admission.reconcile_histories()?;

    // The epochs of empty directories must be recorded even if the peer refuses this server.
    admission.handle_replaced_directory(caller)?;
    admission.advance_epoch_before_recovery();
    admission.require_mutual_admission()?;
    admission.record();
    Ok(())
}

/// A new directory may still end up in another cluster, so its Raft must receive nothing.
fn refuse_new_directory(peer: &Handshake) -> Ruling {
    if !peer.stored.is_new {
        return Ok(());
    }
    let finding = peer.refusal.clone().unwrap_or_else(|| {
        format!("the data directory of server {} does not belong to a cluster yet", peer.stored.id)
    });
    refuse(finding, Advice::Wait)
}

/// A second process with the id of a connected member may run on a copy of its directory. A start
/// begins a new epoch, so admitting the copy would make an idle original stale.
fn refuse_second_process(peer: &Handshake) -> Ruling {
    let peer_id = peer.stored.id;
    if peer.is_rival && peer.has_data {
        let finding = format!(
            "a second process claims the id {peer_id} while server {peer_id} is connected, and is \
             admitted once it answers at the address of server {peer_id}. If it runs on a copy of \
             that server's data directory, stop it, and open the copy with `restore`"
        );
        return refuse_and_call_back(finding);
    }
    Ok(())
}

/// The comparison of this server with a peer that appears to belong to the same cluster.
struct Admission<'a> {
    situation: Situation<'a>,
    ours: &'a mut Stored,
    peer: &'a Handshake,
    /// Whether the common cluster is proven. It is only assumed for an empty directory of an
    /// earlier release, and an assumption must not make this server exit.
    is_cluster_proven: bool,
    /// The epoch that the peer remembers for this server.
    our_remembered_epoch: Option<Epoch>,
    /// The epoch that this server remembered for the peer before this handshake.
    their_remembered_epoch: Option<Epoch>,
}

impl<'a> Admission<'a> {
    fn new(situation: Situation<'a>, ours: &'a mut Stored, peer: &'a Handshake) -> Admission<'a> {
        let theirs = &peer.stored;
        let has_same_founders = !ours.founders.is_empty() && ours.founders == theirs.founders;
        Admission {
            is_cluster_proven: has_same_founders || ours.shares_a_directory_with(theirs),
            our_remembered_epoch: theirs.known.get(&ours.id).copied(),
            their_remembered_epoch: ours.known.get(&theirs.id).copied(),
            situation,
            ours,
            peer,
        }
    }

    /// A removed server no longer receives the log, so it learns of its removal here. It saves the
    /// peer's roster, which keeps it from starting again.
    fn handle_removal(&mut self) -> Ruling {
        let id = self.ours.id;
        let theirs = &self.peer.stored;
        if self.is_cluster_proven && theirs.has_removed(id) {
            self.ours.roster.clone_from(&theirs.roster);
            return exit(format!("server {id} was removed from this cluster"), Advice::Retire);
        }
        if self.ours.has_removed(theirs.id) {
            let finding = format!("server {} was removed from this cluster", theirs.id);
            return refuse(finding, Advice::Retire);
        }
        Ok(())
    }

    /// The two servers must agree on each other's numbers in Raft, which counts votes by number.
    /// One of them may have missed membership changes, and then does not know the other yet.
    fn require_same_numbers(&self) -> Ruling {
        let ours = &*self.ours;
        let theirs = &self.peer.stored;
        if ours.roster.is_none() && theirs.roster.is_none() {
            if ours.members != theirs.members {
                return refuse_other_members(ours, theirs);
            }
            return Ok(());
        }

        // Trust the newer list of members. A list from the options is older than any from the log.
        let is_peer_newer = theirs.membership_changes() > ours.membership_changes();
        let (newer, older) = if is_peer_newer { (theirs, ours) } else { (ours, theirs) };
        let agree_on_older = newer.raft_number(older.id) == older.raft_number(older.id);
        let agree_on_newer = older
            .raft_number(newer.id)
            .is_none_or(|number| newer.raft_number(newer.id) == Some(number));
        if agree_on_older && agree_on_newer {
            return Ok(());
        }

        let finding = format!(
            "the data directory of server {} does not match the cluster's current membership",
            older.id
        );
        let must_exit = self.is_cluster_proven && is_peer_newer;
        Err(Objection { must_exit, ..Objection::new(finding, Advice::Refill(older.id)) })
    }

    /// A stale directory has forgotten votes and entries that others rely on, so its server exits.
    fn require_own_directory_up_to_date(&self) -> Ruling {
        let has_data = self.situation.disk.has_data;
        if self.ours.is_up_to_date(has_data, self.our_remembered_epoch.as_ref()) {
            return Ok(());
        }

        let id = self.ours.id;
        let peer_id = self.peer.stored.id;
        let finding = format!(
            "server {peer_id} has seen a later state of server {id}: this data directory is \
             stale, or was replaced"
        );
        Err(Objection {
            must_exit: self.is_cluster_proven,
            ..Objection::new(finding, Advice::Refill(id))
        })
    }

    /// A peer that looks stale is refused without advice, because its handshake may merely have
    /// been delayed. If it really is stale, it finds that out itself, with the previous rule.
    fn require_peer_up_to_date(&self) -> Ruling {
        let theirs = &self.peer.stored;
        if theirs.is_up_to_date(self.peer.has_data, self.their_remembered_epoch.as_ref()) {
            return Ok(());
        }

        let id = self.ours.id;
        let peer_id = theirs.id;
        let finding = format!(
            "server {peer_id} reports an earlier state than server {id} remembers. If its data \
             directory is stale, it exits, and its log says what to do"
        );
        refuse(finding, Advice::Wait)
    }

    /// The committed entries of both servers must fit into one log. Otherwise disks have lost data,
    /// and Raft could overwrite the last copy of acknowledged writes.
    fn reconcile_histories(&mut self) -> Ruling {
        if !self.is_cluster_proven {
            return Ok(());
        }
        let id = self.ours.id;
        let peer_id = self.peer.stored.id;
        let their_terms = &self.peer.stored.terms;
        let advice = Advice::Choose(self.situation.history(), self.peer.history());

        if let Some(index) = self.ours.terms.overwritten_by(their_terms) {
            self.ours.contradicted = Some(index);
            let finding =
                format!("server {peer_id} and server {id} have committed different entries");
            return exit(finding, advice);
        }

        // Neither history supersedes the other, so both servers keep running but refuse each other.
        if let Some(term) = self.ours.terms.led_twice(their_terms) {
            let finding = format!(
                "server {peer_id} and server {id} have followed different leaders in term {term}, \
                 probably because a server started from a stale data directory"
            );
            return refuse(finding, advice);
        }

        self.ours.terms.learn_leaders(their_terms);
        Ok(())
    }

    /// An empty directory replaces that of a member only at the member's address, because the old
    /// directory then becomes permanently stale. The id may just come from a copied configuration.
    fn handle_replaced_directory(&mut self, caller: Caller) -> Ruling {
        let peer_id = caller.id;
        let their_dir = self.peer.stored.epoch.dir;
        let is_replacement = !self.peer.has_data
            && self.their_remembered_epoch.is_some_and(|epoch| epoch.dir != their_dir);

        if is_replacement && caller.is_reached {
            // Record the new directory even if its server refuses this one, or two empty servers
            // would wait for each other.
            self.remember_peer_epoch();
        } else if is_replacement {
            let finding = format!(
                "a server with an empty data directory claims the id {peer_id}, and is admitted \
                 once it answers at the address of server {peer_id}. If it is an additional \
                 machine, give it an id of its own. If server {peer_id} has moved, use the command \
                 `member move`"
            );
            return refuse_and_call_back(finding);
        }
        Ok(())
    }

    /// Keeps a server that has lost its disk from looking stale once it has recovered.
    ///
    /// Suppose that the peer remembers epoch 9 of the lost directory, and the empty one is at
    /// epoch 1. It may skip to 10 only while it is empty, and data from the leader may arrive
    /// before a peer that has refused it calls back. So it skips now.
    fn advance_epoch_before_recovery(&mut self) {
        if !self.situation.disk.has_data && self.is_cluster_proven {
            self.accept_own_epoch();
        }
    }

    /// A peer that has refused this server serves nothing on this connection.
    fn require_mutual_admission(&self) -> Ruling {
        let Some(refusal) = &self.peer.refusal else { return Ok(()) };
        refuse(format!("refused by server {}: {refusal}", self.peer.stored.id), Advice::Wait)
    }

    /// Records that the two servers have admitted each other.
    fn record(mut self) {
        let theirs = &self.peer.stored;
        // A file that a release before 0.1.5 has written last lacks the founders, so recover them.
        if self.ours.founders.is_empty() && self.is_cluster_proven {
            self.ours.founders.clone_from(&theirs.founders);
        }
        self.accept_own_epoch();

        // An empty directory has lost what it remembered of the other servers.
        if !self.situation.disk.has_data {
            for (&id, &epoch) in &theirs.known {
                if id != self.ours.id {
                    self.ours.known.entry(id).or_insert(epoch);
                }
            }
        }
        self.remember_peer_epoch();
    }

    /// Records that the peer has seen this server's current epoch.
    fn accept_own_epoch(&mut self) {
        let has_data = self.situation.disk.has_data;
        self.ours.epoch = self.ours.epoch.continuing_from(self.our_remembered_epoch, has_data);
        self.ours.accepted = self.ours.epoch;
    }

    /// Records the peer's current epoch, which makes all earlier copies of its directory stale.
    fn remember_peer_epoch(&mut self) {
        let theirs = &self.peer.stored;
        let epoch = theirs.epoch.continuing_from(self.their_remembered_epoch, self.peer.has_data);
        self.ours.known.insert(theirs.id, epoch);
    }
}
