//! Turns one RPC into a step of a failure report, as seen by its sender or by the receiver of one
//! of its messages.
//!
//! ```text
//! sending   C0 sends S1 (follower) Get {k}; the reply is WrongLeader; it sends this again at …
//!           └────────── request ──────────┘ └────── outcome ───────┘  └─────── remark ───────┘
//! arrival   S1 receives a request from C0: Get {k}; it replies WrongLeader
//! ```
//!
//! The other files decide which calls a story needs, and which [`Remark`] would help.

use super::draft::ClientAction;
use super::{Draft, Remark, Step, Weight};
use crate::text::shortened;
use crate::time::{MILLISECOND, Nanos, format_time};
use crate::timeline::{Call, Lane, Message, Outcome, without_method};

/// A message is called late if it arrives this long after its call was sent.
pub(super) const LATE_MESSAGE: Nanos = 100 * MILLISECOND;
/// If a call takes this long, its step also gives the time of the reply, because other steps may
/// lie in between.
const SLOW_CALL: Nanos = 5 * MILLISECOND;
/// An event may have triggered another if it is at most this much earlier.
pub(super) const MAX_TRIGGER_DELAY: Nanos = MILLISECOND;

impl Draft<'_> {
    /// Proposes a step with a request and its outcome.
    pub(super) fn add_call(&mut self, weight: Weight, call: &Call) {
        self.add_sending(weight, call, None);
    }

    /// Like [`add_call`](Draft::add_call), with a remark if that is true of the call.
    pub(super) fn add_call_with(&mut self, weight: Weight, call: &Call, remark: Remark) {
        self.add_sending(weight, call, Some(remark));
    }

    /// Proposes the sending of a call. It replaces an earlier account of the same sending, unless
    /// that one says the same and has a remark too.
    fn add_sending(&mut self, weight: Weight, call: &Call, remark: Option<Remark>) {
        let Some(step) = self.sending_step(call, remark) else { return };

        let earlier = self
            .proposals
            .iter_mut()
            .find(|earlier| earlier.step.call == step.call && earlier.step.t <= step.t);
        let Some(earlier) = earlier else {
            let is_client = !self.timeline.is_server(call.from);
            self.propose_action(weight, step, is_client.then_some(ClientAction::Send(call.number)));
            return;
        };

        earlier.weight = earlier.weight.max(weight);
        // A remark comes at the end, so the text without it is a prefix of the text with it.
        let says_nothing_new = earlier.step.text.starts_with(&step.text);
        if !says_nothing_new {
            earlier.step = step;
        }
    }

    /// Proposes the arrival of a request or a reply.
    pub(super) fn add_arrival(&mut self, weight: Weight, message: Message<'_>) {
        self.propose(weight, self.arrival_step(message));
    }

    /// Adds the message that has reached a server right before `time`, if any. It is no suspect,
    /// because the message may be correct even if the server's reaction is not.
    pub(super) fn add_trigger(&mut self, server: Lane, time: Nanos) {
        if let Some(message) = self.timeline.last_received(server, time)
            && message.arrived + MAX_TRIGGER_DELAY >= time
        {
            self.add_arrival(Weight::Essential, message);
        }
    }

    /// Adds the request of another server that has made `server` cut its log at `time`, if the
    /// trace has it. Only the handlers of Raft's own RPCs do that.
    pub(super) fn add_cutting_request(&mut self, weight: Weight, server: Lane, time: Nanos) {
        let timeline = self.timeline;
        let is_from_leader = |request: &Message<'_>| {
            timeline.is_server(request.from) && !timeline.method(request.call).is_vote
        };
        let Some(request) = timeline.request_in_progress(server, time, is_from_leader) else {
            return;
        };

        // The handler may have been stalled, so the step has the time of the cut. It replaces any
        // other step about the request.
        let call = request.call;
        let others = self.proposals.iter().filter(|other| other.step.call == Some(call.number));
        let weight = others.map(|other| other.weight).fold(weight, Weight::max);
        self.withdraw(call);

        let text = format!(
            "{} handles a request from {}: {}; the request was sent at {}",
            timeline.name(server),
            timeline.name(request.from),
            shortened(timeline.request_text(call)),
            format_time(call.sent)
        );
        self.propose(weight, timeline.call_step(time, server, call, text));
    }

    /// The step in which a call is sent. `None` if the test itself has sent it.
    pub(crate) fn sending_step(&self, call: &Call, remark: Option<Remark>) -> Option<Step> {
        let timeline = self.timeline;
        let sender = call.from?;
        let is_client = !timeline.is_server(sender);
        let role = match timeline.receiver_role(call) {
            Some(role) if is_client => format!(" ({})", role.word()),
            _ => String::new(),
        };
        let mut text = format!(
            "{} sends {}{role} {}; {}",
            timeline.name(sender),
            timeline.name(call.to),
            shortened(timeline.request_text(call)),
            self.describe_outcome(call)
        );

        let is_from_clerk = is_client && !self.may_be_from_operator(sender, call);
        if is_from_clerk && call.is_answered() && self.has_bypassed_log(call) {
            text += ", without a message from another server meanwhile";
        }
        if let Some(remark) = remark.and_then(|remark| self.describe_remark(call, remark)) {
            text += &format!("; {remark}");
        }
        Some(timeline.call_step(call.sent, sender, call, text))
    }

    /// The step in which a request or a reply arrives.
    pub(crate) fn arrival_step(&self, message: Message<'_>) -> Step {
        let timeline = self.timeline;
        let call = message.call;
        let receiver = timeline.name(message.to);
        let sender = timeline.name(message.from);
        let reply = self.short_reply(call);
        let mut text = if message.is_request() {
            let request = shortened(timeline.request_text(call));
            format!("{receiver} receives a request from {sender}: {request}")
        } else {
            let method = &timeline.method(call).name;
            format!("{receiver} receives a reply to {method} from {sender}: {reply}")
        };

        if message.arrived.saturating_sub(call.sent) >= LATE_MESSAGE {
            text += &format!("; the request was sent at {}", format_time(call.sent));
            if let Some(state) = call.from.and_then(|caller| timeline.state_at(caller, call.sent)) {
                text += &format!(", when its sender was in T{}", state.term);
            }
        }
        if message.is_request() && call.reply.is_some() && call.is_handled_by(self.end) {
            text += &format!("; it replies {reply}");
        }
        timeline.call_step(message.arrived, message.to, call, text)
    }

    /// The reply to a call, shortened. The timeline stores it as `Get: WrongLeader`, but a step has
    /// already named the method, so that prefix is removed.
    pub(super) fn short_reply(&self, call: &Call) -> String {
        let reply = self.timeline.reply_text(call);
        shortened(without_method(&reply, &self.timeline.method(call).name))
    }

    /// Says what has become of a request.
    fn describe_outcome(&self, call: &Call) -> String {
        let reply = call.reply.is_some().then(|| self.short_reply(call));
        match (call.outcome, reply) {
            (Outcome::Answered, None) => "it is answered".to_owned(),
            (Outcome::Answered, Some(reply)) => match call.ended {
                Some(ended) if ended >= call.sent + SLOW_CALL => {
                    format!("the reply, at {}, is {reply}", format_time(ended))
                }
                _ => format!("the reply is {reply}"),
            },
            (Outcome::ReplyLost, Some(reply)) => format!("the reply {reply} is lost"),
            (Outcome::ReplyLate, Some(reply)) => format!("the reply {reply} comes too late"),
            _ if call.arrived.is_some() => "it arrives, but no reply has come back".to_owned(),
            _ if call.is_request_lost || call.is_unreachable => "it never arrives".to_owned(),
            _ => "it has not arrived by the end".to_owned(),
        }
    }

    /// Whether a leader has replied before any message from another server has reached it. The
    /// request then cannot have gone through the log.
    pub(super) fn has_bypassed_log(&self, call: &Call) -> bool {
        let timeline = self.timeline;
        let (Some(server), Some(arrived), Some(handled)) = (call.to, call.arrived, call.handled)
        else {
            return false;
        };
        let Ok(mut messages) = timeline.received_during(server, arrived..=handled) else {
            return false;
        };

        let has_peers =
            timeline.group_of(server).is_some_and(|group| timeline.servers_of(group).len() > 1);
        has_peers
            && timeline.has_reached_leader(call)
            && !messages.any(|message| timeline.is_server(message.from))
    }

    /// Whether a client's call may serve to run the cluster, as a controller's does, rather than
    /// belong to an operation. A leader may rightly answer such a call without its log.
    fn may_be_from_operator(&self, client: Lane, call: &Call) -> bool {
        let timeline = self.timeline;
        if timeline.has_label(client) && timeline.method(call).is_update {
            return true;
        }

        // If the test records no operations at all, every other client counts as a clerk.
        if timeline.operations.is_empty() && timeline.is_complete() {
            return false;
        }
        !timeline.is_client_of_clerk(client)
    }
}
