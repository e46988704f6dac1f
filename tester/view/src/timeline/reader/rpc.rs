//! Joins the events of an RPC into one [`Call`].
//!
//! The network's events bear the number of their call. Our Raft also describes its messages, in
//! better words, but without that number. Those descriptions are matched by their task:
//!
//! ```text
//! task 9  Raft sends "RequestVote T3 …"     kept for the next call of task 9
//! task 9  call 7: sent                      a new Call, with that request
//!         call 7: delivered, handled        its times
//! task 9  call 7: answered                  now the latest call of task 9
//! task 9  Raft receives "T3: granted"       the reply of that call
//! ```

use std::collections::BTreeMap;

use events::rpc::{Fate, What};
use events::{Record, Rpc, raft};

use super::{Reader, task_of};
use crate::members::NodeKind;
use crate::timeline::{Call, Interner, Lane, Method, MethodId, Outcome, TaskId, TextId};

/// Separates the different replies to the copies of one request.
const REPLY_SEPARATOR: &str = " or, to a duplicate, ";

/// Finds the call that an event belongs to. A *position* is an index into the timeline's `calls`.
#[derive(Default)]
pub(super) struct CallTracker {
    /// The position of each call, by its number.
    positions: BTreeMap<u64, usize>,
    /// The position of the last call that each task has made, or to which it has got the reply.
    latest_of_task: BTreeMap<TaskId, usize>,
    /// The request that a task of a Raft server is about to send.
    announced: BTreeMap<(TaskId, Lane), RaftRequest>,
    /// The methods so far, in the form `Service.Method`.
    method_names: Interner<MethodId>,
}

/// What a Raft says about a request of its own.
#[derive(Clone, Copy)]
struct RaftRequest {
    text: TextId,
    is_heartbeat: bool,
}

impl CallTracker {
    /// All methods, in the order of their ids. A name keeps its service only if another service has
    /// the same method.
    pub(super) fn methods(&self) -> Vec<Method> {
        let full_names = self.method_names.strings();
        let mut methods = Vec::new();
        for full_name in full_names {
            let name = without_service(full_name);
            let services = full_names.iter().filter(|other| without_service(other) == name).count();
            methods.push(Method::parse(if services > 1 { full_name } else { name }));
        }
        methods
    }
}

/// `Get`, for `KVServer.Get`.
fn without_service(full_name: &str) -> &str {
    full_name.rsplit('.').next().unwrap_or(full_name)
}

impl Reader {
    /// Starts a call, or adds an event to one that has started.
    pub(super) fn on_rpc(&mut self, record: &Record, event: &Rpc) {
        let task = task_of(record);
        if let What::Sent { from, to, service, method, bytes, fate } = &event.what {
            self.learn_client(task, from);
            let call = Call {
                number: event.call,
                from: self.timeline.ensure_lane(from),
                to: to.as_deref().and_then(|to| self.timeline.ensure_lane(to)),
                sender_task: task,
                method: self.calls.method_names.intern(&format!("{service}.{method}")),
                request_bytes: *bytes,
                sent: record.t,
                is_request_lost: *fate == Fate::Lost,
                is_unreachable: *fate == Fate::Unreachable,
                ..Call::default()
            };
            self.add_call(call);
        } else if let Some(&position) = self.calls.positions.get(&event.call) {
            self.update_texts(position, &event.what);
            self.update_progress(position, record, &event.what);
        } else if matches!(event.what, What::Delivered | What::Answered { .. }) {
            // The call was sent before a shortened trace begins.
            self.timeline.unattributed_arrivals.push(record.t);
            self.calls.latest_of_task.remove(&task);
        }
    }

    /// Adds a call that has just been sent, with Raft's description of the request if there is one.
    fn add_call(&mut self, mut call: Call) {
        if let Some(sender) = call.from
            && let Some(request) = self.calls.announced.remove(&(call.sender_task, sender))
        {
            call.request = Some(request.text);
            call.is_heartbeat = request.is_heartbeat;
            call.is_described_by_raft = true;
        }

        let position = self.timeline.calls.len();
        self.calls.positions.insert(call.number, position);
        self.calls.latest_of_task.insert(call.sender_task, position);
        self.timeline.calls.push(call);
    }

    /// Takes the network's text for a message, unless Raft has described it already.
    fn update_texts(&mut self, position: usize, event: &What) {
        let call = &mut self.timeline.calls[position];
        let texts = &mut self.timeline.texts;
        let method = without_service(&self.calls.method_names[call.method]);

        match (event, call.reply) {
            (What::Request { text }, _) if call.request.is_none() => {
                call.request = Some(texts.intern(&format!("{method} {text}")));
            }
            (What::Reply { text }, None) => {
                call.reply = Some(texts.intern(&format!("{method}: {text}")));
            }
            // The request has arrived twice, and the trace does not say which reply gets through.
            (What::Reply { text }, Some(first)) if call.outcome == Outcome::Pending => {
                // The latest stored reply follows either the method or an earlier reply.
                let is_same_reply = texts[first].strip_suffix(text).is_some_and(|before| {
                    before.strip_suffix(": ") == Some(method) || before.ends_with(REPLY_SEPARATOR)
                });
                if !is_same_reply {
                    let both = format!("{}{REPLY_SEPARATOR}{text}", &texts[first]);
                    call.reply = Some(texts.intern(&both));
                }
            }
            _ => {}
        }
    }

    /// Records how far a call has got. If a request arrives twice, its first arrival counts.
    fn update_progress(&mut self, position: usize, record: &Record, event: &What) {
        let call = &mut self.timeline.calls[position];
        match event {
            What::Delivered => {
                call.arrived.get_or_insert(record.t);
                call.is_request_lost = false;
            }
            // The receiver drops a damaged request, so undo the arrival that was just recorded. An
            // earlier arrival was that of an intact copy, and stays.
            What::Corrupted { reply: false } if call.arrived == Some(record.t) => {
                call.arrived = None;
                call.is_request_lost = true;
            }
            What::Handled if call.handled.is_none() => {
                call.handled = Some(record.t);
                call.handler_task = record.number;
            }
            // Once the caller has a reply, the loss of a duplicate's reply does not matter.
            What::Corrupted { reply: true } | What::ReplyLost { .. } if !call.is_answered() => {
                call.outcome = Outcome::ReplyLost;
            }
            What::ReplyLate if call.outcome == Outcome::Failed => call.outcome = Outcome::ReplyLate,
            What::Answered { .. } => {
                call.ended = Some(record.t);
                call.outcome = Outcome::Answered;
                self.calls.latest_of_task.insert(task_of(record), position);
            }
            What::Failed { .. } => {
                call.ended = Some(record.t);
                // Keep `ReplyLost`, which also says why the call has failed.
                if call.outcome == Outcome::Pending {
                    call.outcome = Outcome::Failed;
                }
            }
            _ => {}
        }
    }

    /// The test discards the reply that this task has just got.
    pub(super) fn on_dropped_reply(&mut self, record: &Record) {
        let Some(&position) = self.calls.latest_of_task.get(&task_of(record)) else { return };
        let call = &mut self.timeline.calls[position];
        if call.ended == Some(record.t) {
            call.outcome = Outcome::ReplyLost;
        }
    }

    /// The Raft on `server` describes the request that `task` is about to send.
    pub(super) fn on_raft_request(&mut self, task: TaskId, server: Lane, message: &raft::Message) {
        let text = self.intern_text(message);
        let is_heartbeat = matches!(message, raft::Message::AppendEntries { entries: 0, .. });
        self.calls.announced.insert((task, server), RaftRequest { text, is_heartbeat });
    }

    /// The Raft on `server` describes the reply that `task` has got from the server number `peer`.
    pub(super) fn on_raft_reply(
        &mut self,
        task: TaskId,
        server: Lane,
        peer: u32,
        reply: &raft::Reply,
    ) {
        let Some(&position) = self.calls.latest_of_task.get(&task) else { return };

        // All callbacks count as one task, so the latest call may be somebody else's.
        let call = &self.timeline.calls[position];
        let group = self.timeline.group_of(server).unwrap_or(0);
        let peer = NodeKind::Server { group, number: peer.into() };
        let is_to_peer = call.from == Some(server)
            && call.to.is_some_and(|receiver| self.timeline.kind(receiver) == peer);

        if is_to_peer && call.is_answered() && call.is_described_by_raft {
            self.timeline.calls[position].reply = Some(self.intern_text(reply));
            self.calls.latest_of_task.remove(&task);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Timeline;
    use crate::synthetic::{CLIENT, S0, Trace};

    /// The text that a call gets if the copies of its request have these replies.
    fn joined(replies: &[&str]) -> String {
        let mut trace = Trace::with_client();
        let mut call = trace.send(1, CLIENT, S0, "Add {k}");
        for &reply in replies {
            call.add_event(2, What::Reply { text: reply.to_owned() });
        }
        let timeline = Timeline::read(trace.records);
        timeline.reply_text(&timeline.calls[0]).to_owned()
    }

    #[test]
    fn the_reply_to_a_duplicate_is_compared_as_a_whole() {
        assert_eq!(joined(&["11", "11"]), "Add: 11");
        assert_eq!(joined(&["11", "2", "2"]), "Add: 11 or, to a duplicate, 2");
        assert_eq!(joined(&["11", "1"]), "Add: 11 or, to a duplicate, 1");
    }
}
