//! Steps about elections: the votes that made a leader, and timers that ran out early or never.

use std::collections::BTreeMap;

use events::raft::{self, Role};

use super::Weight::{Essential, Helpful, Suspect};
use super::messages::{Note, duration, is_same_request};
use super::{Draft, SECOND, Weight};
use crate::timeline::{Call, End, Recorded, State};

/// No election timeout in the labs is as long as this. In nanoseconds.
const ABOVE_ANY_TIMEOUT: u64 = 2 * SECOND;
/// No election timeout in the labs is as short as this.
const BELOW_ANY_TIMEOUT: u64 = SECOND / 10;
/// A test that has to poll a server learns of a new term this much later.
const POLL_INTERVAL: u64 = SECOND / 250;

impl<'a> Draft<'a> {
    /// Adds the election of a leader, if the failure names that leader or if it was elected before
    /// a majority had replied.
    pub(super) fn leadership(&mut self, servers: &[usize], leader: &'a State, is_named: bool) {
        let Ok(elected) = self.beginning_of(leader) else { return };
        let Ok(requests) = self.vote_requests(servers, elected) else { return };
        let replies = requests.values().filter(|it| is_answered_by(it, elected.t)).count();
        let lacks_majority = !requests.is_empty() && 2 * (replies + 1) <= servers.len();
        if lacks_majority {
            self.votes(Suspect, servers, elected, elected.t);
        }
        let entered = self.timeline.onset(elected, |it| it.term).ok();
        if let Some(candidate) = entered.filter(|it| it.state.role == Role::Candidate) {
            self.early_election(candidate, is_named);
        }
        if lacks_majority || is_named {
            self.election(Essential, elected);
        }
    }

    /// Adds the moment at which a server has become a candidate, if a request should have reset its
    /// timer just before. The step has less weight if the failure does not name the server.
    fn early_election(&mut self, candidate: &State, is_named: bool) {
        let (&State { lane, t, .. }, weight) =
            (candidate, if is_named { Essential } else { Helpful });
        let Some(heard) = self.timeline.last_received(lane, t, "") else { return };
        let resets = !heard.is_reply && self.should_reset_timer(heard.call, lane);
        if resets && heard.t + BELOW_ANY_TIMEOUT > t && t + SECOND > self.end {
            self.last_message(weight, lane, t, "");
            let text = format!("starts an election for T{}", candidate.state.term);
            self.add(if is_named { Suspect } else { weight }, t, lane, &text);
        }
    }

    /// Whether a request comes from the current leader, or from a candidate that deserves the vote
    /// of the server at `lane` (Figure 2, Followers). This is decided from the servers' states,
    /// because each solution defines the fields of its replies differently.
    fn should_reset_timer(&self, request: &Call, lane: usize) -> bool {
        let state = |lane, t| Some(self.timeline.state_at(lane, t)?.state);
        let sender = usize::try_from(request.from).ok().and_then(|it| state(it, request.sent));
        let receiver = request.arrived.and_then(|t| state(lane, t.checked_sub(1)?));
        let (Some(sender), Some(receiver)) = (sender, receiver) else { return false };
        let log = |it: raft::State| (it.last.term, it.last.index);
        match sender.role {
            Role::Leader => sender.term >= receiver.term,
            Role::Candidate => sender.term > receiver.term && log(sender) >= log(receiver),
            Role::Follower | Role::PreCandidate => false,
        }
    }

    /// Adds the last vote request that a new leader had got a reply to. A receiver with a newer log
    /// is preferred, because §5.4.1 forbids its vote.
    pub(super) fn deciding_vote(&mut self, servers: &[usize], lane: usize) {
        let timeline = self.timeline;
        let Some(leader) = timeline.state_at(lane, self.end) else { return };
        let log = |it: &State| (it.state.last.term, it.state.last.index);
        let mut answered = self.vote_requests(servers, leader).unwrap_or_default();
        answered.retain(|_, call| is_answered_by(call, self.end));
        // With more replies than a bare majority, some may have been refusals.
        let is_bare = 2 * answered.len() <= servers.len();
        let rank = |&(voter, call): &(usize, &Call)| {
            let then = call.arrived.and_then(|t| timeline.state_at(voter, t));
            (is_bare && then.is_some_and(|it| log(it) > log(leader)), call.ended)
        };
        if let Some((_, call)) = answered.into_iter().max_by_key(rank) {
            self.exchange(Essential, call, &[Note::ReceiversLog]);
        }
    }

    /// Adds the requests of two leaders of one term to a server that gave both the same reply. A
    /// student's Raft does not show its vote, so a double vote can only be inferred in this way.
    pub(super) fn shared_voter(&mut self, servers: &[usize], first: &State, second: &State) {
        let [earlier, later] = [first, second].map(|leader| {
            let mut requests = self.vote_requests(servers, leader).unwrap_or_default();
            requests.retain(|_, call| is_answered_by(call, leader.t));
            requests
        });
        let pairs = earlier.iter().filter_map(|(voter, call)| Some((*call, *later.get(voter)?)));
        let same = pairs.filter(|(one, other)| one.reply_text == other.reply_text);
        if let Some((one, other)) = same.max_by_key(|(_, other)| other.ended) {
            self.steps.retain(|(_, step)| step.call != Some(other.number));
            self.exchange(Suspect, one, &[]);
            self.exchange(Suspect, other, &[]);
            // Whatever the voter has handled in between may have cleared its vote.
            let (Ok(voter), Some(second)) = (usize::try_from(other.to), other.arrived) else {
                return;
            };
            let before = second.saturating_sub(1);
            if self.timeline.last_received(voter, before, "").map(|it| it.t) > one.arrived {
                self.last_message(Helpful, voter, before, "");
            }
        }
    }

    /// The vote requests that a server has sent in the term of `state`, keyed by their receivers.
    /// Of equal requests to one server, that is the first that got a reply.
    fn vote_requests(
        &self,
        servers: &[usize],
        state: &State,
    ) -> Recorded<BTreeMap<usize, &'a Call>> {
        let timeline = self.timeline;
        let until = if state.state.role == Role::Leader { state.t } else { self.end };
        let began = timeline.onset(state, |it| it.term)?.t;
        let calls = timeline.sent_during(began.saturating_sub(POLL_INTERVAL)..=until)?;
        let is_request = |it: &&Call| {
            it.from == state.lane as i64 && timeline.methods.texts[it.method].contains("Vote")
        };
        let request = |&to: &usize| {
            let sent = || calls.iter().filter(is_request).filter(|it| it.to == to as i64);
            let last = sent().next_back()?;
            let answered = sent().filter(|it| is_same_request(it, last) && it.end == End::Answered);
            Some((to, answered.min_by_key(|it| it.ended).unwrap_or(last)))
        };
        Ok(servers.iter().filter_map(request).collect())
    }

    /// The election of the server in `state`, with the replies that it had by time `t`.
    pub(super) fn votes(&mut self, weight: Weight, servers: &[usize], state: &State, t: u64) {
        let Ok(requests) = self.vote_requests(servers, state) else { return };
        let Some(last) = requests.values().max_by_key(|call| call.sent) else { return };
        let mut senders: BTreeMap<String, Vec<String>> = BTreeMap::new();
        // A server that is asked later than the others may so far have got only a pre-vote request.
        for (&to, call) in requests.iter().filter(|(_, it)| it.request_text == last.request_text) {
            let reply = if is_answered_by(call, t) { self.reply(call) } else { "nothing".into() };
            senders.entry(reply).or_default().push(self.timeline.short(to));
        }
        let got = senders.iter().map(|(reply, from)| format!("{reply} from {}", from.join(", ")));
        let (request, got) = (self.timeline.request_of(last), got.collect::<Vec<_>>().join("; "));
        let mut text = format!("sends {request}, and by {} has got {got}", super::seconds(t));
        let unasked = servers.iter().filter(|&it| *it != state.lane && !requests.contains_key(it));
        let unasked: Vec<String> = unasked.map(|&it| self.timeline.short(it)).collect();
        // The other requests of an election that has just begun may still follow.
        if !unasked.is_empty() && last.sent + BELOW_ANY_TIMEOUT / 10 < t {
            text += &format!("; in T{} it has not asked {}", state.state.term, unasked.join(", "));
        }
        self.add(weight, last.sent, state.lane, &text);
    }

    /// If a server's last change of role was to step down as leader, adds that moment and the
    /// message that the server received just before.
    pub(super) fn deposition(&mut self, now: &'a State) {
        let timeline = self.timeline;
        let Ok(changed) = timeline.onset(now, |it| it.role) else { return };
        let before = timeline.before(changed).unwrap_or_default();
        let Some(before) = before.filter(|it| it.state.role == Role::Leader) else { return };
        // A server that has followed other leaders since is no longer affected by that leadership.
        if self.last_start(now.lane) > before.t || changed.state.term < now.state.term {
            return;
        }
        let heard = timeline.last_received(now.lane, changed.t, "");
        if heard.is_some_and(|it| it.t + BELOW_ANY_TIMEOUT / 10 > changed.t) {
            self.last_message(Essential, now.lane, changed.t, "");
        }
        self.add(Essential, changed.t, now.lane, &stepping_down(before, changed));
    }

    /// The moment at which a server has lost the leadership that it had at time `since`.
    pub(super) fn end_of_leadership(&mut self, lane: usize, since: u64) {
        let timeline = self.timeline;
        let led = timeline.state_at(lane, since).filter(|it| it.state.role == Role::Leader);
        let Some(led) = led.filter(|it| self.last_start(lane) <= it.t) else { return };
        let mut later = timeline.states_until(self.end).iter().filter(|it| it.t > since);
        let Some(changed) = later.find(|it| it.lane == lane && it.state.role != Role::Leader)
        else {
            return;
        };
        let before = timeline.before(changed).unwrap_or_default().unwrap_or(led);
        let mut text = stepping_down(before, changed);
        if let Some(first) = self.first_uncommitted(before, changed) {
            let last = before.state.last.index;
            text += &format!("; it has not committed its entries from {first} to {last}");
        }
        self.add(Helpful, changed.t, lane, &text);
    }

    /// The index of the first entry that a leader has not committed when it steps down. `None` if
    /// there is none, or if the trace does not show it.
    ///
    /// The message that deposes a leader may also raise its commit index. That commits the leader's
    /// own entries only as far as the same message does not replace them.
    fn first_uncommitted(&self, leader: &State, deposed: &State) -> Option<u64> {
        let old_log = self.timeline.logs.at(leader.lane, deposed.t.saturating_sub(1));
        let new_log = self.timeline.logs.at(leader.lane, deposed.t);
        for index in leader.state.commit + 1..=leader.state.last.index {
            if index <= deposed.state.base.index {
                return None; // a snapshot does not show which entries it was made from
            }
            if index > deposed.state.commit || Some(old_log.get(index)?) != new_log.get(index) {
                return Some(index);
            }
        }
        None
    }

    /// Adds a step if a server has missed its election timeout: a candidate that has stayed in its
    /// term for too long, or a follower that hears from no leader but starts no election. Returns
    /// whether the server in the state `now` has done so.
    pub(super) fn missed_timeout(&mut self, servers: &[usize], now: &'a State) -> Recorded<bool> {
        let (timeline, term, role) = (self.timeline, now.state.term, now.state.role);
        let began = self.beginning_of(now)?.t.max(self.last_start(now.lane));
        // A sender counts as a leader unless the trace shows that it is none.
        let may_lead = |call: &Call| {
            let sender =
                usize::try_from(call.from).ok().and_then(|it| timeline.state_at(it, call.sent));
            sender.is_none_or(|it| it.state.term >= term && it.state.role != Role::Candidate)
        };
        let heard = timeline.received_during(now.lane, began..=self.end)?;
        let heard = heard.filter(|it| role == Role::Follower && !it.is_reply && may_lead(it.call));
        let since = heard.map(|it| it.t).max().unwrap_or(began);
        let waited = self.end.saturating_sub(since);
        let is_silent = !timeline
            .sent_during(since + 1..=self.end)?
            .iter()
            .any(|it| it.from == now.lane as i64);
        let text = match role {
            _ if waited < ABOVE_ANY_TIMEOUT => return Ok(false),
            Role::Follower if is_silent => format!(
                "hears from no leader of its term T{term} for the next {}, but starts no election",
                duration(waited)
            ),
            Role::Candidate => {
                format!("becomes a candidate in T{term}, and stays one for {}", duration(waited))
            }
            _ => return Ok(false),
        };
        self.add(Suspect, since, now.lane, &text);
        if role == Role::Candidate {
            self.votes(Essential, servers, now, self.end);
        } else if timeline.last_received(now.lane, self.end, "").is_some_and(|it| it.t > since) {
            self.last_message(Essential, now.lane, self.end, "");
        }
        Ok(true)
    }
}

fn is_answered_by(call: &Call, t: u64) -> bool {
    call.end == End::Answered && call.ended.is_some_and(|ended| ended <= t)
}

fn stepping_down(leader: &State, next: &State) -> String {
    let (led, role, term) = (leader.state.term, next.state.role.word(), next.state.term);
    format!("stops leading T{led}, and is a {role} in T{term}")
}
