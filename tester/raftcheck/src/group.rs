//! What the checker has learned about a group from all its servers, and the invariants that involve
//! more than one of them.
//!
//! Most of these invariants say that something is unique: the leader of a term, a server's vote in
//! a term, the entry that is committed at an index. So the group remembers the first value that it
//! sees, and compares each later one with it. Reports write `T3` for term 3 and `S1` for server 1,
//! and the caller prefixes them with the name of the server.

use std::collections::{BTreeMap, VecDeque};

/// The number of indexes that a group remembers. Older ones are forgotten.
const MAX_SLOTS: usize = 20_000;

/// Everything that has been observed about one group so far.
///
/// The `record_*` methods add a fact about one server, and return the invariant that it breaks, if
/// any. Servers are numbered from 0, and commands are represented by their hashes.
#[derive(Default)]
pub(crate) struct Group {
    name: String,
    servers: usize,
    /// The leader of each term.
    leaders: BTreeMap<u64, usize>,
    /// The candidate that got the first vote, by term and voter.
    votes: BTreeMap<u64, BTreeMap<usize, usize>>,
    /// The highest term in which each server was seen. Only for servers whose state is observed.
    terms: BTreeMap<usize, u64>,
    /// For each server that has restarted: the latest term that had a leader at that time.
    restarts: BTreeMap<usize, u64>,
    /// Like `restarts`, for each server that has started with an empty disk.
    blank_starts: BTreeMap<usize, u64>,
    /// The term and index up to which each server has acknowledged the log of a leader.
    acknowledgements: BTreeMap<usize, Acknowledgement>,
    /// The facts about each index after `forgotten`.
    slots: VecDeque<Slot>,
    /// The highest index whose slot has been dropped, or 0.
    forgotten: u64,
    /// The highest index that any server has committed.
    commit_index: u64,
}

/// A server's statement that its log matches that of the leader of `term` up to `index`. Later
/// statements compare as greater.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Acknowledgement {
    pub(crate) term: u64,
    pub(crate) index: u64,
}

/// What is known about one log index.
#[derive(Default)]
struct Slot {
    /// The first entry seen at this index. It is kept apart, so that most slots do not allocate.
    first_entry: Option<SeenEntry>,
    /// The entries of other terms that were seen at this index.
    other_entries: Vec<SeenEntry>,
    /// The term of the committed entry.
    committed_term: Option<u64>,
    /// The first term in which a server is known to have committed the entry.
    committed_in: Option<u64>,
    applied: Option<Applied>,
}

/// An entry as it was seen in a log or in a message.
#[derive(Clone, Copy)]
pub(crate) struct SeenEntry {
    pub(crate) term: u64,
    /// The term of the previous entry, if it is known.
    pub(crate) prev_term: Option<u64>,
    pub(crate) command: u64,
}

/// The first command that a service has applied at an index, and the server of that service.
#[derive(Clone, Copy)]
struct Applied {
    command: u64,
    server: usize,
}

/// A broken invariant.
#[derive(Debug)]
pub(crate) struct Breach {
    pub(crate) rule: &'static str,
    /// The log index at which it is broken, if it concerns one entry.
    pub(crate) index: Option<u64>,
    pub(crate) detail: String,
}

/// The result of a check. The error is boxed, so that the result fits into a register.
pub(crate) type Checked = Result<(), Box<Breach>>;

#[cold]
pub(crate) fn breach(rule: &'static str, detail: String) -> Checked {
    Err(Box::new(Breach { rule, index: None, detail }))
}

/// A violation that concerns the entry at `index`. The report then tells the history of that entry.
#[cold]
pub(crate) fn breach_at(rule: &'static str, index: u64, detail: String) -> Checked {
    Err(Box::new(Breach { rule, index: Some(index), detail }))
}

/// The leader of `term` has `found` at `index`, instead of the entry of the term `committed`.
#[cold]
fn incomplete_leader(term: u64, index: u64, committed: u64, found: Option<u64>) -> Checked {
    let found = term_or_none(found);
    let detail = format!(
        "leads T{term} without the entry committed at {index} in T{committed}; has {found} there"
    );
    breach_at("leader completeness", index, detail)
}

fn term_or_none(term: Option<u64>) -> String {
    term.map_or_else(|| "none".to_owned(), |term| format!("T{term}"))
}

impl Group {
    pub(crate) fn new(name: String, servers: usize) -> Group {
        Group { name, servers, ..Group::default() }
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Whether the group has this name, ignoring a suffix such as ` (number 2 of that name)`.
    pub(crate) fn is_called(&self, name: &str) -> bool {
        self.name.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with(" ("))
    }

    pub(crate) fn servers(&self) -> usize {
        self.servers
    }

    pub(crate) fn commit_index(&self) -> u64 {
        self.commit_index
    }

    /// Records that `server` starts or restarts.
    pub(crate) fn record_start(&mut self, server: usize) {
        if let Some((&term, _)) = self.leaders.last_key_value() {
            self.restarts.insert(server, term);
        }
    }

    /// Records that `server` starts with an empty disk, either because it is new or because it
    /// has lost its disk.
    pub(crate) fn record_blank_start(&mut self, server: usize) {
        self.terms.insert(server, 0);
        self.blank_starts.insert(server, self.leaders.keys().next_back().copied().unwrap_or(0));
    }

    /// Whether server `peer` has started with an empty disk after the group's first election. Its
    /// recovery can outlast the leader of that time, so the answer holds for all later terms.
    pub(crate) fn may_be_recovering(&self, peer: usize) -> bool {
        self.blank_starts.get(&peer).is_some_and(|since| *since > 0)
    }

    /// Checks the term in which `server` starts or restarts.
    pub(crate) fn check_start_term(&self, server: usize, term: u64) -> Checked {
        match self.terms.get(&server) {
            Some(&before) if term < before => breach(
                "monotonic state",
                format!(
                    "starts in T{term}, but was in T{before} before: the term is not saved, or not \
                     restored (Figure 2, Persistent state)"
                ),
            ),
            _ => Ok(()),
        }
    }

    /// Records that `server` is in `term`, now or after a restart.
    pub(crate) fn record_term(&mut self, server: usize, term: u64) -> Checked {
        let seen = self.terms.entry(server).or_default();
        if term < *seen {
            return breach("monotonic state", format!("term went from T{seen} to T{term}"));
        }
        *seen = term;
        Ok(())
    }

    /// Whether `server` was recorded in `term`, or in a later one.
    pub(crate) fn knows_term(&self, server: usize, term: u64) -> bool {
        self.terms.get(&server).is_some_and(|seen| *seen >= term)
    }

    /// Records a vote that was saved or sent.
    ///
    /// A second vote is harmless if it goes to the leader of that term, because it elects nobody.
    /// Some Rafts record each leader as their vote, and so does a server that is recovering from
    /// the loss of its disk.
    pub(crate) fn record_vote(&mut self, voter: usize, term: u64, candidate: usize) -> Checked {
        let first = *self.votes.entry(term).or_default().entry(voter).or_insert(candidate);
        if first == candidate || self.leaders.get(&term) == Some(&candidate) {
            return Ok(());
        }
        breach("election safety", format!("voted for S{first} and for S{candidate} in T{term}"))
    }

    /// Records that `server` reports that it leads `term`. Unlike its state or its messages, the
    /// report itself may be what is wrong.
    pub(crate) fn record_claim_to_lead(&mut self, server: usize, term: u64) -> Checked {
        let Err(mut breach) = self.record_leader(server, term) else { return Ok(()) };

        breach.detail = format!("reports that it leads T{term}, so {}", breach.detail);
        if let Some((previous_term, &previous_leader)) = self.leaders.range(..term).next_back()
            && previous_leader == server
            && !breach.detail.contains("\nhint:")
        {
            breach.detail += &format!(
                "\nhint: it has led T{previous_term}; does it report that role with its present \
                 term? If not, a server has voted twice, or a vote was miscounted"
            );
        }
        Err(breach)
    }

    /// Records that `server` leads `term`, as its state or its messages show.
    pub(crate) fn record_leader(&mut self, server: usize, term: u64) -> Checked {
        match self.leaders.insert(term, server) {
            Some(first) if first != server => {
                breach("election safety", self.describe_second_leader(term, first, server))
            }
            _ => Ok(()),
        }
    }

    /// Describes a term with two leaders. The usual cause is a voter that has restarted and
    /// forgotten its vote, so the text names the servers that have restarted in this term.
    #[cold]
    fn describe_second_leader(&self, term: u64, first: usize, second: usize) -> String {
        let restarted: Vec<String> = self
            .restarts
            .iter()
            .filter(|&(&voter, &restart_term)| voter != second && restart_term == term)
            .map(|(voter, _)| format!("S{voter}"))
            .collect();

        let mut detail = format!("T{term} has a second leader; the first was S{first}");
        match restarted.as_slice() {
            [] => {}
            [voter] => {
                detail +=
                    &format!(", and {voter} has restarted since\nhint: has it saved its vote?");
            }
            voters => {
                detail += &format!(", and {} have restarted since", voters.join(" and "));
                detail += "\nhint: have they saved and restored their votes?";
            }
        }
        detail
    }

    /// Checks that a new leader has the votes of a majority of `voters`; `None` means all servers.
    /// The check is skipped unless the state of every voter is observed.
    pub(crate) fn check_majority(
        &self,
        server: usize,
        term: u64,
        voters: Option<Vec<usize>>,
    ) -> Checked {
        let voters = voters.unwrap_or_else(|| (0..self.servers).collect());
        if !voters.iter().all(|voter| self.terms.contains_key(voter)) {
            return Ok(());
        }

        let vote_of = |voter: &usize| self.votes.get(&term)?.get(voter).copied();
        let votes = voters.iter().filter(|voter| vote_of(voter) == Some(server)).count();
        let total = voters.len();
        if votes * 2 <= total {
            let detail = format!(
                "leads T{term}, but only {votes} of {total} servers have recorded a vote for it"
            );
            return breach("election safety", detail);
        }
        Ok(())
    }

    /// Checks that the new leader of `term` has all entries, from `first` on, that leaders of
    /// earlier terms have committed. The votes for an earlier term may arrive so late that a newer
    /// leader has already committed entries; these may be missing.
    pub(crate) fn check_leader_completeness(
        &mut self,
        term: u64,
        first: u64,
        term_at: impl Fn(u64) -> Option<u64>,
    ) -> Checked {
        for index in first..=self.commit_index {
            let Some(slot) = self.slot(index) else { continue };
            let Some(committed) = slot.committed_term else { continue };
            if slot.committed_in.unwrap_or(committed) >= term {
                continue;
            }

            let found = term_at(index);
            if found != Some(committed) {
                return incomplete_leader(term, index, committed, found);
            }
        }
        Ok(())
    }

    /// Records an entry that was seen in a log or in a message, and checks the Log Matching
    /// Property.
    pub(crate) fn record_entry(&mut self, index: u64, entry: SeenEntry) -> Checked {
        let Some(slot) = self.slot(index) else { return Ok(()) };
        let SeenEntry { term, prev_term, command } = entry;
        let mut entries = slot.first_entry.iter_mut().chain(&mut slot.other_entries);
        let Some(known) = entries.find(|known| known.term == term) else {
            match slot.first_entry {
                None => slot.first_entry = Some(entry),
                Some(_) => slot.other_entries.push(entry),
            }
            return Ok(());
        };

        // Comparing the previous entries is enough: by induction, the whole prefixes are equal.
        if let (Some(here), Some(there)) = (prev_term, known.prev_term)
            && here != there
        {
            let detail = format!(
                "entry {index} of T{term} follows T{here} in this log and T{there} in another{}",
                if known.command == command { "" } else { ", which has another command" }
            );
            return breach_at("log matching", index, detail);
        }
        if known.command != command {
            let detail =
                format!("entry {index} of T{term} has different commands in this log and another");
            return breach_at("log matching", index, detail);
        }

        known.prev_term = known.prev_term.or(prev_term);
        Ok(())
    }

    /// Records that a server in `current_term` has committed the entry of `term` at `index`.
    pub(crate) fn record_commit(&mut self, index: u64, term: u64, current_term: u64) -> Checked {
        self.record_commit_as("commits an entry", index, term, current_term)
    }

    /// Like [`Self::record_commit`], for the last entry of the server's snapshot.
    pub(crate) fn record_snapshot_end(
        &mut self,
        index: u64,
        term: u64,
        current_term: u64,
    ) -> Checked {
        let action = "has a snapshot that claims to end with an entry";
        self.record_commit_as(action, index, term, current_term)
    }

    /// Records a committed entry. If it conflicts with another, the report begins with `action`.
    fn record_commit_as(
        &mut self,
        action: &str,
        index: u64,
        term: u64,
        current_term: u64,
    ) -> Checked {
        let Some(slot) = self.slot(index) else { return Ok(()) };
        slot.committed_in = Some(slot.committed_in.unwrap_or(current_term).min(current_term));

        let known = *slot.committed_term.get_or_insert(term);
        if known != term {
            let detail =
                format!("{action} of T{term} at {index}, where one of T{known} is committed");
            return breach_at("state machine safety", index, detail);
        }
        Ok(())
    }

    /// Records that `server` acknowledges the log of the leader of `term` up to `index`.
    pub(crate) fn record_acknowledgement(&mut self, server: usize, term: u64, index: u64) {
        let known = self.acknowledgements.entry(server).or_default();
        *known = (*known).max(Acknowledgement { term, index });
    }

    /// Checks that server `peer` has acknowledged the `matched` entries with which the leader of
    /// `term` credits it.
    pub(crate) fn check_match_index(&self, term: u64, peer: usize, matched: u64) -> Checked {
        if self.acknowledgements.is_empty() {
            return Ok(()); // the servers do not show what they acknowledge
        }

        let acknowledged = match self.acknowledgements.get(&peer) {
            Some(latest) if latest.term == term => latest.index,
            // What the peer acknowledged in this term has been overwritten.
            Some(latest) if latest.term > term => return Ok(()),
            _ => 0,
        };
        if matched > acknowledged {
            let detail = format!(
                "the leader of T{term} counts entries up to {matched} on S{peer}, which has \
                 acknowledged {acknowledged}\nhint: does the match index rise only with a reply \
                 of this term, and does every server have its own id?"
            );
            return breach_at("match index", matched, detail);
        }
        Ok(())
    }

    /// Records that the leader of `term` has an entry of `entry_term` at `index`, and has
    /// committed its log up to `leader_commit`.
    pub(crate) fn record_leader_entry(
        &mut self,
        term: u64,
        index: u64,
        entry_term: u64,
        leader_commit: u64,
    ) -> Checked {
        let Some(slot) = self.slot(index) else { return Ok(()) };
        if let (Some(committed_term), Some(committed_in)) = (slot.committed_term, slot.committed_in)
            && committed_term != entry_term
            && term > committed_in
        {
            return incomplete_leader(term, index, committed_term, Some(entry_term));
        }

        if index <= leader_commit {
            self.record_commit(index, entry_term, term)?;
            self.record_commit_index(index);
        }
        Ok(())
    }

    /// Records a server's commit index.
    pub(crate) fn record_commit_index(&mut self, index: u64) {
        self.commit_index = self.commit_index.max(index);
    }

    /// Records that the service of `server` has received `command` at `index`.
    pub(crate) fn record_applied(&mut self, server: usize, index: u64, command: u64) -> Checked {
        let Some(slot) = self.slot(index) else { return Ok(()) };
        let first = *slot.applied.get_or_insert(Applied { command, server });
        if first.command != command {
            let other = if first.server == server {
                "before".to_owned()
            } else {
                format!("S{} did", first.server)
            };
            let detail = format!(
                "applies another command at {index} than {other}\nhint: a committed entry was \
                 replaced, or an entry is delivered that is not committed, or at a wrong index"
            );
            return breach_at("state machine safety", index, detail);
        }
        Ok(())
    }

    /// The slot of `index`, which is created if necessary. `None` if it has been forgotten.
    #[inline]
    fn slot(&mut self, index: u64) -> Option<&mut Slot> {
        let position = index.checked_sub(self.forgotten + 1)? as usize;
        if position >= self.slots.len() {
            return self.extend_slots(index, position);
        }
        self.slots.get_mut(position)
    }

    /// Adds slots up to that of `index`, which belongs at `position`, and forgets the oldest.
    fn extend_slots(&mut self, index: u64, mut position: usize) -> Option<&mut Slot> {
        // A faulty server may name any index, so do not fill a large gap.
        if position > self.slots.len() + MAX_SLOTS {
            self.slots.clear();
            self.forgotten = index - 1;
            position = 0;
        }

        self.slots.resize_with(position + 1, Slot::default);
        while self.slots.len() > MAX_SLOTS {
            self.slots.pop_front();
            self.forgotten += 1;
        }
        self.slots.back_mut()
    }
}

#[cfg(test)]
mod tests {
    use super::Group;

    /// A candidate loses the election, and then records the winner as its vote.
    #[test]
    fn a_server_may_vote_again_for_the_leader_only() {
        let mut group = Group::new("group 0".to_owned(), 3);
        for (voter, candidate) in [(0, 0), (1, 0), (2, 2)] {
            group.record_term(voter, 1).expect("the first term");
            group.record_vote(voter, 1, candidate).expect("the first vote");
        }
        assert!(group.record_vote(2, 1, 0).is_err(), "a second vote before the election is over");
        group.record_leader(0, 1).expect("the only leader");
        group.record_vote(2, 1, 0).expect("a vote for the leader");
        assert!(group.record_vote(1, 1, 2).is_err(), "a second vote for another than the leader");
    }

    #[test]
    fn a_second_leader_by_report_gets_a_hint_only_if_it_was_the_leader_before() {
        let hinted = |server| {
            let mut group = Group::new("group 0".to_owned(), 3);
            group.record_claim_to_lead(2, 1).expect("the only leader");
            group.record_claim_to_lead(0, 2).expect("the only leader");
            let detail = group.record_claim_to_lead(server, 2).expect_err("a second leader").detail;
            assert!(detail.starts_with("reports that it leads T2, so "), "{detail}");
            detail.contains("\nhint: it has led T1;")
        };
        assert_eq!([1, 2].map(hinted), [false, true]);
    }

    /// `tally_survives_its_operator`, seed 694: a server joins in term 1, and the leader of term 2
    /// starts its recovery over.
    #[test]
    fn a_recovery_may_outlast_a_leader() {
        let mut group = Group::new("group 0".to_owned(), 3);
        group.record_blank_start(1);
        group.record_leader(0, 1).expect("the only leader");
        group.record_blank_start(2);
        group.record_leader(1, 2).expect("the only leader");
        assert!(group.may_be_recovering(2));
        assert!(!group.may_be_recovering(1), "it has started with the group");
    }

    /// A second vote does not count towards the leader's majority.
    #[test]
    fn second_votes_elect_nobody() {
        let mut group = Group::new("group 0".to_owned(), 3);
        for server in 0..3 {
            group.record_term(server, 1).expect("the first term");
            group.record_vote(server, 1, server).expect("the first vote");
        }
        group.record_leader(0, 1).expect("the only leader");
        group.record_vote(1, 1, 0).expect("a vote for the leader");
        assert!(group.check_majority(0, 1, None).is_err());
    }

    /// `snapshot_unreliable_recover_concurrent_partition_kv3b`, seed 259, with the paper's rules:
    /// the last vote for a candidate of term 7 arrives after the leader of term 8 has committed.
    #[test]
    fn a_late_leader_of_an_earlier_term_may_lack_newer_commits() {
        let mut group = Group::new("group 0".to_owned(), 3);
        let leader_commit = 2;
        for (index, entry_term) in [(1, 1), (2, 8)] {
            group
                .record_leader_entry(8, index, entry_term, leader_commit)
                .expect("the leader of term 8 commits");
        }

        group.check_leader_completeness(7, 1, |_| None).expect("elected late");
        assert!(
            group.check_leader_completeness(9, 1, |_| None).is_err(),
            "a later leader has all of them"
        );
        assert!(group.check_leader_completeness(9, 1, |index| (index == 1).then_some(1)).is_err());
    }
}
