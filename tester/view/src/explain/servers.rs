//! Examines a Raft group at a failure whose check has no evidence.
//!
//! It looks for what a correct server seldom does (Figure 2): it leads without a majority of
//! replies, ignores its election timeout, sends too much or nothing, or stays behind. Faults can
//! explain each of these, so such a step names a suspect, and not a cause. For example:
//!
//! ```text
//! S1's indexes have not changed for 9 s, although the requests of its leader arrive
//!   ──▶  S1 has a log up to 1@T1 with commit index 1, and gets no further
//!        S0 sends S1 AppendEntries []; the reply is no; it sends this 80 more times …
//! ```
//!
//! The *subjects* are the nodes that the failure mentions. They are examined first.

use events::raft::Role;

use super::Weight::{Background, Essential, Helpful, Suspect};
use super::{Draft, Remark, Topic};
use crate::time::{Nanos, SECOND};
use crate::timeline::{Call, Lane, MarkerKind, Outcome, ServerState};

/// More heartbeats and retries per second than this, to one follower, count as a flood.
const MAX_ROUTINE_CALLS_PER_SECOND: usize = 50;
/// A correct leader reaches a connected follower, and brings it up to date, well within this time.
const GRACE_PERIOD: Nanos = SECOND;

impl<'a> Draft<'a> {
    /// Adds what the servers of a group have done last, and whatever is unusual about them.
    pub(crate) fn add_state_of_group(&mut self, group: u64, subjects: &[Lane]) {
        let timeline = self.timeline;
        let servers = timeline.servers_of(group);
        self.add_latest_elections(&servers, &[Helpful, Background]);

        // Crashes and shutdowns are listed with the faults in force, but a kill is not.
        for &server in &servers {
            let outage = timeline.outage(server, self.end);
            if outage.is_some_and(|outage| outage.kind == MarkerKind::Kill) {
                self.add_outage(server);
            }
        }

        let mut running = timeline.running_at(&servers, self.end);
        running.sort_by_key(|state| !subjects.contains(&state.lane));
        self.add_problems_of_roles(&servers, &running, subjects);
        for state in running.iter().filter(|state| subjects.contains(&state.lane)) {
            self.add_recent_step_down(state);
            self.add_missed_compaction(state, &running);
        }

        // Correct snapshots often grow too, so that is shown only if the check is about their size.
        if self.evidence.topics.contains(&Topic::SnapshotSizes)
            && let Some(first) = running.first()
        {
            self.add_snapshot_growth(first.lane);
        }

        if let Some(leader) = timeline.leader_at(&servers, self.end)
            && leader.has_indexes
        {
            self.add_last_commit(leader);
            self.add_lagging_servers(group, leader, &running);
        }
    }

    /// Adds what is wrong with the election timers and the leaders, or why there is no leader.
    fn add_problems_of_roles(
        &mut self,
        servers: &[Lane],
        running: &[&'a ServerState],
        subjects: &[Lane],
    ) {
        // A service can stall the Raft below it, so timing is judged only without one.
        let judges_timing = self.tests_raft_alone();

        // One missed timeout is enough, since all servers run the same code.
        let missed_timeout = if judges_timing {
            running.iter().find_map(|state| self.find_missed_timeout(state))
        } else {
            None
        };
        if let Some(missed) = &missed_timeout {
            self.add_missed_timeout(servers, missed);
        }

        for leader in running.iter().filter(|state| state.is_leader()) {
            self.add_minority_commit(servers, leader);
            if judges_timing {
                self.add_rise_of_leader(servers, leader, subjects);
                self.add_flood(leader.lane, servers);
                self.add_silence(leader, running);
            }
        }

        if missed_timeout.is_none()
            && let Some(candidate) = unsuccessful_candidate(running, subjects)
        {
            let weight = if judges_timing { Essential } else { Background };
            self.add_vote_replies(weight, servers, candidate, self.end);
        }
    }

    /// When a leader was elected. If the trace lacks that, the time of this state stands in.
    fn elected_at(&self, leader: &ServerState) -> Nanos {
        self.timeline.start_of_role(leader).unwrap_or(leader).time
    }

    /// Adds a leader's last request to the running server that it has neglected longest, if that
    /// exceeds the grace period.
    fn add_silence(&mut self, leader: &ServerState, running: &[&ServerState]) {
        let oldest = running
            .iter()
            .filter(|follower| follower.lane != leader.lane)
            .filter_map(|follower| self.calls_between(leader.lane, follower.lane).next_back())
            .min_by_key(|call| call.sent);

        if let Some(call) = oldest
            && call.sent.max(self.elected_at(leader)) + GRACE_PERIOD <= self.end
        {
            self.add_call_with(Suspect, call, Remark::Silence);
        }
    }

    /// Adds a step if, in the last second, a leader has sent one of the `receivers` far more
    /// heartbeats or retries than it needs.
    pub(super) fn add_flood(&mut self, leader: Lane, receivers: &[Lane]) {
        let routine_calls_to = |&receiver: &Lane| -> Vec<&Call> {
            self.calls_between(leader, receiver)
                .filter(|call| call.sent + SECOND > self.end)
                .filter(|call| call.is_heartbeat || call.is_retried)
                .collect()
        };

        if let Some(calls) = receivers.iter().map(routine_calls_to).max_by_key(Vec::len)
            && calls.len() > MAX_ROUTINE_CALLS_PER_SECOND
        {
            self.add_call_with(Suspect, calls[0], Remark::Flood);
        }
    }

    /// Adds the leader's last commit since its start, unless the story is about that index anyway.
    fn add_last_commit(&mut self, leader: &ServerState) {
        if leader.commit == 0 || self.log_index == Some(leader.commit) {
            return;
        }
        if let Ok(committed) = self.timeline.last_change(leader, |state| state.commit)
            && committed.time > self.last_start(leader.lane)
        {
            let action = format!("commits up to {}", leader.commit);
            self.add_action(Background, committed.time, leader.lane, &action);
        }
    }

    /// Has the logs drawn if a server has not applied all of the leader's log. In a test of Raft
    /// alone, also adds one follower that is stuck, as an example.
    fn add_lagging_servers(
        &mut self,
        group: u64,
        leader: &ServerState,
        running: &[&'a ServerState],
    ) {
        for state in running {
            let applied = self.timeline.applied_at(state.lane, self.end);
            let is_up_to_date = state.commit == leader.last.index
                && applied.is_none_or(|applied| applied >= state.commit);
            if is_up_to_date {
                continue;
            }

            self.log_group = Some(group);
            if self.tests_raft_alone()
                && let Some(stuck) = self.find_stuck_follower(state, leader)
            {
                self.add_stuck_follower(leader.lane, &stuck);
                return;
            }
        }
    }

    /// Checks whether a server has stayed behind a steady leader for the whole grace period,
    /// although that leader reaches it.
    fn find_stuck_follower(
        &self,
        follower: &'a ServerState,
        leader: &ServerState,
    ) -> Option<StuckFollower<'a>> {
        let state = self.timeline.last_change(follower, |state| (state.last, state.commit)).ok()?;
        let since = state.time.max(self.elected_at(leader));
        if since + GRACE_PERIOD > self.end {
            return None;
        }

        // A follower is not stuck if it lacks only what the leader has just added.
        let earlier = self.timeline.state_at(leader.lane, self.end - GRACE_PERIOD);
        let earlier = earlier.filter(|earlier| earlier.has_indexes).unwrap_or(leader);
        let keeps_up = state.has_same_progress(leader) || state.has_same_progress(earlier);
        if keeps_up && state.commit >= state.last.index {
            return None;
        }

        // A server that the test has cut off is behind for an obvious reason.
        let mut calls = self
            .calls_between(leader.lane, follower.lane)
            .filter(|call| call.outcome != Outcome::Pending && call.sent >= since);
        let last_call = calls.next_back().filter(|call| call.arrived.is_some())?;
        let different_call =
            calls.rfind(|call| call.is_answered() && call.reply != last_call.reply);
        Some(StuckFollower { state, last_call, different_call })
    }

    /// Adds a stuck follower, and the requests with which its leader has failed to advance it.
    fn add_stuck_follower(&mut self, leader: Lane, stuck: &StuckFollower<'a>) {
        let &ServerState { lane, time, last, commit, .. } = stuck.state;
        let action =
            format!("has a log up to {last} with commit index {commit}, and gets no further");
        self.add_action(Suspect, time, lane, &action);

        self.add_superseded_snapshot(leader, lane);
        for call in stuck.different_call.into_iter().chain([stuck.last_call]) {
            self.add_call_with(Essential, self.first_of_series(call), Remark::Repeats);
        }
    }
}

/// A follower that makes no progress, although its leader's requests arrive.
struct StuckFollower<'a> {
    /// The state in which its log or its commit index last changed.
    state: &'a ServerState,
    /// The leader's last call to it that has ended.
    last_call: &'a Call,
    /// The last call since then with another reply. That may have claimed a success, although the
    /// follower's log has not changed.
    different_call: Option<&'a Call>,
}

/// If the highest term has no leader: the candidate that has waited longest, preferably a subject.
fn unsuccessful_candidate<'s>(
    running: &[&'s ServerState],
    subjects: &[Lane],
) -> Option<&'s ServerState> {
    let highest_term = running.iter().map(|state| state.term).max()?;
    if running.iter().any(|state| state.is_leader() && state.term == highest_term) {
        return None;
    }
    let candidates = running.iter().copied().filter(|state| state.role == Role::Candidate);
    candidates.min_by_key(|candidate| (!subjects.contains(&candidate.lane), candidate.time))
}
