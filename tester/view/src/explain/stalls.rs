//! Adds stalls to the *story* of a failure, the numbered steps in its report. A *stall* is a period
//! in which the simulator does not let a task run, in order to provoke races.
//!
//! Suppose that a task checks its server's role, releases the lock, and takes it again to build a
//! request. That goes wrong only if the role or the term changes in between. So if a story has the
//! second of these steps, it also gets the first:
//!
//! ```text
//! S0's task sender is stalled for 20 ms at raft.rs:80; meanwhile S0 becomes a follower in T2
//! S0 sends S1 AppendEntries T2; the reply is ok
//! ```
//!
//! The same race needs no request if the task acts on its own server, for example by ending the
//! callers of rsm. So the servers that a failure is about get such a step too. Correct code is
//! stalled just as often, so all other stalls are left to the page.

use std::collections::BTreeSet;

use super::messages::MAX_TRIGGER_DELAY;
use super::{Draft, Proposal, Step, Weight};
use crate::time::Nanos;
use crate::timeline::{Lane, Stall};

impl Draft<'_> {
    /// For each request in the story, adds a stall during which its sender's role or term changed.
    pub(super) fn add_stalls_of_senders(&mut self) {
        let stalls: Vec<Proposal> =
            self.proposals.iter().filter_map(|request| self.stall_before(request)).collect();
        for stall in stalls {
            self.propose(stall.weight, stall.step);
        }
    }

    /// For each of these servers, adds the last stall that has ended within the story, and during
    /// which the server's role or term changed. If it is unclear which of several servers has
    /// failed, the stall must end right before the failure.
    pub(super) fn add_stalls_of_subjects(&mut self, subjects: &[Lane]) {
        let servers: BTreeSet<Lane> =
            subjects.iter().copied().filter(|&lane| self.timeline.is_server(lane)).collect();
        let span = self.start()..=self.end;
        for &server in &servers {
            let stalls = self.timeline.stalls.iter();
            let last = stalls
                .filter(|stall| stall.lane == server && span.contains(&stall.end))
                .filter_map(|stall| Some((stall.end, self.stall_step(stall, self.end)?)))
                .max_by_key(|&(ended, _)| ended);
            let Some((ended, step)) = last else { continue };

            if ended + MAX_TRIGGER_DELAY >= self.end {
                self.propose(Weight::Essential, step);
            } else if servers.len() == 1 {
                self.propose(Weight::Helpful, step);
            }
        }
    }

    /// If a proposal is about a call, finds the last stall of the sending task, since its previous
    /// call, during which the server's role or term changed.
    fn stall_before(&self, request: &Proposal) -> Option<Proposal> {
        let calls = &self.timeline.calls;
        let number = request.step.call?;
        let position = calls.iter().position(|call| call.number == number)?;
        let call = &calls[position];

        let previous = calls[..position].iter().rfind(|old| old.sender_task == call.sender_task);
        let span = previous.map_or(0, |previous| previous.sent)..call.sent;
        let latest_first = self.timeline.stalls.iter().rev();
        let step = latest_first
            .filter(|stall| stall.task == call.sender_task && span.contains(&stall.start))
            .find_map(|stall| self.stall_step(stall, call.sent))?;

        // The stall gets the weight of the request that it explains, but is no mistake. It is
        // earlier, so it is dropped first if there are too many steps.
        Some(Proposal { weight: request.weight.min(Weight::Essential), step, action: None })
    }

    /// The step for a stall, if its server has changed meanwhile to the role and the term that it
    /// still has at `acted_at`.
    fn stall_step(&self, stall: &Stall, acted_at: Nanos) -> Option<Step> {
        let timeline = self.timeline;
        let role_and_term_at =
            |time| timeline.state_at(stall.lane, time).map(|state| (state.role, state.term));
        let before_stall = role_and_term_at(stall.start)?;
        let after_stall = role_and_term_at(stall.end)?;
        let when_acting = role_and_term_at(acted_at)?;
        if after_stall == before_stall || after_stall != when_acting {
            return None;
        }

        let (role, term) = after_stall;
        let server = timeline.name(stall.lane);
        let text = format!(
            "{server}'s {}; meanwhile {server} becomes a {} in T{term}",
            &timeline.texts[stall.text],
            role.word()
        );
        Some(timeline.step(stall.start, &[stall.lane], text))
    }
}
