//! The events of a run, read once and sorted by kind: calls, states, logs, operations and faults.
//!
//! A trace is a flat list of events. The timeline joins those that belong together:
//!
//! ```text
//! 1.000  call 7: sent by server-0-0 to server-0-1     Call { number: 7, from: lane 0, to: lane 1,
//! 1.001  call 7: delivered                       ──▶         sent: 1.000, arrived: 1.001,
//! 1.002  call 7: answered                                    ended: 1.002, outcome: Answered }
//! ```
//!
//! The story of a failure, the picture of the logs and the page all start from here. They identify
//! a node by its [`Lane`]. Where a trace has only a text, such as the name of a method, a rule or a
//! fault, this module parses it, and they work with the resulting types.
//!
//! | file | job |
//! |---|---|
//! | `reader.rs`, `routine.rs` | build the timeline from the events |
//! | `calls.rs`, `operations.rs` | RPCs, and the operations of clerks that cause them |
//! | `servers.rs`, `entries.rs` | the states of Raft servers, and the history of a log index |
//! | `faults.rs`, `notes.rs` | injected faults, and the annotations of the test |
//! | `recorded.rs` | questions that need a complete trace |
//!
//! The lists tell only what has happened. A trace may have lost its beginning, so to learn that
//! something has not happened, or how often it has, ask `recorded.rs`.

mod calls;
mod entries;
mod faults;
mod interner;
mod notes;
mod operations;
mod reader;
mod recorded;
mod routine;
mod servers;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use self::calls::{Call, Direction, Message, Method, Outcome};
pub(crate) use self::entries::{IndexChange, IndexHistory};
pub(crate) use self::faults::Stall;
use self::faults::{Condition, OpenFault};
pub(crate) use self::interner::{Id, Interner, Lane, MethodId, TargetId, TextId};
pub(crate) use self::notes::{Note, Row};
use self::operations::Clerks;
pub(crate) use self::operations::{MAX_TIME_SHIFT, Operation};
pub(crate) use self::recorded::{NotRecorded, Recorded};
pub(crate) use self::routine::without_method;
pub(crate) use self::servers::{Marker, MarkerKind, Rule, Sample, ServerState, Violation};
use crate::Run;
use crate::logs::LogHistory;
use crate::members::{Members, NodeKind};
use crate::time::Nanos;

/// The number of a task of the run.
pub(crate) type TaskId = u64;

/// Everything that happened in a run. The lists of events are in the order of time.
#[derive(Default)]
pub struct Timeline {
    /// What kind of node each name stands for.
    pub(crate) members: Members,
    /// The full names of all nodes except the test's own, such as `server-0-1`.
    pub(crate) lanes: Interner<Lane>,
    pub(crate) texts: Interner<TextId>,
    pub(crate) targets: Interner<TargetId>,
    /// In the order of their [`MethodId`]s.
    pub(crate) methods: Vec<Method>,

    pub(crate) calls: Vec<Call>,
    /// The times at which requests or replies have arrived whose sending the trace lacks.
    unattributed_arrivals: Vec<Nanos>,
    /// The operations of clerks: from the run's histories if it has any, or else from the trace.
    pub(crate) operations: Vec<Operation>,
    clerks: Clerks,

    pub(crate) states: Vec<ServerState>,
    pub(crate) logs: LogHistory,
    pub(crate) markers: Vec<Marker>,
    /// The last index that a server has handed to its service.
    pub(crate) applied_indexes: Vec<Sample>,
    /// How many messages a service has taken from its apply channel, if their indexes are unknown.
    pub(crate) applied_counts: Vec<Sample>,
    /// The bytes of the snapshot on a server's disk, if its Raft does not report its saves.
    pub(crate) snapshot_sizes: Vec<Sample>,
    /// The first rule of Raft that a checker has found violated.
    pub(crate) violation: Option<Violation>,

    conditions: Vec<Condition>,
    /// The faults of a schedule that have not ended, by their numbers.
    open_faults: BTreeMap<usize, OpenFault>,
    pub(crate) stalls: Vec<Stall>,

    pub(crate) configurations: Vec<Configuration>,
    pub(crate) findings: Vec<Finding>,
    pub(crate) log_lines: Vec<LogLine>,

    /// The time of the first event that is no declaration.
    pub(crate) begin: Option<Nanos>,
    /// The time of the last event.
    pub(crate) end: Nanos,
    /// The number of events that the trace has lost at its beginning.
    pub(crate) missing_events: u64,
}

/// An assignment of shards to groups, which holds from `time` on.
pub(crate) struct Configuration {
    pub(crate) time: Nanos,
    pub(crate) number: u64,
    /// The group of each shard, if it has one.
    pub(crate) owners: Vec<Option<u64>>,
}

/// A broken rule that a check of the test has recorded.
pub(crate) struct Finding {
    pub(crate) time: Nanos,
    pub(crate) text: String,
}

/// A line that a user has logged, or any other event that the timeline keeps only as text.
pub(crate) struct LogLine {
    /// `None` for a line of the test itself.
    pub(crate) lane: Option<Lane>,
    pub(crate) time: Nanos,
    pub(crate) target: TargetId,
    pub(crate) text: TextId,
}

impl Timeline {
    /// Replaces the operations from the trace with those from the run's histories, if it has any.
    /// Histories have more details, and mark the operations that contradict each other. The run
    /// also knows when its faults have ended.
    pub fn add_histories(&mut self, run: &Run) {
        self.forget_ended_faults(run);
        if !run.ops.is_empty() {
            self.replace_operations(run);
        }
    }

    /// The time of the last event, in nanoseconds.
    pub fn end(&self) -> u64 {
        self.end
    }

    /// The groups that have Raft servers, in ascending order.
    pub fn raft_groups(&self) -> Vec<u64> {
        self.groups_of(self.states.iter().map(|state| state.lane)).into_iter().collect()
    }

    /// Returns the lane of a node, and creates it if necessary. The test's own nodes have none.
    pub(crate) fn ensure_lane(&mut self, node: &str) -> Option<Lane> {
        if crate::members::is_node_of_test(node) { None } else { Some(self.lanes.intern(node)) }
    }

    /// The name by which reports call a node, such as `S1` or `clerk 0`; `?` if it has no lane.
    pub(crate) fn name(&self, lane: impl Into<Option<Lane>>) -> String {
        match lane.into() {
            Some(lane) => self.members.short_name(&self.lanes[lane]),
            None => "?".to_owned(),
        }
    }

    pub(crate) fn kind(&self, lane: Lane) -> NodeKind {
        self.members.kind(&self.lanes[lane])
    }

    /// Whether the test has given a node a label, such as `controller`.
    pub(crate) fn has_label(&self, lane: impl Into<Option<Lane>>) -> bool {
        lane.into().is_some_and(|lane| self.members.has_label(&self.lanes[lane]))
    }

    /// The group of a node, if it is a server.
    pub(crate) fn group_of(&self, lane: impl Into<Option<Lane>>) -> Option<u64> {
        match self.kind(lane.into()?) {
            NodeKind::Server { group, .. } => Some(group),
            NodeKind::Client(_) | NodeKind::Other => None,
        }
    }

    pub(crate) fn is_server(&self, lane: impl Into<Option<Lane>>) -> bool {
        self.group_of(lane).is_some()
    }

    /// The groups of the servers among these nodes.
    pub(crate) fn groups_of(&self, lanes: impl Iterator<Item = Lane>) -> BTreeSet<u64> {
        let distinct: BTreeSet<Lane> = lanes.collect();
        distinct.into_iter().filter_map(|lane| self.group_of(lane)).collect()
    }

    /// The servers of a group, in the order of their numbers.
    pub(crate) fn servers_of(&self, group: u64) -> Vec<Lane> {
        let mut servers: Vec<Lane> =
            self.lanes.ids().filter(|&lane| self.group_of(lane) == Some(group)).collect();
        servers.sort_by_key(|&lane| self.kind(lane));
        servers
    }
}
