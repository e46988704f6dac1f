//! How a [`CoreServer`] of the model checker saves its state, and restarts after a crash.
//!
//! A [`Saved`] is the content of a disk. It usually equals the state in memory, so the server keeps
//! a copy only while the two differ. A server that has lost its disk must *recover* the log from a
//! leader before it votes again, and that recovery ends only once its result is saved.

use raft_core::consensus::{Effects, Node, Past, Recovery, Saved};
use raft_core::timing::Time;
use raft_core::types::Index;

use super::{CoreServer, NUMBERS_PER_EPOCH, draw_lowest};
use crate::disk::{after_save, assert_saved, in_memory, torn_saves};
use crate::lost_disk::Stage;

impl CoreServer {
    /// The content of the disk.
    pub(super) fn disk(&self) -> Saved {
        self.disk.as_deref().cloned().unwrap_or_else(|| in_memory(&self.node))
    }

    /// The server after a crash that leaves this content on its disk.
    pub(super) fn restarted(&self, disk: Saved) -> CoreServer {
        let node = Node::restore(*self.node.config(), disk.clone(), Time::ZERO, &mut draw_lowest)
            .unwrap_or_else(|error| panic!("a server cannot start from its disk: {error}"));
        let disk = (disk != in_memory(&node)).then(|| Box::new(disk));

        // Each attempt to recover needs a nonce of its own, which the node derives from the epoch.
        let epoch = if node.past() == Past::Recovering { self.epoch + 1 } else { self.epoch };
        let mut server = CoreServer {
            disk,
            epoch,
            loss: self.loss,
            ..CoreServer::with_setting(node, self.setting)
        };
        if self.numbers_by_epoch() {
            server.node.renumber_requests(epoch * NUMBERS_PER_EPOCH, |_, number| number);
        }
        server
    }

    /// Carries out the save in `effects`, and checks that their messages reveal nothing unsaved.
    /// Returns the restarted server for each point at which a crash can interrupt the save.
    pub(super) fn save(&mut self, disk_before: Saved, effects: &Effects) -> Vec<CoreServer> {
        let disk = after_save(disk_before.clone(), effects.save, &self.node);
        let partial_disks = torn_saves(disk_before, effects.save, &disk);
        let mut crashed: Vec<_> =
            partial_disks.into_iter().map(|disk| self.restarted(disk)).collect();

        if let Some(Recovery::Ended { last }) = effects.recovery {
            for server in &mut crashed {
                server.allow_votes_if_recovered(last);
            }
            self.allow_votes_if_recovered(last);
        }

        let memory = in_memory(&self.node);
        if !effects.messages.is_empty() || effects.reply.is_some() {
            assert_saved(&disk, &memory, self.node.id());
        }
        self.disk = (disk != memory).then(|| Box::new(disk));
        crashed
    }

    /// Allows this server to vote again if it has all of a recovery that ends at index `last`.
    fn allow_votes_if_recovered(&mut self, last: Index) {
        let has_recovered = self.node.past() == Past::Member && self.node.last().index >= last;
        if has_recovered && let Some(loss) = &mut self.loss {
            loss.stage = Stage::MayVote;
        }
    }
}
