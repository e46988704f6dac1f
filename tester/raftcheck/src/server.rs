//! The checks of each step of one server, against its previous state and against its group.

use std::collections::VecDeque;
use std::sync::Arc;

use labrt::events::{self, raft::What};
use parking_lot::Mutex;

use crate::group::{Breach, Checked, Group, breach, breach_at};
use crate::state::{RaftState, Role};

/// The checker's handle for one *life* of a server, which lasts from its start to its crash or
/// shutdown. Clones refer to the same life. The default value belongs to no group and checks
/// nothing.
#[derive(Clone, Default)]
pub struct Server {
    inner: Option<Arc<Inner>>,
}

struct Inner {
    group: Arc<Mutex<Members>>,
    me: usize,
    /// The position of this life in [`Members::lives`].
    life: usize,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.group.lock().lives[self.life] = Observed::default(); // it may have a copy of the log
    }
}

/// A group, and the lives of its servers so far. One lock guards both.
pub(crate) struct Members {
    pub(crate) group: Group,
    lives: Vec<Observed>,
}

impl Members {
    pub(crate) fn new(group: Group) -> Members {
        Members { group, lives: Vec::new() }
    }
}

/// The state of a server when it was last observed.
#[derive(Default)]
struct Observed {
    /// False until the first state of this life has been observed.
    started: bool,
    term: u64,
    vote: Option<usize>,
    leads: bool,
    commit: u64,
    applied: u64,
    first: u64,
    last: u64,
    /// The term in which the server last acknowledged a leader's log, and the highest index
    /// acknowledged in it.
    acknowledged: (u64, u64),
    /// Reads that are not confirmed: the number of the read, and the highest index that any server
    /// had committed when it arrived.
    reads: VecDeque<(u64, u64)>,
    /// Term and command of the entries from `first` on. Kept for servers that do not describe their
    /// changes.
    log: VecDeque<(u64, u64)>,
    /// The last index that the service has received, as the test reports it.
    delivered: u64,
    /// On a leader: matchIndex of each server.
    matched: Vec<u64>,
}

/// The changes of a step, as far as the server describes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Changes {
    pub log: Log,
    /// In this step, the server's own service has taken a snapshot. It must end at an entry that
    /// the service has received.
    pub own_snapshot: bool,
    /// The step has replaced the beginning of the log by a snapshot: its own, or one from a leader.
    pub snapshot: bool,
    /// `Some((term, index))` if the step's reply tells the leader of `term` that this server's log
    /// matches the leader's up to `index`, as [`Message::Matched`] does.
    pub acknowledged: Option<(u64, u64)>,
    /// The step's term and vote are not on disk yet, and no message has revealed them, so a crash
    /// may undo them. Call [`Server::promises`] once they are saved.
    pub unsaved: bool,
}

/// How a step has changed the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Log {
    /// The server does not say what has changed, so the checker compares the whole log with the
    /// previous one.
    #[default]
    Unknown,
    /// No change, except that a snapshot may have replaced the beginning.
    Same,
    /// The entries from this index on are new. The old entries from there on were removed.
    From(u64),
}

/// The state on the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Saved {
    pub term: u64,
    pub voted_for: Option<usize>,
    /// Index of the first entry after the snapshot.
    pub first_index: u64,
    pub last_index: u64,
}

/// A message that a server reports to the checker. See [`Server::sends`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// A request for votes. It proves that the sender has voted for itself.
    RequestVote {
        /// The candidate's term.
        term: u64,
    },
    /// A reply that grants a vote.
    VoteGranted {
        /// The voter's term.
        term: u64,
        /// The server that gets the vote.
        candidate: usize,
    },
    /// Entries, or a heartbeat. It proves that the sender leads.
    AppendEntries {
        /// The leader's term.
        term: u64,
        /// Index of the entry before the first one sent.
        prev_index: u64,
        prev_term: u64,
        /// Term and [`hash`](crate::hash) of each entry.
        entries: Vec<(u64, u64)>,
    },
    /// The acknowledgement that the log equals the leader's up to an index.
    Matched {
        /// The leader's term.
        term: u64,
        index: u64,
    },
}

impl Server {
    pub(crate) fn new(group: Arc<Mutex<Members>>, me: usize) -> Server {
        let mut members = group.lock();
        let life = members.lives.len();
        members.lives.push(Observed::default());
        members.group.starts(me);
        drop(members);
        Server { inner: Some(Arc::new(Inner { group, me, life })) }
    }

    /// Checks the state after a step. Call it after the step was saved and before its messages
    /// leave. The first call after a start supplies the state from which the server starts.
    pub fn observe(&self, state: &impl RaftState) {
        self.observe_changes(state, Changes::default());
    }

    /// [`observe`](Server::observe) for a server that describes the changes of the step. This is
    /// faster.
    pub fn observe_changes(&self, state: &impl RaftState, changes: Changes) {
        if let Err(violation) = self.try_observe(state, changes) {
            violation.report();
        }
    }

    /// Like [`observe_changes`](Server::observe_changes), but returns a violation instead of
    /// stopping the run.
    ///
    /// # Errors
    /// The invariant that this state breaks. After that, further results for this group are
    /// unreliable.
    pub fn try_observe(&self, state: &impl RaftState, changes: Changes) -> Result<(), Violation> {
        self.try_check(|shown, group, me| {
            shown.step(group, me, state, changes)?;
            if let Some((term, index)) = changes.acknowledged {
                shown.acknowledges(group, me, term, index);
            }
            Ok(())
        })
    }

    /// Checks that the last observed state is on the disk. Call it when a message leaves.
    pub fn holds(&self, state: &impl RaftState, saved: Saved) {
        if let Err(breach) = holds(state, saved) {
            self.check(|_, _, _| Err(breach));
        }
    }

    /// Checks a message that the server sends or has just sent.
    pub fn sends(&self, message: &Message) {
        match *message {
            Message::RequestVote { term } => self.check(|_, group, me| group.vote(me, term, me)),
            Message::VoteGranted { term, candidate } => {
                self.check(|_, group, me| group.vote(me, term, candidate));
            }
            Message::AppendEntries { term, prev_index, prev_term, ref entries } => {
                self.replicates(term, (prev_index, prev_term), entries.iter().copied(), 0);
            }
            Message::Matched { term, index } => self.check(|shown, group, me| {
                shown.acknowledges(group, me, term, index);
                Ok(())
            }),
        }
    }

    /// Checks that the server may acknowledge the log of the leader of `term` up to `index`, where
    /// the leader has an entry of term `of`. Call it before [`observe`](Server::observe), so that
    /// the report names a differing log rather than the wrong commit that follows from it.
    pub fn agrees(&self, state: &impl RaftState, term: u64, index: u64, of: u64) {
        if state.term_at(index) == Some(of) {
            return; // the usual case, without a lock
        }
        self.check(|_, _, _| match state.term_at(index) {
            Some(mine) if mine != of => breach_at(
                "log matching", index,
                format!(
                    "acknowledges the log of T{term} up to {index}, an entry of T{of}, but has one of \
                     T{mine} there"
                ),
            ),
            None if index > state.last_index() => breach_at(
                "log matching", index,
                format!(
                    "acknowledges the log of T{term} up to {index}, but its own ends at {}",
                    state.last_index()
                ),
            ),
            _ => Ok(()),
        });
    }

    /// Checks that the server may send an entry of term `of` at `index` as part of its log.
    pub fn sends_entry(&self, state: &impl RaftState, index: u64, of: u64) {
        if state.term_at(index) == Some(of) {
            return;
        }
        self.check(|_, _, _| match state.term_at(index) {
            Some(mine) if mine != of => {
                let detail =
                    format!("sends entry {index} as one of T{of}, but its log has T{mine} there");
                breach_at("log matching", index, detail)
            }
            _ => Ok(()),
        });
    }

    /// Records a message of a leader of `term`. It shows that the log has an entry of `prev_term`
    /// at `prev_index`, followed by `entries` (term and [`hash`](crate::hash)), and that the leader
    /// has committed up to `commit`.
    pub fn replicates(
        &self,
        term: u64,
        (prev_index, prev_term): (u64, u64),
        entries: impl Iterator<Item = (u64, u64)>,
        commit: u64,
    ) {
        self.check(|_, group, me| {
            group.leads(me, term)?;
            let mut before = prev_term;
            if prev_index > 0 {
                group.leader_has(term, prev_index, prev_term, prev_index <= commit)?;
            }
            for (index, (of, command)) in (prev_index + 1..).zip(entries) {
                group.entry(index, of, Some(before), command)?;
                group.leader_has(term, index, of, index <= commit)?;
                before = of;
            }
            Ok(())
        });
    }

    /// Records that the term and the vote of an earlier step are now on the disk, so they survive a
    /// crash.
    pub fn promises(&self, term: u64, vote: Option<usize>) {
        self.check(|_, group, me| {
            group.term(me, term)?;
            vote.map_or(Ok(()), |candidate| group.vote(me, term, candidate))
        });
    }

    /// Whether the server's state has been observed ([`observe`](Server::observe)).
    pub fn shows_state(&self) -> bool {
        let shows = |inner: &Inner| inner.group.lock().lives[inner.life].started;
        self.inner.as_deref().is_some_and(shows)
    }

    /// Records that the server starts with an empty disk.
    pub fn starts_blank(&self) {
        self.check(|_, group, me| {
            group.starts_blank(me);
            Ok(())
        });
    }

    /// Checks the term in which the server starts. It must be the [promised](Server::promises) one
    /// or a later one.
    pub fn starts_in(&self, term: u64) {
        self.check(|_, group, me| group.starts_in(me, term));
    }

    /// Records the term that the server reports, and whether it claims to lead.
    pub fn reports(&self, term: u64, leads: bool) {
        self.check(|shown, group, me| {
            if term < shown.term {
                return breach("monotonic state", fell("term", shown.term, term));
            }
            shown.term = term;
            if leads { group.claims(me, term) } else { Ok(()) }
        });
    }

    /// Records that the server leads this term, or led it a moment ago.
    pub fn leads(&self, term: u64) {
        self.check(|_, group, me| group.claims(me, term));
    }

    /// Records that the service has received this command, as a [`hash`](crate::hash).
    pub fn applied(&self, index: u64, command: u64) {
        self.check(|shown, group, me| {
            if shown.delivered != 0 && index != shown.delivered + 1 {
                let detail = format!(
                    "applies {index} after {}: each index is delivered once and in order, or in a \
                     snapshot (§5.3, §7)",
                    shown.delivered
                );
                return breach_at("monotonic state", index, detail);
            }
            shown.delivered = index;
            group.applies(me, index, command)
        });
    }

    /// Records that the service has received a snapshot that ends at `index`.
    pub fn applied_snapshot(&self, index: u64) {
        self.check(|shown, _, _| {
            if index < shown.delivered {
                let detail = format!("applies a snapshot up to {index} after {}", shown.delivered);
                return breach_at("monotonic state", index, detail);
            }
            shown.delivered = index;
            Ok(())
        });
    }

    /// Records that a read has arrived. Its number increases within a term.
    pub fn read_asked(&self, number: u64) {
        self.check(|shown, group, _| {
            shown.reads.push_back((number, group.committed()));
            Ok(())
        });
    }

    /// Records that the reads up to this number may be answered from a state that includes `index`.
    pub fn read_confirmed(&self, up_to: u64, index: u64) {
        self.check(|shown, _, _| {
            while let Some(&(number, committed)) = shown.reads.front()
                && number <= up_to
            {
                shown.reads.pop_front();
                if index < committed {
                    let detail = format!(
                        "read {number} sees {index}, but {committed} was committed before it"
                    );
                    return breach_at("reads see what is committed", committed, detail);
                }
            }
            Ok(())
        });
    }

    fn check(&self, check: impl FnOnce(&mut Observed, &mut Group, usize) -> Checked) {
        if let Err(violation) = self.try_check(check) {
            violation.report();
        }
    }

    fn try_check(
        &self,
        check: impl FnOnce(&mut Observed, &mut Group, usize) -> Checked,
    ) -> Result<(), Violation> {
        let Some(inner) = self.inner.as_deref() else { return Ok(()) };
        let mut members = inner.group.lock();
        let Members { group, lives } = &mut *members;
        let checked = check(&mut lives[inner.life], group, inner.me);
        checked.map_err(|breach| Violation::of(*breach, group, inner.me))
    }
}

/// A broken invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Violation {
    /// The name of the invariant, as in the table of the [crate](crate).
    pub rule: &'static str,
    /// The group, the server and the observation. A line that begins with `hint:` may follow.
    pub detail: String,
}

impl Violation {
    /// Also emits the evidence, from which the report of the run tells its story.
    #[cold]
    fn of(Breach { rule, index, detail }: Breach, group: &Group, me: usize) -> Violation {
        let what = || What::Violation { rule: rule.to_owned(), index };
        events::emit(|| events::Raft { server: me as u32, what: what() });
        Violation { rule, detail: format!("{}, S{me}: {detail}", group.name()) }
    }

    #[cold]
    fn report(self) {
        labrt::sim::broken(self.rule, &self.detail);
    }
}

fn fell(what: &str, from: u64, to: u64) -> String {
    let t = if what == "term" { "T" } else { "" };
    format!("{what} went from {t}{from} to {t}{to}")
}

fn holds(state: &impl RaftState, saved: Saved) -> Checked {
    let or_none = |vote: Option<usize>| vote.map_or_else(|| "none".into(), |to| format!("S{to}"));
    if (saved.term, saved.voted_for) != (state.term(), state.voted_for()) {
        let detail = format!(
            "sends a message in T{} with vote {}, but the disk has T{} with vote {}",
            state.term(),
            or_none(state.voted_for()),
            saved.term,
            or_none(saved.voted_for)
        );
        return breach("saved before shown", detail);
    }
    if (saved.first_index, saved.last_index) != (state.first_index(), state.last_index()) {
        let detail = format!(
            "sends a message while its log has entries {} to {}, but the disk has {} to {}",
            state.first_index(),
            state.last_index(),
            saved.first_index,
            saved.last_index
        );
        return breach("saved before shown", detail);
    }
    Ok(())
}

impl Observed {
    /// Records that the server has acknowledged the log of the leader of `term` up to `index`.
    fn acknowledges(&mut self, group: &mut Group, me: usize, term: u64, index: u64) {
        let (known, highest) = self.acknowledged;
        let index = if known == term { index.max(highest) } else { index };
        self.acknowledged = (term, index);
        group.matches(me, term, index);
    }

    fn step(
        &mut self,
        group: &mut Group,
        me: usize,
        state: &impl RaftState,
        changes: Changes,
    ) -> Checked {
        let term = state.term();
        if self.started && term < self.term {
            return breach("monotonic state", fell("term", self.term, term));
        }
        if !self.started && (term, state.last_index()) == (0, 0) {
            group.starts_blank(me);
        }
        if term != self.term || !self.started {
            if !changes.unsaved {
                group.term(me, term)?;
            }
            self.leads = false;
        }
        let vote = state.voted_for();
        if let Some(candidate) = vote
            && (term, vote) != (self.term, self.vote)
            && !changes.unsaved
        {
            group.vote(me, term, candidate)?;
        }
        let changed = self.changed_from(state, changes);
        if let Some(first) = changed {
            let cut = first <= self.last && !(changes.snapshot || state.first_index() > self.first);
            if cut && self.started {
                self.cut(term, first)?;
            }
            let mut before = state.term_at(first.wrapping_sub(1));
            // A sole voter becomes leader before its term is saved, so a crash can undo the whole
            // term.
            let may_be_undone = changes.unsaved && !group.knows_term(me, term);
            let is_early = may_be_undone && state.role() == Role::Leader;
            for index in (first..=state.last_index()).filter(|_| !is_early) {
                let (Some(of), Some(command)) = (state.term_at(index), state.command_at(index))
                else {
                    continue;
                };
                group.entry(index, of, before, command)?;
                before = Some(of);
            }
        }
        let (of, acknowledged) = self.acknowledged;
        if of == term && state.last_index() < acknowledged {
            let detail = format!(
                "its log ends at {}, but it acknowledged entries up to {acknowledged} in T{of}",
                state.last_index()
            );
            return breach_at("acknowledged entries", acknowledged, detail);
        }
        if state.role() == Role::Leader {
            self.counts(group, me, term, state)?;
        }
        if state.role() == Role::Leader && !self.leads {
            group.leads(me, term)?;
            if !changes.unsaved {
                group.elected(me, term, state.voters())?;
            }
            group.complete(term, state.first_index(), |index| state.term_at(index))?;
        }
        self.commit_moved(group, state)?;
        self.applied_moved(state, changes)?;
        if state.role() != Role::Leader {
            self.reads.clear();
        }
        self.started = true;
        self.term = term;
        self.vote = vote;
        self.leads = state.role() == Role::Leader;
        self.commit = state.commit_index();
        self.applied = state.last_applied();
        self.first = state.first_index();
        self.last = state.last_index();
        Ok(())
    }

    /// Checks the match indexes of a leader.
    fn counts(&mut self, group: &Group, me: usize, term: u64, state: &impl RaftState) -> Checked {
        if !self.leads || self.term != term {
            self.matched.clear();
        }
        for peer in (0..group.servers()).filter(|peer| *peer != me) {
            let Some(matched) = state.matched(peer) else { continue };
            if self.matched.len() <= peer {
                self.matched.resize(peer + 1, 0);
            }
            let before = std::mem::replace(&mut self.matched[peer], matched);
            if matched == before {
                continue;
            }
            // A match index may fall to 0 when the leader notices that the other server has lost
            // its disk. The reply that makes the leader start over may also acknowledge entries or
            // a snapshot, and then the index falls less far.
            if matched < before && matched > 0 && !group.may_be_recovering(peer) {
                let detail = format!(
                    "its match index for S{peer} fell from {before} to {matched} in T{term}"
                );
                return breach("match index", detail);
            }
            group.counts(term, peer, matched)?;
        }
        Ok(())
    }

    /// The first index at which the log has changed.
    fn changed_from(&mut self, state: &impl RaftState, changes: Changes) -> Option<u64> {
        match changes.log {
            Log::Same => None,
            Log::From(first) => Some(first),
            Log::Unknown => {
                let (first, last) = (state.first_index(), state.last_index());
                let gone = first.saturating_sub(self.first).min(self.log.len() as u64);
                self.log.drain(..gone as usize);
                let entry = |index| Some((state.term_at(index)?, state.command_at(index)?));
                let same = (first..=last)
                    .zip(&self.log)
                    .take_while(|&(index, known)| entry(index) == Some(*known))
                    .count();
                let cut = same < self.log.len();
                self.log.truncate(same);
                let from = first + same as u64;
                self.log.extend((from..=last).map(|index| entry(index).unwrap_or_default()));
                (cut || from <= last).then_some(from)
            }
        }
    }

    /// Checks that the entries from `first` on may be removed or replaced.
    fn cut(&self, term: u64, first: u64) -> Checked {
        if self.leads && self.term == term {
            let detail = format!("a leader replaced its log from {first} on");
            return breach_at("leader append-only", first, detail);
        }
        let (of, acknowledged) = self.acknowledged;
        if of == term && first <= acknowledged {
            let detail = format!(
                "removes the entries from {first} on, but it acknowledged entries up to \
                 {acknowledged} in T{of}"
            );
            return breach_at("acknowledged entries", first, detail);
        }
        if first <= self.commit {
            let detail = format!(
                "removes the entries from {first} on, but its commit index is {}",
                self.commit
            );
            return breach_at("state machine safety", first, detail);
        }
        Ok(())
    }

    fn commit_moved(&self, group: &mut Group, state: &impl RaftState) -> Checked {
        let commit = state.commit_index();
        let known = if self.started { self.commit } else { 0 };
        if commit == known {
            return Ok(());
        }
        if commit < known || commit > state.last_index() {
            let detail = format!(
                "commit index went from {known} to {commit}, the log ends at {}",
                state.last_index()
            );
            return breach("monotonic state", detail);
        }
        if self.started
            && state.role() == Role::Leader
            && let Some(of) = state.term_at(commit)
            && of != state.term()
        {
            let detail = format!(
                "the leader of T{} commits up to {commit}, an entry of T{of}",
                state.term()
            );
            return breach_at("commit rule", commit, detail);
        }
        for index in (known + 1).max(state.first_index().saturating_sub(1))..=commit {
            match state.term_at(index) {
                Some(term) if index < state.first_index() => {
                    group.ends_snapshot(index, term, state.term())?
                }
                Some(term) => group.commits(index, term, state.term())?,
                None => {}
            }
        }
        group.committed_up_to(commit);
        Ok(())
    }

    fn applied_moved(&self, state: &impl RaftState, changes: Changes) -> Checked {
        let (applied, commit) = (state.last_applied(), state.commit_index());
        if self.started && applied < self.applied || applied > commit {
            let detail = format!(
                "applied index went from {} to {applied}, and the commit index is {commit}",
                self.applied
            );
            return breach("monotonic state", detail);
        }
        // Only a leader's snapshot may go beyond the entries that the service has received.
        let given = if changes.own_snapshot { self.applied } else { commit };
        let end = state.first_index().saturating_sub(1);
        if end > given {
            let detail = format!("its snapshot ends at {end}, but its applied index is {given}");
            return breach_at("snapshot within applied", end, detail);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_of_no_group_checks_nothing() {
        let server = Server::default();
        server.reports(5, true);
        server.reports(4, true);
    }
}
