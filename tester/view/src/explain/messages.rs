//! Steps about one RPC: a request with its outcome, or the arrival of a message.

use events::raft::Role;

use super::{Draft, SECOND, Step, Weight, seconds};
use crate::text::shortened;
use crate::timeline::{Call, End};

/// A message is called late after this time, in nanoseconds.
pub(super) const LATE: u64 = SECOND / 10;
/// If a call takes this many nanoseconds, its step also gives the time of the reply, because other
/// steps may lie in between.
const SLOW: u64 = SECOND / 200;
/// If a check fails within this many nanoseconds of a reply, it is assumed to be about that reply.
pub(crate) const INSTANT: u64 = 1000;

/// A further fact about a request. A step has it only if the trace proves it.
#[derive(Clone, Copy)]
pub(crate) enum Note {
    /// How often its sender repeats it.
    Repeats,
    /// That its sender has been silent ever since.
    Silence,
    /// That all later calls of its sender go to the same server.
    SameServer,
    /// How many requests of this method follow.
    Flood,
    /// When a leader has last answered the same request.
    Original,
    /// The end of its receiver's log.
    ReceiversLog,
    /// That its sender has taken a newer snapshot before the reply came.
    NewerSnapshot,
}

impl<'a> Draft<'a> {
    /// Proposes a step with a request and its outcome. It replaces another step that tells of the
    /// sending of this request.
    pub(super) fn exchange(&mut self, weight: Weight, call: &Call, notes: &[Note]) {
        let Some(step) = self.sending(call, notes) else { return };
        match self.steps.iter_mut().find(|(_, it)| it.call == step.call && it.t <= step.t) {
            // The notes of an earlier proposal are kept.
            Some((known, old)) if old.text.starts_with(&step.text) => *known = weight.max(*known),
            Some(known) => *known = (weight.max(known.0), step),
            None => self.propose(weight, step),
        }
    }

    pub(crate) fn sending(&self, call: &Call, notes: &[Note]) -> Option<Step> {
        let (timeline, from) = (self.timeline, usize::try_from(call.from).ok()?);
        let (to, request) = (timeline.name(call.to), shortened(&timeline.request_of(call)));
        let is_client = timeline.group_of(from).is_none();
        let role = self.role_of_receiver(call).filter(|_| is_client);
        let role = role.map_or(String::new(), |role| format!(" ({})", role.word()));
        let reply = self.reply(call);
        let may_have_clerks = !timeline.ops.is_empty() || timeline.covers(0).is_err();
        let is_operator = self.has_role(call.from) && timeline.is_change(call)
            || may_have_clerks && !timeline.is_of_clerk(from);
        let outcome = match (call.end, call.reply_text >= 0) {
            (End::Answered, false) => "it is answered".to_owned(),
            (End::Answered, true) => match call.ended.filter(|ended| *ended >= call.sent + SLOW) {
                Some(ended) => format!("the reply, at {}, is {reply}", seconds(ended)),
                None => format!("the reply is {reply}"),
            },
            (End::ReplyLost, true) => format!("the reply {reply} is lost"),
            (End::Late, true) => format!("the reply {reply} comes too late"),
            _ if call.arrived.is_some() => "it arrives, but no reply has come back".to_owned(),
            _ if call.lost || call.unreachable => "it never arrives".to_owned(),
            _ => "it has not arrived by the end".to_owned(),
        };
        let mut text = format!("{} sends {to}{role} {request}; {outcome}", timeline.short(from));
        if is_client && !is_operator && call.end == End::Answered && self.is_answered_alone(call) {
            text += ", without a message from another server meanwhile";
        }
        text.extend(notes.iter().filter_map(|&it| Some(format!("; {}", self.note(call, it)?))));
        Some(self.step_of_call(call.sent, from, call, text))
    }

    fn note(&self, call: &Call, note: Note) -> Option<String> {
        let (timeline, to) = (self.timeline, usize::try_from(call.to).ok()?);
        let count = |count: usize| Some(count).filter(|count| *count > 0);
        Some(match note {
            Note::Repeats => {
                let later = self.calls_after(call).filter(|it| it.method == call.method);
                let same: Vec<&Call> = later.take_while(|it| is_same_request(it, call)).collect();
                let last = seconds(same.last()?.sent);
                let outcome = |it: &Call| (it.end, it.reply_text);
                let is_alike = same.iter().all(|it| outcome(it) == outcome(call));
                let alike = match (is_alike, same.len()) {
                    (true, _) => ", with the same outcome",
                    (false, 1) => "",
                    (false, _) => ", not always with this outcome",
                };
                let elsewhere = count(same.iter().filter(|it| it.to != call.to).count());
                let to =
                    elsewhere.map(|it| format!(" ({it} to another server)")).unwrap_or_default();
                match same.len() {
                    1 if elsewhere.is_some() => {
                        format!("it sends this to another server at {last}{alike}")
                    }
                    1 => format!("it sends this again at {last}{alike}"),
                    count => format!("it sends this {count} more times{to} until {last}{alike}"),
                }
            }
            Note::Silence if self.calls_after(call).any(|it| it.to == call.to) => return None,
            Note::Silence => {
                let silence = duration(self.end.checked_sub(call.sent)?);
                format!("it sends {} nothing more for {silence}", timeline.short(to))
            }
            Note::SameServer if self.calls_after(call).any(|it| it.to != call.to) => return None,
            Note::SameServer => {
                let (calls, to) = (count(self.calls_after(call).count())?, timeline.short(to));
                format!("its next {calls} calls all go to {to} too")
            }
            Note::Flood => {
                let is_alike =
                    |it: &&Call| it.method == call.method && it.sent < call.sent + SECOND;
                let calls = count(self.calls_after(call).filter(is_alike).count())?;
                let method = &timeline.methods.texts[call.method];
                format!("{calls} more {method} to {} follow within a second", timeline.short(to))
            }
            Note::Original => {
                format!("the same request was sent at {}", seconds(self.original(call)?.sent))
            }
            Note::ReceiversLog => {
                let state = timeline.state_at(to, call.arrived?).filter(|it| it.has_indexes)?;
                let (to, last) = (timeline.short(to), state.state.last);
                format!("{to}'s log ends with entry {} of T{}", last.index, last.term)
            }
            Note::NewerSnapshot => {
                format!("by then the sender's own snapshot ends at {}", self.newer_snapshot(call)?)
            }
        })
    }

    /// The later calls of the same sender, up to the failure. Those of a server count only if they
    /// go to the same receiver.
    fn calls_after<'c>(&self, call: &'c Call) -> impl Iterator<Item = &'a Call> + use<'a, 'c> {
        let is_server = self.is_server(call.from);
        let later = self.calls().iter().skip_while(|it| !std::ptr::eq(*it, call)).skip(1);
        later.filter(move |it| it.from == call.from && (!is_server || it.to == call.to))
    }

    /// The first request in the trace of an unbroken series of equal ones that leads up to `call`.
    pub(super) fn first_of_series(&self, call: &'a Call) -> &'a Call {
        let earlier = self.timeline.calls_until(call.sent).iter().rev();
        let own = earlier.filter(|it| (it.from, it.to) == (call.from, call.to));
        let is_alike = |it: &&Call| {
            is_same_request(it, call) && (it.end, it.reply_text) == (call.end, call.reply_text)
        };
        own.filter(|it| it.method == call.method).take_while(is_alike).last().unwrap_or(call)
    }

    /// The last earlier request, of any sender, that equals this one and that a leader has
    /// answered.
    pub(super) fn original(&self, call: &Call) -> Option<&'a Call> {
        let earlier = self.timeline.calls_until(call.sent.checked_sub(1)?).iter();
        let mut equal = earlier.filter(|it| is_same_request(it, call) && it.reply_text >= 0);
        equal.rfind(|it| self.has_reached_a_leader(it))
    }

    pub(super) fn is_server(&self, lane: i64) -> bool {
        usize::try_from(lane).is_ok_and(|lane| self.timeline.group_of(lane).is_some())
    }

    /// Whether a step is about this call.
    pub(super) fn is_shown(&self, call: &Call) -> bool {
        self.steps.iter().any(|(_, step)| step.call == Some(call.number))
    }

    /// The reply to a call, without the name of its method.
    pub(super) fn reply(&self, call: &Call) -> String {
        let method = &self.timeline.methods.texts[call.method];
        let reply = self.timeline.reply_of(call);
        shortened(reply.strip_prefix(&format!("{method}: ")).unwrap_or(&reply))
    }

    pub(super) fn role_of_receiver(&self, call: &Call) -> Option<Role> {
        let t = call.arrived.unwrap_or(call.sent);
        let lane = usize::try_from(call.to).ok().filter(|&it| !self.timeline.is_down(it, t))?;
        Some(self.timeline.state_at(lane, t)?.state.role)
    }

    pub(super) fn has_reached_a_leader(&self, call: &Call) -> bool {
        call.arrived.is_some() && self.role_of_receiver(call) == Some(Role::Leader)
    }

    /// Whether a leader has replied before any message from another server has reached it. The
    /// request then cannot have gone through the log.
    pub(super) fn is_answered_alone(&self, call: &Call) -> bool {
        let (timeline, Ok(lane)) = (self.timeline, usize::try_from(call.to)) else { return false };
        let (Some(arrived), Some(handled)) = (call.arrived, call.handled) else { return false };
        self.has_reached_a_leader(call)
            && timeline.group_of(lane).is_some_and(|it| timeline.servers_of(it).len() > 1)
            && timeline
                .received_during(lane, arrived..=handled)
                .is_ok_and(|mut messages| !messages.any(|it| self.is_server(it.from)))
    }

    /// Adds the last message that a server has received by time `t`, of a method whose name
    /// contains `method`.
    pub(super) fn last_message(&mut self, weight: Weight, lane: usize, t: u64, method: &str) {
        let message = self.timeline.last_received(lane, t, method);
        if let Some(step) = message.and_then(|it| self.arrival(it.call, it.is_reply)) {
            self.propose(weight, step);
        }
    }

    /// The step in which the request or the reply of a call arrives.
    pub(crate) fn arrival(&self, call: &Call, is_reply: bool) -> Option<Step> {
        let timeline = self.timeline;
        let (lane, t, mut text) = if is_reply {
            let (method, from) = (&timeline.methods.texts[call.method], timeline.name(call.to));
            (
                call.from,
                call.ended?,
                format!("a reply to {method} from {from}: {}", self.reply(call)),
            )
        } else {
            let (from, request) = (timeline.name(call.from), shortened(&timeline.request_of(call)));
            (call.to, call.arrived?, format!("a request from {from}: {request}"))
        };
        if t.saturating_sub(call.sent) >= LATE {
            text += &format!("; the request was sent at {}", seconds(call.sent));
            let sender = usize::try_from(call.from).ok();
            let then = sender.and_then(|it| timeline.state_at(it, call.sent));
            text.extend(then.map(|then| format!(", when its sender was in T{}", then.state.term)));
        }
        if !is_reply && call.reply_text >= 0 && call.handled.is_some_and(|t| t <= self.end) {
            text += &format!("; it replies {}", self.reply(call));
        }
        let text = format!("{} receives {text}", timeline.name(lane));
        Some(self.step_of_call(t, usize::try_from(lane).ok()?, call, text))
    }
}

/// Whether two requests have the same text. Without a text, the trace cannot tell.
pub(super) fn is_same_request(one: &Call, other: &Call) -> bool {
    one.request_text >= 0 && (one.method, one.request_text) == (other.method, other.request_text)
}

pub(super) fn duration(nanos: u64) -> String {
    format!("{:.1} s", nanos as f64 / 1e9)
}
