//! Steps about Raft servers for a failure whose check has no evidence.
//!
//! Most of them look for something that a correct server does not do (Figure 2): a leader without a
//! majority of replies, a commit without a majority of copies, a server that lets a timeout pass.
//! Such a step still states only what the trace shows.

use std::collections::BTreeMap;

use events::raft::Role;

use super::Weight::{Background, Essential, Helpful};
use super::{Draft, SECOND, Weight};
use crate::timeline::{Call, End, Mark, State};

/// No election timeout in the labs is as long as this. In nanoseconds.
const OVERDUE: u64 = 2 * SECOND;
/// No election timeout in the labs is as short as this.
const SOON: u64 = SECOND / 10;
/// The heartbeats and retries per second that no follower needs.
const FLOOD: usize = 50;

impl<'a> Draft<'a> {
    /// What the servers of a group have done last. `named` are those that the failure mentions.
    pub(super) fn group(&mut self, group: u64, named: &[usize]) {
        let (timeline, end) = (self.timeline, self.end);
        let servers = timeline.servers_of(group);
        self.elections(&servers, &[Helpful, Background]);
        let running = servers.iter().filter(|&&lane| !timeline.is_down(lane, end));
        let mut now: Vec<&State> = running.filter_map(|&it| timeline.state_at(it, end)).collect();
        now.sort_by_key(|it| !named.contains(&it.lane));
        let highest = now.iter().map(|it| it.state.term).max().unwrap_or(0);
        // One example is enough, since all servers run the same code.
        let is_overdue = now.iter().any(|it| self.missed_timeout(&servers, it));
        for leader in now.iter().filter(|it| it.state.role == Role::Leader) {
            let is_named = named.contains(&leader.lane);
            self.leadership(&servers, leader, is_named);
            self.commit_without_majority(&servers, leader);
            self.flood(&servers, leader.lane);
            let is_deposed = is_named && leader.state.term < highest;
            if !self.silent_leader(&now, leader) && is_deposed && !is_overdue {
                self.last_heard_from(leader.lane);
            }
        }
        let is_led = now.iter().any(|it| (it.state.role, it.state.term) == (Role::Leader, highest));
        let candidates = now.iter().filter(|it| it.state.role == Role::Candidate);
        let candidate = candidates.min_by_key(|it| (!named.contains(&it.lane), it.t));
        if let Some(candidate) = candidate.filter(|_| !is_led && !is_overdue) {
            self.votes(Essential, &servers, candidate.lane, end);
        }
        for server in now.iter().filter(|it| named.contains(&it.lane)) {
            self.deposition(server);
            self.old_snapshot(server, &now);
        }
        now.iter().take(1).for_each(|server| self.growth(server.lane));
        self.progress(group, &servers, &now);
    }

    /// The first state of the role and the term that a server has in `state`.
    fn beginning_of(&self, state: &'a State) -> &'a State {
        self.first_with(state, |it| (it.state.role, it.state.term))
    }

    /// The earliest state from which on a server has had the same `part` as in `state`.
    fn first_with<P: PartialEq>(&self, state: &'a State, part: impl Fn(&State) -> P) -> &'a State {
        let earlier = self.timeline.states_until(state.t).iter().rev();
        let own = earlier.filter(|it| it.lane == state.lane);
        own.take_while(|it| part(it) == part(state)).last().unwrap_or(state)
    }

    fn calls_between(
        &self,
        from: usize,
        to: usize,
    ) -> impl DoubleEndedIterator<Item = &'a Call> + use<'a> {
        let (calls, end) = (self.timeline.calls.iter(), self.end);
        calls.filter(move |it| (it.from, it.to) == (from as i64, to as i64) && it.sent <= end)
    }

    /// The election of a leader, if the failure names it or if too few servers had replied.
    fn leadership(&mut self, servers: &[usize], leader: &'a State, is_named: bool) {
        let elected = self.beginning_of(leader);
        let requests = self.vote_requests(servers, elected.lane, elected.t);
        let replies = requests.values().filter(|it| is_answered_by(it, elected.t)).count();
        let lacks_majority = !requests.is_empty() && 2 * (replies + 1) <= servers.len();
        if lacks_majority {
            self.votes(Essential, servers, elected.lane, elected.t);
        }
        if let Some(began) = requests.values().map(|call| call.sent).min().filter(|_| is_named) {
            self.early_election(elected.lane, began);
        }
        if lacks_majority || is_named {
            self.election(Essential, elected);
        }
    }

    /// A recent election that a server has started at time `t`, right after a request that should
    /// have reset its timer. A request that it has rejected need not do so.
    fn early_election(&mut self, lane: usize, t: u64) {
        let Some(heard) = self.timeline.last_received(lane, t, "") else { return };
        let is_accepted = heard.call.to == lane as i64
            && heard.call.reply_text >= 0
            && !["false", "rejected"].iter().any(|word| self.reply(heard.call).contains(word));
        if is_accepted && heard.t + SOON > t && t + SECOND > self.end {
            self.last_message(Essential, lane, t, "");
            let text = format!("starts an election {} ms later", (t - heard.t) / 1_000_000);
            self.add(Essential, t, lane, &text);
        }
    }

    /// By receiver, the last request for a vote that a server has sent up to time `t`.
    fn vote_requests(&self, servers: &[usize], lane: usize, t: u64) -> BTreeMap<usize, &'a Call> {
        let is_request =
            |it: &&Call| it.sent <= t && self.timeline.methods.texts[it.method].contains("Vote");
        let last = |&to: &usize| Some((to, self.calls_between(lane, to).rfind(is_request)?));
        servers.iter().filter_map(last).collect()
    }

    /// The last election that a server has started, with the replies that it had by time `t`.
    fn votes(&mut self, weight: Weight, servers: &[usize], lane: usize, t: u64) {
        let requests = self.vote_requests(servers, lane, t);
        let Some(last) = requests.values().max_by_key(|call| call.sent) else { return };
        let mut senders: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (&to, call) in &requests {
            let reply = if is_answered_by(call, t) { self.reply(call) } else { "nothing".into() };
            senders.entry(reply).or_default().push(self.timeline.short(to));
        }
        let got = senders.iter().map(|(reply, from)| format!("{reply} from {}", from.join(", ")));
        let (request, got) = (self.timeline.request_of(last), got.collect::<Vec<_>>().join("; "));
        self.add(weight, last.sent, lane, &format!("sends {request}, and gets {got}"));
    }

    /// The last commit of a leader and the message before it, if only a minority had the entry.
    fn commit_without_majority(&mut self, servers: &[usize], leader: &'a State) {
        let (timeline, index) = (self.timeline, leader.state.commit);
        let commit = self.first_with(leader, |it| it.state.commit);
        let Some((text, copies)) = self.commit_of(servers, commit, index) else { return };
        if commit.state.role == Role::Leader && 2 * copies <= servers.len() {
            self.last_message(Essential, leader.lane, commit.t, "");
            self.add(Essential, commit.t, leader.lane, &text);
            (self.group, self.index) = (timeline.group_of(leader.lane), Some(index));
        }
    }

    /// The last request of a leader to a running server, if that was long ago. Returns whether
    /// there is such a server.
    fn silent_leader(&mut self, running: &[&State], leader: &'a State) -> bool {
        let elected = self.beginning_of(leader).t;
        let others = running.iter().filter(|it| it.lane != leader.lane);
        let last = others.filter_map(|it| self.calls_between(leader.lane, it.lane).next_back());
        let Some(call) = last.min_by_key(|call| call.sent) else { return false };
        let silence = self.end.saturating_sub(call.sent.max(elected));
        if silence >= SECOND {
            let note = format!("; it sends this server nothing more for {}", duration(silence));
            self.exchange(Essential, call, &note);
        }
        silence >= SECOND
    }

    /// The end of a server's leadership, if that is its last change of role, and the message that
    /// came just before.
    fn deposition(&mut self, now: &'a State) {
        let (timeline, changed) = (self.timeline, self.first_with(now, |it| it.state.role));
        let before = changed.t.checked_sub(1).and_then(|t| timeline.state_at(now.lane, t));
        let Some(before) = before.filter(|it| it.state.role == Role::Leader) else { return };
        if self.last_start(now.lane) > before.t {
            return;
        }
        let heard = timeline.last_received(now.lane, changed.t, "");
        if heard.is_some_and(|it| it.t + SOON / 10 > changed.t) {
            self.last_message(Essential, now.lane, changed.t, "");
        }
        let (led, role, term) = (before.state.term, changed.state.role.word(), changed.state.term);
        let text = format!("stops leading T{led}, and is a {role} in T{term}");
        self.add(Essential, changed.t, now.lane, &text);
    }

    /// A leader that has sent one server far more heartbeats or retries than it needs.
    fn flood(&mut self, servers: &[usize], leader: usize) {
        let end = self.end;
        let is_routine = |it: &&Call| it.sent + SECOND > end && (it.is_heartbeat || it.is_retry);
        let to =
            |&to: &usize| self.calls_between(leader, to).filter(is_routine).collect::<Vec<_>>();
        let calls = servers.iter().map(to).max_by_key(Vec::len).unwrap_or_default();
        if let Some(first) = calls.first().filter(|_| calls.len() > FLOOD) {
            let note = format!("; {} such requests follow within a second", calls.len() - 1);
            self.exchange(Essential, first, &note);
        }
    }

    /// The first and the last snapshot of a server, if they have grown to several times the size.
    fn growth(&mut self, lane: usize) {
        let saved = self.timeline.snapshots.iter();
        let mut saved = saved.filter(|it| it.0 == lane && it.1 <= self.end && it.2 > 0);
        let (Some(first), Some(last)) = (saved.next(), saved.next_back()) else { return };
        // Many snapshots grow for good reasons, so the failure must be about their size.
        let observed = self.run.report.lines().next().unwrap_or_default();
        if last.2 >= 4 * first.2 && observed.contains("snapshot too large") {
            for (&(_, t, bytes), which) in [(first, "first"), (last, "latest")] {
                self.add(Essential, t, lane, &format!("saves its {which} snapshot: {bytes} bytes"));
            }
        }
    }

    /// The last request of a server, if one has arrived within the last second.
    fn last_heard_from(&mut self, lane: usize) {
        let has_arrived =
            |it: &&Call| it.arrived.is_some_and(|t| t <= self.end && t + SECOND > self.end);
        let mut calls = self.timeline.calls.iter().filter(|it| it.from == lane as i64);
        let Some(call) = calls.rfind(has_arrived) else { return };
        if let (Ok(to), Some(t)) = (usize::try_from(call.to), call.arrived) {
            self.last_message(Helpful, to, t, "");
        }
    }

    /// A candidate that has stayed in its term for too long, or a follower that has stayed one
    /// without hearing from the leader of its term. Returns whether `now` is such a server.
    fn missed_timeout(&mut self, servers: &[usize], now: &'a State) -> bool {
        let (timeline, began, term) = (self.timeline, self.beginning_of(now), now.state.term);
        let leader = timeline.elections(servers, self.end).into_iter();
        let leader = leader.filter(|it| it.state.term == term && now.state.role == Role::Follower);
        let arrivals = leader.flat_map(|it| self.calls_between(it.lane, now.lane));
        let heard = arrivals.filter_map(|call| call.arrived).filter(|t| *t <= self.end).max();
        let since = heard.unwrap_or(0).max(began.t).max(self.last_start(now.lane));
        let waited = self.end.saturating_sub(since);
        if waited < OVERDUE {
            return false;
        }
        let waited = duration(waited);
        let text = match now.state.role {
            Role::Follower => format!(
                "hears from no leader of its term T{term} for the next {waited}, but starts no \
                 election"
            ),
            Role::Candidate => {
                format!("becomes a candidate in T{term}, and stays one for {waited}")
            }
            Role::PreCandidate | Role::Leader => return false,
        };
        self.add(Essential, since, now.lane, &text);
        if now.state.role == Role::Candidate {
            self.votes(Essential, servers, now.lane, self.end);
        } else if timeline.last_received(now.lane, self.end, "").is_some_and(|it| it.t > since) {
            self.last_message(Essential, now.lane, self.end, "");
        }
        true
    }

    /// A server whose log still begins at the same index, although it has saved another snapshot
    /// since, or although another server has taken one of entries that it has committed.
    fn old_snapshot(&mut self, now: &'a State, running: &[&'a State]) {
        let (timeline, base, commit) = (self.timeline, now.state.base.index, now.state.commit);
        if self.erasure(now.lane).is_some() {
            return;
        }
        let since = self.first_with(now, |it| it.state.base.index);
        let saves =
            timeline.marks.iter().filter(|it| it.0 == now.lane as i64 && it.2 == Mark::Snapshot);
        let mut saves = saves.filter(|it| (since.t..=self.end).contains(&it.1));
        let is_overtaken =
            running.iter().any(|it| (base + 1..commit).contains(&it.state.base.index));
        // The first save may be that of the snapshot itself.
        let own_save = saves.next().filter(|it| it.1 > since.t);
        let has = if base > 0 { format!("a snapshot up to {base}") } else { "no snapshot".into() };
        if let Some(&(_, t, _, text)) = saves.next_back().or(own_save).filter(|_| now.has_indexes) {
            self.add(Essential, since.t, now.lane, &format!("has {has}"));
            self.last_line(now.lane, t, "snapshot");
            let saved = &timeline.texts.texts[text];
            let text = format!("{saved}, but its log still begins after index {base}");
            self.add(Essential, t, now.lane, &text);
        } else if is_overtaken && since.t + SECOND <= self.end {
            let role = now.state.role.word();
            let text =
                format!("has {has}, and takes none as {role} while it commits up to {commit}");
            self.add(Essential, since.t, now.lane, &text);
            // Only a leader's snapshot is certainly its own.
            let leader = running
                .iter()
                .find(|it| it.state.role == Role::Leader && it.state.base.index > base);
            if let Some(leader) = leader {
                let text = format!("takes a snapshot up to {} as leader", leader.state.base.index);
                self.add(
                    Essential,
                    self.first_with(leader, |it| it.state.base).t,
                    leader.lane,
                    &text,
                );
            }
        }
    }

    /// The last commit of the group, and a server that has not followed its leader for a second.
    fn progress(&mut self, group: u64, servers: &[usize], running: &[&'a State]) {
        let timeline = self.timeline;
        let states = timeline.states_until(self.end);
        let of_group = || states.iter().filter(|it| it.has_indexes && servers.contains(&it.lane));
        let highest = of_group().map(|it| it.state.commit).max().unwrap_or(0);
        let first = of_group().find(|it| highest > 0 && it.state.commit == highest);
        if let Some(first) = first.filter(|_| self.index != Some(highest)) {
            let text = format!("commits up to {highest}, the highest commit index of the run");
            self.add(Background, first.t, first.lane, &text);
        }
        let Some(leader) = timeline.leader_at(servers, self.end).filter(|it| it.has_indexes) else {
            return;
        };
        let numbers = |it: &State| (it.state.last, it.state.commit);
        let mut has_example = false;
        for now in running {
            let applied = timeline.applied_at(now.lane, self.end);
            if now.state.commit == leader.state.last.index
                && applied.is_none_or(|it| it >= now.state.commit)
            {
                continue;
            }
            self.group = Some(group);
            let since = self.first_with(now, numbers);
            let is_behind =
                numbers(now) != numbers(leader) || now.state.commit < now.state.last.index;
            if is_behind && !has_example && self.end.saturating_sub(since.t) >= SECOND {
                has_example = self.stuck(since, leader);
            }
        }
    }

    /// A follower whose log has not changed since the state `since`, and its leader's last
    /// attempts. Returns whether these have reached the follower for a second.
    fn stuck(&mut self, since: &State, leader: &'a State) -> bool {
        let elected = self.beginning_of(leader).t;
        if elected + SECOND > self.end {
            return false;
        }
        let calls = self.calls_between(leader.lane, since.lane).filter(|it| it.end != End::Open);
        let calls: Vec<&Call> = calls.filter(|it| it.sent >= elected.max(since.t)).collect();
        // A server that the test has cut off is behind for an obvious reason.
        let Some(&last) = calls.last().filter(|it| it.arrived.is_some()) else { return false };
        let (end, commit) = (since.state.last, since.state.commit);
        let text = format!("has a log up to {end} with commit index {commit}, and gets no further");
        self.add(Essential, since.t, since.lane, &text);
        let content = |it: &Call| (it.request_text, it.reply_text, it.end);
        let count = |call: &Call| calls.iter().filter(|it| content(it) == content(call)).count();
        // The log has not changed since, whatever this other reply has claimed.
        let is_other = |it: &&Call| it.end == End::Answered && it.reply_text != last.reply_text;
        let other = calls.iter().copied().rfind(is_other);
        for call in other.into_iter().chain([last]) {
            let note = match count(call) {
                1 => String::new(),
                count => format!("; this happens {count} times"),
            };
            self.exchange(Essential, call, &note);
        }
        true
    }
}

fn is_answered_by(call: &Call, t: u64) -> bool {
    call.end == End::Answered && call.ended.is_some_and(|ended| ended <= t)
}

fn duration(nanos: u64) -> String {
    format!("{:.1} s", nanos as f64 / 1e9)
}
