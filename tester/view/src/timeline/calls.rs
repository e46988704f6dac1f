//! The RPCs of a run. A [`Call`] has up to four times, and up to two [`Message`]s:
//!
//! ```text
//! caller    sent ─╮                            ╭─▶ ended
//!                 │ request                    │ reply
//! receiver        ╰─▶ arrived ─── handled ─────╯
//! ```

use events::raft::Role;

use super::{Id as _, Lane, MethodId, TaskId, TextId, Timeline};
use crate::time::Nanos;

/// One RPC, as far as the trace shows it.
#[derive(Default)]
pub(crate) struct Call {
    /// The number by which the trace and the steps of a story refer to the call.
    pub(crate) number: u64,
    /// `None` if the test itself calls.
    pub(crate) from: Option<Lane>,
    /// `None` if the receiver does not exist, or is the test itself.
    pub(crate) to: Option<Lane>,
    pub(crate) sender_task: TaskId,
    /// 0 until the request has been handled.
    pub(crate) handler_task: TaskId,

    pub(crate) method: MethodId,
    pub(crate) request_bytes: u64,
    /// The texts of the two messages, if the trace has them. A reply may have a text and be lost.
    pub(crate) request: Option<TextId>,
    pub(crate) reply: Option<TextId>,

    pub(crate) sent: Nanos,
    pub(crate) arrived: Option<Nanos>,
    pub(crate) handled: Option<Nanos>,
    /// When the caller got the reply or an error.
    pub(crate) ended: Option<Nanos>,
    pub(crate) outcome: Outcome,
    /// The network has dropped or corrupted the request.
    pub(crate) is_request_lost: bool,
    /// The receiver did not exist, or the connection to it was cut.
    pub(crate) is_unreachable: bool,

    /// The sender's Raft has described the request itself, which a learner's does not.
    pub(super) is_described_by_raft: bool,
    /// An AppendEntries without entries.
    pub(crate) is_heartbeat: bool,
    /// The sender's next request is the same as this one. Heartbeats and calls whose reply was lost
    /// do not count.
    pub(crate) is_retried: bool,
    /// The request is retried, and cannot have been executed. The page hides these at first.
    pub(crate) is_futile: bool,
}

/// How a call has ended for its caller. The page's script knows the variants by their numbers.
#[derive(Clone, Copy, Default, PartialEq)]
#[repr(u8)]
pub(crate) enum Outcome {
    /// The call had not ended when the run ended.
    #[default]
    Pending,
    Answered,
    /// The call has failed without a reply.
    Failed,
    ReplyLost,
    /// The reply arrived after the call had ended.
    ReplyLate,
}

/// A request or a reply that has arrived.
#[derive(Clone, Copy)]
pub(crate) struct Message<'a> {
    pub(crate) call: &'a Call,
    pub(crate) direction: Direction,
    pub(crate) from: Option<Lane>,
    pub(crate) to: Lane,
    pub(crate) arrived: Nanos,
}

/// Which of the two messages of a call is meant.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Direction {
    Request,
    Reply,
}

impl Call {
    /// Whether the caller has got the reply.
    pub(crate) fn is_answered(&self) -> bool {
        self.outcome == Outcome::Answered
    }

    /// Whether the caller has got the reply at or before `time`.
    pub(crate) fn is_answered_by(&self, time: Nanos) -> bool {
        self.is_answered() && self.ended.is_some_and(|ended| ended <= time)
    }

    /// Whether the handler has returned at or before `time`.
    pub(crate) fn is_handled_by(&self, time: Nanos) -> bool {
        self.handled.is_some_and(|handled| handled <= time)
    }

    /// Whether two requests have the same text. Without a text, the trace cannot tell.
    pub(crate) fn has_same_request(&self, other: &Call) -> bool {
        self.request.is_some() && self.method == other.method && self.request == other.request
    }

    /// Whether two calls have ended in the same way, with the same reply if any.
    pub(crate) fn has_same_result(&self, other: &Call) -> bool {
        self.outcome == other.outcome && self.reply == other.reply
    }

    /// The request or the reply, if it has arrived at a node with a lane.
    pub(crate) fn message(&self, direction: Direction) -> Option<Message<'_>> {
        let (from, to, arrived) = match direction {
            Direction::Request => (self.from, self.to?, self.arrived?),
            Direction::Reply if self.is_answered() => (self.to, self.from?, self.ended?),
            Direction::Reply => return None,
        };
        Some(Message { call: self, direction, from, to, arrived })
    }
}

impl Message<'_> {
    pub(crate) fn is_request(&self) -> bool {
        self.direction == Direction::Request
    }
}

/// An RPC method, and what its name says about it. Each solution defines its own messages, so the
/// name is all that they have in common.
pub(crate) struct Method {
    /// The name in reports: `Get`, or `KVServer.Get` if two services have such a method.
    pub(crate) name: String,
    pub(crate) is_append_entries: bool,
    /// It asks for a vote or a pre-vote.
    pub(crate) is_vote: bool,
    pub(crate) is_snapshot: bool,
    /// It carries a request to a service on rsm.
    pub(crate) is_service_call: bool,
    /// It may change something. Stories leave out the others, because controllers send many Gets
    /// and idle MapReduce workers send many GetTasks, which explain nothing.
    pub(crate) is_update: bool,
}

impl Method {
    /// Classifies the method with this name.
    pub(super) fn parse(name: &str) -> Method {
        Method {
            name: name.to_owned(),
            is_append_entries: name.contains("AppendEntries"),
            is_vote: name.contains("Vote"),
            is_snapshot: name.contains("Snapshot"),
            is_service_call: name.ends_with("Call"),
            is_update: !name.ends_with("Get") && !name.ends_with("GetTask"),
        }
    }
}

impl Timeline {
    pub(crate) fn method(&self, call: &Call) -> &Method {
        &self.methods[call.method.index()]
    }

    /// The calls that the trace has, of those that were sent at or before `time`.
    pub(crate) fn calls_until(&self, time: Nanos) -> &[Call] {
        &self.calls[..self.calls.partition_point(|call| call.sent <= time)]
    }

    /// The messages to a node that the trace has, in the order in which their calls began.
    pub(super) fn messages_to(&self, lane: Lane) -> impl Iterator<Item = Message<'_>> {
        self.calls.iter().filter_map(move |call| {
            let is_receiver = call.to == Some(lane);
            let direction = if is_receiver { Direction::Request } else { Direction::Reply };
            call.message(direction).filter(|message| message.to == lane)
        })
    }

    /// The request that a server was handling at `time`, or had just handled. Of several that
    /// `is_wanted` accepts, it is the one whose handler has returned closest to that time.
    pub(crate) fn request_in_progress(
        &self,
        server: Lane,
        time: Nanos,
        is_wanted: impl Fn(&Message<'_>) -> bool,
    ) -> Option<Message<'_>> {
        /// A server may show the effect of a handler this much later.
        const SLACK: Nanos = crate::time::MILLISECOND;

        let returned_at = |request: &Message<'_>| request.call.handled.unwrap_or(self.end);
        self.messages_to(server)
            .filter(|message| message.is_request() && message.arrived <= time)
            .filter(|request| returned_at(request) + SLACK >= time && is_wanted(request))
            .min_by_key(|request| returned_at(request).abs_diff(time))
    }

    /// The last message in the trace that a node has received at or before `time`.
    pub(crate) fn last_received(&self, lane: Lane, time: Nanos) -> Option<Message<'_>> {
        self.last_received_of(lane, time, |_| true)
    }

    /// Like [`last_received`](Timeline::last_received), for the methods that `is_wanted` accepts.
    pub(crate) fn last_received_of(
        &self,
        lane: Lane,
        time: Nanos,
        is_wanted: impl Fn(&Method) -> bool,
    ) -> Option<Message<'_>> {
        self.messages_to(lane)
            .filter(|message| message.arrived <= time && is_wanted(self.method(message.call)))
            .max_by_key(|message| message.arrived)
    }

    /// The text of a request, or the name of its method if the trace has no text.
    pub(crate) fn request_text(&self, call: &Call) -> &str {
        call.request.map_or(&self.method(call).name, |request| &self.texts[request])
    }

    /// The text of a reply, or a phrase that stands for it if the trace has no text.
    pub(crate) fn reply_text(&self, call: &Call) -> String {
        match call.reply {
            Some(reply) => self.texts[reply].to_owned(),
            None => format!("the reply to {}", self.method(call).name),
        }
    }

    /// The role of the receiver when the request arrived, or else when it was sent. `None` unless
    /// the receiver is a running Raft server.
    pub(crate) fn receiver_role(&self, call: &Call) -> Option<Role> {
        let time = call.arrived.unwrap_or(call.sent);
        let receiver = call.to.filter(|&receiver| !self.is_down(receiver, time))?;
        Some(self.state_at(receiver, time)?.role)
    }

    /// Whether the request has arrived at a server that considered itself the leader.
    pub(crate) fn has_reached_leader(&self, call: &Call) -> bool {
        call.arrived.is_some() && self.receiver_role(call) == Some(Role::Leader)
    }
}
