//! The requests that a controller sends to the groups in each [`Phase`] of a change.
//!
//! To move a shard, the controller *freezes* it in its old group, which stops serving it, and then
//! copies its data to the new group. A *Thaw* undoes a Freeze. These requests carry `num`, the
//! number of the new configuration, by which a group recognises outdated ones.
//!
//! | phase | requests |
//! |---|---|
//! | `Asking` | a probe to each group that gives or takes a shard |
//! | `Freezing` | Freeze for the first shard that moves |
//! | `Installing` | for each shard that moves, Freeze, and then Copy and Install for each chunk |
//! | `Withdrawing` | Thaw for each shard that the withdrawn change would have moved |
//!
//! All requests are idempotent, so a controller that takes over runs the recorded phase from its
//! beginning. A request is repeated for as long as its group is down. Between the attempts the
//! controller reads the record in the store, and it stops if another controller has continued.

use log::warn;

use super::clerks::Clerks;
use super::record::{Move, Next, Phase, moves, participants};
use super::{ControllerError, STEP_LIMIT, ShardController};
use crate::config::ShardConfig;
use crate::group::{Decided, GroupClerk, Unanswered};
use crate::messages::{Chunk, CopyArgs, InstallArgs};
use crate::shard::{Gid, ShardId};

/// Runs one phase of a change. It reads the record, but leaves writing it to the caller.
pub(super) struct PhaseRunner<'a, 'c> {
    pub(super) controller: &'a ShardController,
    pub(super) clerks: &'a mut Clerks<'c>,
    /// The configuration from which the change starts.
    pub(super) current: &'a ShardConfig,
    /// The change and its phase, as the record had them when this runner was made.
    pub(super) next: &'a Next,
}

/// The reason why a phase has not run to its end.
pub(super) enum Interruption {
    /// Another controller has advanced, withdrawn or amended the change. Read the record again.
    Overtaken,
    /// The change cannot continue without an operator.
    Failed(ControllerError),
}

impl From<ControllerError> for Interruption {
    fn from(error: ControllerError) -> Interruption {
        Interruption::Failed(error)
    }
}

/// Where the data of a moving shard comes from.
enum Source<'a> {
    /// Its present group, which has frozen it.
    Group { servers: &'a [String] },
    /// The shard had no group, so it starts empty.
    Unassigned,
    /// Its group has lost it, and the operator has accepted the loss.
    Lost,
}

impl<'a> PhaseRunner<'a, '_> {
    /// Sends the requests of the phase. After `Ok`, the record may advance to the next phase.
    pub(super) fn run(mut self) -> Result<(), Interruption> {
        match &self.next.phase {
            Phase::Asking => self.wait_for_groups(),
            Phase::Freezing => self.freeze_first_shard(),
            Phase::Installing => self.move_shards(),
            Phase::Withdrawing { change } => self.thaw_shards(change),
        }
    }

    /// Waits until every group that gives or takes a shard has answered a probe.
    fn wait_for_groups(&mut self) -> Result<(), Interruption> {
        for (gid, servers) in participants(self.current, &self.next.config) {
            while !self.clerks.for_group(gid, servers).is_there(STEP_LIMIT) {
                warn_of_wait(self.next, gid);
                if self.controller.is_overtaken(self.next)? {
                    return Err(Interruption::Overtaken);
                }
            }
        }
        Ok(())
    }

    /// Freezes the first shard that has to leave a group. If that group refuses, the change can
    /// still be withdrawn, because nothing has been installed.
    fn freeze_first_shard(&mut self) -> Result<(), Interruption> {
        let first_move = moves(self.current, &self.next.config)
            .find(|shard_move| self.current.groups().contains_key(&shard_move.from));
        if let Some(shard_move) = first_move {
            self.freeze(shard_move)?;
        }
        Ok(())
    }

    /// Moves the shards one after the other, so that each is frozen only when its turn has come.
    fn move_shards(&mut self) -> Result<(), Interruption> {
        for shard_move in moves(self.current, &self.next.config) {
            let source = self.freeze(shard_move)?;
            self.transfer(shard_move, &source)?;
        }
        Ok(())
    }

    /// Freezes a shard in its present group, if there is one that still has it.
    fn freeze(&mut self, Move { shard, from, .. }: Move) -> Result<Source<'a>, Interruption> {
        let Some(servers) = self.current.groups().get(&from) else {
            return Ok(Source::Unassigned);
        };

        let num = self.next.config.num();
        let is_loss_accepted = self.next.lost.contains(&from);
        let freeze = |clerk: &GroupClerk| clerk.freeze_shard(STEP_LIMIT, shard, num);
        match self.call_group(from, servers, shard, freeze) {
            Ok(()) => Ok(Source::Group { servers }),
            Err(Interruption::Failed(ControllerError::Refused { .. })) if is_loss_accepted => {
                warn!(target: "shardkv", "shard {shard} begins anew: group {from} has lost it");
                Ok(Source::Lost)
            }
            Err(interruption) => Err(interruption),
        }
    }

    /// Copies a shard from `source` to its new group, one chunk at a time.
    fn transfer(&mut self, shard_move: Move, source: &Source<'_>) -> Result<(), Interruption> {
        let Move { shard, from, to } = shard_move;
        let Some(new_servers) = self.next.config.groups().get(&to) else { return Ok(()) };
        let num = self.next.config.num();

        // The cursor is the request for the next chunk: its index, and the last key before it.
        let mut cursor = CopyArgs { shard, num, number: 0, after: None };
        loop {
            let chunk = match source {
                Source::Unassigned => Chunk::empty(),
                Source::Lost => Chunk::lost(),
                Source::Group { servers } => self.copy_chunk(from, servers, &cursor)?,
            };
            cursor.after = chunk.entries.last().map(|(key, ..)| key.clone());
            cursor.number += 1;

            let args = InstallArgs { shard, chunk, num };
            let install = |clerk: &GroupClerk| clerk.install_shard(STEP_LIMIT, &args);
            self.call_group(to, new_servers, shard, install)?;
            if args.chunk.is_last {
                return Ok(());
            }
        }
    }

    /// Gets a chunk of a shard from group `gid`, which has frozen it.
    fn copy_chunk(
        &mut self,
        gid: Gid,
        servers: &[String],
        args: &CopyArgs,
    ) -> Result<Chunk, Interruption> {
        if let Ok(Ok(chunk)) = self.clerks.for_group(gid, servers).copy_shard(STEP_LIMIT, args) {
            return Ok(chunk);
        }
        self.call_group(gid, servers, args.shard, |clerk| copy_chunk_again(clerk, args))
    }

    /// Thaws every shard that the change to `withdrawn` may have frozen.
    fn thaw_shards(&mut self, withdrawn: &ShardConfig) -> Result<(), Interruption> {
        let num = self.next.config.num();
        for Move { shard, from, .. } in moves(self.current, withdrawn) {
            let Some(servers) = self.current.groups().get(&from) else { continue };

            // A group that rejects a Thaw has lost its disks, so it has no shard to thaw. That must
            // not fail the withdrawal, so the rejection is hidden from `call_group`.
            let has_shard = self.call_group(from, servers, shard, |clerk| {
                let answer = clerk.thaw_shard(STEP_LIMIT, shard, num)?;
                Ok(Ok(answer.is_ok()))
            })?;
            if !has_shard {
                warn!(target: "shardkv", "group {from} has lost shard {shard}");
            }
        }
        Ok(())
    }

    /// Repeats a request about `shard` until group `gid` has executed it.
    ///
    /// A group rejects a request either because it is outdated or because the group has lost the
    /// shard. The record tells the two apart, and the latter is [`ControllerError::Refused`].
    fn call_group<R>(
        &mut self,
        gid: Gid,
        servers: &[String],
        shard: ShardId,
        send_request: impl Fn(&GroupClerk) -> Decided<R>,
    ) -> Result<R, Interruption> {
        let clerk = self.clerks.for_group(gid, servers);
        loop {
            let is_rejected = match send_request(clerk) {
                Ok(Ok(reply)) => return Ok(reply),
                Ok(Err(_rejection)) => true,
                Err(Unanswered) => false,
            };

            // The record must be read after the answer: a group rejects outdated requests only
            // after the record has changed.
            if self.controller.is_overtaken(self.next)? {
                return Err(Interruption::Overtaken);
            }
            if is_rejected {
                let num = self.next.config.num();
                return Err(ControllerError::Refused { gid, shard, num }.into());
            }
            warn_of_wait(self.next, gid);
        }
    }
}

/// Repeats a Copy that has not been answered.
fn copy_chunk_again(clerk: &GroupClerk, args: &CopyArgs) -> Decided<Chunk> {
    // The group may have restarted. It then executes its log again only when it commits a new entry
    // (§5.4.2 of the Raft paper), and a Copy adds none. Repeating the Freeze adds one.
    match clerk.freeze_shard(STEP_LIMIT, args.shard, args.num)? {
        // Or the chunk is large. A server that has just answered is worth a long wait, and its link
        // is no longer busy with the earlier reply.
        Ok(()) => clerk.copy_large_chunk(STEP_LIMIT, args),
        Err(rejection) => Ok(Err(rejection)),
    }
}

/// Tells the operator which group holds up the change.
fn warn_of_wait(next: &Next, gid: Gid) {
    warn!(target: "shardkv", "configuration {} waits for group {gid}", next.config.num());
}
