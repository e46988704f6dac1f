//! Routes each message from another server to the rule that handles its kind.
//!
//! `Node::answer` and `Node::take_reply` first compare the message's term with this server's, which
//! is the same for all kinds (Figure 2, All Servers). Then they call the methods in this file:
//!
//! | RPC | the request goes to | the reply goes to |
//! |---|---|---|
//! | RequestVote | `grant_vote` | `take_vote` |
//! | AppendEntries | `append_entries` | `take_append_outcome` |
//! | InstallSnapshot | `install_snapshot` | `take_match` |
//! | TimeoutNow | `take_over` | nothing |
//!
//! A reply comes with a [`Sent`], this server's own record of the request that it answers.

use super::event::SentWhat;
use super::{Effects, Node, RoleKind, Sent};
use crate::messages::{
    AppendEntriesReply, AppendOutcome, InstallSnapshotReply, Reply, Request, RequestVoteReply,
    TimeoutNowReply,
};
use crate::timing::Rng;
use crate::types::ServerId;

impl Node {
    /// Passes a request to the rule for its kind, and builds the reply. A request is `stale` if it
    /// comes from an earlier term or from outside the group. It then changes nothing, and its reply
    /// only tells the sender the current term.
    ///
    /// A server that is recovering from a lost disk says so by sending its `nonce` to the leader.
    pub(super) fn dispatch_request(
        &mut self,
        request: Request,
        stale: bool,
        effects: &mut Effects,
        rng: &mut dyn Rng,
    ) -> Reply {
        let term = self.term();
        match request {
            Request::Vote(args) => {
                let granted = !stale && self.grant_vote(&args, effects);
                if granted && self.role() == RoleKind::PreCandidate {
                    // Continuing the pre-vote could depose the candidate that it has just chosen.
                    self.become_follower(term, rng);
                }
                Reply::Vote(RequestVoteReply { term, granted })
            }
            Request::Append(args) => {
                let outcome = if stale {
                    AppendOutcome::StaleTerm
                } else {
                    self.append_entries(args, effects, rng)
                };
                let recovering = if stale { None } else { self.nonce };
                Reply::Append(AppendEntriesReply { term, outcome, recovering })
            }
            Request::Snapshot(args) => {
                if !stale {
                    self.install_snapshot(args, effects, rng);
                }
                let recovering = if stale { None } else { self.nonce };
                Reply::Snapshot(InstallSnapshotReply { term, recovering })
            }
            Request::TimeoutNow(args) => {
                if !stale {
                    self.take_over(args.leader, effects, rng);
                }
                // Taking over has started a new term.
                Reply::TimeoutNow(TimeoutNowReply { term: self.term() })
            }
        }
    }

    /// Passes a reply of the current term to the rule for its kind.
    pub(super) fn dispatch_reply(
        &mut self,
        from: ServerId,
        sent: Sent,
        reply: Reply,
        effects: &mut Effects,
    ) {
        // What a follower said before it lost its disk is no longer true.
        if let Reply::Append(AppendEntriesReply { recovering, .. })
        | Reply::Snapshot(InstallSnapshotReply { recovering, .. }) = reply
        {
            let is_still_valid = self.note_recovering(from, sent.number, recovering);
            if !is_still_valid {
                return;
            }
        }

        // Any reply shows a leader that the follower is reachable (`note_contact`). One about the
        // log may also confirm the reads that are waiting for a majority (`note_answer`).
        self.note_contact(from, sent.number);
        match (sent.what, reply) {
            (SentWhat::Vote, Reply::Vote(reply)) => {
                self.take_vote(from, sent.number, reply.granted, effects);
            }
            (SentWhat::Append { prev, last }, Reply::Append(reply)) => {
                self.take_append_outcome(from, sent.number, prev, last, reply.outcome, effects);
                self.note_answer(from, sent.number, effects);
            }
            (SentWhat::Snapshot { last }, Reply::Snapshot(_)) => {
                self.take_match(from, last.index, effects);
                self.note_answer(from, sent.number, effects);
            }
            // The reply to TimeoutNow needs no action, and a correct server never sends a reply of
            // another kind than the request.
            _ => {}
        }
    }

    /// Handles a call that has ended without a reply.
    pub(super) fn take_failure(&mut self, from: ServerId, sent: Sent, effects: &mut Effects) {
        self.note_not_stored(from, sent);
        // Vote requests and heartbeats are repeated anyway, so only other failures matter here.
        if self.is_peer(from) && sent.term == self.term() {
            self.take_lost_request(from, sent.number, effects);
        }
    }
}
