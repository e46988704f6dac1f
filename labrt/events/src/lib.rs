//! Everything that can happen in a run, described by one type: [`Event`].
//!
//! To explain a failure, a tool has to know what every server did and when. Parsing log lines for
//! that would break whenever somebody reworded a message. The crates of this project therefore emit
//! structured events, from which both the log and the timeline are produced:
//!
//! ```text
//! raft, labrpc, tester, marks, log::info! ──▶ labrt::events::emit ──▶ sinks of the run
//!                                                                     │ log.txt, LAB_LOG (Display)
//!                                                                     │ trace.jsonl      (serde)
//!                                                                     ▼
//!                                                          view: the page and the columns
//! ```
//!
//! An event holds facts, such as numbers, names and log positions, and its
//! [`Display`](fmt::Display) implementation is the only place that turns them into text. Consumers
//! read the fields and never the text, so rewording a log line cannot change a timeline or a
//! verdict. Only a free-form log line ([`Event::Log`]) consists of nothing but text and key/value
//! pairs.
//!
//! # Where to start
//! - [`Record`] is an event with its time, node and task: one line of `trace.jsonl` or `log.txt`.
//! - [`Raft`], [`Rpc`], [`Cluster`], [`Fault`], [`Operation`] and [`Service`] are the main kinds of
//!   event. To make your own Raft appear on the timeline, emit [`Raft`] events as [`raft`]
//!   describes.
//! - A [`Sink`] receives events, and chooses the kinds that it wants with [`Parts`].
//! - [`Topic`] and [`Level`] let a reader filter events.
//!
//! This crate only defines the types, and depends on serde alone. `labrt::events` delivers events,
//! and the `view` crate reads them back from `trace.jsonl`.

mod cluster;
mod format;
mod level;
mod node_name;
pub mod raft;
pub mod rpc;
mod service;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use cluster::{Cluster, Fault, Member, Operation};
pub use format::Format;
pub use level::Level;
pub use raft::Raft;
pub use rpc::Rpc;
pub use service::Service;

/// One event of a run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Event {
    Raft(Raft),
    Rpc(Rpc),
    Cluster(Cluster),
    Fault(Fault),
    Operation(Operation),
    Mark(Mark),
    Log(Log),
    Service(Service),
}

/// A coverage point: a line of code that a good set of runs should reach (see `labrt::mark`).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Mark {
    /// The name of the coverage point, preceded by the name of its group.
    pub name: Cow<'static, str>,
}

/// A line that was logged with the macros of the crate `log`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Log {
    pub level: Level,
    /// The part of the program that logged it.
    pub target: Cow<'static, str>,
    pub text: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub fields: BTreeMap<String, String>,
}

// ---- which events a sink receives ---------------------------------------------------------------

/// A set of kinds of events, as bits. A sink uses it to select the events that it receives.
///
/// There is one bit for each variant of [`Event`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Parts(u8);

impl Parts {
    pub const NONE: Parts = Parts(0);
    pub const RAFT: Parts = Parts(1 << 0);
    pub const RPC: Parts = Parts(1 << 1);
    pub const CLUSTER: Parts = Parts(1 << 2);
    pub const FAULT: Parts = Parts(1 << 3);
    pub const OPERATION: Parts = Parts(1 << 4);
    pub const MARK: Parts = Parts(1 << 5);
    pub const LOG: Parts = Parts(1 << 6);
    pub const SERVICE: Parts = Parts(1 << 7);
    pub const ALL: Parts = Parts(u8::MAX);

    /// The events of both sets.
    #[must_use]
    pub const fn union(self, other: Parts) -> Parts {
        Parts(self.0 | other.0)
    }

    /// Whether the two sets have a kind of event in common.
    pub const fn intersects(self, other: Parts) -> bool {
        self.0 & other.0 != 0
    }

    /// The bits, for storing them in an atomic.
    pub const fn bits(self) -> u8 {
        self.0
    }

    /// The set with these bits.
    pub const fn from_bits(bits: u8) -> Parts {
        Parts(bits)
    }
}

/// Receives events.
///
/// A sink must not emit events, and must not call anything that waits for other tasks of the run.
/// Otherwise listening would change the run.
pub trait Sink: Send + Sync {
    /// An event has happened.
    fn record(&self, record: &Record);

    /// The events that this sink receives. Called once, when the sink is registered.
    fn parts(&self) -> Parts {
        Parts::ALL
    }
}

/// A kind of event. Its [`Parts`] bit is a constant, so an event that no sink wants need never be
/// created.
pub trait Kind: Into<Event> {
    /// The bit with which a sink selects this kind of event.
    const PART: Parts;
}

/// Connects each kind of event with the variant of [`Event`] of the same name, and with its bit.
macro_rules! kinds {
    ($($kind:ident = $part:ident),* $(,)?) => {
        $(
            impl From<$kind> for Event {
                fn from(event: $kind) -> Event {
                    Event::$kind(event)
                }
            }

            impl Kind for $kind {
                const PART: Parts = Parts::$part;
            }
        )*

        impl Event {
            /// The bit with which a sink selects this event.
            pub fn part(&self) -> Parts {
                match self {
                    $(Event::$kind(_) => Parts::$part,)*
                }
            }
        }
    };
}

kinds!(
    Raft = RAFT,
    Rpc = RPC,
    Cluster = CLUSTER,
    Fault = FAULT,
    Operation = OPERATION,
    Mark = MARK,
    Log = LOG,
    Service = SERVICE,
);

// ---- how readers filter and show events ---------------------------------------------------------

/// The subject of an event. Readers show and hide events by topic.
///
/// Topics cut across [kinds](Kind): a snapshot has the same topic whether Raft reports it or a test
/// observes it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Topic {
    /// Roles, terms and votes.
    Election,
    /// Log and commit index, AppendEntries, saves.
    Append,
    /// Snapshots saved, sent, installed.
    Snapshot,
    /// The steps of each call.
    Rpc,
    /// Services: operations of clerks, and free-form log lines.
    Service,
    /// Starts, crashes, partitions and other faults.
    Fault,
    /// Coverage points.
    Mark,
}

impl Event {
    /// The subject of this event.
    pub fn topic(&self) -> Topic {
        match self {
            Event::Raft(event) => event.topic(),
            Event::Rpc(_) => Topic::Rpc,
            Event::Cluster(_) | Event::Fault(_) => Topic::Fault,
            Event::Operation(_) | Event::Log(_) => Topic::Service,
            Event::Service(event) => event.topic(),
            Event::Mark(_) => Topic::Mark,
        }
    }

    /// The target of its log line, for filters such as `LAB_LOG=raft::election=info`.
    pub fn target(&self) -> &str {
        match self {
            Event::Raft(event) => match event.topic() {
                Topic::Election => "raft::election",
                Topic::Snapshot => "raft::snapshot",
                _ => "raft::append",
            },
            Event::Rpc(_) => "rpc",
            Event::Cluster(_) => "tester",
            Event::Fault(_) => "nemesis",
            Event::Operation(_) => "kv",
            Event::Mark(_) => "mark",
            Event::Log(log) => &log.target,
            Event::Service(_) => "service",
        }
    }

    /// The level of its log line.
    pub fn level(&self) -> Level {
        match self {
            Event::Raft(event) => event.level(),
            Event::Rpc(_) | Event::Operation(_) => Level::Debug,
            Event::Cluster(Cluster::Member { .. } | Cluster::Named { .. })
            | Event::Fault(Fault::Condition { .. } | Fault::DropsReply) => Level::Debug,
            Event::Fault(Fault::Stalls { .. }) => Level::Trace,
            Event::Cluster(_) | Event::Fault(_) => Level::Info,
            Event::Mark(_) => Level::Trace,
            Event::Log(log) => log.level,
            Event::Service(event) => event.level(),
        }
    }

    /// Whether readers need this event to understand all later ones, such as the declaration of a
    /// node. These events are kept when the start of a long trace is discarded.
    pub fn is_declaration(&self) -> bool {
        matches!(
            self,
            Event::Cluster(Cluster::Member { .. } | Cluster::Named { .. })
                | Event::Operation(Operation::Clerk { .. })
        )
    }
}

/// The text of the log line.
impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Raft(event) => event.fmt(f),
            Event::Rpc(event) => event.fmt(f),
            Event::Cluster(event) => event.fmt(f),
            Event::Fault(event) => event.fmt(f),
            Event::Operation(event) => event.fmt(f),
            Event::Mark(mark) => f.write_str(&mark.name),
            Event::Log(log) => f.write_str(&log.text),
            Event::Service(event) => event.fmt(f),
        }
    }
}

// ---- records ------------------------------------------------------------------------------------

/// An event with its time and origin: one line of `trace.jsonl` and of `log.txt`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Record {
    /// Time in nanoseconds: virtual time in a simulation, otherwise the time since the start of the
    /// process.
    pub t: u64,
    /// The node whose task emitted it.
    #[serde(with = "node_name")]
    pub node: Arc<str>,
    /// The name of that task; empty on threads.
    #[serde(default, skip_serializing_if = "str_is_empty")]
    pub task: Cow<'static, str>,
    /// The number of that task, in the order of spawning.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub number: u64,
    /// The node that the event is about, if it is not `node`.
    #[serde(default, skip_serializing_if = "Option::is_none", with = "node_name::optional")]
    pub about: Option<Arc<str>>,
    pub event: Event,
}

fn str_is_empty(text: &str) -> bool {
    text.is_empty()
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl Record {
    /// The node that the event is about. For example, the test emits the crash of a server, but the
    /// event is about that server.
    pub fn about(&self) -> &str {
        match &self.event {
            Event::Cluster(
                Cluster::Member { node, .. }
                | Cluster::Started { node }
                | Cluster::ShutDown { node }
                | Cluster::Crashed { node },
            ) => node,
            _ => self.about.as_deref().unwrap_or(&self.node),
        }
    }
}

/// A line of `log.txt`, without a line feed: seconds, node/task#number, level, target, text.
///
/// ```
/// use events::{Event, Record, raft};
///
/// let state = raft::State { term: 3, role: raft::Role::Leader, ..raft::State::default() };
/// let what = raft::What::State { state, change: raft::Change::Role };
/// let record = Record {
///     t: 1_204_518_000,
///     node: "server-0-1".into(),
///     task: "ticker".into(),
///     number: 14,
///     about: None,
///     event: Event::Raft(raft::Raft { server: 1, what }),
/// };
/// assert_eq!(
///     record.to_string(),
///     "    1.204518 server-0-1/ticker#14 INFO raft::election S1 T3 becomes Leader"
/// );
/// ```
impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let micros = self.t / 1000;
        write!(f, "{:5}.{:06} {}", micros / 1_000_000, micros % 1_000_000, self.node)?;
        if !self.task.is_empty() {
            write!(f, "/{}#{}", self.task, self.number)?;
        }
        write!(f, " {} {} ", self.event.level(), self.event.target())?;

        // Free-form text may have line breaks, but a record must stay on one line.
        match &self.event {
            Event::Log(log) => f.write_str(&log.text.replace('\n', "\\n")),
            event => event.fmt(f),
        }
    }
}
