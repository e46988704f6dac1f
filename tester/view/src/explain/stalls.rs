//! Steps about stalled tasks. Suppose that a task checks its server's role, releases the lock, and
//! takes it again to build a request. That goes wrong only if the role or the term changes in
//! between, so the story must show the stall during which it changed.

use super::{Draft, Weight};
use crate::timeline::{Call, Stall};

impl<'a> Draft<'a> {
    /// Adds the stall that came before a request of the story, if the sender's term or role changed
    /// during it. Correct code is stalled just as often, so other stalls are left to the page.
    pub(super) fn stalled_senders(&mut self) {
        let timeline = self.timeline;
        let requests = self.steps.iter().filter_map(|(weight, step)| {
            let number = step.call?;
            Some((*weight, timeline.calls.iter().find(|call| call.number == number)?))
        });
        for (weight, call) in requests.collect::<Vec<_>>() {
            let Some((stall, role, term)) = self.stall_before(call) else { continue };
            let (node, text) = (timeline.short(stall.lane), &timeline.texts.texts[stall.text]);
            let text = format!("{node}'s {text}; meanwhile {node} becomes a {role} in T{term}");
            // The stall gets the weight of the request that it explains, but is no mistake. It is
            // earlier, so it is dropped first if there are too many steps.
            self.propose(
                weight.min(Weight::Essential),
                self.step(stall.start, &[stall.lane], text),
            );
        }
    }

    /// A stall of the sending task since its previous request, and the role and the term to which
    /// its server changed meanwhile.
    fn stall_before(&self, call: &Call) -> Option<(&'a Stall, &'static str, u64)> {
        let timeline = self.timeline;
        let earlier = timeline.calls.iter().take_while(|it| it.number != call.number);
        let since = earlier.filter(|it| it.sender == call.sender).last().map_or(0, |it| it.sent);
        let stalls = timeline.stalls.iter().rev();
        let mut own =
            stalls.filter(|it| it.task == call.sender && since <= it.start && it.start < call.sent);
        own.find_map(|stall| {
            let at = |t| timeline.state_at(stall.lane, t).map(|it| (it.state.term, it.state.role));
            let (before, (term, role)) = (at(stall.start)?, at(stall.end)?);
            let is_current = at(call.sent) == Some((term, role));
            (before != (term, role) && is_current).then_some((stall, role.word(), term))
        })
    }
}
