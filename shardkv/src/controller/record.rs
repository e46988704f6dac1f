//! The [`Record`] through which controllers coordinate: the current configuration, the change to
//! the next one, and the old copies of shards that groups have yet to delete (the *garbage*).
//!
//! The methods take a change from configuration n-1 to n through these phases:
//!
//! ```text
//!                begin            advance              advance                advance
//!   current n-1 ───────▶ Asking ─────────▶ Freezing ─────────▶ Installing ─────────▶ current n
//!                          │                  │ withdraw
//!                          │                  ▼         advance
//!                          │             Withdrawing ───────────▶ current n+1, owners as in n-1
//!                          │                                          ▲
//!                          └───────────────── withdraw ───────────────┘
//! ```
//! The methods do no I/O. Each returns a changed copy for the controller to store, or `None` if its
//! transition does not apply, for example because another controller has already made it.
//!
//! The record is one versioned value on a key/value server, the *store*. So if two controllers make
//! a transition at the same time, the store rejects one of their Puts.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::config::ShardConfig;
use crate::shard::{ConfigNum, Gid, ShardId};

/// The key under which the store keeps the record.
pub(crate) const KEY: &str = "shard-configuration";

/// All that controllers know. It is stored as JSON, so the names of its parts must not change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The configuration that clerks use.
    pub(crate) current: ShardConfig,
    /// Whether `current` is the first configuration and its group has yet to install the shards.
    pub(crate) unassigned: bool,
    /// The change in progress. Its number is one higher than that of `current`, or two higher when
    /// it withdraws a change.
    pub(crate) next: Option<Next>,
    /// Copies that groups still have to delete. Their configurations are complete.
    pub(crate) garbage: Vec<Garbage>,
}

/// A change in progress.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Next {
    /// The configuration that becomes current when the change is complete.
    pub(crate) config: ShardConfig,
    pub(crate) phase: Phase,
    /// Groups that have lost their disks. Their shards start empty.
    #[serde(default)]
    pub(crate) lost: Vec<Gid>,
}

/// The phase of a change. A change passes the first three in this order.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// The controller checks that all groups that give or take shards answer. Nothing has changed
    /// yet.
    Asking,
    /// The first shard is being frozen. No shard has been installed.
    Freezing,
    /// Shards move. The change can no longer be withdrawn.
    Installing,
    /// The change to the configuration `change` was withdrawn. The groups are being told to serve
    /// again any shards that it has frozen.
    Withdrawing { change: ShardConfig },
}

/// Shards of which a group may still hold a copy that it does not serve.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Garbage {
    pub(crate) gid: Gid,
    /// The group's servers, which no configuration lists any more if the group has left.
    pub(crate) servers: Vec<String>,
    pub(crate) shards: Vec<ShardId>,
    /// A configuration that assigns these shards to other groups. Data that was frozen for this
    /// configuration or an earlier one can be deleted.
    pub(crate) num: ConfigNum,
}

/// A shard that changes hands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Move {
    pub(crate) shard: ShardId,
    /// The present group of the shard. [`Gid::NONE`] if it has none; the shard then starts empty.
    pub(crate) from: Gid,
    pub(crate) to: Gid,
}

impl Record {
    /// The first record of a service.
    pub(crate) fn new(current: ShardConfig) -> Record {
        let unassigned = current.shards().iter().any(|gid| *gid != Gid::NONE);
        Record { current, unassigned, next: None, garbage: Vec::new() }
    }

    /// The record as the store keeps it.
    pub(crate) fn to_json(&self) -> String {
        serde_json::to_string(self).expect("numbers and strings can be JSON")
    }

    /// The record after the shards of the first configuration have been assigned. `None` if they
    /// already were.
    pub(crate) fn mark_assigned(&self) -> Option<Record> {
        self.unassigned.then(|| Record { unassigned: false, ..self.clone() })
    }

    /// Whether `new` was computed from the current configuration, and that one is in effect.
    fn can_change_to(&self, new: &ShardConfig) -> bool {
        !self.unassigned && new.follows(&self.current)
    }

    /// The record with this change in this phase. Accepted losses last as long as their change.
    fn with_next(&self, config: ShardConfig, phase: Phase) -> Record {
        let lost = match &self.next {
            Some(next) if next.config == config => next.lost.clone(),
            _ => Vec::new(),
        };
        Record { next: Some(Next { config, phase, lost }), ..self.clone() }
    }

    /// The record with the change to `new` in progress. `None` if another change is in progress, or
    /// if `new` does not follow the current configuration.
    pub(crate) fn begin(&self, new: &ShardConfig) -> Option<Record> {
        let can_begin = self.next.is_none() && self.can_change_to(new);
        can_begin.then(|| self.with_next(new.clone(), Phase::Asking))
    }

    /// The record with `new` in place of `stuck`, a change that has not touched any shard. `None`
    /// if that change has moved on, or if `new` does not follow the current configuration.
    pub(crate) fn replace(&self, stuck: &Next, new: &ShardConfig) -> Option<Record> {
        let is_still_stuck = self.next.as_ref() == Some(stuck) && stuck.phase == Phase::Asking;
        let can_replace = is_still_stuck && self.can_change_to(new);
        can_replace.then(|| self.with_next(new.clone(), Phase::Asking))
    }

    /// The record in the phase after that of `finished`, or with the change completed. `None` if
    /// `finished` is no longer in progress.
    pub(crate) fn advance(&self, finished: &Next) -> Option<Record> {
        if self.next.as_ref() != Some(finished) {
            return None;
        }

        let new = finished.config.clone();
        Some(match finished.phase {
            Phase::Asking => self.with_next(new, Phase::Freezing),
            Phase::Freezing => self.with_next(new, Phase::Installing),
            Phase::Installing | Phase::Withdrawing { .. } => {
                let mut garbage = self.garbage.clone();
                garbage.extend(garbage_of_change(&self.current, &new));
                Record { current: new, unassigned: false, next: None, garbage }
            }
        })
    }

    /// The record after the change in progress was withdrawn, or while it is being withdrawn.
    /// `None` if no change can be withdrawn.
    pub(crate) fn withdraw(&self) -> Option<Record> {
        let Next { config, phase, .. } = self.next.as_ref()?;
        // The number is higher, so that late requests of the withdrawn change are rejected, and so
        // that a controller which has missed the reply to its Put cannot begin that change again.
        let restored = self.current.renumbered(config.num().next());
        match phase {
            Phase::Asking => Some(Record { current: restored, next: None, ..self.clone() }),
            Phase::Freezing => {
                Some(self.with_next(restored, Phase::Withdrawing { change: config.clone() }))
            }
            Phase::Installing | Phase::Withdrawing { .. } => None,
        }
    }

    /// Returns a copy of this record that marks the data of group `gid` as lost, so that the change
    /// in progress can finish without that group. `None` if no shard moves away from the group, or
    /// if the loss was already accepted.
    pub(crate) fn accept_loss(&self, gid: Gid) -> Option<Record> {
        let mut next = self.next.clone()?;
        let gives_shards = moves(&self.current, &next.config).any(|moved| moved.from == gid);
        if !gives_shards || next.lost.contains(&gid) || gid == Gid::NONE {
            return None;
        }

        next.lost.push(gid);
        Some(Record { next: Some(next), ..self.clone() })
    }

    /// The record without these copies; `None` if they are not in it.
    pub(crate) fn remove_garbage(&self, settled: &[Garbage]) -> Option<Record> {
        let mut garbage = self.garbage.clone();
        garbage.retain(|entry| !settled.contains(entry));
        (garbage.len() < self.garbage.len()).then(|| Record { garbage, ..self.clone() })
    }
}

/// The shards whose group changes, in order.
pub(crate) fn moves<'a>(
    old: &'a ShardConfig,
    new: &'a ShardConfig,
) -> impl Iterator<Item = Move> + use<'a> {
    ShardId::all()
        .map(|shard| Move { shard, from: old.gid_of(shard), to: new.gid_of(shard) })
        .filter(|candidate| candidate.from != candidate.to)
}

/// The groups that give or take shards in a change, with the names of their servers.
pub(crate) fn participants<'a>(
    old: &'a ShardConfig,
    new: &'a ShardConfig,
) -> BTreeMap<Gid, &'a [String]> {
    moves(old, new)
        .flat_map(|moved| [old.group_of(moved.shard), new.group_of(moved.shard)])
        .flatten()
        .collect()
}

/// The copies that groups have to delete once the change from `old` to `new` is complete.
fn garbage_of_change(old: &ShardConfig, new: &ShardConfig) -> Vec<Garbage> {
    let num = new.num();
    let mut garbage = Vec::new();

    // Each former owner still has the shards that it has given away.
    for (&gid, servers) in old.groups() {
        let given_away = moves(old, new).filter(|moved| moved.from == gid);
        let shards = given_away.map(|moved| moved.shard).collect();
        garbage.push(Garbage { gid, servers: servers.clone(), shards, num });
    }

    // A group that joins may have been a member before, and may have left without answering the
    // last Delete. So it may have a copy of any shard that it does not own.
    for (&gid, servers) in new.groups() {
        if !old.groups().contains_key(&gid) {
            let shards = ShardId::all().filter(|&shard| new.gid_of(shard) != gid).collect();
            garbage.push(Garbage { gid, servers: servers.clone(), shards, num });
        }
    }

    garbage.retain(|entry| !entry.shards.is_empty());
    garbage
}
