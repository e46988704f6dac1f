//! The calls of a failed run, without Raft's messages and without retries.
//!
//! The trace of a stuck run holds only its last moments, long after the cause. The journal holds
//! the whole run, including the calls that a flaky clerk fails without sending a message, and each
//! group's state around every request. It is kept only while a failed run is repeated, and
//! [`excerpt`] chooses what the report shows of it.

mod excerpt;

use std::any::Any;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use labrt::events::{self, Event, Operation, Parts, Record, Sink};
use parking_lot::Mutex;
use rsm::exactly_once::CallError;
use rsm::exactly_once::witness::{Question, Stand, Value, Witness};
use rsm::sessions::{RequestId, Stamp};
use tester::ServerName;

use crate::background::{COPY, operator};

/// A journal stops keeping snapshots when it has this many bytes of them. The report then has only
/// the calls. Their number is bounded by the time limit of the run.
const MAX_STATE_BYTES: usize = 128 << 20;

/// The calls, in the order in which they began. The lock is never held across a task switch.
#[derive(Default)]
pub(crate) struct Journal(Mutex<Pages>);

#[derive(Default)]
struct Pages {
    calls: Vec<Call>,
    /// For each group, a machine into which its snapshots can be restored.
    machines: BTreeMap<u64, Box<dyn Any + Send>>,
    /// For each group, the time of its sessions at the latest request.
    executed: BTreeMap<u64, Stamp>,
    /// For each task that is performing an operation of a history, its start and its clerk.
    clerks: BTreeMap<u64, (Duration, i64)>,
    state_bytes: usize,
}

/// Times are in seconds of the run.
struct Call {
    /// When it was executed, or else when it began.
    at: f64,
    ended: f64,
    task: u64,
    caller: Caller,
    gid: u64,
    question: Question,
    /// `None` for a query, and until a request is sent.
    id: Option<RequestId>,
    outcome: Option<Result<Value, CallError>>,
    is_injected: bool,
    is_executed: bool,
    /// The group's snapshots before and after, if the request has changed its state.
    states: Option<[Vec<u8>; 2]>,
}

enum Caller {
    Clerk(i64),
    Test,
    Operator(String),
    Server(ServerName),
    Copy,
    /// The request has not come from a clerk of the harness.
    Unknown,
}

/// The journal of a simulation, if it has one.
type Kept = std::sync::OnceLock<Arc<Journal>>;

impl Journal {
    /// Lets the report ask questions about the states of group `gid`.
    pub(crate) fn add_group<M: Send + 'static>(gid: u64, machine: impl FnOnce() -> M) {
        runner::add_sequel(|| Arc::new(Journal::default()));
        if let Some(journal) = Journal::of_run() {
            let machine = Box::new(machine());
            journal.0.lock().machines.insert(gid, machine);
        }
    }

    /// Notes that a flaky clerk fails the call that has just begun.
    pub(crate) fn inject_timeout() {
        if let Some(journal) = Journal::of_run()
            && let Some(call) = journal.0.lock().calls.last_mut()
        {
            call.is_injected = true;
        }
    }

    fn of_run() -> Option<Arc<Journal>> {
        labrt::sim::local::<Kept>()?.get().cloned()
    }
}

/// The time of the run, the calling task, and the server on which it runs.
fn context() -> (f64, labrt::sim::TaskContext, Option<ServerName>) {
    let context = labrt::sim::task_context().expect("only a simulation has a journal");
    let (now, server) = (context.time.as_secs_f64(), context.node.parse().ok());
    (now, context, server)
}

impl Witness for Journal {
    fn begins(&self, gid: u64, question: Question) -> usize {
        let ((at, context, server), mut pages) = (context(), self.0.lock());
        let (task, clerk) = (context.number, pages.clerks.get(&context.number));
        let caller = (context.task == COPY).then_some(Caller::Copy).or(server.map(Caller::Server));
        let caller = caller.or(clerk.map(|&(_, number)| Caller::Clerk(number)));
        let caller = caller.or(operator().map(Caller::Operator)).unwrap_or(Caller::Test);
        let (ended, id, outcome, is_injected, is_executed, states) = Default::default();
        pages.calls.push(Call {
            at,
            ended,
            task,
            caller,
            gid,
            question,
            id,
            outcome,
            is_injected,
            is_executed,
            states,
        });
        pages.calls.len() - 1
    }

    fn sends(&self, call: usize, id: RequestId) {
        self.0.lock().calls[call].id = Some(id);
    }

    fn ends(&self, call: usize, outcome: Result<Value, CallError>) {
        let call = &mut self.0.lock().calls[call];
        (call.ended, call.outcome) = (context().0, Some(outcome));
    }

    fn is_first(&self, time: Stamp) -> bool {
        let Some(server) = context().2 else { return false };
        let mut pages = self.0.lock();
        let latest = pages.executed.entry(server.group).or_default();
        std::mem::replace(latest, time.max(*latest)) < time
    }

    fn executes(&self, id: RequestId, request: Question, states: [Vec<u8>; 2]) {
        let (now, _, Some(server)) = context() else { return };
        let known = self.0.lock().calls.iter().rposition(|call| call.id == Some(id));
        let index = known.unwrap_or_else(|| self.begins(server.group, request));
        let pages = &mut *self.0.lock();
        let (call, changes) = (&mut pages.calls[index], states[0] != states[1]);
        if known.is_none() {
            call.caller = Caller::Unknown;
        }
        pages.state_bytes += if changes { states[0].len() + states[1].len() } else { 0 };
        let has_room = pages.state_bytes <= MAX_STATE_BYTES;
        let states = changes.then(|| if has_room { states } else { Default::default() });
        (call.at, call.is_executed, call.states) = (now, true, states);
    }
}

impl Sink for Journal {
    fn record(&self, record: &Record) {
        let clerks = &mut self.0.lock().clerks;
        let _ = match record.event {
            Event::Operation(Operation::Called { clerk, .. }) => {
                let task = context().1;
                clerks.insert(task.number, (task.time, clerk))
            }
            Event::Operation(Operation::Returned { .. }) => clerks.remove(&context().1.number),
            _ => None,
        };
    }

    fn parts(&self) -> Parts {
        Parts::OPERATION
    }
}

impl runner::Sequel for Journal {
    fn begin(self: Arc<Self>) {
        let _ = labrt::sim::local::<Stand>().map(|it| it.0.set(Arc::clone(&self) as _));
        let _ = labrt::sim::local::<Kept>().map(|it| it.set(Arc::clone(&self)));
        events::listen(self).until_the_thread_ends();
    }

    fn lines(self: Arc<Self>, folder: &Path, focus: Option<f64>, end: f64) -> Vec<String> {
        let mut pages = std::mem::take(&mut *self.0.lock());
        pages.calls.sort_by(|one, other| one.at.total_cmp(&other.at));
        if pages.state_bytes > MAX_STATE_BYTES {
            pages.machines.clear();
        }
        let (path, all) =
            (folder.join("calls.txt"), pages.calls.iter().map(|it| format!("{it}\n")));
        let file = match std::fs::write(&path, all.collect::<String>()) {
            Ok(()) => format!("calls: {}", path.display()),
            Err(error) => format!("calls: not written: {error}"),
        };
        [excerpt::lines(pages, focus, end), vec![file]].concat()
    }
}
