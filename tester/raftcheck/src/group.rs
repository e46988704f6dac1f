//! What the checker has learned about one Raft group from all its servers, and the invariants about
//! terms, votes and acknowledgements that span servers or restarts. [`GroupLog`] has those about
//! log entries.
//!
//! Most of these invariants say that something is unique, such as the leader of a term or a
//! server's vote in a term. So the group remembers the first value that it sees, and compares each
//! later one with it. Reports write `T3` for term 3 and `S1` for server 1, and the caller prefixes
//! them with the name of the server.

use std::collections::BTreeMap;

use crate::breach::{Checked, breach, breach_at};
use crate::group_log::GroupLog;

/// Everything that has been observed about one group so far.
///
/// The `record_*` methods add a fact about one server, and return the invariant that it breaks, if
/// any. Servers are numbered from 0.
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
    /// The entries that the servers have stored, committed and applied.
    pub(crate) log: GroupLog,
}

/// A server's statement that its log matches that of the leader of `term` up to `index`. Later
/// statements compare as greater.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Acknowledgement {
    pub(crate) term: u64,
    pub(crate) index: u64,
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
}

/// Elections (§5.2).
impl Group {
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
        if breach.has_hint() {
            return Err(breach);
        }

        // A deposed leader may pair its old role with its new term when it is asked for them.
        if let Some((previous_term, &previous_leader)) = self.leaders.range(..term).next_back()
            && previous_leader == server
        {
            breach.detail += &format!(
                "\nhint: it has led T{previous_term}; does it report that role with its present \
                 term? If not, a server has voted twice, or a vote was miscounted"
            );
        } else {
            breach.detail += "\nhint: has a server voted twice, or was a vote miscounted? Only a \
                              higher term clears a vote, and a candidate counts each voter of its \
                              current election once (§5.2)";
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
}

/// Replication (§5.3).
impl Group {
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
    fn the_hint_for_a_second_leader_by_report_depends_on_whether_it_was_the_leader_before() {
        let report = |server| {
            let mut group = Group::new("group 0".to_owned(), 3);
            group.record_claim_to_lead(2, 1).expect("the only leader");
            group.record_claim_to_lead(0, 2).expect("the only leader");
            let detail = group.record_claim_to_lead(server, 2).expect_err("a second leader").detail;
            assert!(detail.starts_with("reports that it leads T2, so "), "{detail}");
            detail
        };
        assert!(report(1).contains("\nhint: has a server voted twice"), "{}", report(1));
        assert!(report(2).contains("\nhint: it has led T1;"), "{}", report(2));
    }

    /// A server joins in term 1, and the leader of term 2 starts its recovery over.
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
}
