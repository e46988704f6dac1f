//! Compares the claims in a sentence of a failure report with the recorded states of the servers.
//!
//! A claim holds if its server had, at the claim's moment, one state that agrees with all of its
//! fields. A claim may refer to earlier ones: in "S0 commits entry 2 of T2 …, when 1 of 3 servers
//! have it", the second names neither a server nor an entry. So the [`Verifier`] remembers those
//! that were mentioned last, the sentence's *topic*.

use view::audit::{RealState, Sentence, Statements};

use super::parse::{Claim, Field};
use super::{At, Server, find_server};

/// How long a restarted server may need to show its state: the length of [`At::Start`].
const START_NS: u64 = 10_000_000;

/// Checks the claims of one sentence, from left to right.
pub(super) struct Verifier<'a> {
    run: &'a Statements,
    sentence: &'a Sentence,
    topic: Topic<'a>,
}

/// The server and the log entry that the sentence has mentioned last.
struct Topic<'a> {
    server: &'a str,
    entry_index: u64,
    entry_term: u64,
}

impl<'a> Verifier<'a> {
    pub fn new(run: &'a Statements, sentence: &'a Sentence) -> Verifier<'a> {
        let topic = Topic { server: &sentence.node, entry_index: 0, entry_term: 0 };
        Verifier { run, sentence, topic }
    }

    /// Makes whatever `claim` mentions the topic. Call this before checking the claim.
    pub fn follow_topic(&mut self, claim: &Claim<'a>) {
        for &field in &claim.fields {
            match field {
                Field::Server(name) => self.topic.server = name,
                Field::EntryIndex(index) | Field::CommittedEntryIndex(index) => {
                    self.topic.entry_index = index;
                }
                Field::HasEntryOfTerm(term) | Field::LacksEntryOfTerm(term) => {
                    self.topic.entry_term = term;
                }
                _ => {}
            }
        }
    }

    /// Whether a claim holds. `None` if its moment or the states of its server were not recorded.
    pub fn holds(&self, claim: &Claim<'_>) -> Option<bool> {
        let period = claim.at.period(self.sentence)?;
        let Server { group, node } = self.subject_of(claim)?;
        if !self.run.states.contains_key(node) {
            return None;
        }

        let agrees_with_claim =
            |state| claim.fields.iter().all(|&field| self.agrees(state, field, group, period));
        Some(self.states(node, period).any(agrees_with_claim))
    }

    /// The server that a claim is about: the sender of the sentence's RPC, or the topic.
    fn subject_of(&self, claim: &Claim<'_>) -> Option<Server<'a>> {
        match (claim.at, &self.sentence.call) {
            (At::Sent | At::Ended, Some((sender, _))) => find_server(self.run, sender),
            _ => find_server(self.run, self.topic.server),
        }
    }

    /// The states that a node had during a period, including the one in which it began.
    fn states(&self, node: &str, period: Period) -> impl Iterator<Item = &'a RealState> {
        let changes = self.run.states.get(node).map_or(&[][..], Vec::as_slice);
        let first = changes.partition_point(|(time, _)| *time < period.from).saturating_sub(1);
        changes[first..]
            .iter()
            .take_while(move |(time, _)| *time <= period.to)
            .map(|(_, state)| state)
    }

    /// Whether a state of a server in `group` has the value that a field claims.
    fn agrees(&self, state: &RealState, field: Field<'_>, group: u64, period: Period) -> bool {
        let snapshot_end = state.log.first().copied().unwrap_or_default();
        let log_end = state.log.last().copied().unwrap_or_default();
        match field {
            Field::Role(role) => state.role == role,
            Field::Term(term) => state.term == term,
            Field::LastIndex(index) => log_end.index == index,
            Field::LastTerm(term) => log_end.term == term,
            Field::CommitIndex(index) => state.commit == index,
            Field::CommittedEntryIndex(index) => state.commit >= index,
            Field::SnapshotIndex(index) => snapshot_end.index == index,
            Field::HasSnapshot(has_snapshot) => state.has_snapshot == has_snapshot,
            Field::HasEntryOfTerm(_) => self.has_entry(state),
            Field::LacksEntryOfTerm(_) => !self.has_entry(state),
            Field::Copies(count) => self.may_have_copies(count as usize, group, period),
            Field::Server(_) | Field::EntryIndex(_) | Field::Unchecked => true,
        }
    }

    /// Whether a log has the topic's entry. `state.log` lists the snapshot's last entry, and then
    /// the last entry of each term.
    fn has_entry(&self, state: &RealState) -> bool {
        match state.log.iter().position(|last| self.topic.entry_index <= last.index) {
            // The index is beyond the log, or within the snapshot.
            None | Some(0) => false,
            Some(position) => state.log[position].term == self.topic.entry_term,
        }
    }

    /// Whether `count` servers of a group have the topic's entry. A server that gets the entry at
    /// this very instant may count or not.
    fn may_have_copies(&self, count: usize, group: u64, period: Period) -> bool {
        let has_entry = |state| self.has_entry(state);
        let servers = self.run.servers.values().filter(|(own_group, _)| *own_group == group);
        let possible = servers.filter(|(_, node)| self.states(node, period).any(has_entry));
        let certain = possible.clone().filter(|(_, node)| self.states(node, period).all(has_entry));
        let min_count = if self.has_rival_command() { 1 } else { certain.count() };
        (min_count..=possible.count()).contains(&count)
    }

    /// Whether the report shows two commands with the index and the term of the topic's entry,
    /// which only a faulty Raft produces. The report counts the copies of each separately. The
    /// recorded states have no commands, so they give only the sum of both counts.
    fn has_rival_command(&self) -> bool {
        let Topic { entry_index, entry_term, .. } = self.topic;
        let step = format!("appends a different entry {entry_index} of T{entry_term}:");
        self.run.sentences.iter().any(|sentence| sentence.text.contains(&step))
    }
}

/// A period of the run, in nanoseconds. It includes both ends.
#[derive(Clone, Copy)]
struct Period {
    from: u64,
    to: u64,
}

impl At {
    /// The period that this means for a sentence, or `None` if that has no such RPC.
    fn period(self, sentence: &Sentence) -> Option<Period> {
        let Sentence { t: step, end, .. } = *sentence;
        let [sent, arrived, ended] = sentence.call.as_ref().map_or([None; 3], |(_, times)| *times);
        let instant = |time| Period { from: time, to: time };
        Some(match self {
            At::Step => instant(step),
            At::Start => Period { from: step, to: step + START_NS },
            At::Earlier => Period { from: 0, to: step },
            At::Later => Period { from: step, to: end },
            At::End => instant(end),
            At::Sent => instant(sent?),
            At::Arrived => instant(arrived.or(sent)?),
            At::Ended => instant(ended?),
        })
    }
}
