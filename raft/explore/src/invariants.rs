//! Checks the properties of the paper's Figure 3 across all servers of a group.
//!
//! Some properties concern the past, which no server remembers completely, so [`Promises`] record
//! it. Each check returns the text of its violation. In those texts, `S1` is a server, `T2` a term,
//! and `3@T2` the entry at index 3 with that term.

use crate::server::{Entry, View};

/// Facts about a run that must stay true. They belong to the group, not to a server, so they
/// survive crashes.
#[derive(Clone, PartialEq, Eq, Hash, Default, Debug)]
pub(crate) struct Promises {
    /// The leader of each term, sorted, so that the order of their discovery does not matter.
    leaders: Vec<Leader>,
    /// The entries that any server has ever known to be committed, from index 1 on.
    committed: Vec<Committed>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
struct Leader {
    term: u32,
    server: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Committed {
    entry: Entry,
    /// The term of the server that first knew the entry to be committed. It was committed in this
    /// term or an earlier one. It is set to 0 once all servers have left that term.
    in_term: u32,
}

impl Promises {
    /// Adds the new state of `server`. Returns `None` if it contains no new facts.
    ///
    /// # Errors
    /// If the state contradicts earlier facts.
    pub(crate) fn update(&self, server: usize, view: &View) -> Result<Option<Promises>, String> {
        let is_new_leader = view.leader && self.check_election_safety(server, view.term)?;
        self.check_commit_rule(server, view)?;
        self.check_state_machine_safety(server, view)?;

        let newly_committed = view.log.iter().take(view.commit).skip(self.committed.len());
        if !is_new_leader && newly_committed.len() == 0 {
            return Ok(None);
        }

        let mut updated = self.clone();
        if is_new_leader {
            updated.leaders.push(Leader { term: view.term, server: server as u8 });
            updated.leaders.sort_unstable();
        }
        updated
            .committed
            .extend(newly_committed.map(|&entry| Committed { entry, in_term: view.term }));
        Ok(Some(updated))
    }

    /// Checks that nobody but `server` has led `term`. Returns whether the term had no leader yet.
    fn check_election_safety(&self, server: usize, term: u32) -> Result<bool, String> {
        match self.leaders.iter().find(|leader| leader.term == term) {
            Some(&Leader { server: other, .. }) if usize::from(other) != server => {
                Err(format!("election safety: S{other} and S{server} both lead T{term}"))
            }
            known => Ok(known.is_none()),
        }
    }

    /// Checks that a leader commits new entries only up to one of its own term.
    fn check_commit_rule(&self, server: usize, view: &View) -> Result<(), String> {
        if view.leader
            && view.commit > self.committed.len()
            && let Some(entry) = view.log.get(view.commit - 1)
            && entry.term != view.term
        {
            return Err(format!(
                "commit rule: S{server}, the leader of T{}, commits up to entry {} of T{}, and \
                 only an entry of its own term may be committed by counting (§5.4.2)",
                view.term, view.commit, entry.term
            ));
        }
        Ok(())
    }

    /// Checks that a server's committed entries are those that others have committed before.
    fn check_state_machine_safety(&self, server: usize, view: &View) -> Result<(), String> {
        let applied = view.log.iter().take(view.commit);
        for (index, (entry, known)) in (1..).zip(applied.zip(&self.committed)) {
            if known.entry != *entry {
                return Err(format!(
                    "state machine safety: S{server} applies entry {index}@T{}, another server has \
                     applied @T{} there",
                    entry.term, known.entry.term
                ));
            }
        }
        Ok(())
    }

    /// Removes facts that can no longer be contradicted, because every server is in `term` or a
    /// later one. This lets more states compare equal.
    pub(crate) fn forget_before(&mut self, term: u32) {
        self.leaders.retain(|leader| leader.term >= term);
        for committed in &mut self.committed {
            if committed.in_term < term {
                committed.in_term = 0;
            }
        }
    }

    /// Compares the logs with each other and with the committed entries, after a step of `server`.
    /// `is_fixed` means that every server is a voter and none can lose its disk.
    ///
    /// # Errors
    /// The broken property, with the servers and entries.
    pub(crate) fn check<const N: usize>(
        &self,
        views: [&View; N],
        server: usize,
        is_fixed: bool,
    ) -> Result<(), String> {
        check_terms_ascend(server, views[server])?;
        for other in (0..N).filter(|&other| other != server) {
            check_log_matching(views, server.min(other), server.max(other))?;
        }
        for (leader, view) in views.iter().enumerate().filter(|(_, view)| view.leader) {
            self.check_leader_completeness(leader, view)?;
        }
        if is_fixed { self.check_copies(&views) } else { Ok(()) }
    }

    /// Checks that a leader has all entries that were committed in earlier terms.
    fn check_leader_completeness(&self, leader: usize, view: &View) -> Result<(), String> {
        for (offset, known) in self.committed.iter().enumerate() {
            if known.in_term < view.term && view.log.get(offset) != Some(&known.entry) {
                return Err(format!(
                    "leader completeness: entry {}@T{} is committed, and S{leader}, the leader \
                     of T{}, does not have it",
                    offset + 1,
                    known.entry.term,
                    view.term
                ));
            }
        }
        Ok(())
    }

    pub(crate) fn commits_no_more_than(&self, other: &Promises) -> bool {
        self.committed.len() <= other.committed.len()
    }

    /// Checks that a majority of these servers have all committed entries. By log matching, it is
    /// enough to look for the last one. `voters` is empty if disks may be lost, and that passes.
    ///
    /// # Errors
    /// A description of the last committed entry, and of how many servers have it.
    pub(crate) fn check_copies(&self, voters: &[&View]) -> Result<(), String> {
        let Some(last) = self.committed.last() else { return Ok(()) };
        let index = self.committed.len();
        let copies = voters.iter().filter(|view| view.log.get(index - 1) == Some(&last.entry));
        let copies = copies.count();
        let all = voters.len();
        if 2 * copies > all || all == 0 {
            return Ok(());
        }

        let term = last.entry.term;
        Err(format!(
            "commit rule: entry {index}@T{term} counts as committed, and {copies} of {all} servers \
             have it"
        ))
    }
}

/// Checks that a step which replaces an entry also removes all entries after it. Otherwise they
/// would follow a different entry than on the leader that created them.
///
/// # Errors
/// A description of the replaced entry and the one that was kept.
pub(crate) fn check_truncation(before: &View, after: &View) -> Result<(), String> {
    let mut pairs = (1..).zip(before.log.iter().zip(&after.log));
    let Some((replaced, _)) = pairs.find(|(_, (old, new))| old != new) else { return Ok(()) };
    // This continues after the replaced entry.
    let Some((kept, (entry, _))) = pairs.find(|(_, (old, new))| old == new) else { return Ok(()) };
    Err(format!(
        "log matching: entry {kept}@T{} is kept, although entry {replaced} was replaced",
        entry.term
    ))
}

/// A leader appends entries of its own term, which is the latest, so a log's terms never decrease.
fn check_terms_ascend(server: usize, view: &View) -> Result<(), String> {
    for (index, [previous, entry]) in (2..).zip(view.log.array_windows()) {
        if previous.term > entry.term {
            return Err(format!(
                "log matching: entry {index} of S{server} has a lower term than the entry \
                 before it, which no leader's log can have"
            ));
        }
    }
    Ok(())
}

/// Checks that the logs of servers `a` and `b` are equal up to any index at which their terms are.
fn check_log_matching<const N: usize>(views: [&View; N], a: usize, b: usize) -> Result<(), String> {
    let mut first_difference = None;
    for (index, (of_a, of_b)) in (1..).zip(views[a].log.iter().zip(&views[b].log)) {
        if of_a != of_b {
            first_difference = first_difference.or(Some(index));
        }
        if of_a.term == of_b.term
            && let Some(first) = first_difference
        {
            let term = of_a.term;
            return Err(format!(
                "log matching: S{a} and S{b} both have entry {index}@T{term}, and differ at {first}"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replacing_an_entry_must_remove_those_after_it() {
        let view = |terms: &[u32]| {
            let log = terms.iter().map(|&term| Entry { term, command: 0 }).collect();
            View { term: 3, leader: false, log, commit: 0 }
        };
        let step = |before: &[u32], after: &[u32]| check_truncation(&view(before), &view(after));
        assert!(step(&[1, 3], &[2, 3]).is_err());
        assert!(step(&[1, 1, 3], &[1, 2, 3]).is_err());
        assert_eq!(step(&[1, 3], &[2]), Ok(()));
        assert_eq!(step(&[1, 3], &[1, 3, 3]), Ok(()));
    }
}
