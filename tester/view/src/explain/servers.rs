//! Examines a Raft group when a test fails without saying where to look, as after a timeout, and
//! proposes steps for the failure report.
//!
//! It looks for what a correct server seldom does (Figure 2): it leads without a majority of
//! replies, ignores its election timeout, sends too much or nothing, or stays behind. Faults can
//! explain each of these, so such a step names a suspect, and not a cause. For example:
//!
//! ```text
//! the leader S0 has not called the running server S1 for 8 s
//!   ──▶  S0 sends S1 AppendEntries {}; it never arrives; it sends S1 nothing more for 8.0 s
//! ```
//!
//! The *subjects* are the nodes that the failure mentions. They are examined first.

use events::raft::Role;

use super::Weight::{Background, Essential, Helpful, Suspect};
use super::{Draft, Remark, Topic};
use crate::time::{Nanos, SECOND};
use crate::timeline::{Call, Lane, MarkerKind, ServerState};

/// More heartbeats and retries per second than this, to one follower, count as a flood.
const MAX_ROUTINE_CALLS_PER_SECOND: usize = 50;
/// A correct leader reaches a connected follower, and brings it up to date, well within this time.
pub(super) const GRACE_PERIOD: Nanos = SECOND;

impl<'a> Draft<'a> {
    /// Adds what the servers of a group have done last, and whatever is unusual about them.
    pub(crate) fn add_state_of_group(&mut self, group: u64, subjects: &[Lane]) {
        let timeline = self.timeline;
        let servers = timeline.servers_of(group);
        self.add_latest_elections(&servers, &[Helpful, Background]);
        self.add_kills(&servers);

        // Put the subjects first: `false` sorts before `true`.
        let mut running = timeline.running_at(&servers, self.end);
        running.sort_by_key(|state| !subjects.contains(&state.lane));

        if self.tests_raft_alone() {
            self.add_problems_of_raft_alone(&servers, &running, subjects);
        } else {
            self.add_problems_below_service(&servers, &running, subjects);
        }
        for state in running.iter().filter(|state| subjects.contains(&state.lane)) {
            self.add_step_down_with_trigger(state);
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

    /// Adds the servers whose Raft was killed. Crashes and shutdowns need no step, because the
    /// report lists them among the faults.
    fn add_kills(&mut self, servers: &[Lane]) {
        for &server in servers {
            let outage = self.timeline.outage(server, self.end);
            if outage.is_some_and(|outage| outage.kind == MarkerKind::Kill) {
                self.add_outage(server);
            }
        }
    }

    /// Adds what is wrong with the election timers and the leaders, or why there is no leader.
    fn add_problems_of_raft_alone(
        &mut self,
        servers: &[Lane],
        running: &[&'a ServerState],
        subjects: &[Lane],
    ) {
        // One missed timeout is enough, since all servers run the same code.
        let missed_timeout = running.iter().find_map(|state| self.find_missed_timeout(state));
        if let Some(missed) = &missed_timeout {
            self.add_missed_timeout(servers, missed);
        }

        for leader in running.iter().filter(|state| state.is_leader()) {
            self.try_add_minority_commit(servers, leader);
            self.add_rise_of_leader(servers, leader, subjects);
            self.add_flood(leader.lane, servers);
            self.add_silence(leader, running);
        }

        if missed_timeout.is_none()
            && let Some(candidate) = unsuccessful_candidate(running, subjects)
        {
            self.add_vote_replies(Essential, servers, candidate, self.end);
        }
    }

    /// Adds commits without a majority, or why there is no leader. Timing is not judged, because a
    /// faulty service can stall the correct Raft below it.
    fn add_problems_below_service(
        &mut self,
        servers: &[Lane],
        running: &[&'a ServerState],
        subjects: &[Lane],
    ) {
        for leader in running.iter().filter(|state| state.is_leader()) {
            self.try_add_minority_commit(servers, leader);
        }
        if let Some(candidate) = unsuccessful_candidate(running, subjects) {
            self.add_vote_replies(Background, servers, candidate, self.end);
        }
    }

    /// When a leader was elected. If the trace lacks that, the time of this state stands in.
    pub(super) fn elected_at(&self, leader: &ServerState) -> Nanos {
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
