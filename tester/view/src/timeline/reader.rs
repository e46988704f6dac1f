//! Builds a [`Timeline`] from the events of a trace, in one pass.
//!
//! Most events become an item of one list. Others complete an earlier item, as the return of a
//! clerk completes its operation, and the [`Reader`] remembers where those items are. An event that
//! the timeline has no type for becomes a log line, so nothing is lost.
//!
//! ```text
//! 1.0  start server-0-1        ──▶  markers:     Start of S1 at 1.0
//! 1.2  clerk 0 calls get(k)    ─┬▶  operations:  get(k) from 1.2 to 1.3, answer "v"
//! 1.3  clerk 0 returns v       ─╯
//! 1.4  a user's log::info!     ──▶  log_lines
//! ```
//!
//! The events of RPCs and of Raft have files of their own.

mod raft;
mod rpc;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::io;
use std::path::Path;

use events::{Cluster, Event, Fault, Member, Record, Service};

use self::rpc::CallTracker;
use super::operations::{ClerkId, ClientUser};
use super::{
    Configuration, Finding, Lane, LogLine, Marker, MarkerKind, Operation, Sample, Stall, TaskId,
    TextId, Timeline,
};
use crate::history::NO_ANSWER;
use crate::members::{NodeKind, is_task_of_test};
use crate::time::Nanos;
use crate::trace::Records;

/// Stands for the task of a callback, which has none.
const CALLBACK: TaskId = TaskId::MAX;

/// The name of the task that runs the body of the test.
const TEST_BODY_TASK: &str = "root";

/// Writes the text of an event, or of a part of one.
type Describe = fn(&dyn Display) -> String;

impl Timeline {
    /// Reads a `trace.jsonl`.
    ///
    /// # Errors
    /// If the file cannot be read, or if one of its lines is not an event.
    pub fn open(trace: &Path) -> io::Result<Timeline> {
        let records = Records::open(trace)?;
        let mut reader = Reader::new(|event| event.to_string());
        reader.timeline.missing_events = records.cut();
        for record in records {
            reader.on_record(&record?);
        }
        Ok(reader.finish())
    }

    /// The timeline of these events, which are in the order of time.
    pub(crate) fn read(records: impl IntoIterator<Item = Record>) -> Timeline {
        Timeline::read_with(records, |event| event.to_string())
    }

    /// Like [`read`](Timeline::read), with other texts for the events. A test uses this to show
    /// that nothing depends on their wording.
    pub(crate) fn read_with(
        records: impl IntoIterator<Item = Record>,
        describe: Describe,
    ) -> Timeline {
        let mut reader = Reader::new(describe);
        for record in records {
            reader.on_record(&record);
        }
        reader.finish()
    }
}

/// An unfinished timeline, and what is needed to connect later events with earlier ones.
struct Reader {
    timeline: Timeline,
    describe: Describe,
    calls: CallTracker,
    /// The operation that each clerk has called, until it returns.
    pending_operations: BTreeMap<ClerkId, PendingOperation>,
    /// The position of each server's latest state in the timeline's `states`.
    latest_states: BTreeMap<Lane, usize>,
    /// The servers that have shown their whole state, and not only their term and role.
    servers_with_indexes: BTreeSet<Lane>,
}

/// An operation that has been called, and has not returned yet.
struct PendingOperation {
    /// Its position in the timeline's `operations`.
    position: usize,
    /// The task that runs it. The calls of that task show which clients the clerk uses.
    task: TaskId,
}

impl Reader {
    fn new(describe: Describe) -> Reader {
        Reader {
            timeline: Timeline::default(),
            describe,
            calls: CallTracker::default(),
            pending_operations: BTreeMap::new(),
            latest_states: BTreeMap::new(),
            servers_with_indexes: BTreeSet::new(),
        }
    }

    /// Adds the next event of the trace.
    fn on_record(&mut self, record: &Record) {
        self.timeline.members.learn(record);
        if !record.event.is_declaration() {
            self.timeline.begin.get_or_insert(record.t);
        }
        self.timeline.end = record.t;

        match &record.event {
            Event::Rpc(event) => self.on_rpc(record, event),
            Event::Raft(event) => self.on_raft(record, event),
            Event::Cluster(event) => self.on_cluster(record, event),
            Event::Fault(event) => self.on_fault(record, event),
            Event::Operation(event) => self.on_operation(record, event),
            Event::Service(event) => self.on_service(record, event),
            _ => self.add_log_line(record),
        }
    }

    /// Fills in what is known only after the last event.
    fn finish(self) -> Timeline {
        let mut timeline = self.timeline;
        for position in 0..timeline.operations.len() {
            let clerk = timeline.operations[position].clerk;
            timeline.operations[position].lane = timeline.ensure_clerk_lane(clerk);
        }
        timeline.methods = self.calls.methods();
        timeline.mark_heartbeats();
        timeline.mark_retries();
        timeline
    }

    fn on_cluster(&mut self, record: &Record, event: &Cluster) {
        let (kind, node) = match event {
            Cluster::Started { node } => (MarkerKind::Start, Some(node)),
            Cluster::ShutDown { node } => (MarkerKind::ShutDown, Some(node)),
            Cluster::Crashed { node } => (MarkerKind::Crash, Some(node)),
            Cluster::Partitioned { .. } => (MarkerKind::Partition, None),
            // A group has all its servers, even those of which a shortened trace has no event.
            Cluster::Member { node, member: Member::Server { .. } } => {
                self.timeline.ensure_lane(node);
                return;
            }
            Cluster::Member { .. } | Cluster::Named { .. } => return,
            _ => return self.add_log_line(record),
        };
        let lane = node.and_then(|node| self.timeline.ensure_lane(node));
        self.add_marker(lane, record.t, kind, event);
    }

    fn on_fault(&mut self, record: &Record, event: &Fault) {
        match event {
            Fault::Began { fault, name, targets } => {
                self.timeline.begin_fault(record.t, *fault, name, targets);
                self.add_log_line(record);
            }
            Fault::Ended { fault, .. } => {
                self.timeline.open_faults.remove(fault);
                self.add_log_line(record);
            }
            Fault::Condition { name, nodes, state } => {
                self.timeline.set_condition(record.t, name, nodes, state.as_deref());
            }
            Fault::Stalls { nanos, .. } => self.add_stall(record, *nanos),
            Fault::DropsReply => self.on_dropped_reply(record),
            _ => self.add_log_line(record),
        }
    }

    fn on_operation(&mut self, record: &Record, event: &events::Operation) {
        use events::Operation::{Called, Clerk, Returned};

        match event {
            Clerk { clerk, node } => {
                if let Some(lane) = self.timeline.ensure_lane(node) {
                    self.timeline.clerks.lanes.insert(*clerk, lane);
                }
            }
            Called { clerk, request } => self.begin_operation(record, *clerk, request),
            Returned { clerk, answer } => self.end_operation(record.t, *clerk, answer),
            _ => self.add_log_line(record),
        }
    }

    /// Adds an operation that has no answer yet. The trace does not say which operations only read,
    /// so each counts as a write.
    fn begin_operation(&mut self, record: &Record, clerk: ClerkId, request: &str) {
        let position = self.timeline.operations.len();
        let operation = Operation {
            answer: self.timeline.texts.intern("never returned"),
            is_write: true,
            ..self.timeline.new_operation(clerk, request, record.t)
        };
        self.timeline.operations.push(operation);
        self.pending_operations.insert(clerk, PendingOperation { position, task: task_of(record) });
    }

    /// Completes the pending operation of a clerk, unless the trace has lost its call.
    fn end_operation(&mut self, time: Nanos, clerk: ClerkId, answer: &str) {
        let Some(pending) = self.pending_operations.remove(&clerk) else { return };
        let operation = &mut self.timeline.operations[pending.position];
        operation.returned = Some(time);
        operation.ended = Some(time);
        operation.answer = self.timeline.texts.intern(answer);
        operation.has_failed = is_error(answer);
        operation.has_given_up = answer == NO_ANSWER;
    }

    fn on_service(&mut self, record: &Record, event: &Service) {
        let timeline = &mut self.timeline;
        let time = record.t;
        match *event {
            Service::Configuration { number, ref owners } => {
                let last = timeline.configurations.last();
                if last.is_none_or(|last| last.number != number || last.owners != *owners) {
                    let owners = owners.clone();
                    timeline.configurations.push(Configuration { time, number, owners });
                }
            }
            Service::Finding { .. } => {
                timeline.findings.push(Finding { time, text: event.to_string() });
            }
            Service::Took { messages } => {
                let Some(lane) = timeline.ensure_lane(record.about()) else { return };
                timeline.applied_counts.push(Sample { lane, time, value: messages });
            }
            Service::SavedSnapshot { bytes } => {
                let Some(lane) = timeline.ensure_lane(record.about()) else { return };
                timeline.snapshot_sizes.push(Sample { lane, time, value: bytes });
                self.add_marker(Some(lane), time, MarkerKind::SaveSnapshot, event);
            }
            Service::ReceivedSnapshot { .. } => {
                let Some(lane) = timeline.ensure_lane(record.about()) else { return };
                self.add_marker(Some(lane), time, MarkerKind::InstallSnapshot, event);
            }
            _ => self.add_log_line(record),
        }
    }

    /// Records that `task` has called through the client `node`. If the task is running exactly one
    /// operation, the client belongs to the clerk of that operation.
    fn learn_client(&mut self, task: TaskId, node: &str) {
        let mut running =
            self.pending_operations.iter().filter(|(_, pending)| pending.task == task);
        let Some((&clerk, _)) = running.next() else { return };
        if task == CALLBACK || running.next().is_some() {
            return;
        }

        // `submit` in lab 4A sends Raft's requests from the task of the operation.
        let timeline = &mut self.timeline;
        if matches!(timeline.members.kind(node), NodeKind::Server { .. }) {
            return;
        }

        let Some(client) = timeline.ensure_lane(node) else { return };
        timeline.clerks.users.entry(client).or_default().insert(ClientUser { clerk, task });
        timeline.clerks.lanes.entry(clerk).or_insert(client);
        timeline.members.learn_clerk(node, clerk);
    }

    /// Records that the task of `record` is stalled, unless it belongs to the test.
    fn add_stall(&mut self, record: &Record, duration: Nanos) {
        // Do not create a lane for a node whose only events are stalls.
        let Some(lane) = self.timeline.lanes.find(record.about()) else { return };
        if is_task_of_test(&record.task) {
            return;
        }

        let text = self.intern_text(&format_args!("task {} {}", record.task, record.event));
        self.timeline.stalls.push(Stall {
            lane,
            task: task_of(record),
            start: record.t,
            end: record.t.saturating_add(duration),
            text,
        });
    }

    fn add_marker(
        &mut self,
        lane: Option<Lane>,
        time: Nanos,
        kind: MarkerKind,
        event: &dyn Display,
    ) {
        let text = self.intern_text(event);
        self.timeline.markers.push(Marker { lane, time, kind, text });
    }

    fn add_log_line(&mut self, record: &Record) {
        let lane = self.timeline.ensure_lane(record.about());
        let target = self.timeline.targets.intern(record.event.target());
        let text = self.intern_text(&record.event);
        self.timeline.log_lines.push(LogLine { lane, time: record.t, target, text });
    }

    /// Stores the text of an event, or of a part of one.
    fn intern_text(&mut self, event: &dyn Display) -> TextId {
        self.timeline.texts.intern(&(self.describe)(event))
    }
}

/// Whether an answer reads like an error, such as `ErrNoKey`, `Err(Full)` or `Error { code: 7 }`.
/// The event has no field that says so, and a bare value `ErrNoKey` therefore counts too.
fn is_error(answer: &str) -> bool {
    let name = answer.split(['(', '{', ':']).next().unwrap_or(answer).trim_end();
    let Some(kind) = name.strip_prefix("Error").or_else(|| name.strip_prefix("Err")) else {
        return false;
    };
    let is_camel_case =
        kind.starts_with(char::is_uppercase) && kind.chars().all(char::is_alphanumeric);
    kind.is_empty() || is_camel_case
}

/// The task of an event, or [`CALLBACK`]. A trace gives all callbacks the number 0, which the body
/// of the test has too.
fn task_of(record: &Record) -> TaskId {
    if record.number == 0 && record.task != TEST_BODY_TASK { CALLBACK } else { record.number }
}

#[cfg(test)]
mod tests {
    use events::Operation::{Called, Returned};

    use super::*;
    use crate::synthetic::Trace;

    fn has_failed(answer: &str) -> bool {
        let mut trace = Trace::with_clerk();
        trace.add(1, Called { clerk: 0, request: "get(k)".to_owned() });
        trace.add(2, Returned { clerk: 0, answer: answer.to_owned() });
        Timeline::read(trace.records).operations[0].has_failed
    }

    #[test]
    fn a_value_that_begins_like_an_error_is_no_failure() {
        for error in ["Err", "ErrNoKey", "Err(Full)", "Error { code: 7 }", r#"Err("at version 3")"#]
        {
            assert!(has_failed(error), "{error}");
        }
        for value in ["Errand", "Errors(0)", "Err-1", "ErrNoKey.txt", "ErrNoKey at version 3"] {
            assert!(!has_failed(value), "{value}");
        }
    }
}
