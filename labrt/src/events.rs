//! Delivers [`events`] to the sinks of a run.
//!
//! A [`Sink`] listens either to one run ([`listen`]) or to the whole process
//! ([`listen_everywhere`]). A run's sink is inherited: in a simulation all tasks share one OS
//! thread and so one sink; on threads, tasks and timer callbacks inherit the sink of the task that
//! started them.
//!
//! Emitting an event takes none of labrt's locks, draws no random number and does not enter the
//! trace hash, so a run is the same with and without a sink. Without a sink, [`emit`] only reads
//! one thread-local and one atomic, and never creates the event.
//!
//! ```
//! use std::sync::{Arc, Mutex};
//!
//! use labrt::events::{self, Event, Log, Level, Record, Sink};
//!
//! #[derive(Default)]
//! struct Lines(Mutex<Vec<String>>);
//!
//! impl Sink for Lines {
//!     fn record(&self, record: &Record) {
//!         self.0.lock().unwrap().push(record.event.to_string());
//!     }
//! }
//!
//! let line = |text: &str| Log {
//!     level: Level::Info,
//!     target: "doc".into(),
//!     text: text.to_owned(),
//!     fields: Default::default(),
//! };
//! let lines = Arc::new(Lines::default());
//! events::emit(|| line("nobody listens"));
//! let listening = events::listen(lines.clone());
//! events::emit(|| line("somebody listens"));
//! drop(listening);
//! assert_eq!(*lines.0.lock().unwrap(), ["somebody listens"]);
//! ```

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use parking_lot::RwLock;

pub use ::events::{
    Cluster, Event, Fault, Format, Kind, Level, Log, Mark, Member, Operation, Parts, Raft, Record,
    Rpc, Service, Sink, Topic, raft, rpc,
};

use crate::node::Node;
use crate::sim;
pub use crate::sink::Listening;
use crate::sink::{self, WANTED_PARTS};
use crate::time::saturating_nanos;

/// The kinds of events that the process-wide sink wants to receive.
static PROCESS_WANTED_PARTS: AtomicU8 = AtomicU8::new(Parts::NONE.bits());
/// The process-wide sink.
static PROCESS_SINK: RwLock<Option<Arc<dyn Sink>>> = RwLock::new(None);

/// Registers a sink for the events of this OS thread and of all tasks started from it. If it is
/// called at the beginning of a run, the sink receives the events of the whole run. It replaces an
/// earlier sink.
pub fn listen(sink: Arc<dyn Sink>) -> Listening {
    Listening::start(Some(sink))
}

/// Registers a sink for the events of all threads of the process, in addition to the sinks of the
/// runs. `None` removes it.
pub fn listen_everywhere(sink: Option<Arc<dyn Sink>>) {
    let wanted = sink.as_ref().map_or(Parts::NONE, |sink| sink.parts());
    *PROCESS_SINK.write() = sink;
    PROCESS_WANTED_PARTS.store(wanted.bits(), Ordering::Release);
}

/// Whether any sink of this run or of the process wants one of these kinds of events.
#[inline]
pub fn listening(parts: Parts) -> bool {
    let everywhere = Parts::from_bits(PROCESS_WANTED_PARTS.load(Ordering::Relaxed));
    WANTED_PARTS.get().union(everywhere).intersects(parts)
}

/// Emits an event about the node of the calling task. The event is created only if a sink receives
/// it.
#[inline]
pub fn emit<E: Kind>(event: impl FnOnce() -> E) {
    if listening(E::PART) {
        deliver(None, event().into());
    }
}

/// Emits an event about `node`, from any task.
#[inline]
pub fn emit_about<E: Kind>(node: &Node, event: impl FnOnce() -> E) {
    if listening(E::PART) {
        deliver(Some(node.shared_name()), event().into());
    }
}

/// Gives an event to the sink of the run and to that of the process, as far as they want it.
#[cold]
fn deliver(about: Option<Arc<str>>, event: Event) {
    let part = event.part();
    let record = new_record(about, event);

    if WANTED_PARTS.get().intersects(part)
        && let Some(sink) = sink::current()
    {
        sink.record(&record);
    }

    if Parts::from_bits(PROCESS_WANTED_PARTS.load(Ordering::Acquire)).intersects(part) {
        // The sink is user code, so it is called without the lock.
        let sink = PROCESS_SINK.read().clone();
        if let Some(sink) = sink {
            sink.record(&record);
        }
    }
}

/// Stamps an event with the current time, node and task.
fn new_record(about: Option<Arc<str>>, event: Event) -> Record {
    let origin = sim::task_context().unwrap_or_else(|| sim::TaskContext {
        node: Node::current().shared_name(),
        time: crate::threads::now(),
        task: "",
        number: crate::threads::task_number(),
    });
    Record {
        t: saturating_nanos(origin.time),
        about: about.filter(|about| *about != origin.node),
        node: origin.node,
        task: Cow::Borrowed(origin.task),
        number: origin.number,
        event,
    }
}
