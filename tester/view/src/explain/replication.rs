//! Proposes steps for a failure report about followers that lag behind their leader.
//!
//! Some lag is normal. A follower counts as *stuck* only if it has made no progress for a whole
//! [`GRACE_PERIOD`] under the same leader, although that leader's requests reach it:
//!
//! ```text
//! S1's indexes have not changed for 9 s, although the requests of its leader arrive
//!   ──▶  S1 has a log up to 1@T1 with commit index 1, and gets no further
//!        S0 sends S1 AppendEntries []; the reply is no; it sends this 80 more times …
//! ```
//!
//! Faults can explain even that, so the step marks the follower as a suspect, and not as the cause.

use super::Weight::{Essential, Suspect};
use super::servers::GRACE_PERIOD;
use super::{Draft, Remark};
use crate::timeline::{Call, Lane, Outcome, ServerState};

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

impl<'a> Draft<'a> {
    /// Adds the picture of the group's logs if a server has not applied all of the leader's log. In
    /// a test of Raft alone, also adds one follower that is stuck, as an example.
    pub(super) fn add_lagging_servers(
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
        let has_had_time = since + GRACE_PERIOD <= self.end;
        if !has_had_time || self.keeps_up(state, leader) {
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

    /// Whether a follower has committed its whole log, and matches the leader either now or as it
    /// was one grace period ago. In the latter case it lacks only what the leader has just added.
    fn keeps_up(&self, follower: &ServerState, leader: &ServerState) -> bool {
        let matches_earlier_leader = self
            .timeline
            .state_at(leader.lane, self.end.saturating_sub(GRACE_PERIOD))
            .is_some_and(|earlier| earlier.has_indexes && follower.has_same_progress(earlier));
        let matches_leader = follower.has_same_progress(leader) || matches_earlier_leader;
        matches_leader && follower.commit >= follower.last.index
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
