//! The remarks with which a step about an RPC can end, in the report of a failure.
//!
//! A report has room for only a few steps, so one call often stands for many. A remark puts it in
//! context:
//!
//! ```text
//! C0 sends S1 Get {k}; the reply is WrongLeader; its next 11 calls all go to S1 too
//!                                                └────── Remark::SameServer ──────┘
//! ```
//!
//! The code that proposes a step asks for a [`Remark`], and this file checks it against the trace.
//! Remarks count only later calls, because the trace of a long run may have lost earlier ones.

use super::Draft;
use crate::time::{SECOND, format_duration, format_time};
use crate::timeline::{Call, Outcome};

/// A further fact about a request. A step has it only if the trace proves it.
#[derive(Clone, Copy)]
pub(crate) enum Remark {
    /// How often its sender repeats it.
    Repeats,
    /// That its sender has sent the receiver nothing since.
    Silence,
    /// That all later calls of its sender go to the same server.
    SameServer,
    /// How many requests of this method follow within a second.
    Flood,
    /// When the same request was last sent to a leader that answered it.
    Original,
    /// The end of its receiver's log.
    ReceiversLog,
    /// That its sender has taken a newer snapshot before the reply came.
    NewerSnapshot,
}

impl Remark {
    /// Every remark, so that the [audit](crate::audit) can try each of them on a call.
    pub(crate) const ALL: [Remark; 7] = [
        Remark::Repeats,
        Remark::Silence,
        Remark::SameServer,
        Remark::Flood,
        Remark::Original,
        Remark::ReceiversLog,
        Remark::NewerSnapshot,
    ];
}

impl<'a> Draft<'a> {
    /// The words of a remark; `None` unless the trace proves it.
    pub(super) fn describe_remark(&self, call: &Call, remark: Remark) -> Option<String> {
        let timeline = self.timeline;
        let receiver = timeline.name(call.to?);
        let later = self.later_calls_of_sender(call);
        match remark {
            Remark::Repeats => describe_repeats(call, &later),
            Remark::Silence => {
                let silence = format_duration(self.end.checked_sub(call.sent)?);
                let is_silent = later.iter().all(|next| next.to != call.to);
                is_silent.then(|| format!("it sends {receiver} nothing more for {silence}"))
            }
            Remark::SameServer => {
                let stays = !later.is_empty() && later.iter().all(|next| next.to == call.to);
                stays.then(|| format!("its next {} calls all go to {receiver} too", later.len()))
            }
            Remark::Flood => {
                let method = &timeline.method(call).name;
                let soon = later.iter().filter(|next| next.sent < call.sent + SECOND);
                let count = soon.filter(|next| next.method == call.method).count();
                (count > 0)
                    .then(|| format!("{count} more {method} to {receiver} follow within a second"))
            }
            Remark::Original => {
                let original = self.original_of(call)?;
                Some(format!("the same request was sent at {}", format_time(original.sent)))
            }
            Remark::ReceiversLog => {
                let state = timeline.state_at(call.to?, call.arrived?);
                let last = state.filter(|state| state.has_indexes)?.last;
                Some(format!("{receiver}'s log ends with entry {} of T{}", last.index, last.term))
            }
            Remark::NewerSnapshot => {
                let base = self.newer_base_of_sender(call)?;
                Some(format!("by then the sender's own snapshot ends at {base}"))
            }
        }
    }

    /// The later calls of the same sender, up to the failure. Those of a server count only if they
    /// go to the same receiver.
    fn later_calls_of_sender(&self, call: &Call) -> Vec<&'a Call> {
        let is_client = !self.timeline.is_server(call.from);
        let later = self.calls().skip_while(|&other| !std::ptr::eq(other, call)).skip(1);
        later.filter(|next| next.from == call.from && (is_client || next.to == call.to)).collect()
    }

    /// Goes back from `call` as long as its sender has sent the same receiver the same request with
    /// the same result, and returns the earliest such call. Calls of other methods are skipped.
    pub(super) fn first_of_series(&self, call: &'a Call) -> &'a Call {
        let latest_first = self.timeline.calls_until(call.sent).iter().rev();
        latest_first
            .filter(|old| old.from == call.from && old.to == call.to && old.method == call.method)
            .take_while(|old| old.has_same_request(call) && old.has_same_result(call))
            .last()
            .unwrap_or(call)
    }

    /// The last earlier call with the same request, of any sender, that a leader has answered.
    pub(super) fn original_of(&self, call: &Call) -> Option<&'a Call> {
        let earlier = self.timeline.calls_until(call.sent.checked_sub(1)?).iter();
        earlier
            .filter(|old| old.has_same_request(call) && old.reply.is_some())
            .rfind(|old| self.timeline.has_reached_leader(old))
    }
}

/// Says how often a request is repeated in the `later` calls of its sender; `None` if never.
fn describe_repeats(call: &Call, later: &[&Call]) -> Option<String> {
    let of_method = later.iter().copied().filter(|next| next.method == call.method);
    let mut repeats: Vec<&Call> =
        of_method.take_while(|next| next.has_same_request(call)).collect();
    // A last attempt that is still in flight has no outcome that could differ from the others'.
    if repeats.len() > 1 && call.is_answered() {
        repeats.pop_if(|last| last.outcome == Outcome::Pending);
    }
    let last = format_time(repeats.last()?.sent);
    let elsewhere = repeats.iter().filter(|repeat| repeat.to != call.to).count();

    let mut text = match (repeats.len(), elsewhere) {
        (1, 0) => format!("it sends this again at {last}"),
        (1, _) => format!("it sends this to another server at {last}"),
        (count, 0) => format!("it sends this {count} more times until {last}"),
        (count, _) => {
            format!("it sends this {count} more times ({elsewhere} to another server) until {last}")
        }
    };
    if repeats.iter().all(|repeat| repeat.has_same_result(call)) {
        text += ", with the same outcome";
    } else if repeats.len() > 1 {
        text += ", not always with this outcome";
    }
    Some(text)
}
