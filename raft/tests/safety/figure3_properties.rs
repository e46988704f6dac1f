//! Figure 3: "Raft guarantees that each of these properties is true at all times". The checker
//! examines all servers of a group from outside.
//!
//! It sees every step whose effects leave a server. It keeps its own records and shares no code
//! with the core.

use std::collections::BTreeMap;

use raft_core::consensus::{Effects, Node, View};
use raft_core::messages::{AppendEntriesArgs, AppendOutcome, Reply, Request, VoteKind};
use raft_core::types::{Entry, Index, ServerId, Snapshot, Term};

use crate::disk::Disk;

/// The history of a run, against which each new step is checked. A violation is a panic.
#[derive(Default)]
pub struct Properties {
    /// The leader of each term.
    leaders: BTreeMap<Term, ServerId>,
    /// All entries that were ever in a log, by index and term.
    seen_entries: BTreeMap<(Index, Term), SeenEntry>,
    /// All committed entries, from index 1.
    committed: Vec<CommittedEntry>,
    /// The log of each leader after its last step.
    leader_logs: BTreeMap<ServerId, LeaderLog>,
    /// The vote that each server has given in each term.
    votes: BTreeMap<(ServerId, Term), ServerId>,
    /// The state of each server after its last step or restart.
    last_views: BTreeMap<ServerId, View>,
    /// How often a server has installed a leader's snapshot.
    pub installed_snapshots: usize,
    /// How often a log has lost entries at its end.
    pub truncated_logs: usize,
}

/// An entry as it first appeared in any log. All later copies must agree with it.
struct SeenEntry {
    entry: Entry,
    /// The term of the entry before it.
    prev_term: Term,
}

/// An entry as the first server applied it.
struct CommittedEntry {
    entry: Entry,
    /// The earliest term in which a server has known it to be committed.
    committed_in: Term,
    /// A hash of all entries up to this one, which stands for the state of the service.
    digest: u64,
}

/// The entries after a leader's snapshot, and the term in which it leads.
struct LeaderLog {
    term: Term,
    entries: BTreeMap<Index, Entry>,
}

impl Properties {
    /// Records that a server has restarted, so its commit index and role may have been reset.
    pub fn after_restart(&mut self, node: &Node) {
        self.last_views.insert(node.id(), node.view());
        self.leader_logs.remove(&node.id());
        self.check_log_matching(node);
    }

    /// Records that a server has lost its disk. Its votes are forgotten, and it may vote again for
    /// the leader of its term.
    pub fn forget_votes_of(&mut self, server: ServerId) {
        self.votes.retain(|(voter, _), _| *voter != server);
    }

    /// Checks a server after a step and its saves. `request` is the request that it answered.
    pub fn after_step(
        &mut self,
        node: &Node,
        disk: &Disk,
        request: Option<&Request>,
        effects: &Effects,
    ) {
        let view = node.view();
        if let Some(before) = self.last_views.insert(node.id(), view) {
            check_nothing_decreased(&before, &view);
            if truncates_log(&before, effects) {
                self.truncated_logs += 1;
            }
        }
        if effects.install.is_some() {
            self.installed_snapshots += 1;
        }

        self.check_election_safety(node);
        self.check_leader_append_only(node);
        self.check_log_matching(node);
        self.check_state_machine_safety(node, effects);
        self.check_leader_completeness(node);
        self.check_saved_before_shown(node, disk, request, effects);
    }

    /// Checks that the entries that a step has committed are in the logs of all leaders of later
    /// terms, including leaders that have already been elected.
    pub fn after_commit<'a>(&self, nodes: impl Iterator<Item = &'a Node>) {
        for node in nodes {
            self.check_leader_completeness(node);
        }
    }

    /// The number of entries that any server has applied.
    pub fn committed(&self) -> usize {
        self.committed.len()
    }

    /// The number of terms that have had a leader.
    pub fn elections(&self) -> usize {
        self.leaders.len()
    }

    /// The state of a service that has applied everything up to `index`.
    pub fn digest_at(&self, index: Index) -> u64 {
        let applied = &self.committed[..index.get() as usize];
        applied.last().map_or(0, |committed| committed.digest)
    }
}

/// The five properties.
impl Properties {
    /// "Election Safety: at most one leader can be elected in a given term." (§5.2)
    fn check_election_safety(&mut self, node: &Node) {
        if node.is_leader() {
            let leader = *self.leaders.entry(node.term()).or_insert(node.id());
            assert_eq!(leader, node.id(), "election safety broken: two leaders in {}", node.term());
        }
    }

    /// "Leader Append-Only: a leader never overwrites or deletes entries in its log; it only
    /// appends new entries." (§5.3)
    fn check_leader_append_only(&mut self, node: &Node) {
        if !node.is_leader() {
            self.leader_logs.remove(&node.id());
            return;
        }

        let log: BTreeMap<Index, Entry> =
            node.entries().map(|(index, entry)| (index, entry.clone())).collect();
        if let Some(before) = self.leader_logs.get(&node.id())
            && before.term == node.term()
        {
            // Entries may disappear into a snapshot, but all later ones must be unchanged.
            for (index, entry) in before.entries.range(node.base().index.next()..) {
                assert!(
                    log.get(index) == Some(entry),
                    "leader append-only broken: {} had {entry:?} at {index}, now {:?}",
                    node.id(),
                    log.get(index)
                );
            }
        }
        self.leader_logs.insert(node.id(), LeaderLog { term: node.term(), entries: log });
    }

    /// "Log Matching: if two logs contain an entry with the same index and term, then the logs are
    /// identical in all entries up through the given index." (§5.3)
    ///
    /// The check goes from each entry to the one before it: equal entries have equal predecessors.
    fn check_log_matching(&mut self, node: &Node) {
        let mut prev_term = node.base().term;
        for (index, entry) in node.entries() {
            let seen = self
                .seen_entries
                .entry((index, entry.term))
                .or_insert_with(|| SeenEntry { entry: entry.clone(), prev_term });
            assert!(
                seen.entry == *entry && seen.prev_term == prev_term,
                "log matching broken at {index} of {}: {entry:?} after {prev_term}, elsewhere {:?} \
                 after {}",
                node.id(),
                seen.entry,
                seen.prev_term
            );
            prev_term = entry.term;
        }
    }

    /// "State Machine Safety: if a server has applied a log entry at a given index to its state
    /// machine, no other server will ever apply a different log entry for the same index." (§5.4.3)
    ///
    /// The check also covers two other properties: entries are delivered in order, and a snapshot
    /// equals the state after its entries.
    fn check_state_machine_safety(&mut self, node: &Node, effects: &Effects) {
        if let Some(snapshot) = &effects.install {
            self.check_snapshot(snapshot);
        }

        for index in effects.committed.into_iter().flatten() {
            let entry = node.entry(index).expect("a committed entry can be read");
            let slot = index.get() as usize - 1; // log indexes count from 1

            // The first server to apply an index determines its entry for all others.
            if slot == self.committed.len() {
                let digest = next_digest(self.digest_at(index.prev()), entry);
                self.committed.push(CommittedEntry {
                    entry: entry.clone(),
                    committed_in: node.term(),
                    digest,
                });
            }

            let first = &mut self.committed[slot];
            assert!(
                first.entry == *entry,
                "state machine safety broken at {index}: {} applies {entry:?}, elsewhere {:?}",
                node.id(),
                first.entry
            );
            first.committed_in = first.committed_in.min(node.term());
        }
    }

    /// Checks that a snapshot covers only committed entries, and holds the state that they produce.
    fn check_snapshot(&self, snapshot: &Snapshot) {
        let index = snapshot.last.index;
        assert!(index.get() <= self.committed.len() as u64, "a snapshot of the future: {index}");
        assert_eq!(
            *snapshot.data,
            self.digest_at(index).to_le_bytes(),
            "state machine safety broken: the snapshot at {index} is of another state"
        );
    }

    /// "Leader Completeness: if a log entry is committed in a given term, then that entry will be
    /// present in the logs of the leaders for all higher-numbered terms." (§5.4)
    fn check_leader_completeness(&self, node: &Node) {
        if !node.is_leader() {
            return;
        }

        let in_snapshot = node.base().index.get() as usize;
        for (index, committed) in (1..).map(Index::new).zip(&self.committed).skip(in_snapshot) {
            let CommittedEntry { entry, committed_in, .. } = committed;
            assert!(
                *committed_in >= node.term() || node.entry(index) == Some(entry),
                "leader completeness broken: {} leads {} without {entry:?}, committed at {index} \
                 in {committed_in}",
                node.id(),
                node.term()
            );
        }
    }
}

/// The rules for persistent state, on which the five properties rest.
impl Properties {
    /// Figure 2: "Updated on stable storage before responding to RPCs". The state that a message or
    /// an answer shows is on the server's disk. A server gives only one vote in each term, even
    /// after a restart.
    fn check_saved_before_shown(
        &mut self,
        node: &Node,
        disk: &Disk,
        request: Option<&Request>,
        effects: &Effects,
    ) {
        check_terms_are_saved(node, disk, effects);

        // A positive reply reveals a vote or entries.
        match (request, &effects.reply) {
            (Some(Request::Vote(args)), Some(Reply::Vote(reply)))
                if reply.granted && args.kind != VoteKind::PreVote =>
            {
                assert_eq!(disk.voted_for(), Some(args.candidate), "a vote shown is saved");
                self.check_single_vote(node.id(), reply.term, args.candidate);
            }
            (Some(Request::Append(args)), Some(Reply::Append(reply)))
                if reply.outcome == AppendOutcome::Matched =>
            {
                check_entries_are_saved(disk, args);
            }
            _ => {}
        }

        // A vote request reveals the candidate's vote for itself.
        for call in &effects.messages {
            if let Request::Vote(args) = &call.request
                && args.kind != VoteKind::PreVote
            {
                assert_eq!(disk.voted_for(), Some(node.id()), "a candidate's own vote is saved");
                self.check_single_vote(node.id(), args.term, node.id());
            }
        }
    }

    /// Records a vote, and checks that the voter has given no other one in this term.
    fn check_single_vote(&mut self, voter: ServerId, term: Term, candidate: ServerId) {
        let first_choice = *self.votes.entry((voter, term)).or_insert(candidate);
        assert_eq!(first_choice, candidate, "{voter} votes twice in {term}");
    }
}

/// Whether a step has removed entries from the end of the log that the server had `before` it.
fn truncates_log(before: &View, effects: &Effects) -> bool {
    let old_length = before.last.index.distance_from(before.base.index);
    effects.save.log.is_some_and(|write| write.keep < old_length)
}

/// Checks the values that may only grow while a server runs.
fn check_nothing_decreased(before: &View, now: &View) {
    assert!(now.term >= before.term, "a term falls: {before:?} to {now:?}");
    assert!(now.commit >= before.commit, "a commit index falls: {before:?} to {now:?}");
    assert!(now.applied >= before.applied, "an applied index falls: {before:?} to {now:?}");
}

/// Checks the terms in a step's requests and in its reply. Pre-votes are exempt, because they
/// contain a term that their sender has not entered.
fn check_terms_are_saved(node: &Node, disk: &Disk, effects: &Effects) {
    let request_terms = effects.messages.iter().filter_map(|call| match &call.request {
        Request::Vote(args) if args.kind == VoteKind::PreVote => None,
        request => Some(request.term()),
    });
    for term in request_terms.chain(effects.reply.iter().map(Reply::term)) {
        assert!(disk.term() >= term, "{} shows {term}, saved is {}", node.id(), disk.term());
    }
}

/// Checks that the entries of an accepted request are on the disk, unless the snapshot covers them.
fn check_entries_are_saved(disk: &Disk, args: &AppendEntriesArgs) {
    let saved = disk.read();
    for (offset, entry) in args.entries.iter().enumerate() {
        let index = args.prev.index.next() + offset;
        if index > saved.base.index {
            let slot = index.distance_from(saved.base.index.next());
            assert_eq!(saved.entries.get(slot), Some(entry), "entry {index} was acknowledged");
        }
    }
}

/// The digest after one more entry: FNV-1a over its command, seeded with the previous digest and
/// its term.
fn next_digest(previous: u64, entry: &Entry) -> u64 {
    const FNV_PRIME: u64 = 0x0000_0100_0000_01B3;
    let seed = previous.rotate_left(7) ^ entry.term.get();
    entry.command.iter().fold(seed, |hash, &byte| (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME))
}
