//! What the checker has learned about a group from all its servers, and the invariants that involve
//! more than one of them.

use std::collections::{BTreeMap, VecDeque};

/// The number of indexes that a group remembers. Older ones are forgotten.
const KEPT: usize = 20_000;

/// Everything that has been observed about one group so far.
///
/// Each method records a fact about one server and returns the invariant that it breaks, if any.
#[derive(Default)]
pub(crate) struct Group {
    name: String,
    servers: usize,
    /// The leader of each term.
    leaders: BTreeMap<u64, usize>,
    /// Votes by term and voter.
    votes: BTreeMap<u64, BTreeMap<usize, usize>>,
    /// The highest term in which each server was seen. Only for servers whose state is observed.
    terms: BTreeMap<usize, u64>,
    /// For each server that has restarted: the latest term that had a leader at that time.
    restarts: BTreeMap<usize, u64>,
    /// Like `restarts`, for each server that has started with an empty disk.
    blank_starts: BTreeMap<usize, u64>,
    /// The term and index up to which each server has acknowledged the log of a leader.
    matches: BTreeMap<usize, (u64, u64)>,
    /// The facts about each index after `forgotten`.
    slots: VecDeque<Slot>,
    forgotten: u64,
    /// The highest index that any server has committed.
    committed: u64,
}

#[derive(Default)]
struct Slot {
    /// The first entry seen at this index.
    seen: Option<SeenEntry>,
    /// Other entries that were seen at this index: nearly always none.
    others: Vec<SeenEntry>,
    /// The term of the committed entry.
    committed: Option<u64>,
    /// The first term in which a server is known to have committed the entry.
    committed_in: Option<u64>,
    /// The command that a service has applied here, and the server of that service.
    applied: Option<(u64, usize)>,
}

#[derive(Clone, Copy)]
struct SeenEntry {
    term: u64,
    /// The term of the previous entry, if it is known.
    before: Option<u64>,
    command: u64,
}

/// A broken invariant.
#[derive(Debug)]
pub(crate) struct Breach {
    pub(crate) rule: &'static str,
    /// The log index at which it is broken, if it concerns one entry.
    pub(crate) index: Option<u64>,
    pub(crate) detail: String,
}

/// Boxed, so that the result of a check that holds fits into a register.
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

fn or_none(term: Option<u64>) -> String {
    term.map_or_else(|| "none".to_owned(), |term| format!("T{term}"))
}

impl Group {
    pub(crate) fn new(name: String, servers: usize) -> Group {
        Group { name, servers, ..Group::default() }
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn is_called(&self, name: &str) -> bool {
        self.name.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with(" ("))
    }

    pub(crate) fn servers(&self) -> usize {
        self.servers
    }

    pub(crate) fn committed(&self) -> u64 {
        self.committed
    }

    /// Records that server `me` starts or restarts.
    pub(crate) fn starts(&mut self, me: usize) {
        if let Some((&term, _)) = self.leaders.last_key_value() {
            self.restarts.insert(me, term);
        }
    }

    /// Records that server `me` starts with an empty disk, either because it is new or because it
    /// has lost its disk.
    pub(crate) fn starts_blank(&mut self, me: usize) {
        self.terms.insert(me, 0);
        self.blank_starts.insert(me, self.leaders.keys().next_back().copied().unwrap_or(0));
    }

    /// Whether server `peer` has started with an empty disk after the group's first election. Its
    /// recovery can outlast the leader of that time, so the answer holds for all later terms.
    pub(crate) fn may_be_recovering(&self, peer: usize) -> bool {
        self.blank_starts.get(&peer).is_some_and(|since| *since > 0)
    }

    /// Checks the term in which server `me` starts or restarts.
    pub(crate) fn starts_in(&self, me: usize, term: u64) -> Checked {
        match self.terms.get(&me) {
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

    /// Records that server `me` is in `term`, now or after a restart.
    pub(crate) fn term(&mut self, me: usize, term: u64) -> Checked {
        let seen = self.terms.entry(me).or_default();
        if term < *seen {
            return breach("monotonic state", format!("term went from T{seen} to T{term}"));
        }
        *seen = term;
        Ok(())
    }

    /// Whether server `me` was recorded in `term`, or in a later one.
    pub(crate) fn knows_term(&self, me: usize, term: u64) -> bool {
        self.terms.get(&me).is_some_and(|seen| *seen >= term)
    }

    /// Records a vote that was saved or sent.
    ///
    /// A second vote is harmless if it goes to the leader of that term, because it elects nobody.
    /// Some Rafts record each leader as their vote, and so does a server that is recovering from
    /// the loss of its disk.
    pub(crate) fn vote(&mut self, voter: usize, term: u64, candidate: usize) -> Checked {
        let first = *self.votes.entry(term).or_default().entry(voter).or_insert(candidate);
        if first == candidate || self.leaders.get(&term) == Some(&candidate) {
            return Ok(());
        }
        breach("election safety", format!("voted for S{first} and for S{candidate} in T{term}"))
    }

    /// Records that server `me` reports that it leads `term`. Unlike its state or its messages, the
    /// report itself may be what is wrong.
    pub(crate) fn claims(&mut self, me: usize, term: u64) -> Checked {
        self.leads(me, term).map_err(|mut breach| {
            let before = self.leaders.range(..term).next_back();
            let led = before.filter(|(_, leader)| **leader == me).map(|(term, _)| *term);
            breach.detail = format!("reports that it leads T{term}, so {}", breach.detail);
            if let Some(led) = led.filter(|_| !breach.detail.contains("\nhint:")) {
                breach.detail += &format!(
                    "\nhint: it has led T{led}; does it report that role with its present term? If \
                     not, a server has voted twice, or a vote was miscounted"
                );
            }
            breach
        })
    }

    /// Records that server `me` leads `term`, as its state or its messages show.
    pub(crate) fn leads(&mut self, me: usize, term: u64) -> Checked {
        let Some(other) = self.leaders.insert(term, me).filter(|other| *other != me) else {
            return Ok(());
        };
        let mut detail = format!("T{term} has a second leader; the first was S{other}");
        let restarts = self.restarts.iter().filter(|(voter, at)| **voter != me && **at == term);
        match &restarts.map(|(voter, _)| format!("S{voter}")).collect::<Vec<_>>()[..] {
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
        breach("election safety", detail)
    }

    /// Checks that a new leader has the votes of a majority of `voters`; `None` means all servers.
    /// The check is skipped unless the state of every voter is observed.
    pub(crate) fn elected(&self, me: usize, term: u64, voters: Option<Vec<usize>>) -> Checked {
        let voters = voters.unwrap_or_else(|| (0..self.servers).collect());
        let cast = self.votes.get(&term);
        let is_for_me = |voter: &&usize| cast.is_some_and(|cast| cast.get(voter) == Some(&me));
        let (votes, of) = (voters.iter().filter(is_for_me).count(), voters.len());
        if voters.iter().all(|voter| self.terms.contains_key(voter)) && votes * 2 <= of {
            let detail = format!(
                "leads T{term}, but only {votes} of {of} servers have recorded a vote for it"
            );
            return breach("election safety", detail);
        }
        Ok(())
    }

    /// Checks that the new leader of `term` has all entries, from `first` on, that leaders of
    /// earlier terms have committed. The votes for an earlier term may arrive so late that a newer
    /// leader has already committed entries; these may be missing.
    pub(crate) fn complete(
        &mut self,
        term: u64,
        first: u64,
        term_at: impl Fn(u64) -> Option<u64>,
    ) -> Checked {
        for index in first..=self.committed {
            let Some(slot) = self.slot(index) else { continue };
            let Some(committed) = slot.committed else { continue };
            if slot.committed_in.unwrap_or(committed) >= term {
                continue;
            }
            let found = term_at(index);
            if found != Some(committed) {
                return breach_at(
                    "leader completeness",
                    index,
                    format!(
                        "leads T{term} without the entry committed at {index} in T{committed}; has {} there",
                        or_none(found)
                    ),
                );
            }
        }
        Ok(())
    }

    /// Records an entry that was seen in a log or in a message, and checks the Log Matching
    /// Property.
    pub(crate) fn entry(
        &mut self,
        index: u64,
        term: u64,
        before: Option<u64>,
        command: u64,
    ) -> Checked {
        let Some(slot) = self.slot(index) else { return Ok(()) };
        let fresh = SeenEntry { term, before, command };
        let mut known = slot.seen.iter_mut().chain(&mut slot.others);
        let Some(known) = known.find(|known| known.term == term) else {
            match slot.seen {
                None => slot.seen = Some(fresh),
                Some(_) => slot.others.push(fresh),
            }
            return Ok(());
        };
        let known_before = known.before;
        let follows_another = matches!((known_before, before), (Some(a), Some(b)) if a != b);
        if !follows_another && known.command != command {
            let detail =
                format!("entry {index} of T{term} has different commands in this log and another");
            return breach_at("log matching", index, detail);
        }
        if follows_another {
            let detail = format!(
                "entry {index} of T{term} follows {} in this log and {} in another{}",
                or_none(before),
                or_none(known_before),
                if known.command == command { "" } else { ", which has another command" }
            );
            return breach_at("log matching", index, detail);
        }
        known.before = known_before.or(before);
        Ok(())
    }

    /// Records that a server in the term `now` has committed the entry of `term` at `index`.
    pub(crate) fn commits(&mut self, index: u64, term: u64, now: u64) -> Checked {
        self.commits_as("commits an entry", index, term, now)
    }

    /// Like [`commits`](Self::commits), for the last entry of the server's snapshot.
    pub(crate) fn ends_snapshot(&mut self, index: u64, term: u64, now: u64) -> Checked {
        self.commits_as("has a snapshot that claims to end with an entry", index, term, now)
    }

    fn commits_as(&mut self, what: &str, index: u64, term: u64, now: u64) -> Checked {
        let Some(slot) = self.slot(index) else { return Ok(()) };
        slot.committed_in = Some(slot.committed_in.map_or(now, |since| since.min(now)));
        let known = *slot.committed.get_or_insert(term);
        if known != term {
            let detail =
                format!("{what} of T{term} at {index}, where one of T{known} is committed");
            return breach_at("state machine safety", index, detail);
        }
        Ok(())
    }

    /// Records that server `me` acknowledges the log of the leader of `term` up to `index`.
    pub(crate) fn matches(&mut self, me: usize, term: u64, index: u64) {
        let known = self.matches.entry(me).or_default();
        *known = (*known).max((term, index));
    }

    /// Checks that server `peer` has acknowledged the `matched` entries with which the leader of
    /// `term` credits it.
    pub(crate) fn counts(&self, term: u64, peer: usize, matched: u64) -> Checked {
        if self.matches.is_empty() {
            return Ok(()); // the servers do not show what they acknowledge
        }
        let acknowledged = match self.matches.get(&peer) {
            Some(&(of, index)) if of == term => index,
            Some(&(of, _)) if of > term => return Ok(()),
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

    /// Records that the leader of `term` has an entry of term `of` at `index`, committed or not.
    pub(crate) fn leader_has(
        &mut self,
        term: u64,
        index: u64,
        of: u64,
        committed: bool,
    ) -> Checked {
        let Some(slot) = self.slot(index) else { return Ok(()) };
        if let (Some(known), Some(since)) = (slot.committed, slot.committed_in)
            && known != of
            && term > since
        {
            let detail = format!(
                "leads T{term} without the entry committed at {index} in T{known}; has T{of} there"
            );
            return breach_at("leader completeness", index, detail);
        }
        if committed {
            self.commits(index, of, term)?;
            self.committed_up_to(index);
        }
        Ok(())
    }

    /// Records a server's commit index.
    pub(crate) fn committed_up_to(&mut self, index: u64) {
        self.committed = self.committed.max(index);
    }

    /// Records that the service of server `me` has received `command` at `index`.
    pub(crate) fn applies(&mut self, me: usize, index: u64, command: u64) -> Checked {
        let Some(slot) = self.slot(index) else { return Ok(()) };
        let (known, by) = *slot.applied.get_or_insert((command, me));
        if known != command {
            let by = if by == me { "before".to_owned() } else { format!("S{by} did") };
            let detail = format!(
                "applies another command at {index} than {by}\nhint: a committed entry was \
                 replaced, or an entry is delivered that is not committed, or at a wrong index"
            );
            return breach_at("state machine safety", index, detail);
        }
        Ok(())
    }

    #[inline]
    fn slot(&mut self, index: u64) -> Option<&mut Slot> {
        let at = index.checked_sub(self.forgotten + 1)? as usize;
        if at >= self.slots.len() {
            return self.new_slot(index, at);
        }
        self.slots.get_mut(at)
    }

    fn new_slot(&mut self, index: u64, mut at: usize) -> Option<&mut Slot> {
        if at > self.slots.len() + KEPT {
            self.slots.clear();
            self.forgotten = index - 1;
            at = 0;
        }
        self.slots.resize_with(at + 1, Slot::default);
        while self.slots.len() > KEPT {
            self.slots.pop_front();
            self.forgotten += 1;
        }
        let at = index.checked_sub(self.forgotten + 1)? as usize;
        self.slots.get_mut(at)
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
            group.term(voter, 1).expect("the first term");
            group.vote(voter, 1, candidate).expect("the first vote");
        }
        assert!(group.vote(2, 1, 0).is_err(), "a second vote before the election is over");
        group.leads(0, 1).expect("the only leader");
        group.vote(2, 1, 0).expect("a vote for the leader");
        assert!(group.vote(1, 1, 2).is_err(), "a second vote for another than the leader");
    }

    #[test]
    fn a_second_leader_by_report_gets_a_hint_only_if_it_was_the_leader_before() {
        let hinted = |me| {
            let mut group = Group::new("group 0".to_owned(), 3);
            group.claims(2, 1).expect("the only leader");
            group.claims(0, 2).expect("the only leader");
            let detail = group.claims(me, 2).expect_err("a second leader").detail;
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
        group.starts_blank(1);
        group.leads(0, 1).expect("the only leader");
        group.starts_blank(2);
        group.leads(1, 2).expect("the only leader");
        assert!(group.may_be_recovering(2));
        assert!(!group.may_be_recovering(1), "it has started with the group");
    }

    /// A second vote does not count towards the leader's majority.
    #[test]
    fn second_votes_elect_nobody() {
        let mut group = Group::new("group 0".to_owned(), 3);
        for server in 0..3 {
            group.term(server, 1).expect("the first term");
            group.vote(server, 1, server).expect("the first vote");
        }
        group.leads(0, 1).expect("the only leader");
        group.vote(1, 1, 0).expect("a vote for the leader");
        assert!(group.elected(0, 1, None).is_err());
    }

    /// `snapshot_unreliable_recover_concurrent_partition_kv3b`, seed 259, with the paper's rules:
    /// the last vote for a candidate of term 7 arrives after the leader of term 8 has committed.
    #[test]
    fn a_late_leader_of_an_earlier_term_may_lack_newer_commits() {
        let mut group = Group::new("group 0".to_owned(), 3);
        for (index, of) in [(1, 1), (2, 8)] {
            group.leader_has(8, index, of, true).expect("the leader of term 8 commits");
        }
        group.complete(7, 1, |_| None).expect("elected late");
        assert!(group.complete(9, 1, |_| None).is_err(), "a later leader has all of them");
        assert!(group.complete(9, 1, |index| (index == 1).then_some(1)).is_err());
    }
}
