//! Watches a run from outside its OS thread.
//!
//! If a task computes forever or blocks the only OS thread, the simulation cannot notice it. So the
//! thread that called [`run`](super::run) wakes regularly. It compares the progress of the
//! simulation with the CPU time of the simulation's thread.
//!
//! ```text
//!   half of a limit is used up     the simulation begins to count source lines
//!   a limit is used up             the simulation is asked to stop, and fails at its next switch
//!   it does not stop               the run is abandoned, and its OS thread keeps running
//! ```
//!
//! The request to stop is also used when a foreign thread has used one of the simulation's objects.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::config::Config;
use super::failure::FailureKind;
use crate::line::Line;
use crate::threads::ThreadTimes;

/// State that a simulation shares with the thread that watches it.
#[derive(Default)]
pub(super) struct Progress {
    /// Incremented whenever a task or a callback is scheduled, and by `keep_alive`.
    switch_count: AtomicU64,
    /// Virtual time in nanoseconds.
    now: AtomicU64,
    /// Slot of the running task.
    running: AtomicU32,
    /// The request to the simulation: one of the constants below.
    request: AtomicU8,
    /// The reason for the request to stop.
    reason: Mutex<Option<(FailureKind, String)>>,
    tasks: Mutex<Vec<TaskInfo>>,
    nodes: Mutex<Vec<String>>,
    times: Mutex<Option<ThreadTimes>>,
}

const CONTINUE: u8 = 0;
const COUNT_LINES: u8 = 1;
const STOP: u8 = 2;

#[derive(Clone, Copy)]
pub(super) struct TaskInfo {
    pub(super) number: u64,
    pub(super) node: u32,
    pub(super) name: &'static str,
    pub(super) spawned: Line,
}

impl Progress {
    pub(super) fn new() -> Progress {
        Progress { running: AtomicU32::new(u32::MAX), ..Progress::default() }
    }

    // ---- called by the simulation --------------------------------------------------------------

    /// Records that the simulation runs on the calling OS thread.
    pub(super) fn runs_here(&self) {
        *self.times.lock() = ThreadTimes::of_this_thread();
    }

    #[inline]
    pub(super) fn switched(&self, slot: u32) {
        self.running.store(slot, Ordering::Relaxed);
        self.keep_alive();
    }

    /// Restarts the time after which the running task counts as a runaway.
    #[inline]
    pub(super) fn keep_alive(&self) {
        // Only one thread writes, so a slower atomic addition is not needed.
        self.switch_count.store(self.switch_count.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
    }

    pub(super) fn clock_moved(&self, now: u64) {
        self.now.store(now, Ordering::Relaxed);
    }

    pub(super) fn node_added(&self, name: &str) {
        self.nodes.lock().push(name.to_owned());
    }

    #[inline]
    pub(super) fn task_added(&self, slot: u32, task: TaskInfo) {
        let mut tasks = self.tasks.lock();
        if slot as usize == tasks.len() {
            tasks.push(task);
        } else {
            tasks[slot as usize] = task;
        }
    }

    /// Whether the watchdog has asked the simulation to count source lines.
    #[inline]
    pub(super) fn is_watched(&self) -> bool {
        self.request.load(Ordering::Relaxed) != CONTINUE
    }

    /// Whether the simulation has been asked to stop.
    #[inline]
    pub(super) fn is_stopped(&self) -> bool {
        self.request.load(Ordering::Acquire) == STOP
    }

    /// The reason for the request to stop.
    pub(super) fn reason(&self) -> Option<(FailureKind, String)> {
        self.reason.lock().clone()
    }

    // ---- called from outside -------------------------------------------------------------------

    /// Asks the simulation to stop with a failure. Only the first reason is kept.
    pub(super) fn stop(&self, kind: FailureKind, message: String) {
        self.reason.lock().get_or_insert((kind, message));
        self.request.store(STOP, Ordering::Release);
    }

    fn count_lines(&self, on: bool) {
        let (from, to) = if on { (CONTINUE, COUNT_LINES) } else { (COUNT_LINES, CONTINUE) };
        let _ = self.request.compare_exchange(from, to, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Whether the running task belongs to a node other than the test's.
    fn runs_server(&self) -> bool {
        let slot = self.running.load(Ordering::Relaxed) as usize;
        self.tasks.lock().get(slot).is_some_and(|task| task.node != 0)
    }

    /// Virtual time in nanoseconds.
    pub(super) fn now(&self) -> u64 {
        self.now.load(Ordering::Relaxed)
    }

    /// A description of the running task, and its node.
    pub(super) fn running(&self) -> (Option<String>, Option<String>) {
        let slot = self.running.load(Ordering::Relaxed);
        match self.tasks.lock().get(slot as usize) {
            None => (Some("a timer callback".into()), None),
            Some(task) => {
                let node = self.nodes.lock().get(task.node as usize).cloned();
                let name = node.as_deref().unwrap_or("-");
                let TaskInfo { number, name: task, spawned, .. } = task;
                (Some(format!("task #{number} {name}/{task} (spawned at {spawned})")), node)
            }
        }
    }
}

// ---- foreign threads ---------------------------------------------------------------------------

/// The simulations of this process that have not ended, by number.
static LIVE: Mutex<BTreeMap<u64, Arc<Progress>>> = Mutex::new(BTreeMap::new());

/// Registers a run under its number until dropped.
pub(super) struct Live(pub(super) u64);

impl Live {
    pub(super) fn new(progress: Arc<Progress>) -> Live {
        static RUNS: AtomicU64 = AtomicU64::new(0);
        let run = RUNS.fetch_add(1, Ordering::Relaxed) + 1;
        LIVE.lock().insert(run, progress);
        Live(run)
    }
}

impl Drop for Live {
    fn drop(&mut self) {
        LIVE.lock().remove(&self.0);
    }
}

/// Fails run `run`, because a thread that does not belong to it has used its `object` at `line`.
/// Has no effect if the run has ended, because objects may be used and dropped after their run.
#[cold]
pub(crate) fn foreign_use(run: u64, object: &'static str, line: Line) {
    let Some(progress) = LIVE.lock().get(&run).map(Arc::clone) else { return };
    let message = format!(
        "a thread outside this simulation used its {object} at {line}: start tasks with \
         labrt::spawn, not as OS threads"
    );
    progress.stop(FailureKind::ForeignThread, message);
}

// ---- limits ------------------------------------------------------------------------------------

/// If the OS thread is blocked, a runaway is reported after this multiple of the limit in
/// wall-clock time, or after [`Config::asleep`] if that is sooner.
const ASLEEP: u32 = 3;
/// In any case, a runaway is reported after this multiple of the limit in wall-clock time.
const RUNAWAY_WALL: u32 = 30;
/// In any case, a standstill is reported after this multiple of the limit in wall-clock time.
const STANDSTILL_WALL: u32 = 10;

/// Measures for how long a value of the simulation, such as its clock, has not changed.
#[derive(Default)]
struct IdleTime {
    value: u64,
    /// CPU time of the thread when this value was first seen; `None` if the system does not measure
    /// it.
    cpu_then: Option<Duration>,
    cpu: Duration,
    wall: Duration,
    /// The part of `wall` in which the thread was found sleeping.
    asleep: Duration,
}

impl IdleTime {
    fn sample(&mut self, value: u64, times: Option<(Duration, bool)>, step: Duration) {
        let (cpu, asleep) = times.unzip();
        if value != self.value || self.cpu_then.is_some() != cpu.is_some() {
            *self = IdleTime { value, cpu_then: cpu, ..IdleTime::default() };
            return;
        }
        self.wall += step;
        if asleep == Some(true) {
            self.asleep += step;
        }
        if let (Some(cpu), Some(then)) = (cpu, self.cpu_then) {
            self.cpu = cpu.saturating_sub(then);
        }
    }

    /// A description of the limit that was reached, if any.
    fn exceeds(&self, cpu: Duration, asleep: Duration, wall: Duration) -> Option<String> {
        if self.cpu >= cpu {
            return Some(format!("{cpu:?} of CPU time"));
        }
        // The thread has slept at least nine times as long as it has computed. Time in which it has
        // waited for a processor counts as neither, so a busy machine does not change the verdict.
        if self.asleep >= asleep && self.asleep >= 9 * self.cpu {
            return Some(format!(
                "{asleep:?}, in which its OS thread slept (a real sleep, a lock that is not \
                 labrt's, or blocking I/O)"
            ));
        }
        (self.wall >= wall).then(|| format!("{wall:?} of wall-clock time"))
    }
}

pub(super) struct Watch<'a> {
    config: &'a Config,
    progress: &'a Progress,
    /// How long the simulation has run without a task switch.
    task: IdleTime,
    /// How long the simulation has run since virtual time last advanced.
    instant: IdleTime,
    /// How long the simulation has run in total.
    run: IdleTime,
    /// The time since the request to stop.
    stopping: Option<Duration>,
}

impl Watch<'_> {
    pub(super) fn new<'a>(config: &'a Config, progress: &'a Progress) -> Watch<'a> {
        let (task, instant, run) = Default::default();
        Watch { config, progress, task, instant, run, stopping: None }
    }

    /// The interval between two checks.
    pub(super) fn step(&self) -> Duration {
        let Config { server_runaway, standstill, asleep, .. } = *self.config;
        let least = server_runaway.min(standstill).min(asleep);
        (least / 8).max(Duration::from_millis(1))
    }

    /// Checks the simulation once. Returns whether it must be abandoned.
    pub(super) fn check(&mut self) -> bool {
        let step = self.step();
        if let Some(waited) = &mut self.stopping {
            *waited += step;
            return *waited >= self.config.server_runaway / 2;
        }
        let times = self.progress.times.lock().as_ref().and_then(ThreadTimes::read);
        self.task.sample(self.progress.switch_count.load(Ordering::Relaxed), times, step);
        self.instant.sample(self.progress.now(), times, step);
        self.run.sample(0, times, step);

        let limit = if self.progress.runs_server() {
            self.config.server_runaway
        } else {
            self.config.runaway
        };
        let exceeded = |part: u32| {
            let (runaway, asleep) = (limit / part, self.config.asleep / part);
            let standstill = self.config.standstill / part;
            let task =
                self.task.exceeds(runaway, asleep.min(runaway * ASLEEP), runaway * RUNAWAY_WALL);
            let wall = standstill * STANDSTILL_WALL;
            let instant = self.instant.exceeds(standstill, asleep.min(standstill), wall);
            // A task in a loop of real sleeps may be paused between them, which advances virtual
            // time a little. So the run as a whole is checked too.
            let run = self.run.exceeds(Duration::MAX, asleep, Duration::MAX);
            let exceeded = [
                (task, FailureKind::Runaway, "a task has run without a switch for"),
                (instant, FailureKind::Livelock, "virtual time has not moved for"),
                (run, FailureKind::Livelock, "the run has used"),
            ];
            let mut exceeded = exceeded.into_iter();
            exceeded.find_map(|(limit, kind, what)| Some((kind, format!("{what} {}", limit?))))
        };
        match exceeded(1) {
            Some((kind, message)) => {
                self.progress.stop(kind, message);
                self.stopping = Some(Duration::ZERO);
            }
            None => self.progress.count_lines(exceeded(2).is_some()),
        }
        false
    }
}
