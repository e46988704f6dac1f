//! The model of one server in the exhaustive search: its data directory, and its process.
//!
//! `identity.json` is the real [`Stored`]. The log is reduced to a number, its *history*: two
//! directories with the same number have the same committed entries. Nothing here is random, so
//! that the search recognises a state that it has visited.

use std::collections::{BTreeMap, BTreeSet};

use crate::advice::Advice;
use crate::identity::disk::DiskSummary;
use crate::identity::epoch::Epoch;
use crate::identity::roster::Roster;
use crate::identity::rules::{Caller, Decision, Handshake};
use crate::identity::stored::{Founders, Origin, Stored};
use crate::peer::{Peer, Role, present};

/// Stands for a sequence of committed entries.
pub(super) type HistoryId = u8;

/// The numbers of three histories: that of the operator's cluster, that of another cluster, and
/// that of a restored directory which has committed nothing yet. Later histories get higher
/// numbers.
pub(super) const OWN_HISTORY: HistoryId = 1;
pub(super) const FOREIGN_HISTORY: HistoryId = 2;
pub(super) const BACKUP_HISTORY: HistoryId = 3;

/// The only backup and the only initial state in the model.
pub(super) const BACKUP: Origin = Origin::Backup(7);
pub(super) const INITIAL_STATE: Origin = Origin::InitialState(8);

/// The model's directory ids are not random, so each kind has a range of its own. The id of a used
/// directory is this number times its history, plus its server's id.
const DIR_IDS_PER_HISTORY: u64 = 10;

/// Likewise for the directory that the Nth fault of a run creates.
pub(super) const DIR_IDS_PER_FAULT: u64 = 100;

/// The directories that the operator empties in the end get the ids from this one on.
pub(super) const FIRST_RECOVERY_DIR_ID: u64 = 1000;

/// A data directory: its `identity.json`, and the model of its log.
#[derive(Clone, Debug, Hash)]
pub(super) struct Directory {
    pub(super) stored: Stored,
    /// `None`: the disk is blank.
    pub(super) history: Option<HistoryId>,
}

impl Directory {
    pub(super) fn disk(&self) -> DiskSummary {
        DiskSummary {
            has_data: self.history.is_some(),
            is_blank: self.history.is_none(),
            term: 0,
            last: self.history.filter(|history| *history != BACKUP_HISTORY).map_or(0, |_| 1),
        }
    }

    /// Whether the two directories have committed different histories.
    pub(super) fn conflicts_with(&self, other: &Directory) -> bool {
        let committed = |dir: &Directory| dir.history.filter(|history| *history != BACKUP_HISTORY);
        committed(self).zip(committed(other)).is_some_and(|(one, other)| one != other)
    }
}

/// An empty or filled directory. `dir_id` stands in for its random id.
pub(super) fn new_dir(id: u32, members: &[u32], dir_id: u64, origin: Option<Origin>) -> Directory {
    let stored = Stored {
        epoch: Epoch::of_dir(dir_id),
        restored: origin.map(|_| (0, 0)),
        ..Stored::new("test", id, members, origin)
    };
    Directory { stored, history: origin.map(|_| BACKUP_HISTORY) }
}

/// The directory of a server that has served in the cluster which `founders` bootstrapped.
pub(super) fn used_dir(
    id: u32,
    history: HistoryId,
    founders: &[u32],
    roster: Option<Roster>,
) -> Directory {
    let dir_id = |id: &u32| u64::from(history) * DIR_IDS_PER_HISTORY + u64::from(*id);
    let listed = roster.as_ref().map(|roster| present(&roster.peers).into_keys().collect());
    let members: Vec<u32> = listed.unwrap_or_else(|| founders.to_vec());
    let others = members.iter().filter(|other| **other != id);
    let stored = Stored {
        is_new: false,
        accepted: Epoch::of_dir(dir_id(&id)),
        founders: founders.iter().map(|id| (*id, dir_id(id))).collect(),
        known: others.map(|other| (*other, Epoch::of_dir(dir_id(other)))).collect(),
        roster,
        ..new_dir(id, &members, dir_id(&id), None).stored
    };
    Directory { stored, history: Some(history) }
}

/// A roster of the servers 1 to `last`, in which all but `members` are removed.
pub(super) fn roster(last: u32, members: &[u32]) -> Roster {
    let role = |id| if members.contains(&id) { Role::Voter } else { Role::Removed };
    let peer = |id| Peer { number: id - 1, id, address: String::new(), role: role(id) };
    Roster { first: 0, peers: (1..=last).map(peer).collect(), index: 0 }
}

/// A server with its directory, and with the state that its process keeps for the rules.
#[derive(Clone, Debug, Hash)]
pub(super) struct Machine {
    /// The ids in `--cluster`.
    pub(super) configured_ids: Vec<u32>,
    pub(super) dir: Directory,
    /// The server's own directory, while a mistake has put another one in its place.
    pub(super) original_dir: Option<Directory>,
    /// The latest handshake of each peer that has not been admitted.
    pub(super) pending: BTreeMap<u32, Handshake>,
    /// The directories with which this server proposes to bootstrap a cluster.
    pub(super) offer: Founders,
    /// The peers whose latest handshake this server has accepted.
    pub(super) admitted: BTreeSet<u32>,
    /// The server has exited, and waits for the operator.
    pub(super) has_exited: bool,
    /// It has exited with the advice to start with an empty directory.
    pub(super) must_recover: bool,
}

impl Machine {
    /// A process that has just started on `dir`, and has heard from nobody yet.
    pub(super) fn start(
        configured_ids: Vec<u32>,
        mut dir: Directory,
        original_dir: Option<Directory>,
    ) -> Machine {
        // Keep the epoch, as a server with a full disk does. A random new one would make all states
        // differ.
        let epoch = dir.stored.epoch;
        dir.stored.prepare_start(dir.disk());
        dir.stored.epoch = epoch;
        Machine {
            configured_ids,
            dir,
            original_dir,
            pending: BTreeMap::new(),
            offer: Founders::new(),
            admitted: BTreeSet::new(),
            has_exited: false,
            must_recover: false,
        }
    }

    /// Records the decision, and whether it admits the caller.
    pub(super) fn apply(&mut self, decision: &Decision, caller: Option<Caller>) {
        self.dir.stored.clone_from(&decision.stored);
        self.offer.clone_from(&decision.offer);
        if let Some(Caller { id: from, .. }) = caller {
            self.admitted.remove(&from);
            if decision.ruling.is_ok() {
                self.admitted.insert(from);
                self.pending.remove(&from);
            }
        }
        self.has_exited = exit_advice(decision).is_some();
        self.must_recover = matches!(exit_advice(decision), Some(Advice::Refill(_)));

        // Drop what the rules never read again, so that equivalent states compare as equal.
        for handshake in self.pending.values_mut() {
            handshake.refusal = None;
        }
        if !self.dir.stored.is_new {
            self.pending.retain(|_, handshake| !handshake.stored.is_new);
        }
    }
}

/// The advice with which the server exits, if it does.
pub(super) fn exit_advice(decision: &Decision) -> Option<&Advice> {
    match &decision.ruling {
        Err(objection) if objection.must_exit => Some(&objection.advice),
        _ => None,
    }
}
