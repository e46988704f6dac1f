//! Followers: handling RequestVote and AppendEntries (Figure 2, Rules for Servers and both receiver
//! implementations).
//!
//! A follower is passive: it only replies to requests. An AppendEntries makes its log match the
//! leader's in these steps, numbered as in Figure 2:
//!
//! ```text
//!   prev            not in the log: reject, with a hint where the logs diverge   (2)
//!   entries         one conflicts: delete the existing entry and all after it    (3)
//!                   append those that are not in the log yet                     (4)
//!   leader_commit   adopt it, but only up to the request's last entry            (5)
//! ```
//!
//! A follower truncates its log only at an actual conflict, because requests can be delayed and
//! reordered. Suppose that a request with entry 5 arrives after one with entries 5 to 8. Cutting
//! the log off after 5 would delete entries that the leader may already have committed.
//!
//! A server that has lost its disk must not vote for a while. The calls of `past_allows_vote`,
//! `note_vote`, `note_leader` and `maybe_end_recovery` take care of that (see `recovery`). The
//! `cover!` lines only record for tests that a rare case was reached, and you can skip them.

use super::{Effects, Node, Role, RoleKind};
use crate::marks::cover;
use crate::messages::{AppendEntriesArgs, AppendOutcome, RequestVoteArgs, VoteKind};
use crate::timing::Rng;
use crate::types::{Entry, Index, LogPosition, ServerId};

/// The state of a follower.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Follower {
    /// The leader of the current term, if the follower has heard from it.
    pub(super) leader: Option<ServerId>,
}

impl Node {
    // ---- RequestVote ----

    /// Decides whether to grant a vote in the current term (RequestVote, 2). A server votes for the
    /// first candidate that asks (§5.2) and whose log is at least as up-to-date as its own
    /// (§5.4.1). If that candidate asks again, the vote is granted again.
    ///
    /// Only granting a vote restarts the election timer, so that a candidate that cannot win does
    /// not delay one that can.
    pub(super) fn grant_vote(&mut self, args: &RequestVoteArgs, effects: &mut Effects) -> bool {
        let past_allows = self.past_allows_vote(args, effects);
        let up_to_date = args.last.at_least_as_up_to_date_as(self.last());
        let free = self.voted_for().is_none_or(|voted_for| voted_for == args.candidate);
        if !free || !up_to_date || !past_allows {
            cover!(self, VoteRefusedGiven if !free, VoteRefusedOldLog if !up_to_date);
            return false;
        }

        cover!(self, VoteRepeated if self.voted_for().is_some());
        self.durable.vote(args.candidate);
        self.note_vote();
        self.restart_election_timer();
        true
    }

    /// Whether this server would vote for the sender of a pre-vote request (dissertation §9.6). It
    /// would if the sender's term is not stale, the sender's log is at least as up-to-date as its
    /// own, and it knows of no live leader. A pre-vote changes neither term nor vote.
    pub(super) fn grant_pre_vote(&mut self, args: &RequestVoteArgs, effects: &mut Effects) -> bool {
        let past_allows = self.past_allows_vote(args, effects);
        let up_to_date = args.last.at_least_as_up_to_date_as(self.last());
        let live_leader = self.has_live_leader();
        cover!(self, PreVoteRefusedLiveLeader if live_leader, VoteRefusedOldLog if !up_to_date);

        let is_eligible = args.term > self.term() && up_to_date && !live_leader && past_allows;
        is_eligible && !self.awaits_winner(args.candidate)
    }

    /// Whether this server must reject a vote request without adopting its term, because it has
    /// heard from a leader within the minimum election timeout (dissertation §4.2.3). This keeps a
    /// server that is cut off from a healthy leader from deposing it. The rule applies only with
    /// check-quorum, because it would otherwise also protect a leader that has lost its majority.
    pub(super) fn is_kept_by_leader(&self, args: &RequestVoteArgs) -> bool {
        self.config.rules.check_quorum && args.kind == VoteKind::Vote && self.has_live_leader()
    }

    /// Whether this server is the leader, or has heard from one within the minimum election
    /// timeout.
    fn has_live_leader(&self) -> bool {
        let presumed_alive_until = self.leader_heard + self.config.timing.election_min;
        match self.role() {
            // Without check-quorum, a leader may have lost its majority without noticing.
            RoleKind::Leader => self.config.rules.check_quorum,
            _ => self.leader().is_some() && self.now < presumed_alive_until,
        }
    }

    // ---- AppendEntries ----

    /// Records a message from the leader of the current term, which turns a candidate into a
    /// follower (Figure 2, Candidates). Returns `false` if this server is itself the leader of that
    /// term, which cannot happen in a correct group.
    pub(super) fn hear_leader(&mut self, leader: ServerId, rng: &mut dyn Rng) -> bool {
        if self.is_leader() {
            return false;
        }

        if matches!(self.role, Role::Candidate(_)) {
            cover!(self, CandidateHearsLeader if self.role() == RoleKind::Candidate);
            self.become_follower(self.term(), rng);
        }
        self.role = Role::Follower(Follower { leader: Some(leader) });
        self.leader_heard = self.now;
        self.restart_election_timer();
        true
    }

    /// Handles entries from the leader of the current term (AppendEntries, 2 to 5).
    pub(super) fn append_entries(
        &mut self,
        args: AppendEntriesArgs,
        effects: &mut Effects,
        rng: &mut dyn Rng,
    ) -> AppendOutcome {
        if !self.hear_leader(args.leader, rng) {
            return AppendOutcome::StaleTerm;
        }

        // If the request is accepted, the two logs are known to match up to this index.
        let matched = args.prev.index + args.entries.len();
        let leader_has_entries = matched > Index::ZERO;
        self.note_leader(leader_has_entries, effects, rng);

        // Rule 2: find the place at which the entries continue this log.
        let base = self.base();
        let mut entries = args.entries;
        if args.prev.index < base.index {
            // Entries in the snapshot are committed, so the leader has the same ones (§5.4.3).
            cover!(self, AppendBelowSnapshot);
            let in_snapshot = base.index.distance_from(args.prev.index).min(entries.len());
            entries.drain(..in_snapshot);
        } else if let Some(refusal) = self.refuse(args.prev) {
            return refusal;
        }

        // Rules 3 and 4: store the entries.
        let first = args.prev.index.max(base.index).next();
        cover!(self, DuplicateAppend if self.is_duplicate(first, &entries));
        self.merge_into_log(first, entries, args.leader);

        // Rule 5: learn what is committed.
        self.commit = self.commit.max(args.leader_commit.min(matched));

        self.maybe_end_recovery(args.leader, args.refill, matched, effects);
        AppendOutcome::Matched
    }

    /// The consistency check (AppendEntries, 2). Returns a rejection if the log does not contain
    /// `prev`, with a hint that lets the leader back up by whole terms (end of §5.3).
    fn refuse(&self, prev: LogPosition) -> Option<AppendOutcome> {
        let log = self.durable.log();
        match log.term_at(prev.index) {
            None => Some(AppendOutcome::TooShort { last: log.last_index() }),
            Some(term) if term == prev.term => None,
            Some(term) => {
                // Committed entries match the leader's, so it need not back up over them.
                let first: Index = log.first_index_of(term).max(self.commit.next());
                Some(AppendOutcome::Conflict { term, first })
            }
        }
    }

    /// Stores entries from `leader`, of which the first belongs at `index` (AppendEntries, 3, 4).
    fn merge_into_log(&mut self, mut index: Index, entries: Vec<Entry>, leader: ServerId) {
        for entry in entries {
            match self.durable.log().term_at(index) {
                Some(term) if term == entry.term => {} // already in the log
                Some(_) => {
                    // A leader has all committed entries (§5.4), so a conflict at a committed index
                    // means that safety is already lost. Stop before deleting the entry.
                    assert!(
                        index > self.commit,
                        "leader completeness broken (Figure 3): {} leads {} with a different entry \
                         {index}, but {} is committed on {}",
                        leader,
                        self.term(),
                        self.commit,
                        self.id()
                    );
                    cover!(self, SuffixCut);
                    self.durable.truncate_from(index);
                    self.durable.append(entry);
                }
                None => self.durable.append(entry),
            }
            index = index.next();
        }
    }

    /// Whether a request only repeats entries that the log already has, starting at index `first`.
    /// Only a coverage point needs to know.
    fn is_duplicate(&self, first: Index, entries: &[Entry]) -> bool {
        let is_stored = |(i, entry): (usize, &Entry)| self.term_at(first + i) == Some(entry.term);
        !entries.is_empty() && entries.iter().enumerate().all(is_stored)
    }
}
