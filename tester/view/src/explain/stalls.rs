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
//! Correct code is stalled just as often, so all other stalls are left to the page.

use super::{Draft, Proposal, Step, Weight};
use crate::timeline::{Call, Stall};

impl Draft<'_> {
    /// For each request in the story, adds a stall during which its sender's role or term changed.
    pub(super) fn add_stalls_of_senders(&mut self) {
        let stalls: Vec<Proposal> =
            self.proposals.iter().filter_map(|request| self.stall_before(request)).collect();
        for stall in stalls {
            self.propose(stall.weight, stall.step);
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
            .find_map(|stall| self.stall_step(stall, call))?;

        // The stall gets the weight of the request that it explains, but is no mistake. It is
        // earlier, so it is dropped first if there are too many steps.
        Some(Proposal { weight: request.weight.min(Weight::Essential), step })
    }

    /// The step for a stall, if its server has changed meanwhile to the role and the term in which
    /// it has then sent `call`.
    fn stall_step(&self, stall: &Stall, call: &Call) -> Option<Step> {
        let timeline = self.timeline;
        let role_and_term_at =
            |time| timeline.state_at(stall.lane, time).map(|state| (state.role, state.term));
        let before_stall = role_and_term_at(stall.start)?;
        let after_stall = role_and_term_at(stall.end)?;
        let when_sent = role_and_term_at(call.sent)?;
        if after_stall == before_stall || after_stall != when_sent {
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
