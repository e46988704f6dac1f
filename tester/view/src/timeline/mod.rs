//! The events of a run, read once and sorted by kind: calls, states, logs, operations, faults.
//!
//! The explanation of a failure, the picture of the logs and the page all start from here. Nodes
//! are identified by *lanes*, which are numbered in the order of their first events.
//!
//! The lists and `queries.rs` tell what has happened. To learn that something has not happened, or
//! how often it has, ask `recorded.rs`.

mod entries;
mod faults;
mod queries;
mod recorded;
mod routine;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::path::Path;

use events::{Cluster, Event, Fault, Operation, Record, Service, raft, rpc};

pub(crate) use self::entries::Holding;
use self::faults::Condition;
pub(crate) use self::faults::{Stall, with_target};
pub(crate) use self::recorded::{NotRecorded, Recorded};
use crate::Run;
use crate::logs::Changes;
use crate::members::{Kind, Members, is_shown};
use crate::trace::Records;

/// A history moves its time stamps by up to this many nanoseconds, so that no two are equal.
pub(crate) const MAX_TIME_SHIFT: u64 = 100;

/// Time, number, and the group of each shard.
pub(crate) type Configuration = (u64, u64, Vec<Option<u64>>);

/// The first rule of Raft that a checker has found violated.
pub(crate) struct Violation {
    pub(crate) t: u64,
    pub(crate) lane: usize,
    pub(crate) rule: String,
    pub(crate) index: Option<u64>,
}

#[derive(Clone, Copy, PartialEq)]
#[repr(u8)]
pub(crate) enum Mark {
    Save,
    Snapshot,
    Install,
    Start,
    ShutDown,
    Crash,
    Killed,
    Fault,
    Members,
}

/// A call while its events are read. Times are absolute.
#[derive(Clone, Default)]
pub(crate) struct Call {
    pub(crate) from: i64,
    pub(crate) to: i64,
    pub(crate) method: usize,
    pub(crate) number: u64,
    pub(crate) bytes: u64,
    pub(crate) lost: bool,
    pub(crate) unreachable: bool,
    pub(crate) sent: u64,
    pub(crate) arrived: Option<u64>,
    pub(crate) handled: Option<u64>,
    pub(crate) ended: Option<u64>,
    pub(crate) end: End,
    /// The [task](task_of) that has sent the request, and the number of the one that has handled
    /// it.
    pub(crate) sender: u64,
    pub(crate) handler: u64,
    pub(crate) request_text: i64,
    pub(crate) reply_text: i64,
    /// For AppendEntries: whether it has no entries, if the sender's Raft reports that.
    is_empty: Option<bool>,
    /// An AppendEntries without entries.
    pub(crate) is_heartbeat: bool,
    /// Whether the sender's next request is the same as this one. Heartbeats and calls whose reply
    /// was lost do not count.
    pub(crate) is_retry: bool,
    /// A retry that cannot have been executed. The page hides these at first.
    pub(crate) is_futile: bool,
}

#[derive(Clone, Copy, Default, PartialEq)]
#[repr(u8)]
pub(crate) enum End {
    /// The call had not ended when the run ended.
    #[default]
    Open,
    Answered,
    /// The call has failed without a reply.
    Failed,
    ReplyLost,
    /// The reply arrived after the call had ended.
    Late,
}

pub(crate) struct State {
    pub(crate) lane: usize,
    pub(crate) t: u64,
    pub(crate) state: raft::State,
    /// Whether the indexes of `state` are known.
    pub(crate) has_indexes: bool,
    pub(crate) task: u64,
    pub(crate) text: i64,
    /// The position of the server's previous state in the trace: see [`Timeline::before`].
    previous: Option<usize>,
}

#[derive(Default)]
pub(crate) struct Table {
    pub(crate) numbers: BTreeMap<String, usize>,
    pub(crate) texts: Vec<String>,
}

impl Table {
    pub(crate) fn number(&mut self, text: &str) -> usize {
        if let Some(number) = self.numbers.get(text) {
            return *number;
        }
        let number = self.texts.len();
        self.numbers.insert(text.to_owned(), number);
        self.texts.push(text.to_owned());
        number
    }
}

/// Everything that happened in a run.
#[derive(Default)]
pub struct Timeline {
    words: Words,
    pub(crate) members: Members,
    pub(crate) lanes: Table,
    /// While the events are read, each name has the form `Service.Method`.
    pub(crate) methods: Table,
    pub(crate) targets: Table,
    pub(crate) texts: Table,
    pub(crate) calls: Vec<Call>,
    pub(crate) states: Vec<State>,
    pub(crate) applied: Vec<(usize, u64, u64)>,
    pub(crate) marks: Vec<(i64, u64, Mark, usize)>,
    pub(crate) lines: Vec<(i64, u64, usize, usize)>,
    pub(crate) configurations: Vec<Configuration>,
    pub(crate) snapshots: Vec<(usize, u64, u64)>,
    pub(crate) taken: Vec<(usize, u64, u64)>,
    pub(crate) logs: Changes,
    pub(crate) violation: Option<Violation>,
    conditions: Vec<Condition>,
    pub(crate) stalls: Vec<Stall>,
    /// Time and text.
    pub(crate) findings: Vec<(u64, String)>,
    /// The lanes of servers that emit their whole state.
    show_state: BTreeSet<usize>,
    /// The lane of each clerk, by the clerk's number in the history.
    clerks: BTreeMap<i64, usize>,
    /// Lanes of clerks whose client is not known, with the clerk's number.
    pub(crate) unnamed_clerks: BTreeMap<usize, i64>,
    /// The operations that the trace records. They are shown if the run has no history file.
    pub(crate) ops: Vec<OpRow>,
    /// The pending operation of each clerk, by the clerk's number in the history.
    open: BTreeMap<i64, usize>,
    /// Faults that have begun and not ended: start and text, by number. They are tracked here
    /// because a fault gets its annotation only when it ends.
    pub(crate) faults: BTreeMap<usize, (u64, String)>,
    /// The position of each call in `calls`, by the call's number.
    numbers: BTreeMap<u64, usize>,
    /// The times at which requests or replies have arrived whose sending the trace lacks.
    strays: Vec<u64>,
    /// By lane: the position of its latest state in `states`.
    latest: BTreeMap<usize, usize>,
    /// By task and lane: the text of the message that Raft is sending, and whether it is a
    /// heartbeat.
    messages: BTreeMap<(u64, i64), (usize, bool)>,
    /// By the clerk of each pending operation: the task that runs it. The calls of that task show
    /// which clients the clerk uses.
    operating: BTreeMap<i64, u64>,
    /// By the lane of a client: the clerks that call through that client, each with its task.
    users: BTreeMap<i64, BTreeSet<(i64, u64)>>,
    /// By task: the last call that it has made, or to which it has received the reply.
    callers: BTreeMap<u64, usize>,
    /// Times of the first and the last event.
    pub(crate) begin: Option<u64>,
    pub(crate) end: u64,
    /// The number of events that the trace has lost at its beginning.
    pub(crate) missing: u64,
}

/// Writes the text of an event.
#[derive(Clone, Copy)]
pub(crate) struct Words(pub(crate) fn(&dyn fmt::Display) -> String);

impl Default for Words {
    fn default() -> Words {
        Words(|event| event.to_string())
    }
}

/// `Get` of `KVServer.Get`.
fn method_of(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

/// Stands for the task of a callback, which has none.
const CALLBACK: u64 = u64::MAX;

/// The number of the task of an event. A trace gives all callbacks the number 0, which the body of
/// the test has too.
fn task_of(record: &Record) -> u64 {
    if record.number == 0 && record.task != "root" { CALLBACK } else { record.number }
}

/// The lane, or -1.
pub(crate) fn lane_or_none(lane: Option<usize>) -> i64 {
    lane.map_or(-1, |lane| lane as i64)
}

impl Timeline {
    /// Reads a `trace.jsonl`.
    ///
    /// # Errors
    /// If the file cannot be read, or if one of its lines is not an event.
    pub fn open(trace: &Path) -> io::Result<Timeline> {
        let records = Records::open(trace)?;
        let (missing, mut broken) = (records.cut(), None);
        let whole = records.map_while(|record| record.map_err(|error| broken = Some(error)).ok());
        let timeline = Timeline { missing, ..Timeline::read(whole, Words::default()) };
        broken.map_or(Ok(timeline), Err)
    }

    /// Replaces the operations from the trace with those from the run's histories, if it has any.
    /// Histories have more details, and mark the operations that contradict each other. The run
    /// also knows when its faults have ended.
    pub fn add_histories(&mut self, run: &Run) {
        self.forget_ended_faults(run);
        if run.ops.is_empty() {
            return;
        }
        let traced = std::mem::take(&mut self.ops);
        let given_up: Vec<&OpRow> = traced.iter().filter(|op| op.has_given_up).collect();
        for (at, op) in run.ops.iter().enumerate() {
            // A history does not say when a call has ended without an answer.
            let is_same = |it: &&&OpRow| {
                it.clerk == op.client && (it.call..=it.call + MAX_TIME_SHIFT).contains(&op.call)
            };
            let ended = op.returned.or_else(|| given_up.iter().find(is_same)?.ended);
            let row = OpRow {
                clerk: op.client,
                ended,
                has_given_up: op.returned.is_none() && ended.is_some(),
                key: (!op.op.is_empty()).then(|| self.texts.number(&op.key)),
                lane: self.lane_of_clerk(op.client),
                call: op.call,
                returned: op.returned,
                request: self.texts.number(&op.request()),
                answer: self.texts.number(&op.answer()),
                write: op.is_write(),
                failed: op.has_failed(),
                marked: run.marked.contains(&at),
            };
            self.ops.push(row);
        }
    }

    pub(crate) fn read(records: impl Iterator<Item = Record>, words: Words) -> Timeline {
        let mut timeline = Timeline { words, ..Timeline::default() };
        for record in records {
            let record = &record;
            timeline.members.learn(record);
            if !record.event.is_declaration() {
                timeline.begin.get_or_insert(record.t);
            }
            timeline.end = record.t;
            match &record.event {
                Event::Rpc(call) => timeline.call(record, call),
                Event::Raft(raft) => timeline.raft(record, raft),
                Event::Cluster(cluster) => timeline.cluster(record, cluster),
                Event::Fault(fault) => timeline.fault(record, fault),
                Event::Operation(operation) => timeline.operation(record, operation),
                Event::Service(service) => timeline.service(record, service),
                _ => timeline.line(record),
            }
        }
        for at in 0..timeline.ops.len() {
            timeline.ops[at].lane = timeline.lane_of_clerk(timeline.ops[at].clerk);
        }
        timeline.shorten_methods();
        timeline.mark_routine();
        timeline
    }

    fn operation(&mut self, record: &Record, operation: &Operation) {
        match operation {
            Operation::Clerk { clerk, node } => {
                if let Some(lane) = self.lane(node) {
                    self.clerks.insert(*clerk, lane);
                }
            }
            Operation::Called { clerk, request } => {
                self.operating.insert(*clerk, task_of(record));
                self.open.insert(*clerk, self.ops.len());
                let row = OpRow {
                    clerk: *clerk,
                    call: record.t,
                    request: self.texts.number(request),
                    answer: self.texts.number("never returned"),
                    write: true,
                    ..OpRow::default()
                };
                self.ops.push(row);
            }
            Operation::Returned { clerk, answer } => {
                self.operating.remove(clerk);
                let has_given_up = answer == crate::history::NO_ANSWER;
                let (failed, answer) = (answer.starts_with("Err"), self.texts.number(answer));
                if let Some(op) = self.open.remove(clerk).and_then(|at| self.ops.get_mut(at)) {
                    (op.returned, op.answer, op.failed) = (Some(record.t), answer, failed);
                    (op.ended, op.has_given_up) = (op.returned, has_given_up);
                }
            }
            _ => self.line(record),
        }
    }

    /// Removes the service from the name of each method, unless two services have this method.
    fn shorten_methods(&mut self) {
        let names = std::mem::take(&mut self.methods.texts);
        let shortened = |name: &String| {
            let same = names.iter().filter(|other| method_of(other) == method_of(name));
            if same.count() > 1 { name.clone() } else { method_of(name).to_owned() }
        };
        self.methods.texts = names.iter().map(shortened).collect();
    }

    fn service(&mut self, record: &Record, service: &Service) {
        let mark = match service {
            Service::Configuration { number, owners } => {
                let last = self.configurations.last();
                if last.is_none_or(|(_, before, owned)| (before, owned) != (number, owners)) {
                    self.configurations.push((record.t, *number, owners.clone()));
                }
                return;
            }
            Service::Finding { .. } => return self.findings.push((record.t, service.to_string())),
            Service::Took { messages } => {
                let lane = self.lane(record.about());
                return self.taken.extend(lane.map(|lane| (lane, record.t, *messages)));
            }
            Service::SavedSnapshot { .. } => Mark::Snapshot,
            Service::ReceivedSnapshot { .. } => Mark::Install,
            _ => return self.line(record),
        };
        let Some(lane) = self.lane(record.about()) else { return };
        if let Service::SavedSnapshot { bytes } = service {
            self.snapshots.push((lane, record.t, *bytes));
        }
        let text = self.text(service);
        self.marks.push((lane as i64, record.t, mark, text));
    }

    /// The lane of a server or a clerk. `None` for the nodes of the test itself.
    pub(crate) fn lane(&mut self, name: &str) -> Option<usize> {
        is_shown(name).then(|| self.lanes.number(name))
    }

    /// Records that `task` has called through the client `node`. If the task is running exactly one
    /// operation, the client belongs to the clerk of that operation.
    fn learn_client(&mut self, task: u64, node: &str) {
        let mut own = self.operating.iter().filter(|it| task != CALLBACK && *it.1 == task);
        let (Some((&clerk, _)), None) = (own.next(), own.next()) else { return };
        // `submit` in lab 4A sends Raft's requests from the task of the operation.
        let is_server = matches!(self.members.kind(node), Kind::Server(..));
        let Some(lane) = self.lane(node).filter(|_| !is_server) else { return };
        self.users.entry(lane as i64).or_default().insert((clerk, task));
        self.clerks.entry(clerk).or_insert(lane);
        self.members.learn_clerk(node, clerk);
    }

    /// Whether a client carries the calls of a clerk whose operations are recorded.
    pub(crate) fn is_of_clerk(&self, lane: usize) -> bool {
        self.users.contains_key(&(lane as i64)) || self.clerks.values().any(|it| *it == lane)
    }

    /// Whether a call comes from the clerk of an operation. A clerk may have a client for each
    /// group, and several clerks may share a client.
    pub(crate) fn is_from_clerk(&self, call: &Call, op: &OpRow) -> bool {
        let Some(users) = self.users.get(&call.from) else { return call.from == op.lane as i64 };
        let mut of_task = users.iter().filter(|(_, task)| *task == call.sender).peekable();
        match of_task.peek() {
            Some(_) => of_task.any(|(clerk, _)| *clerk == op.clerk),
            None => call.from == op.lane as i64 || users.iter().all(|it| it.0 == op.clerk),
        }
    }

    /// The lane of a clerk, by its number in the history.
    fn lane_of_clerk(&mut self, client: i64) -> usize {
        if let Some(lane) = self.clerks.get(&client) {
            return *lane;
        }
        let lane = self.lanes.number(&format!("clerk {client}"));
        self.unnamed_clerks.insert(lane, client);
        lane
    }

    /// The number of the text of an event, or of a part of an event.
    fn text(&mut self, event: &dyn fmt::Display) -> usize {
        let text = (self.words.0)(event);
        self.texts.number(&text)
    }

    fn line(&mut self, record: &Record) {
        let lane = lane_or_none(self.lane(record.about()));
        let target = self.targets.number(record.event.target());
        let text = self.text(&record.event);
        self.lines.push((lane, record.t, target, text));
    }

    fn call(&mut self, record: &Record, rpc: &events::Rpc) {
        let (number, task) = (rpc.call, task_of(record));
        if let rpc::What::Sent { from, to, service, method, bytes, fate } = &rpc.what {
            self.learn_client(task, from);
            let from = lane_or_none(self.lane(from));
            let message = self.messages.remove(&(task, from));
            let call = Call {
                from,
                to: lane_or_none(to.as_deref().and_then(|to| self.lane(to))),
                method: self.methods.number(&format!("{service}.{method}")),
                number,
                bytes: *bytes,
                lost: *fate == rpc::Fate::Lost,
                unreachable: *fate == rpc::Fate::Unreachable,
                sent: record.t,
                sender: task,
                request_text: message.map_or(-1, |(text, _)| text as i64),
                is_empty: message.map(|(_, is_empty)| is_empty),
                reply_text: -1,
                ..Call::default()
            };
            self.numbers.insert(number, self.calls.len());
            self.callers.insert(task, self.calls.len());
            self.calls.push(call);
            return;
        }
        let at = self.numbers.get(&number);
        let Some(call) = at.and_then(|at| self.calls.get_mut(*at)) else {
            if matches!(rpc.what, rpc::What::Delivered | rpc::What::Answered { .. }) {
                self.strays.push(record.t);
                self.callers.remove(&task);
            }
            return;
        };
        let method = method_of(&self.methods.texts[call.method]);
        match &rpc.what {
            // If a Raft describes its own messages, prefer that description.
            rpc::What::Request { text } if call.request_text < 0 => {
                call.request_text = self.texts.number(&format!("{method} {text}")) as i64;
            }
            rpc::What::Reply { text } if call.reply_text < 0 => {
                call.reply_text = self.texts.number(&format!("{method}: {text}")) as i64;
            }
            // The request has arrived twice, and the trace does not say which reply gets through.
            rpc::What::Reply { text } if call.end == End::Open => {
                let first = &self.texts.texts[call.reply_text as usize];
                if !first.ends_with(text) {
                    let both = format!("{first} or, to a duplicate, {text}");
                    call.reply_text = self.texts.number(&both) as i64;
                }
            }
            // If a request arrives twice, the first arrival counts.
            rpc::What::Delivered => {
                (call.arrived, call.lost) = (call.arrived.or(Some(record.t)), false);
            }
            rpc::What::Handled if call.handled.is_none() => {
                call.handled = Some(record.t);
                call.handler = record.number;
            }
            rpc::What::Corrupted { reply: false } if call.arrived == Some(record.t) => {
                (call.arrived, call.lost) = (None, true);
            }
            rpc::What::Corrupted { reply: true } | rpc::What::ReplyLost { .. }
                if call.end != End::Answered =>
            {
                call.end = End::ReplyLost
            }
            rpc::What::ReplyLate if call.end == End::Failed => call.end = End::Late,
            rpc::What::Answered { .. } => {
                (call.ended, call.end) = (Some(record.t), End::Answered);
                self.callers.extend(at.map(|at| (task, *at)));
            }
            rpc::What::Failed { .. } => {
                call.ended = Some(record.t);
                if call.end == End::Open {
                    call.end = End::Failed;
                }
            }
            _ => {}
        }
    }

    fn raft(&mut self, record: &Record, raft: &events::Raft) {
        if let raft::What::Violation { rule, index } = &raft.what {
            return self.violated(record, raft.server, rule, *index);
        }
        let Some(lane) = self.lane(record.about()) else { return };
        let mark = match &raft.what {
            raft::What::State { state, change } => {
                // The page generates the lines about indexes itself.
                let plain = matches!(change, raft::Change::Commit | raft::Change::Log { .. });
                let text = if plain { -1 } else { self.text(&raft.what) as i64 };
                self.show_state.insert(lane);
                return self.add_state(record, lane, *state, text);
            }
            raft::What::Reported { .. } if self.show_state.contains(&lane) => return,
            raft::What::Reported { term, role } => {
                let state = raft::State { term: *term, role: *role, ..raft::State::default() };
                let text = self.text(&raft.what) as i64;
                return self.add_state(record, lane, state, text);
            }
            raft::What::Applied { index } => {
                self.applied.push((lane, record.t, *index));
                return;
            }
            raft::What::Sent { message, .. } => {
                let text = self.text(message);
                let is_empty = matches!(message, raft::Message::AppendEntries { entries: 0, .. });
                self.messages.insert((task_of(record), lane as i64), (text, is_empty));
                return;
            }
            raft::What::Entries { first, entries } => {
                return self.logs.add(lane, record.t, *first, entries);
            }
            raft::What::Received { from, reply } => {
                let text = self.text(reply);
                let is_from_peer = |it: &usize| {
                    let (call, group) = (&self.calls[*it], self.group_of(lane).unwrap_or(0));
                    let peer = usize::try_from(call.to).ok().map(|to| &self.lanes.texts[to]);
                    let peer = peer.map(|node| self.members.kind(node));
                    (call.from, call.end) == (lane as i64, End::Answered)
                        && peer == Some(Kind::Server(group, (*from).into()))
                };
                let at = self.callers.get(&task_of(record)).copied().filter(is_from_peer);
                // Only a request that Raft has described can have a reply of Raft.
                if let Some(at) = at.filter(|at| self.calls[*at].is_empty.is_some()) {
                    self.calls[at].reply_text = text as i64;
                    self.callers.remove(&task_of(record));
                }
                return;
            }
            raft::What::Saved { .. } => Mark::Save,
            raft::What::SavedSnapshot { .. } => Mark::Snapshot,
            raft::What::InstalledSnapshot { .. } => Mark::Install,
            // A shutdown or a crash kills Raft too, perhaps at the instant of the next start.
            raft::What::Killed
                if !self.is_down(lane, record.t)
                    && self.last_mark(lane, record.t, &[Mark::Start]).map(|it| it.0)
                        != Some(record.t) =>
            {
                Mark::Killed
            }
            raft::What::Members { .. } => Mark::Members,
            _ => return self.line(record),
        };
        let text = self.text(&raft.what);
        self.marks.push((lane as i64, record.t, mark, text));
    }

    fn add_state(&mut self, record: &Record, lane: usize, state: raft::State, text: i64) {
        let previous = self.latest.insert(lane, self.states.len());
        let (t, task, has_indexes) = (record.t, record.number, self.show_state.contains(&lane));
        self.states.push(State { lane, t, state, has_indexes, task, text, previous });
    }

    /// Records the first violation. A checker may run in a task of the test, or of another server
    /// of the group. So the server is found by its number, and the task's node only determines the
    /// group.
    fn violated(&mut self, record: &Record, server: u32, rule: &str, index: Option<u64>) {
        if self.violation.is_some() {
            return;
        }
        let group = self.find_lane(record.about()).and_then(|lane| self.group_of(lane));
        let kind = Kind::Server(group.unwrap_or(0), server.into());
        let lane = self.lanes.texts.iter().position(|node| self.members.kind(node) == kind);
        let (t, rule) = (record.t, rule.to_owned());
        self.violation = lane.map(|lane| Violation { t, lane, rule, index });
    }

    fn fault(&mut self, record: &Record, fault: &Fault) {
        match fault {
            Fault::Began { fault, name, targets } => {
                self.faults.insert(*fault, (record.t, with_target(name, &format!("{targets:?}"))));
            }
            Fault::Ended { fault, .. } => {
                self.faults.remove(fault);
            }
            Fault::Condition { name, nodes, state } => {
                return self.set_condition(record.t, name, nodes, state.as_deref());
            }
            Fault::Stalls { nanos, .. } => return self.add_stall(record, *nanos),
            Fault::DropsReply => {
                let at = self.callers.get(&task_of(record));
                let call = at.and_then(|at| self.calls.get_mut(*at));
                if let Some(call) = call.filter(|call| call.ended == Some(record.t)) {
                    call.end = End::ReplyLost;
                }
                return;
            }
            _ => {}
        }
        self.line(record);
    }

    fn cluster(&mut self, record: &Record, cluster: &Cluster) {
        let (mark, node) = match cluster {
            // A group has all its servers, even those of which a shortened trace has no event.
            Cluster::Member { node, member: events::Member::Server { .. } } => {
                self.lane(node);
                return;
            }
            Cluster::Member { .. } | Cluster::Named { .. } => return,
            Cluster::Started { node } => (Mark::Start, Some(node)),
            Cluster::ShutDown { node } => (Mark::ShutDown, Some(node)),
            Cluster::Crashed { node } => (Mark::Crash, Some(node)),
            Cluster::Partitioned { .. } => (Mark::Fault, None),
            _ => return self.line(record),
        };
        let lane = node.and_then(|node| self.lane(node));
        let text = self.text(cluster);
        self.marks.push((lane_or_none(lane), record.t, mark, text));
    }
}

#[derive(Default)]
pub(crate) struct OpRow {
    /// The number of the clerk in the history.
    pub(crate) clerk: i64,
    /// The operation's key, as an index into the timeline's `texts`. `None` unless the operation
    /// comes from a key/value history.
    pub(crate) key: Option<usize>,
    pub(crate) lane: usize,
    pub(crate) call: u64,
    pub(crate) returned: Option<u64>,
    /// When the call ended, with or without an answer, if that is known.
    pub(crate) ended: Option<u64>,
    /// Whether the call has ended without an answer.
    pub(crate) has_given_up: bool,
    pub(crate) request: usize,
    pub(crate) answer: usize,
    pub(crate) write: bool,
    pub(crate) failed: bool,
    pub(crate) marked: bool,
}
