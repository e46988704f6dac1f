//! Steps about Raft servers for a failure whose check has no evidence.
//!
//! Most of them look for something that a correct server seldom does (Figure 2): a leader without a
//! majority of replies, a server that ignores its election timeout, a follower that stays behind.
//! Faults can explain each of these, so such a step names a suspect, and not a cause.

use events::raft::Role;

use super::Weight::{Background, Essential, Helpful, Suspect};
use super::messages::Note;
use super::{Draft, SECOND};
use crate::timeline::{Call, End, Mark, Recorded, State};

/// More heartbeats and retries per second than this, to one follower, count as a flood.
const FLOOD: usize = 50;

impl<'a> Draft<'a> {
    /// What the servers of a group have done last. `named` are those that the failure mentions.
    pub(crate) fn group(&mut self, group: u64, named: &[usize]) {
        let (timeline, end) = (self.timeline, self.end);
        let servers = timeline.servers_of(group);
        self.elections(&servers, &[Helpful, Background]);
        // Crashes and shutdowns are listed with the faults in force, but a kill is not.
        let is_killed =
            |lane: &&usize| matches!(timeline.outage(**lane, end), Some((_, Mark::Killed)));
        servers.iter().filter(is_killed).for_each(|&lane| self.outage(lane));
        let running = servers.iter().filter(|&&lane| !timeline.is_down(lane, end));
        let mut now: Vec<&State> = running.filter_map(|&it| timeline.state_at(it, end)).collect();
        now.sort_by_key(|it| !named.contains(&it.lane));
        let highest = now.iter().map(|it| it.state.term).max().unwrap_or(0);
        // One example is enough, since all servers run the same code.
        let is_overdue = self.is_about_raft()
            && now.iter().any(|it| self.missed_timeout(&servers, it) == Ok(true));
        for leader in now.iter().filter(|it| it.state.role == Role::Leader) {
            self.commit_without_majority(&servers, leader);
            if !self.is_about_raft() {
                continue;
            }
            self.leadership(&servers, leader, named.contains(&leader.lane));
            self.flood(&servers, leader.lane);
            self.silent_leader(&now, leader);
        }
        let is_led = now.iter().any(|it| (it.state.role, it.state.term) == (Role::Leader, highest));
        let candidates = now.iter().filter(|it| it.state.role == Role::Candidate);
        let candidate = candidates.min_by_key(|it| (!named.contains(&it.lane), it.t));
        if let Some(candidate) = candidate.filter(|_| !is_led && !is_overdue) {
            let weight = if self.is_about_raft() { Essential } else { Background };
            self.votes(weight, &servers, candidate, end);
        }
        for server in now.iter().filter(|it| named.contains(&it.lane)) {
            self.deposition(server);
            self.old_snapshot(server, &now);
        }
        now.iter().take(1).for_each(|server| self.growth(server.lane));
        self.progress(group, &servers, &now);
    }

    /// The state in which the server entered the role and the term that it has in `state`.
    pub(super) fn beginning_of(&self, state: &'a State) -> Recorded<&'a State> {
        self.timeline.onset(state, |it| (it.role, it.term))
    }

    pub(super) fn calls_between(
        &self,
        from: usize,
        to: usize,
    ) -> impl DoubleEndedIterator<Item = &'a Call> + use<'a> {
        self.calls().iter().filter(move |it| (it.from, it.to) == (from as i64, to as i64))
    }

    /// Adds the leader's last request to a running server, if the leader has sent that server
    /// nothing for at least a second.
    fn silent_leader(&mut self, running: &[&State], leader: &'a State) {
        let elected = self.beginning_of(leader).unwrap_or(leader).t;
        let others = running.iter().filter(|it| it.lane != leader.lane);
        let last = others.filter_map(|it| self.calls_between(leader.lane, it.lane).next_back());
        let call =
            last.min_by_key(|it| it.sent).filter(|it| it.sent.max(elected) + SECOND <= self.end);
        call.into_iter().for_each(|call| self.exchange(Suspect, call, &[Note::Silence]));
    }

    /// A leader that has sent one server far more heartbeats or retries than it needs.
    pub(super) fn flood(&mut self, servers: &[usize], leader: usize) {
        let end = self.end;
        let is_routine = |it: &&Call| it.sent + SECOND > end && (it.is_heartbeat || it.is_retry);
        let to =
            |&to: &usize| self.calls_between(leader, to).filter(is_routine).collect::<Vec<_>>();
        let calls = servers.iter().map(to).max_by_key(Vec::len).unwrap_or_default();
        if let Some(first) = calls.first().filter(|_| calls.len() > FLOOD) {
            self.exchange(Suspect, first, &[Note::Flood]);
        }
    }

    /// The last commit of the leader, and a server that has been stuck behind its leader for at
    /// least a second.
    fn progress(&mut self, group: u64, servers: &[usize], running: &[&'a State]) {
        let timeline = self.timeline;
        let Some(leader) = timeline.leader_at(servers, self.end).filter(|it| it.has_indexes) else {
            return;
        };
        let (commit, onset) = (leader.state.commit, timeline.onset(leader, |it| it.commit).ok());
        let is_new = |it: &&State| it.t > self.last_start(it.lane) && self.index != Some(commit);
        if let Some(first) = onset.filter(is_new).filter(|_| commit > 0) {
            self.add(Background, first.t, first.lane, &format!("commits up to {commit}"));
        }
        let numbers = |it: &State| (it.state.last, it.state.commit);
        // A follower is not stuck if it lacks only what the leader has just added.
        let earlier = timeline.state_at(leader.lane, self.end.saturating_sub(SECOND));
        let earlier = earlier.filter(|it| it.has_indexes).unwrap_or(leader);
        let mut wants_example = self.is_about_raft();
        for now in running {
            let applied = timeline.applied_at(now.lane, self.end);
            if now.state.commit == leader.state.last.index
                && applied.is_none_or(|it| it >= now.state.commit)
            {
                continue;
            }
            self.group = Some(group);
            let Ok(since) = timeline.onset(now, |it| (it.last, it.commit)) else { continue };
            let is_behind = [earlier, leader].iter().all(|it| numbers(now) != numbers(it))
                || now.state.commit < now.state.last.index;
            if is_behind && wants_example && self.end.saturating_sub(since.t) >= SECOND {
                wants_example = !self.stuck(since, leader);
            }
        }
    }

    /// Adds a follower whose log has not changed since the state `since`, and the leader's last
    /// requests to it. Returns whether it has added them, which requires that the leader has led
    /// for at least a second and that its last request has arrived.
    fn stuck(&mut self, since: &State, leader: &'a State) -> bool {
        let elected = self.beginning_of(leader).unwrap_or(leader).t;
        if elected + SECOND > self.end {
            return false;
        }
        let calls = self.calls_between(leader.lane, since.lane).filter(|it| it.end != End::Open);
        let calls: Vec<&Call> = calls.filter(|it| it.sent >= elected.max(since.t)).collect();
        // A server that the test has cut off is behind for an obvious reason.
        let Some(&last) = calls.last().filter(|it| it.arrived.is_some()) else { return false };
        let (end, commit) = (since.state.last, since.state.commit);
        let text = format!("has a log up to {end} with commit index {commit}, and gets no further");
        self.add(Suspect, since.t, since.lane, &text);
        self.overtaken_snapshot(leader.lane, since.lane);
        // Also show the last reply that was different. It may have claimed a success, although the
        // follower's log has not changed.
        let is_other = |it: &&Call| it.end == End::Answered && it.reply_text != last.reply_text;
        for call in calls.iter().copied().rfind(is_other).into_iter().chain([last]) {
            self.exchange(Essential, self.first_of_series(call), &[Note::Repeats]);
        }
        true
    }

    /// Adds the last request that has gone from the first of two nodes to the second since `since`,
    /// unless a step already shows a call between them.
    pub(super) fn last_request_between(&mut self, lanes: &[usize], since: u64) {
        let &[from, to] = lanes else { return };
        let (end, calls) = (self.end, || self.calls_between(from, to));
        let last = calls().rfind(|it| it.arrived.is_some_and(|t| (since..=end).contains(&t)));
        if let Some(last) = last.filter(|_| !calls().any(|it| self.is_shown(it))) {
            self.exchange(Background, last, &[]);
        }
    }
}
