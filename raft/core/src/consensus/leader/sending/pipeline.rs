//! Several requests in flight to one follower (dissertation §10.2.2).
//!
//! On a fast link, the leader waits for each reply, and commands gather for the next request. On a
//! slow one that would cost each command up to two round trips, so the leader sends on without
//! waiting. The follower rejects a request that arrives out of order, and the transport lets short
//! messages pass between the chunks of a long one. So the sizes of the requests matter:
//!
//! ```text
//!   bytes of commands    the request is      behind a large request, it
//!   up to SMALL_BYTES    small               would overtake, so it waits
//!   up to CHUNK_BYTES    large               might overtake, so it waits
//!   more                 large and chunked   keeps its place, so it may follow
//! ```

use crate::consensus::progress::SMALL_BYTES;
use crate::consensus::{Node, Outgoing, Role};
use crate::types::{Index, ServerId};

const CHUNK_BYTES: usize = Outgoing::CHUNK_BYTES;

/// The usual limit for the bytes of commands in a large request in a pipeline. Its entries commit
/// together, so if one request carried everything, the link would be idle until the reply.
const PIPELINED_BYTES: usize = 256 * 1024;

impl Node {
    /// Whether the requests in flight to a follower allow another one now. If it is only too early,
    /// this also schedules a tick for the right time.
    pub(super) fn claim_turn(&mut self, peer: ServerId) -> bool {
        let Role::Leader(leader) = &mut self.role else { return false };
        let Some(progress) = leader.follower(peer) else { return false };
        let (at, next) = (progress.send_at(&self.config.timing), progress.next());
        if at > self.now {
            leader.pipeline_at = leader.pipeline_at.min(at);
            return false;
        }
        let has_room = progress.bytes() / 2 < self.config.batch_bytes;
        !progress.awaits_large() || has_room && self.batch_above(next, CHUNK_BYTES).is_some()
    }

    /// How many bytes of commands the next request to a follower may have. Small entries must
    /// wait behind a large request, so in a pipeline, requests stay small as long as they keep up.
    /// Without one, each request costs a round trip and a sync, and carries as much as possible.
    pub(super) fn batch_bytes(&self, peer: ServerId) -> usize {
        let Role::Leader(leader) = &self.role else { return 0 };
        let pipeline = leader.follower(peer).filter(|it| it.pipelines(&self.config.timing));
        let Some(progress) = pipeline else { return self.config.batch_bytes };
        let next = progress.next();
        let may_be_small = self.size_at(next) <= Some(SMALL_BYTES) && !progress.awaits_large();
        let bytes = if may_be_small && self.batch_above(next, PIPELINED_BYTES).is_none() {
            SMALL_BYTES
        } else {
            self.batch_above(next, CHUNK_BYTES).unwrap_or(0).max(PIPELINED_BYTES)
        };
        bytes.min(self.config.batch_bytes)
    }

    /// The bytes of commands in the fewest entries from `first` on that have more than `limit`.
    /// `None` if there are not enough, or if one request cannot hold them.
    fn batch_above(&self, first: Index, limit: usize) -> Option<usize> {
        let mut bytes = 0;
        for offset in 0..self.config.batch_entries {
            bytes += self.size_at(first + offset)?;
            if bytes > limit {
                return (bytes <= self.config.batch_bytes).then_some(bytes);
            }
        }
        None
    }

    /// The size of the command at `index`, if it is in the log or retained.
    fn size_at(&self, index: Index) -> Option<usize> {
        let log = self.durable.log();
        if index > log.base().index {
            return Some(log.entry(index)?.command.len());
        }
        log.sendable_after(index.prev())?;
        Some(log.batch(index, 1, 0).first()?.command.len())
    }
}
