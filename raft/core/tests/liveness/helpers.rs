//! Starting points, messages and events for the tests of the rules beyond the paper.
//!
//! The servers created here have the default rules, so pre-vote, check-quorum and recovery are all
//! on. As in the tests of Figure 2, the server under test is S0, and a log is written as the terms
//! of its entries.

use raft_core::consensus::{Config, Effects, Event, Outgoing};
use raft_core::messages::{AppendOutcome, Request, RequestVoteArgs, VoteKind};
use raft_core::types::{LogPosition, ServerId, Term};

use crate::harness::TestServer;
use crate::notation::{NONCE, S0, recovering_reply, saved_log, vote_args};

pub const MIB: usize = 1 << 20;

/// A round-trip time in ticks that is long enough to make a leader pipeline its requests.
pub const SLOW_ROUND_TRIP: u64 = 50;

/// A leader spaces out the requests in a pipeline. After this many ticks, it may send the next.
pub const PIPELINE_PAUSE: u64 = 20;

/// A follower in a group of `servers`, in the term of its last entry.
pub fn follower_of(servers: u32, log: &[u64]) -> TestServer {
    TestServer::start(Config::new(S0, servers), saved_log(log))
}

/// The leader of the term after that of its last entry. Its followers have answered that their logs
/// equal its own.
pub fn leader_of(servers: u32, log: &[u64]) -> TestServer {
    TestServer::synced_leader(Config::new(S0, servers), saved_log(log))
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
