//! Linearizable reads without a log entry, known as ReadIndex (§8, last paragraph).
//!
//! A leader that simply answers from its own state can return stale data for two reasons. The table
//! shows each with its remedy:
//!
//! ```text
//!   problem                              remedy
//!   a new leader's commit index may be   accept no read until an entry of its own term is
//!   behind its predecessor's             committed
//!   a leader that was cut off may not    wait until a majority replies, in this term, to requests
//!   know that it has been deposed        sent after the read arrived; no later leader can have
//!                                        committed anything before those were sent
//! ```
//! The read must then be answered from a state that has applied everything which was committed when
//! those requests were sent.
//!
//! To keep the number of messages independent of the number of reads, reads are confirmed in
//! batches. A *round* contacts a majority on behalf of all reads that arrived before it began, and
//! reads that arrive during a round wait for the next one. A round first asks only as many voters
//! as a majority needs. The others are its *reserves*, which it asks if the replies are late.
//!
//! The next round starts as soon as half as many reads are waiting as the last round confirmed, or
//! after `gather_reads` ticks at the latest. A single client therefore never waits, while many
//! clients settle into two batches that alternate.
//!
//! Any request sent during the round counts, whatever it contains, and so does any reply to it,
//! because a reply in this term shows that its sender knows of no later term.

use std::fmt;

use super::event::RequestNumber;
use super::quorum::majority;
use super::{Effects, Node, Role};
use crate::marks::cover;
use crate::timing::{Time, Timing};
use crate::types::{Index, ServerId};

/// Identifies a read within one leader's term, counting from 1. A read that is still unconfirmed
/// when the leader steps down is never confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReadId(u64);

impl ReadId {
    /// The read with this number. A leader counts its reads upwards.
    pub const fn new(number: u64) -> ReadId {
        ReadId(number)
    }

    /// The number of the read.
    pub const fn get(self) -> u64 {
        self.0
    }
}

impl fmt::Display for ReadId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// Reads that a majority has confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ConfirmedReads {
    /// The last confirmed read. All earlier ones are confirmed, too.
    pub up_to: ReadId,
    /// The state that answers the reads must include this index.
    pub index: Index,
}

/// Why a read without a log entry failed. `Node`, which implements Raft's rules without I/O,
/// returns only `NotLeader` and `NothingCommitted`. `Raft` can return all four errors.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// This server is not the leader, or stepped down before the read was confirmed. Try another
    /// server.
    #[error("this server is not the leader: ask another one")]
    NotLeader,
    /// This leader has not committed an entry in its term, so its commit index may be out of date
    /// (§8). Submit the read as a command instead; once that commits, later reads are accepted.
    #[error("the leader has committed nothing in its term yet: read through the log")]
    NothingCommitted,
    /// A majority did not confirm this server's leadership in time. Try another server.
    #[error("the read was not confirmed in time: ask another server")]
    TimedOut,
    /// This server was killed. Ask another server.
    #[error("this server was shut down: ask another one")]
    ShutDown,
}

/// The reads of a leader. Only meaningful within its term.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Reads {
    /// The id of the last read that was accepted. Ids count from 1.
    last_accepted: u64,
    /// The id of the last read that a majority has confirmed.
    last_confirmed: u64,
    /// How many reads the previous round confirmed.
    previous_round_size: u64,
    /// When the previous round ended.
    previous_round_end: Time,
    /// The round in progress, if any.
    round: Option<Round>,
}

/// One round of confirmation: a majority is asked whether this server still leads.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Round {
    /// The sequence number of the round's first request. Answers to it and to later ones count.
    first_request: RequestNumber,
    /// The id of the last read that this round confirms.
    up_to: u64,
    /// The commit index at the start of the round.
    index: Index,
    /// The voters that have not been asked yet, because a majority is possible without them.
    reserves: Vec<ServerId>,
    /// When to ask the reserves too, if the round has not ended by then.
    ask_reserves_at: Time,
}

impl Reads {
    /// When to start the next round, or to ask the reserves of the current one, if no further read
    /// arrives. `Time::ZERO` means immediately.
    pub(super) fn due(&self, timing: &Timing) -> Time {
        if let Some(round) = &self.round {
            return if round.reserves.is_empty() { Time::NEVER } else { round.ask_reserves_at };
        }

        let waiting = self.last_accepted - self.last_confirmed;
        let is_worth_a_round = 2 * waiting >= self.previous_round_size;
        if waiting == 0 {
            Time::NEVER
        } else if is_worth_a_round {
            Time::ZERO
        } else {
            self.previous_round_end + timing.gather_reads
        }
    }
}

impl Node {
    /// Accepts a read: assigns an id, and starts a round unless one is in progress.
    pub(super) fn read(&mut self, effects: &mut Effects) {
        let knows_commit_index = self.has_committed_in_term();
        let Role::Leader(leader) = &mut self.role else {
            effects.read = Some(Err(ReadError::NotLeader));
            return;
        };
        if !knows_commit_index {
            cover!(self, ReadOfNewLeader);
            effects.read = Some(Err(ReadError::NothingCommitted));
            return;
        }

        leader.reads.last_accepted += 1;
        effects.read = Some(Ok(ReadId(leader.reads.last_accepted)));
        if leader.reads.round.is_some() {
            cover!(self, ReadWaitsForRound);
        }
        self.go_on_with_reads(effects);
    }

    /// Starts the next round, or asks the reserves of the current one, if that is due.
    pub(super) fn go_on_with_reads(&mut self, effects: &mut Effects) {
        let Role::Leader(leader) = &mut self.role else { return };
        if leader.reads.due(&self.config.timing) > self.now {
            return;
        }

        match &mut leader.reads.round {
            None => self.start_round(effects),
            Some(round) => {
                cover!(self, ReadAsksAll);
                let reserves = std::mem::take(&mut round.reserves);
                self.ask_to_confirm_reads(reserves, effects);
            }
        }
    }

    /// Starts a round. At first it asks only as many servers as a majority needs, preferring those
    /// that replied most recently. The others are asked later if that is not enough.
    fn start_round(&mut self, effects: &mut Effects) {
        let mut peers: Vec<_> = self.other_voters().collect();
        let needed = majority(self.members().voters.len()) - 1; // the leader counts itself
        let Role::Leader(leader) = &mut self.role else { return };
        peers.sort_by_key(|peer| std::cmp::Reverse(leader.progress[peer.get()].answered));
        let reserves = peers.split_off(needed);

        leader.reads.round = Some(Round {
            first_request: self.next_number,
            up_to: leader.reads.last_accepted,
            index: self.commit,
            reserves,
            ask_reserves_at: self.now + self.config.timing.gather_reads,
        });
        self.ask_to_confirm_reads(peers, effects);

        // The only voter of a group needs no answer.
        self.finish_round(effects);
    }

    /// Sends a heartbeat to each of `peers` that is replying.
    fn ask_to_confirm_reads(&mut self, peers: Vec<ServerId>, effects: &mut Effects) {
        for peer in peers {
            // A server that cannot be reached still gets heartbeats, and their answers count, too.
            if self.progress_mut(peer).is_some_and(|progress| !progress.is_silent()) {
                self.send_heartbeat(peer, effects);
            }
        }
    }

    /// Records that a follower has answered request `number` in this term.
    pub(super) fn note_answer(
        &mut self,
        from: ServerId,
        number: RequestNumber,
        effects: &mut Effects,
    ) {
        let Some(progress) = self.progress_mut(from) else { return };
        progress.record_answer(number);
        self.finish_round(effects);
    }

    /// Ends the round in progress if a majority has answered.
    pub(super) fn finish_round(&mut self, effects: &mut Effects) {
        let me = self.config.id;
        let members = self.members();
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(Round { first_request, up_to, index, .. }) = leader.reads.round else { return };
        let confirms = |id| {
            id == me || leader.follower(id).is_some_and(|peer| peer.has_answered(first_request))
        };
        if !members.are_majority(confirms) {
            return;
        }

        let reads = &mut leader.reads;
        reads.round = None;
        reads.previous_round_size = up_to - reads.last_confirmed;
        reads.previous_round_end = self.now;
        reads.last_confirmed = up_to;
        effects.confirmed = Some(ConfirmedReads { up_to: ReadId(up_to), index });

        // This may start the next round, which takes all waiting reads and so ends the recursion.
        self.go_on_with_reads(effects);
    }
}
