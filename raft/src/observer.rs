//! The hook through which a test watches its Raft servers, for example to check that no term has
//! two leaders. It sees every *step*, in which a server's consensus core handles one event.
//!
//! An observer sees each step before any message of it leaves the server. If the disk takes time,
//! it sees the step twice: when the step is taken, and when its save is durable. The observer is
//! called under the server's lock, so it must neither wait nor call the server.
//!
//! Observers belong to a simulated run: [`register`] adds a function that returns an observer for
//! every server that starts later in the run. Outside the simulator there are no observers, but
//! steps are still emitted as [events](labrt::events) if there is a listener.

use std::sync::Arc;

use labrt::Persister;
use parking_lot::Mutex;

use crate::consensus::{Effects, Event, Node, View};
use crate::messages::{Request, VoteKind};
use crate::types::{Index, LogPosition, ServerId, Term};

/// Observes one server, from its start until it ends.
pub trait Observer: Send {
    /// Called after the consensus core has handled an event, before any message of it is sent.
    fn step(&mut self, step: &Step<'_>);

    /// Called when the save of a step is durable and its messages are sent. Only for steps whose
    /// [`saved`](Step::saved) is false.
    fn released(&mut self, released: &Released<'_>) {
        let _ = released;
    }
}

/// Describes a server that is starting.
#[derive(Debug)]
#[non_exhaustive]
pub struct Start<'a> {
    /// The simulated machine on which the server runs.
    pub home: &'a labrt::Node,
    /// The consensus core, as the server has restored it from its disk.
    pub node: &'a Node,
}

/// One step of one server, before its messages are sent.
#[derive(Debug)]
#[non_exhaustive]
pub struct Step<'a> {
    /// The simulated machine on which the server runs.
    pub home: &'a labrt::Node,
    /// The consensus core after the step.
    pub node: &'a Node,
    /// The server's view before the step.
    pub before: &'a View,
    /// The request that the step answers, or `None` if it has handled another kind of event.
    pub request: Option<Received>,
    /// What the step saves, sends and delivers.
    pub effects: &'a Effects,
    /// Whether all the state that the step reveals is durable. If not, its reply and its requests
    /// are sent later ([`Observer::released`]), except for a leader's AppendEntries.
    pub saved: bool,
    /// The server's disk.
    pub persister: &'a Persister,
}

/// A step whose save became durable only after the observer had seen the step.
#[derive(Debug)]
#[non_exhaustive]
pub struct Released<'a> {
    /// The server's view after the step. It may have taken further steps since.
    pub view: &'a View,
    /// The last index that the step's answer acknowledges; 0 if it acknowledges none.
    pub acknowledged: Index,
    /// The server's disk.
    pub persister: &'a Persister,
}

/// The relevant fields of the request that a step answers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Received {
    /// The sender.
    pub from: ServerId,
    pub term: Term,
    /// The last entry that the request covers. For a vote request, the last entry of the candidate.
    pub last: LogPosition,
    /// Whether this is a pre-vote, whose answer gives no vote.
    pub pre_vote: bool,
}

impl Received {
    /// Summarizes the event if it is a request.
    pub(crate) fn from_event(event: &Event) -> Option<Received> {
        let Event::Request(request) = event else { return None };
        let last = match request {
            Request::Append(args) => LogPosition {
                index: args.prev.index + args.entries.len(),
                term: args.entries.last().map_or(args.prev.term, |entry| entry.term),
            },
            Request::Snapshot(args) => args.snapshot.last,
            Request::Vote(args) => args.last,
            Request::TimeoutNow(_) => LogPosition::ZERO,
        };
        let pre_vote = matches!(request, Request::Vote(args) if args.kind == VoteKind::PreVote);
        Some(Received { from: request.from(), term: request.term(), last, pre_vote })
    }
}

/// Creates the observer for a server that is starting.
type ObserverFactory = Arc<dyn Fn(&Start<'_>) -> Box<dyn Observer> + Send + Sync>;

/// The observer factories that the current run has registered.
#[derive(Default)]
struct Registered {
    factories: Mutex<Vec<ObserverFactory>>,
}

/// Calls `observe` for all servers that start from now on in this simulation. Has no effect
/// outside the simulator.
pub fn register(observe: impl Fn(&Start<'_>) -> Box<dyn Observer> + Send + Sync + 'static) {
    if let Some(registered) = labrt::sim::local::<Registered>() {
        registered.factories.lock().push(Arc::new(observe));
    }
}

/// Creates the observers for a server that is starting. Outside the simulator, there are none.
pub(crate) fn create_all(start: &Start<'_>) -> Vec<Box<dyn Observer>> {
    let Some(registered) = labrt::sim::local::<Registered>() else { return Vec::new() };
    // The factories are the test's code, so they are called without the lock.
    let factories = registered.factories.lock().clone();
    factories.iter().map(|create| create(start)).collect()
}
