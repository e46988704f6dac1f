//! Proposes the steps of a failure report that concern elections, and the votes that decided them.
//! Each step has a [`Weight`], by which the [`Draft`] later selects the few that fit.
//!
//! Each solution defines its own replies, and a learner's Raft does not show its vote. So these
//! steps never say that a vote was granted. They quote the replies, and the code only counts them
//! and compares them with each other:
//!
//! ```text
//! S0 asks S1, S2 and S3; only S1 replies; S0 becomes the leader
//!   ──▶  S0 sends RequestVote T2, and by 9.6000 s has got nothing from S2, S3; yes from S1
//!        S0 becomes leader of T2 with an empty log
//! ```

use std::collections::BTreeMap;

use super::Weight::{Essential, Helpful, Suspect};
use super::{Draft, Remark, Weight};
use crate::time::{MILLISECOND, Nanos, format_time};
use crate::timeline::{Call, Lane, Recorded, ServerState};

/// A test that has to poll a server learns of a new term up to this much later.
const POLL_INTERVAL: Nanos = 4 * MILLISECOND;
/// A candidate sends all requests of one election within this time.
const BROADCAST_TIME: Nanos = 10 * MILLISECOND;

/// The vote requests of one candidate in one term, by their receivers.
type VoteRequests<'a> = BTreeMap<Lane, &'a Call>;

impl<'a> Draft<'a> {
    /// Adds the latest elections among these servers. The most recent one gets `weights[0]`, the
    /// one before it `weights[1]`, and so on.
    pub(super) fn add_latest_elections(&mut self, servers: &[Lane], weights: &[Weight]) {
        let elections = self.timeline.elections(servers, self.end);
        for (elected, &weight) in elections.into_iter().rev().zip(weights) {
            self.add_election(weight, elected);
        }
    }

    /// Adds the moment at which a server has become the leader, with the end of its log.
    pub(super) fn add_election(&mut self, weight: Weight, elected: &ServerState) {
        let log = match elected.last.index {
            _ if !elected.has_indexes => String::new(),
            0 => " with an empty log".to_owned(),
            index => format!("; its log ends with entry {index} of T{}", elected.last.term),
        };
        let action = format!("becomes leader of T{}{log}", elected.term);
        self.add_action(weight, elected.time, elected.lane, &action);
    }

    /// Adds how a leader has come to lead, if the check has named it among its `subjects`, or if it
    /// has begun its election too early or won it with too few replies.
    pub(super) fn add_rise_of_leader(
        &mut self,
        servers: &[Lane],
        leader: &ServerState,
        subjects: &[Lane],
    ) {
        let Ok(elected) = self.timeline.start_of_role(leader) else { return };
        let Ok(requests) = self.vote_requests(servers, elected) else { return };

        let replies = requests.values().filter(|call| call.is_answered_by(elected.time)).count();
        let possible_votes = replies + 1; // including its own
        let lacks_majority = !requests.is_empty() && possible_votes < majority_of(servers);
        if lacks_majority {
            self.add_vote_replies(Suspect, servers, elected, elected.time);
        }

        self.add_early_candidacy(elected, subjects);
        if lacks_majority || subjects.contains(&leader.lane) {
            self.add_election(Essential, elected);
        }
    }

    /// Adds the vote request that has decided an election. That is the one with the last reply,
    /// unless a server with a newer log must have voted for the leader, which §5.4.1 forbids.
    pub(super) fn add_deciding_vote(&mut self, servers: &[Lane], leader: Lane) {
        let Some(elected) = self.timeline.state_at(leader, self.end) else { return };
        let answered = self.answered_vote_requests(servers, elected, self.end);

        // With more replies than a bare majority needs, some may have been refusals.
        let possible_votes = answered.len() + 1; // including its own
        let are_all_granted = possible_votes <= majority_of(servers);
        let forbidden = answered
            .values()
            .filter(|call| are_all_granted && self.voter_has_newer_log(call, elected))
            .max_by_key(|call| call.ended);
        let last = answered.values().max_by_key(|call| call.ended);

        if let Some(call) = forbidden.or(last) {
            self.add_call_with(Essential, call, Remark::ReceiversLog);
        }
    }

    /// Whether a vote request has arrived at a server with a newer log than the candidate's.
    fn voter_has_newer_log(&self, request: &Call, candidate: &ServerState) -> bool {
        let (Some(voter), Some(arrived)) = (request.to, request.arrived) else { return false };
        let state = self.timeline.state_at(voter, arrived);
        state.is_some_and(|state| state.has_newer_log_than(candidate))
    }

    /// Adds the requests of two leaders of one term to a server that gave both the same reply, and
    /// so has probably voted twice.
    pub(super) fn add_shared_voter(
        &mut self,
        servers: &[Lane],
        first_leader: &ServerState,
        second_leader: &ServerState,
    ) {
        let of_first = self.answered_vote_requests(servers, first_leader, first_leader.time);
        let of_second = self.answered_vote_requests(servers, second_leader, second_leader.time);
        let shared = of_second
            .into_iter()
            .filter(|(voter, call)| of_first.get(voter).is_some_and(|old| old.reply == call.reply))
            .max_by_key(|(_, call)| call.ended);
        let Some((voter, second_request)) = shared else { return };
        let first_request = of_first[&voter];

        // The reply to the second request may be a step already, which would now be redundant.
        self.withdraw(second_request);
        self.add_call(Suspect, first_request);
        self.add_call(Suspect, second_request);

        // Whatever the voter has handled in between may have cleared its vote.
        if let Some(asked_again) = second_request.arrived
            && let Some(message) = self.timeline.last_received(voter, asked_again.saturating_sub(1))
            && first_request.arrived.is_none_or(|first_asked| first_asked < message.arrived)
        {
            self.add_arrival(Helpful, message);
        }
    }

    /// Adds one step with the vote requests of a server, and the replies that it had by `time`.
    pub(super) fn add_vote_replies(
        &mut self,
        weight: Weight,
        servers: &[Lane],
        candidate: &ServerState,
        time: Nanos,
    ) {
        let timeline = self.timeline;
        let Ok(mut requests) = self.vote_requests(servers, candidate) else { return };
        let Some(&last) = requests.values().max_by_key(|call| call.sent) else { return };
        let unasked: Vec<String> = servers
            .iter()
            .filter(|&&server| server != candidate.lane && !requests.contains_key(&server))
            .map(|&server| timeline.name(server))
            .collect();

        // A server that is asked later than the others may so far have got only a pre-vote request.
        requests.retain(|_, call| call.request == last.request);
        let mut action = format!(
            "sends {}, and by {} has got {}",
            timeline.request_text(last),
            format_time(time),
            self.describe_replies(&requests, time)
        );

        // The other requests of an election that has just begun may still follow.
        if !unasked.is_empty() && last.sent + BROADCAST_TIME < time {
            action += &format!("; in T{} it has not asked {}", candidate.term, unasked.join(", "));
        }
        self.add_action(weight, last.sent, candidate.lane, &action);
    }

    /// Lists the replies up to `time` with their senders: `nothing from S2, S3; yes from S1`.
    fn describe_replies(&self, requests: &VoteRequests<'_>, time: Nanos) -> String {
        let mut voters_by_reply: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (&voter, call) in requests {
            let reply =
                if call.is_answered_by(time) { self.short_reply(call) } else { "nothing".into() };
            voters_by_reply.entry(reply).or_default().push(self.timeline.name(voter));
        }

        let parts: Vec<String> = voters_by_reply
            .iter()
            .map(|(reply, voters)| format!("{reply} from {}", voters.join(", ")))
            .collect();
        parts.join("; ")
    }

    /// The latest vote request that a server has sent to each of the others in the term of `state`.
    /// If it has repeated that request, the attempt that got the first reply stands for all.
    fn vote_requests(&self, servers: &[Lane], state: &ServerState) -> Recorded<VoteRequests<'a>> {
        let timeline = self.timeline;
        let term_began = timeline.last_change(state, |state| state.term)?.time;
        let until = if state.is_leader() { state.time } else { self.end };
        let sent: Vec<&Call> = timeline
            .sent_during(term_began.saturating_sub(POLL_INTERVAL)..=until)?
            .iter()
            .filter(|call| call.from == Some(state.lane) && timeline.method(call).is_vote)
            .collect();

        let mut requests = VoteRequests::new();
        for &voter in servers {
            let to_voter = sent.iter().copied().filter(|call| call.to == Some(voter));
            let Some(last) = to_voter.clone().next_back() else { continue };
            let answered =
                to_voter.filter(|call| call.has_same_request(last) && call.is_answered());
            requests.insert(voter, answered.min_by_key(|call| call.ended).unwrap_or(last));
        }
        Ok(requests)
    }

    /// Those vote requests that the trace shows to be answered by `time`.
    fn answered_vote_requests(
        &self,
        servers: &[Lane],
        state: &ServerState,
        time: Nanos,
    ) -> VoteRequests<'a> {
        let mut requests = self.vote_requests(servers, state).unwrap_or_default();
        requests.retain(|_, call| call.is_answered_by(time));
        requests
    }
}

/// The smallest number of these servers that is more than half of them.
pub(super) fn majority_of(servers: &[Lane]) -> usize {
    servers.len() / 2 + 1
}
