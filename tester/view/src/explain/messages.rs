//! Puts one RPC into words, as seen by its sender or by the receiver of one of its messages.
//!
//! ```text
//! sending   C0 sends S1 (follower) Get {k}; the reply is WrongLeader; it sends this again at …
//!           └────────── request ──────────┘ └────── outcome ───────┘  └─────── remark ───────┘
//! arrival   S1 receives a request from C0: Get {k}; it replies WrongLeader
//! ```
//!
//! The other files decide which calls a story needs, and which [`Remark`] would help.

use super::{Draft, Step, Weight};
use crate::text::shortened;
use crate::time::{MILLISECOND, Nanos, SECOND, format_duration, format_time};
use crate::timeline::{Call, Lane, Message, Outcome};

/// A message is called late if it arrives this long after its call was sent.
pub(super) const LATE_MESSAGE: Nanos = 100 * MILLISECOND;
/// If a call takes this long, its step also gives the time of the reply, because other steps may
/// lie in between.
const SLOW_CALL: Nanos = 5 * MILLISECOND;
/// An event may have triggered another if it is at most this much earlier.
pub(super) const RIGHT_BEFORE: Nanos = MILLISECOND;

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

        let mut proposals = self.proposals.iter_mut();
        match proposals.find(|earlier| earlier.step.call == step.call && earlier.step.t <= step.t) {
            Some(earlier) => {
                earlier.weight = earlier.weight.max(weight);
                if !earlier.step.text.starts_with(&step.text) {
                    earlier.step = step;
                }
            }
            None => self.propose(weight, step),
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
            && message.arrived + RIGHT_BEFORE >= time
        {
            self.add_arrival(Weight::Essential, message);
        }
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

    /// The reply to a call, shortened and without the name of its method.
    pub(super) fn short_reply(&self, call: &Call) -> String {
        let prefix = format!("{}: ", self.timeline.method(call).name);
        let reply = self.timeline.reply_text(call);
        shortened(reply.strip_prefix(&prefix).unwrap_or(&reply))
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

    /// The words of a remark; `None` unless the trace proves it.
    fn describe_remark(&self, call: &Call, remark: Remark) -> Option<String> {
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

    /// The first call in the trace of an unbroken series that leads up to `call`, in which the same
    /// request to the same receiver has always had the same result.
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
        let may_record_clerks = !timeline.operations.is_empty() || !timeline.is_complete();
        may_record_clerks && !timeline.is_client_of_clerk(client)
    }
}

/// Says how often a request is repeated in the `later` calls of its sender; `None` if never.
fn describe_repeats(call: &Call, later: &[&Call]) -> Option<String> {
    let of_method = later.iter().copied().filter(|next| next.method == call.method);
    let repeats: Vec<&Call> = of_method.take_while(|next| next.has_same_request(call)).collect();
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
