//! How a controller begins a change of the configuration, and runs it to its end.
//!
//! All controllers share one [`Record`], whose field `next` holds the change in progress and its
//! phase. A controller first writes its change there, which keeps other changes out. It then
//! alternates between sending the requests of a phase and recording the following phase. Any number
//! of controllers may do that for the same change.
//!
//! A change that names a nonexistent group would block all others for ever. So a change may be
//! *replaced* while it is still asking whether its groups are up, if one of them is silent.

use log::info;

use super::clerks::Clerks;
use super::phases::{Interruption, PhaseRunner};
use super::record::{Next, Phase, Record, participants};
use super::{ControllerError, STEP_LIMIT, ShardController};
use crate::config::ShardConfig;
use crate::shard::{Gid, ShardId};

/// A group counts as silent after this many probes. If its servers hang, they last 16 s together.
const PROBES: usize = 3;

impl ShardController {
    /// Records the change to `new`, unless `new` is outdated or a change other than `replaceable`
    /// is in progress. Returns the latest record in either case.
    pub(super) fn record_change(
        &self,
        new: &ShardConfig,
        replaceable: Option<&Next>,
    ) -> Result<Record, ControllerError> {
        self.try_update(|record| {
            let begun = match (record.begin(new), replaceable) {
                (None, Some(stuck)) => record.replace(stuck, new),
                (begun, _) => begun,
            };

            // If another change is in the way, the caller gets `Superseded` even for an invalid
            // `new`, because it has to compute its change again anyway.
            if begun.is_none() && record.next.is_some() {
                return Ok(None);
            }
            check_change(&record.current, new)?;
            Ok(begun)
        })
    }

    /// Runs the remaining phases of the change to `new`. Returns the record when that change is no
    /// longer in progress, because a controller has completed or withdrawn it.
    pub(super) fn finish_change(
        &self,
        clerks: &mut Clerks<'_>,
        new: &ShardConfig,
    ) -> Result<Record, ControllerError> {
        loop {
            let record = self.read()?;
            let Some(next) = record.next.as_ref().filter(|next| next.config == *new) else {
                return Ok(record);
            };

            info!(target: "shardkv", "configuration {}: {:?}", new.num(), next.phase);
            let runner = PhaseRunner { controller: self, clerks, current: &record.current, next };
            match runner.run() {
                Ok(()) => {
                    self.update(|record| record.advance(next))?;
                }
                // Another controller has changed the record, so continue from its new state.
                Err(Interruption::Overtaken) => {}
                Err(Interruption::Failed(error)) => return Err(error),
            }
        }
    }

    /// The change in progress, if `new` may replace it: it has touched no shard, and one of its
    /// groups does not answer.
    pub(super) fn find_replaceable_change<'a>(
        &self,
        record: &'a Record,
        new: &ShardConfig,
    ) -> Option<&'a Next> {
        let next = record.next.as_ref()?;
        if next.config == *new || next.phase != Phase::Asking {
            return None;
        }
        let silent = self.find_silent_groups(&record.current, &next.config);
        if silent.is_empty() { None } else { Some(next) }
    }

    /// Probes the groups that give or take shards in a change, and lists those that do not answer.
    pub(super) fn find_silent_groups(&self, current: &ShardConfig, new: &ShardConfig) -> Vec<Gid> {
        let mut clerks = Clerks::new(&self.connect);
        let mut silent = Vec::new();
        for (gid, servers) in participants(current, new) {
            let clerk = clerks.for_group(gid, servers);
            let has_answered = (0..PROBES).any(|_| clerk.is_there(STEP_LIMIT));
            if !has_answered {
                silent.push(gid);
            }
        }
        silent
    }
}

/// Checks that a change from `current` to `new` would lose no shard. An outdated `new` passes,
/// because it is never recorded.
fn check_change(current: &ShardConfig, new: &ShardConfig) -> Result<(), ControllerError> {
    new.check_change_from(current)?;
    if new.follows(current) {
        check_owners(current, new)?;
    }
    Ok(())
}

/// Checks that `new` assigns no shard to an unknown group, and keeps an owner for every shard that
/// has one in `current`.
pub(super) fn check_owners(
    current: &ShardConfig,
    new: &ShardConfig,
) -> Result<(), ControllerError> {
    for shard in ShardId::all() {
        let is_homeless = match new.gid_of(shard) {
            Gid::NONE => current.gid_of(shard) != Gid::NONE,
            gid => !new.groups().contains_key(&gid),
        };
        if is_homeless {
            return Err(ControllerError::Homeless(shard));
        }
    }
    Ok(())
}
