//! Records what each task of the threads back end waits for. Reports of hangs show these records.
//!
//! Every OS thread has a record with its task and, while the task blocks, its wait. Writing the
//! record costs some tens of nanoseconds, while blocking costs microseconds. A call that does not
//! block writes nothing.
//!
//! Tests run in parallel, so each task belongs to a *watched run*, which is one call of
//! [`watched`](crate::hang::watched). Destructors may wait while their thread exits, so every
//! access to a thread-local here tolerates that it is gone.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use crate::line::Line;
use crate::wait::Wait;

/// The number of a task in this process, from 1.
type TaskNumber = u64;

/// The number of a watched run in this process, from 1.
pub(crate) type WatchedRun = u64;

/// A number that no task has.
pub(crate) const NO_TASK: TaskNumber = 0;

/// The run of a thread that belongs to no watched run.
const UNWATCHED: WatchedRun = 0;

/// A task that runs on a thread.
#[derive(Clone, Debug)]
pub(crate) struct Task {
    pub(crate) number: TaskNumber,
    pub(crate) name: &'static str,
    pub(crate) node: Arc<str>,
    pub(crate) spawned: Line,
    /// The watched run to which the task belongs. It is inherited from the task that spawned this
    /// one.
    pub(crate) run: WatchedRun,
}

/// A wait that has not ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Waiting {
    pub(crate) wait: Wait,
    /// For a lock: the number of the task that held it when it was last checked, or [`NO_TASK`].
    pub(crate) holder: TaskNumber,
    pub(crate) at: Line,
    pub(crate) since: Duration,
    /// The deadline of the wait, if it has one.
    pub(crate) deadline: Option<Duration>,
}

// ---- the record of a thread ---------------------------------------------------------------------

/// What one thread is doing. The thread writes it, and those that watch for hangs read it.
#[derive(Debug, Default)]
struct ThreadRecord {
    activity: Mutex<Activity>,
    /// A count that grows whenever a task starts, and whenever a wait begins or ends.
    steps: AtomicU64,
}

impl ThreadRecord {
    fn count_step(&self) {
        // Only this thread writes the counter, so no atomic addition is needed.
        self.steps.store(self.steps.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
    }
}

#[derive(Clone, Debug, Default)]
struct Activity {
    task: Option<Task>,
    waiting: Option<Waiting>,
}

/// The records of all threads that have one.
static RECORDS: Mutex<Vec<Arc<ThreadRecord>>> = Mutex::new(Vec::new());

static TASKS_STARTED: AtomicU64 = AtomicU64::new(0);

/// The record of this thread. It is created when it is first needed and removed when the thread
/// ends.
struct OwnRecord(Arc<ThreadRecord>);

impl Drop for OwnRecord {
    fn drop(&mut self) {
        RECORDS.lock().retain(|record| !Arc::ptr_eq(record, &self.0));
    }
}

thread_local! {
    static OWN_RECORD: RefCell<Option<OwnRecord>> = const { RefCell::new(None) };
    static TASK_NUMBER: Cell<TaskNumber> = const { Cell::new(NO_TASK) };
    static WATCHED_RUN: Cell<WatchedRun> = const { Cell::new(UNWATCHED) };
}

/// This thread's record. `None` while the thread ends.
fn own_record() -> Option<Arc<ThreadRecord>> {
    let record = OWN_RECORD.try_with(|cell| {
        let mut cell = cell.borrow_mut();
        let own = cell.get_or_insert_with(|| {
            let record = Arc::new(ThreadRecord::default());
            RECORDS.lock().push(Arc::clone(&record));
            OwnRecord(record)
        });
        Arc::clone(&own.0)
    });
    record.ok()
}

// ---- watched runs -------------------------------------------------------------------------------

/// Assigns a number to a new watched run.
pub(crate) fn new_run() -> WatchedRun {
    static RUNS: AtomicU64 = AtomicU64::new(0);
    RUNS.fetch_add(1, Ordering::Relaxed) + 1
}

/// The watched run to which the calling thread belongs, or [`UNWATCHED`].
#[inline]
pub(crate) fn current_run() -> WatchedRun {
    WATCHED_RUN.try_with(Cell::get).unwrap_or(UNWATCHED)
}

/// Assigns the calling thread to a watched run until dropped.
pub(crate) struct RunScope {
    previous: WatchedRun,
}

impl RunScope {
    pub(crate) fn enter(run: WatchedRun) -> RunScope {
        RunScope { previous: WATCHED_RUN.try_with(|cell| cell.replace(run)).unwrap_or(UNWATCHED) }
    }
}

impl Drop for RunScope {
    fn drop(&mut self) {
        let _ = WATCHED_RUN.try_with(|cell| cell.set(self.previous));
    }
}

// ---- guards that keep the record up to date -----------------------------------------------------

/// The number of the task on this thread, or [`NO_TASK`].
#[inline]
pub(crate) fn task_number() -> TaskNumber {
    TASK_NUMBER.try_with(Cell::get).unwrap_or(NO_TASK)
}

/// Records that this thread runs a task, until dropped.
pub(crate) struct Running {
    record: Option<Arc<ThreadRecord>>,
    _run: RunScope,
}

impl Running {
    pub(crate) fn task(
        name: &'static str,
        node: Arc<str>,
        spawned: Line,
        run: WatchedRun,
    ) -> Running {
        let number = TASKS_STARTED.fetch_add(1, Ordering::Relaxed) + 1;
        let record = own_record();
        if let Some(record) = &record {
            record.count_step();
            record.activity.lock().task = Some(Task { number, name, node, spawned, run });
        }
        let _ = TASK_NUMBER.try_with(|cell| cell.set(number));
        Running { record, _run: RunScope::enter(run) }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = TASK_NUMBER.try_with(|cell| cell.set(NO_TASK));
        if let Some(record) = &self.record {
            record.activity.lock().task = None;
        }
    }
}

/// Notes that this thread waits, until dropped.
pub(crate) struct Blocked(Option<Arc<ThreadRecord>>);

impl Blocked {
    /// Must precede every wait, because it also lets another thread take over the short tasks that
    /// are queued behind the caller.
    pub(crate) fn on(wait: Wait, at: Line, deadline: Option<Duration>) -> Blocked {
        super::brief::hand_over_queue();
        let record = own_record();
        if let Some(record) = &record {
            record.count_step();
            let since = super::now();
            record.activity.lock().waiting =
                Some(Waiting { wait, holder: NO_TASK, at, since, deadline });
        }
        Blocked(record)
    }

    /// Records the task that holds the lock for which this thread waits.
    pub(crate) fn record_holder(&self, holder: TaskNumber) {
        if let Some(record) = &self.0
            && let Some(waiting) = &mut record.activity.lock().waiting
        {
            waiting.holder = holder;
        }
    }
}

impl Drop for Blocked {
    fn drop(&mut self) {
        if let Some(record) = &self.0 {
            record.count_step();
            record.activity.lock().waiting = None;
        }
    }
}

// ---- reading the records ------------------------------------------------------------------------

/// A snapshot of a watched run.
pub(crate) struct RunStatus {
    /// Its tasks, in order of spawning.
    pub(crate) tasks: Vec<TaskStatus>,
    /// A number that changes whenever a task starts or ends, or begins or ends a wait.
    pub(crate) progress: u64,
}

pub(crate) struct TaskStatus {
    pub(crate) task: Task,
    /// `None` if the task is running.
    pub(crate) waiting: Option<Waiting>,
}

/// Collects the records of a run's tasks. They keep running, so the snapshot is not atomic.
pub(crate) fn run_status(run: WatchedRun) -> RunStatus {
    let records: Vec<Arc<ThreadRecord>> = RECORDS.lock().clone();
    let mut progress = 0_u64;
    let mut tasks = Vec::new();
    for record in records {
        let Activity { task, waiting } = record.activity.lock().clone();
        let Some(task) = task.filter(|task| task.run == run) else { continue };

        // The sum has no meaning, except that it changes with the steps and with the set of tasks.
        let steps = record.steps.load(Ordering::Relaxed);
        progress = progress.wrapping_add(steps).wrapping_add(task.number);
        tasks.push(TaskStatus { task, waiting });
    }

    tasks.sort_by_key(|status| status.task.number);
    RunStatus { tasks, progress }
}
