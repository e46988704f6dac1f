//! Starting points, messages and events for the tests of the rules beyond the paper.
//!
//! The servers created here have the default rules, so pre-vote, check-quorum and recovery are all
//! on. As in the tests of Figure 2, the server under test is S0, and a log is written as the terms
//! of its entries.

use raft_core::consensus::{Config, Effects, Event, Outgoing, Past, Saved};
use raft_core::messages::AppendOutcome::{Matched, TooShort};
use raft_core::messages::{AppendOutcome, Request, RequestVoteArgs, VoteKind};
use raft_core::types::{LogPosition, ServerId, Term};

use crate::harness::{Calls, HEARTBEAT, TestServer, append_args};
use crate::notation::{
    NONCE, S0, S1, S2, T2, append_reply, index, recovering_reply, saved_log, vote_args,
};

pub const MIB: usize = 1 << 20;

/// The size in bytes of a command whose size does not matter.
pub const TINY: usize = 1;

/// A command of this size makes a *large* request (above 48 KiB), which short ones can overtake.
pub const LARGE: usize = 100_000;

/// A round-trip time in ticks that is long enough to make a leader pipeline its requests.
pub const SLOW_ROUND_TRIP: u64 = 50;

/// A leader spaces out the requests in a pipeline. After this many ticks, it may send the next.
pub const PIPELINE_PAUSE: u64 = 20;

/// A disk with this log, which was declared new before its server's first start.
fn declared_disk(log: &[u64]) -> Saved {
    Saved { past: Past::Voted, ..saved_log(log) }
}

/// A follower in a group of `servers`, in the term of its last entry.
pub fn follower_of(servers: u32, log: &[u64]) -> TestServer {
    TestServer::start(Config::new(S0, servers), declared_disk(log))
}

/// The leader of the term after that of its last entry. Its followers have answered that their logs
/// equal its own.
pub fn leader_of(servers: u32, log: &[u64]) -> TestServer {
    TestServer::synced_leader(Config::new(S0, servers), declared_disk(log))
}

/// The leader of term 2 in a group of three. Both followers have needed [`SLOW_ROUND_TRIP`] to
/// acknowledge entry 2, so it sends further entries without waiting for replies.
pub fn pipelining_leader() -> TestServer {
    let mut leader = leader_of(3, &[1]);
    let sent = leader.propose("a");
    leader.wait(SLOW_ROUND_TRIP);
    leader.receive_all_successes(&sent);
    leader
}

/// Asks whether a candidate whose log ends at `last` would get a vote if it entered `term`.
pub fn pre_vote_request(candidate: ServerId, term: Term, last: LogPosition) -> Request {
    Request::Vote(RequestVoteArgs { kind: VoteKind::PreVote, ..vote_args(candidate, term, last) })
}

impl TestServer {
    /// Proposes a command of this size.
    pub fn propose_bytes(&mut self, size: usize) -> Effects {
        self.propose(&"x".repeat(size))
    }

    /// Reports that the save of an earlier step is durable. This needs `Config::delayed_saves`.
    pub fn complete_save(&mut self, step: &Effects) -> Effects {
        self.step(Event::Saved { number: step.save_number })
    }

    /// Delivers the reply of a follower that is recovering from the loss of its disk.
    pub fn receive_from_recovering(&mut self, call: &Outgoing, outcome: AppendOutcome) -> Effects {
        self.receive_reply(call, recovering_reply(self.node.term(), outcome, NONCE))
    }
}

/// Commits a command of this size with S2. Returns the effects of proposing it.
pub fn commit_with_s2(leader: &mut TestServer, bytes: usize) -> Effects {
    let proposed = leader.propose_bytes(bytes);
    leader.receive_success(proposed.call_to(S2));
    proposed
}

/// A call with entries or a snapshot, which the leader has sent after waiting for `delay` ticks.
pub struct Resend {
    pub call: Outgoing,
    pub delay: u64,
}

/// Lets S1 answer the heartbeats of a leader of term 2, but store nothing, until it is sent entries
/// or a snapshot.
pub fn wait_for_resend(leader: &mut TestServer) -> Resend {
    wait_for_resend_after_partition(leader, 0)
}

/// Like [`wait_for_resend`], but S1 is cut off for the first `partition_ticks`.
pub fn wait_for_resend_after_partition(leader: &mut TestServer, partition_ticks: u64) -> Resend {
    const MAX_HEARTBEATS: u64 = 1000;

    let last = index(leader.match_index(S1));
    for heartbeats in 1..=MAX_HEARTBEATS {
        let delay = heartbeats * HEARTBEAT;
        let mut calls = leader.tick_after(HEARTBEAT).messages;
        while let Some(call) = calls.pop() {
            let outcome = match call.to {
                S1 if !is_heartbeat(&call) => return Resend { call, delay },
                S1 if delay <= partition_ticks => continue,
                S1 if append_args(&call).prev.index > last => TooShort { last },
                _ => Matched,
            };
            calls.extend(leader.receive_reply(&call, append_reply(T2, outcome)).messages);
        }
    }
    panic!("nothing is sent again");
}

fn is_heartbeat(call: &Outgoing) -> bool {
    matches!(&call.request, Request::Append(args) if args.entries.is_empty())
}
