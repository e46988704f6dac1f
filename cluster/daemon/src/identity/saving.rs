//! Keeps `identity.json` up to date while the server runs.
//!
//! Changes are first made to a copy in memory, `Identity::stored`, and [`Identity::save`] writes
//! that copy to the disk if it differs from the file. Routine changes, such as a higher commit
//! index, are only *noted* in memory, and are saved together about once a second. A change of the
//! members is saved immediately.
//!
//! A new *epoch*, which is the version of the data directory that peers remember, takes the
//! opposite order. If a peer saw it before it was on the disk, a crash would leave this server with
//! a directory that looks like a stale copy.

use std::sync::atomic::Ordering;

use raft::Raft;

use super::disk::{DiskVersion, last_entry};
use super::filesystem::IDENTITY_FILE;
use super::roster::Roster;
use super::stored::Stored;
use super::terms::Terms;
use super::{Identity, Renewal, SavedFile};
use crate::peer::{Peer, changes, present};

/// Recording which entries are committed.
impl Identity {
    /// Notes the commit index for the next save, and stops Raft if the data directory is no longer
    /// at its path. Call it several times a second.
    pub(crate) fn poll(&self, raft: &Raft) {
        self.note_commit(raft.inspect(|node| node.commit().min(node.durable_last()).get()));
        self.note_terms(raft);
        if self.displacement().is_some() {
            raft.kill();
        }
    }

    /// Notes that the entries up to `committed` are committed, as far as they are on the disk.
    pub(super) fn note_commit(&self, committed: u64) {
        let mut stored = self.stored.lock();
        stored.end = stored.end.max(committed.min(last_entry(&self.persister)));
    }

    /// Notes the terms of newly committed entries, and whether this process has committed them as
    /// the leader. Peers must hear of that soon.
    fn note_terms(&self, raft: &Raft) {
        let last_noted = self.stored.lock().terms.last_index();
        let (terms, led_term) = raft.inspect(|node| {
            let commit_term = node.term_at(node.commit());
            let led_term = commit_term.filter(|term| node.is_leader() && *term == node.term());
            (Terms::committed(node, last_noted), led_term)
        });

        let mut stored = self.stored.lock();
        stored.terms.extend(terms);
        if let Some(term) = led_term
            && stored.terms.add_leader(term.get(), self.process_id())
        {
            self.unannounced.term_or_move.store(true, Ordering::Release);
        }
    }

    /// The last entry that is known to be committed, even before Raft hears from a leader.
    pub(crate) fn last_known_commit(&self) -> u64 {
        self.stored.lock().end
    }
}

/// Writing `identity.json`.
impl Identity {
    /// Brings the file up to date, or writes it again if somebody has deleted it. On a full disk,
    /// the server continues with the file that it has.
    pub(super) fn save(&self) {
        let mut file = self.file.lock();
        let stored = self.stored.lock().clone();
        let is_current =
            stored == file.content && self.directory.files.open_read_only(IDENTITY_FILE).is_ok();
        // If somebody has emptied the directory, do not create the file in it again.
        if is_current || self.displacement().is_some() {
            return;
        }

        match stored.write(&self.directory) {
            Ok(()) => *file = SavedFile { content: stored, is_behind: false },
            Err(_) if file.is_behind => {} // the first failure has been logged
            Err(problem) => {
                log::warn!(target: "server", "{problem:#}");
                file.is_behind = true;
            }
        }
    }

    /// Begins a new epoch if the data has changed during the current one. Returns whether it did.
    pub(super) fn renew_epoch(&self) -> bool {
        let disk = DiskVersion::of(&self.persister);
        let mut last_renewal = self.last_renewal.lock();
        let is_data_unchanged = disk == last_renewal.disk;
        *last_renewal = Renewal { time: labrt::now(), disk };
        drop(last_renewal);

        let mut file = self.file.lock();
        let mut next = self.stored.lock().clone();
        if is_data_unchanged || !next.advance_epoch() || self.displacement().is_some() {
            return false;
        }

        // Peers may see the epoch only once it is saved. On a full disk, the current one continues.
        if next.write(&self.directory).is_err() {
            return false;
        }
        self.stored.lock().epoch = next.epoch;
        file.content = next;
        true
    }

    /// Saves the file for the last time, with the entry that a leader has contradicted.
    pub(crate) fn finish(&self, contradicted: Option<u64>) {
        if contradicted.is_some() {
            self.stored.lock().contradicted = contradicted;
        }
        self.save();
    }
}

/// Recording the members and their addresses.
impl Identity {
    /// Saves the membership that is committed at `index`. Returns whether it has changed.
    pub(crate) fn save_roster(&self, peers: &[Peer], index: u64) -> bool {
        let mut stored = self.stored.lock();
        // After a restart, Raft's commit index may still be behind the saved membership. Do not
        // replace that membership with an older one.
        let is_known = stored.roster.as_ref().is_some_and(|roster| {
            roster.peers == peers
                || (changes(&roster.peers), roster.index) > (changes(peers), index)
        });
        if peers.is_empty() || is_known {
            return false;
        }

        let first = stored.roster.as_ref().map_or(stored.members.len(), |roster| roster.first);
        stored.members = present(peers).into_keys().collect();
        stored.roster = Some(Roster { first, peers: peers.to_vec(), index });
        drop(stored);
        self.save();
        true
    }

    /// Whether addresses from the command `members` override those in the log.
    pub(crate) fn has_moves(&self) -> bool {
        !self.stored.lock().moved.is_empty()
    }

    /// Applies [`Stored::settle_moves`], and saves the result. Returns whether any override ended.
    pub(crate) fn settle_moves(&self) -> bool {
        let mut stored = self.stored.lock();
        let handshakes = self.handshakes.lock();
        let moves_before = stored.moved.len();
        let peers: Vec<&Stored> = handshakes.admitted.values().map(|peer| &peer.stored).collect();
        stored.settle_moves(&peers);
        let has_changed = stored.moved.len() < moves_before;
        drop((stored, handshakes));

        if has_changed {
            self.unannounced.term_or_move.store(true, Ordering::Release);
            self.save();
        }
        has_changed
    }
}
