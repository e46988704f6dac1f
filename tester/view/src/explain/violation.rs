//! Chooses the *story*, the numbered steps of the report, for a violated rule of Raft (Figure 3).
//!
//! A checker names the rule and the server on which it breaks, the *culprit*, but the mistake is
//! usually earlier and often elsewhere. A rule about an entry gets the history of its index, from
//! `entries.rs`. A rule about elections gets the history of the term. For "election safety" on S1:
//!
//! ```text
//! 2.0 s  S2 votes for S0 in T3
//! 3.0 s  S0 becomes leader of T3 with an empty log
//! 4.0 s  S2 restarts after a crash
//! 5.0 s  S2 votes for S1 in T3                        the cause
//! 6.0 s  S1 becomes leader of T3 with an empty log
//! ```

use std::collections::BTreeMap;

use events::raft::Role;

use super::Weight::{Background, Cause, Essential, Helpful};
use super::{Draft, Step};
use crate::time::{Nanos, RUN_START};
use crate::timeline::{Lane, Message, Rule, ServerState, Violation};

/// A vote that a server has recorded.
struct Vote {
    time: Nanos,
    term: u64,
    /// The number of the candidate in its group.
    candidate: u32,
}

/// A new state of a server within one term.
struct Transition<'a> {
    /// `None` if the server has just entered the term.
    before: Option<&'a ServerState>,
    after: &'a ServerState,
}

impl<'a> Draft<'a> {
    /// Proposes the steps that have led to a violation, and ends the story with it.
    pub(super) fn explain_violation(&mut self, violation: &Violation) {
        let group = self.timeline.group_of(violation.lane);
        let servers = group.map(|group| self.timeline.servers_of(group)).unwrap_or_default();
        self.end = violation.time;
        self.failure = self.violation_step(violation);

        self.add_trigger_of_violation(&servers, violation);
        self.add_history_of_violation(&servers, violation);

        // A picture of the logs would not help to explain two leaders in one term.
        self.log_group = if violation.rule == Rule::ElectionSafety { None } else { group };
        self.log_index = violation.index;
    }

    /// Adds what directly precedes a violation: a restart of the culprit, or a message to it.
    fn add_trigger_of_violation(&mut self, servers: &[Lane], violation: &Violation) {
        let &Violation { lane: culprit, time, rule, .. } = violation;
        self.add_restart(Essential, culprit, time);

        match rule {
            Rule::LeaderCompleteness => self.add_deciding_vote(servers, culprit),
            Rule::ElectionSafety | Rule::ElectionRestriction => {
                if let Some(vote) = self.last_vote_message(culprit) {
                    self.add_arrival(Essential, vote);
                }
            }
            _ => self.add_trigger(culprit, time),
        }
    }

    /// Adds the history of the index or the term that the violated rule is about.
    fn add_history_of_violation(&mut self, servers: &[Lane], violation: &Violation) {
        let &Violation { lane: culprit, rule, index, .. } = violation;
        let is_about_election = matches!(rule, Rule::ElectionSafety | Rule::ElectionRestriction);
        match index {
            Some(index) => self.add_history_of_index(servers, culprit, index),
            None if is_about_election => self.add_history_of_term(servers, culprit),
            None => self.add_latest_elections(servers, &[Background]),
        }

        // Add what else has happened to the culprit during that history.
        match (rule, index) {
            (Rule::MonotonicState, Some(index)) => self.add_applied_beyond(culprit, index),
            (Rule::LogMatching, _) => self.add_last_overwrite(culprit, self.start()),
            _ => {}
        }
        let has_history = index.is_some() || is_about_election;
        let since = if has_history { self.start() } else { RUN_START };
        self.add_recovery(Helpful, culprit, since);
    }

    /// The last step of the story.
    fn violation_step(&self, violation: &Violation) -> Step {
        let name = self.timeline.name(violation.lane);
        let rule = &violation.rule_name;
        let text = match (violation.index, self.timeline.state_at(violation.lane, self.end)) {
            // The entry may have been committed long ago, so its history may lack this commit.
            (Some(index), Some(state)) if violation.rule == Rule::Commit => format!(
                "{name} commits index {index} as leader in T{}, which violates the commit rule",
                state.term
            ),
            // The server may only have stored what another has sent it, so it is not accused.
            (Some(index), _) => format!("the rule \"{rule}\" breaks on {name}, at index {index}"),
            (None, _) => format!("the rule \"{rule}\" breaks on {name}"),
        };
        self.timeline.step(self.end, &[violation.lane], text)
    }

    /// The last message about a vote that a server has received. Its very last message may already
    /// be the reply to a heartbeat.
    fn last_vote_message(&self, server: Lane) -> Option<Message<'a>> {
        self.timeline.last_received_of(server, self.end, |method| method.is_vote)
    }

    /// Adds that a server had applied more than `index` since its last start, if it had.
    fn add_applied_beyond(&mut self, server: Lane, index: u64) {
        let uptime = self.last_start(server)..=self.end;
        let beyond = self.timeline.applied_indexes.iter().rfind(|applied| {
            applied.lane == server && uptime.contains(&applied.time) && applied.value > index
        });
        if let Some(applied) = beyond {
            let action = format!("has applied up to {}", applied.value);
            self.add_action(Essential, applied.time, server, &action);
        }
    }

    /// Adds the candidates and the leaders of the culprit's term, the votes of any server that has
    /// voted twice in it, and the restarts that may explain them.
    fn add_history_of_term(&mut self, servers: &[Lane], culprit: Lane) {
        let Some(&ServerState { term, .. }) = self.timeline.state_at(culprit, self.end) else {
            return;
        };
        let mut leaders = self.timeline.elections(servers, self.end);
        leaders.retain(|leader| leader.term == term);
        for leader in &leaders {
            self.add_election(Essential, leader);
        }

        let transitions = self.transitions_in_term(servers, term);
        self.add_candidacies(&transitions);

        // If no server shows a double vote, its replies may still betray one.
        let double_voters = double_votes(&transitions);
        for (&voter, votes) in &double_voters {
            self.add_double_vote(voter, votes, servers, &leaders);
        }
        if double_voters.is_empty()
            && let [first, second] = leaders[..]
        {
            self.add_shared_voter(servers, first, second);
        }

        self.add_restarts_of_voters(servers, culprit);
    }

    /// Adds the transitions in which a server becomes a candidate.
    fn add_candidacies(&mut self, transitions: &[Transition<'_>]) {
        for Transition { before, after } in transitions {
            if after.role == Role::Candidate && before.is_none_or(|old| old.role != after.role) {
                let action = format!("becomes a candidate in T{}", after.term);
                self.add_action(Helpful, after.time, after.lane, &action);
            }
        }
    }

    /// Adds the restarts during the story, because a server may have forgotten its vote in one.
    fn add_restarts_of_voters(&mut self, servers: &[Lane], culprit: Lane) {
        let since = self.start();
        let deciding_voter = self.last_vote_message(culprit).and_then(|message| message.from);
        for &server in servers {
            let weight = if deciding_voter == Some(server) { Essential } else { Helpful };
            self.add_restart(weight, server, since);
        }
    }

    /// The changes of these servers in a term, as far as the trace shows what they changed from.
    fn transitions_in_term(&self, servers: &[Lane], term: u64) -> Vec<Transition<'a>> {
        let states = self.timeline.states_until(self.end).iter();
        states
            .filter(|state| servers.contains(&state.lane) && state.term == term)
            .filter_map(|after| {
                let before = self.timeline.previous_state(after).ok()?;
                Some(Transition { before: before.filter(|before| before.term == term), after })
            })
            .collect()
    }

    /// Adds the different `votes` of one server in a term that had these `leaders`. Each after the
    /// first is a cause, unless a correct server could have cast it.
    fn add_double_vote(
        &mut self,
        voter: Lane,
        votes: &[Vote],
        servers: &[Lane],
        leaders: &[&ServerState],
    ) {
        // A crash may erase a vote that has not been sent yet, but such a vote elects nobody.
        let first_vote_counts = self.timeline.is_complete()
            && (leaders.len() > 1 || self.last_start(voter) < votes[0].time);

        for (position, vote) in votes.iter().enumerate() {
            // A correct server may record a leader that is already elected as its vote.
            let candidate = servers.get(vote.candidate as usize);
            let is_for_leader = leaders
                .iter()
                .any(|leader| leader.time <= vote.time && Some(&leader.lane) == candidate);

            let is_cause = position > 0 && first_vote_counts && !is_for_leader;
            let action = format!("votes for S{} in T{}", vote.candidate, vote.term);
            self.add_action(if is_cause { Cause } else { Essential }, vote.time, voter, &action);
        }
    }
}

/// The servers that have voted for several candidates, with their first vote for each.
fn double_votes(transitions: &[Transition<'_>]) -> BTreeMap<Lane, Vec<Vote>> {
    let mut votes_by_server: BTreeMap<Lane, Vec<Vote>> = BTreeMap::new();
    for Transition { before, after } in transitions {
        let Some(candidate) = after.vote else { continue };
        let has_changed = before.is_none_or(|before| before.vote != after.vote);

        let votes = votes_by_server.entry(after.lane).or_default();
        if has_changed && votes.iter().all(|vote| vote.candidate != candidate) {
            votes.push(Vote { time: after.time, term: after.term, candidate });
        }
    }
    votes_by_server.retain(|_, votes| votes.len() > 1);
    votes_by_server
}
