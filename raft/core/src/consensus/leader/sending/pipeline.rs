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
//!
//! Before each request, the leader asks [`Node::claim_turn`] whether it may send now, and
//! [`Node::batch_bytes`] how much the request may carry.

use crate::consensus::progress::{Progress, SMALL_BYTES};
use crate::consensus::{Node, Outgoing, Role};
use crate::types::{Entry, Index, ServerId};

/// The transport splits a message of more than this many bytes into chunks.
const CHUNK_BYTES: usize = Outgoing::CHUNK_BYTES;

/// The usual limit for the bytes of commands in a large request in a pipeline. Its entries commit
/// together, so if one request carried everything, the link would be idle until the reply.
const PIPELINED_BYTES: usize = 256 * 1024;

/// Nothing follows a large request once the bytes in flight amount to this many full batches.
const MAX_BATCHES_IN_FLIGHT: usize = 2;

impl Node {
    /// Whether the requests in flight to a follower allow another one now. If it is only too early,
    /// this also schedules a tick for the right time.
    pub(super) fn claim_turn(&mut self, peer: ServerId) -> bool {
        let Role::Leader(leader) = &mut self.role else { return false };
        let Some(progress) = leader.follower(peer) else { return false };

        let earliest = progress.send_at(&self.config.timing);
        if earliest > self.now {
            leader.pipeline_at = leader.pipeline_at.min(earliest);
            return false;
        }
        if !progress.awaits_large() {
            return true;
        }

        // Only a chunked request may follow a large one, and only while the pipeline has room.
        let bytes_in_flight = progress.bytes();
        let has_room = bytes_in_flight / MAX_BATCHES_IN_FLIGHT < self.config.batch_bytes;
        let next = progress.next();
        has_room && self.smallest_batch_above(next, CHUNK_BYTES).is_some()
    }

    /// Whether a request with these entries must wait on the link for a large one. It may then
    /// arrive after the follower's election timeout, so it cannot replace a heartbeat, which would
    /// overtake both.
    pub(super) fn queues_behind_large(&self, peer: ServerId, entries: &[Entry]) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        !entries.is_empty() && leader.follower(peer).is_some_and(Progress::awaits_large)
    }

    /// How many bytes of commands the next request to a follower may have.
    pub(super) fn batch_bytes(&self, peer: ServerId) -> usize {
        let Role::Leader(leader) = &self.role else { return 0 };
        let configured_limit = self.config.batch_bytes;
        match leader.follower(peer) {
            Some(progress) if progress.pipelines(&self.config.timing) => {
                self.pipelined_request_bytes(progress).min(configured_limit)
            }
            // Each request costs a round trip and a disk sync, so it carries as much as possible.
            _ => configured_limit,
        }
    }

    /// The best size for the next request in a pipeline. A large request holds up the small ones
    /// behind it, so requests stay small for as long as possible.
    fn pipelined_request_bytes(&self, progress: &Progress) -> usize {
        if !self.needs_large_request(progress) {
            return SMALL_BYTES;
        }

        // Exceed the usual limit if the request would otherwise be too short to be chunked.
        let shortest_chunked = self.smallest_batch_above(progress.next(), CHUNK_BYTES);
        shortest_chunked.map_or(PIPELINED_BYTES, |bytes| bytes.max(PIPELINED_BYTES))
    }

    /// Whether a small request will not do, because the next command does not fit into one, because
    /// it would overtake a large one, or because small ones have not kept up with the commands.
    fn needs_large_request(&self, progress: &Progress) -> bool {
        let next = progress.next();
        self.command_size_at(next).is_some_and(|size| size > SMALL_BYTES)
            || progress.awaits_large()
            || self.smallest_batch_above(next, PIPELINED_BYTES).is_some()
    }

    /// The size of the shortest batch that starts at `first` and has more than `limit` bytes of
    /// commands. `None` if there are not enough entries, or if one request cannot hold them.
    fn smallest_batch_above(&self, first: Index, limit: usize) -> Option<usize> {
        let mut bytes = 0;
        for offset in 0..self.config.batch_entries {
            bytes += self.command_size_at(first + offset)?;
            if bytes > limit {
                return (bytes <= self.config.batch_bytes).then_some(bytes);
            }
        }
        None
    }

    /// The size of the command at `index`, if the leader can still send it.
    fn command_size_at(&self, index: Index) -> Option<usize> {
        let log = self.durable.log();
        if index > log.base().index {
            return Some(log.entry(index)?.command.len());
        }

        // The snapshot covers the entry, but the log may have retained it for a follower.
        let prev = log.sendable_after(index.prev())?;
        let single_entry = log.batch(prev.index.next(), 1, usize::MAX);
        single_entry.first().map(|entry| entry.command.len())
    }
}
