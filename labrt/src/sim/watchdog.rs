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
use std::sync::atomic::{AtomicU8, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::config::Config;
use super::context::RunId;
use super::failure::FailureKind;
use super::ids::{NodeId, TaskNumber, TaskSlot};
use super::world::VirtualTime;
use crate::line::Line;
use crate::threads::{ThreadSample, ThreadTimes};

/// State that a simulation shares with the thread that watches it.
#[derive(Default)]
pub(super) struct Progress {
    /// Incremented whenever a task or a callback is scheduled, and by `keep_alive`.
    switch_count: AtomicU64,
    virtual_nanos: AtomicU64,
    /// The index of the running task in `tasks`, or [`NO_TASK`].
    running_index: AtomicUsize,
    /// The request to the simulation: one of the constants below.
    request: AtomicU8,
    /// The reason for the request to stop.
    stop_reason: Mutex<Option<(FailureKind, String)>>,
    /// The latest task in each slot. The watchdog needs copies, because it cannot reach the
    /// thread-local state of the simulation.
    tasks: Mutex<Vec<TaskInfo>>,
    node_names: Mutex<Vec<String>>,
    /// The source of the simulation's CPU time, if the system has one.
    times: Mutex<Option<ThreadTimes>>,
}

// The values of `Progress::request`. `STOP` is final.
const CONTINUE: u8 = 0;
const COUNT_LINES: u8 = 1;
const STOP: u8 = 2;

/// An index that no task has, for when a timer callback runs.
const NO_TASK: usize = usize::MAX;

/// The task or callback that was running when a run was abandoned.
pub(super) struct Culprit {
    pub(super) description: String,
    pub(super) node: Option<String>,
}

/// What a report needs in order to name a task.
#[derive(Clone, Copy)]
pub(super) struct TaskInfo {
    pub(super) number: TaskNumber,
    pub(super) node: NodeId,
    pub(super) name: &'static str,
    pub(super) spawned: Line,
}

impl Progress {
    pub(super) fn new() -> Progress {
        Progress { running_index: AtomicUsize::new(NO_TASK), ..Progress::default() }
    }

    // ---- called by the simulation --------------------------------------------------------------

    /// Records that the simulation runs on the calling OS thread.
    pub(super) fn attach_to_this_thread(&self) {
        *self.times.lock() = ThreadTimes::of_this_thread();
    }

    #[inline]
    pub(super) fn record_switch(&self, slot: TaskSlot) {
        self.running_index.store(slot.index(), Ordering::Relaxed);
        self.keep_alive();
    }

    #[inline]
    pub(super) fn record_callback(&self) {
        self.running_index.store(NO_TASK, Ordering::Relaxed);
        self.keep_alive();
    }

    /// Restarts the time after which the running task counts as a runaway.
    #[inline]
    pub(super) fn keep_alive(&self) {
        // Only one thread writes, so a slower atomic addition is not needed.
        self.switch_count.store(self.switch_count.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
    }

    pub(super) fn record_time(&self, now: VirtualTime) {
        self.virtual_nanos.store(now.as_nanos(), Ordering::Relaxed);
    }

    pub(super) fn record_node(&self, name: &str) {
        self.node_names.lock().push(name.to_owned());
    }

    #[inline]
    pub(super) fn record_task(&self, slot: TaskSlot, task: TaskInfo) {
        let mut tasks = self.tasks.lock();
        if slot.index() == tasks.len() {
            tasks.push(task);
        } else {
            tasks[slot.index()] = task;
        }
    }

    /// Whether the watchdog has asked the simulation to count source lines.
    #[inline]
    pub(super) fn wants_line_counts(&self) -> bool {
        self.request.load(Ordering::Relaxed) != CONTINUE
    }

    /// Whether the simulation has been asked to stop.
    #[inline]
    pub(super) fn is_stop_requested(&self) -> bool {
        self.request.load(Ordering::Acquire) == STOP
    }

    /// The reason for the request to stop.
    pub(super) fn stop_reason(&self) -> Option<(FailureKind, String)> {
        self.stop_reason.lock().clone()
    }

    // ---- called from outside -------------------------------------------------------------------

    /// Asks the simulation to stop with a failure. Only the first reason is kept.
    pub(super) fn request_stop(&self, kind: FailureKind, message: String) {
        self.stop_reason.lock().get_or_insert((kind, message));
        self.request.store(STOP, Ordering::Release);
    }

    /// Changes the request only if it is `from`, so that a request to stop is never overwritten.
    fn change_request(&self, from: u8, to: u8) {
        let _ = self.request.compare_exchange(from, to, Ordering::Relaxed, Ordering::Relaxed);
    }

    fn running_task(&self) -> Option<TaskInfo> {
        let index = self.running_index.load(Ordering::Relaxed);
        self.tasks.lock().get(index).copied()
    }

    pub(super) fn virtual_nanos(&self) -> u64 {
        self.virtual_nanos.load(Ordering::Relaxed)
    }

    /// Describes the code that the simulation is running.
    pub(super) fn culprit(&self) -> Culprit {
        let Some(TaskInfo { number, node, name, spawned }) = self.running_task() else {
            return Culprit { description: "a timer callback".into(), node: None };
        };

        let node = self.node_names.lock().get(node.index()).cloned();
        let node_name = node.as_deref().unwrap_or("-");
        let description = format!("task #{number} {node_name}/{name} (spawned at {spawned})");
        Culprit { description, node }
    }
}

// ---- foreign threads ---------------------------------------------------------------------------

/// The simulations of this process that have not ended, by number.
static LIVE_RUNS: Mutex<BTreeMap<RunId, Arc<Progress>>> = Mutex::new(BTreeMap::new());

/// Registers a run under its number until dropped.
pub(super) struct LiveRun {
    pub(super) id: RunId,
}

impl LiveRun {
    pub(super) fn new(progress: Arc<Progress>) -> LiveRun {
        static RUNS: AtomicU64 = AtomicU64::new(0);
        let run = RUNS.fetch_add(1, Ordering::Relaxed) + 1;
        LIVE_RUNS.lock().insert(run, progress);
        LiveRun { id: run }
    }
}

impl Drop for LiveRun {
    fn drop(&mut self) {
        LIVE_RUNS.lock().remove(&self.id);
    }
}

/// Fails run `run`, because a thread that does not belong to it has used its `object` at `line`.
/// Has no effect if the run has ended, because objects may be used and dropped after their run.
#[cold]
pub(crate) fn report_foreign_use(run: RunId, object: &'static str, line: Line) {
    let Some(progress) = LIVE_RUNS.lock().get(&run).map(Arc::clone) else { return };
    let message = format!(
        "a thread outside this simulation used its {object} at {line}: start tasks with \
         labrt::spawn, not as OS threads"
    );
    progress.request_stop(FailureKind::ForeignThread, message);
}

// ---- limits ------------------------------------------------------------------------------------

/// If the OS thread is blocked, a runaway is reported after this multiple of the limit in
/// wall-clock time, or after [`Config::asleep`] if that is sooner.
const RUNAWAY_ASLEEP_FACTOR: u32 = 3;
/// In any case, a runaway is reported after this multiple of the limit in wall-clock time.
const RUNAWAY_WALL_FACTOR: u32 = 30;
/// In any case, a standstill is reported after this multiple of the limit in wall-clock time.
const STANDSTILL_WALL_FACTOR: u32 = 10;

/// A thread counts as blocked if it has slept this many times as long as it has computed. Time in
/// which it has waited for a processor counts as neither, so a busy machine does not change the
/// verdict.
const BLOCKED_SLEEP_RATIO: u32 = 9;

/// How often the watchdog checks the simulation within the shortest of its limits.
const CHECKS_PER_LIMIT: u32 = 8;

/// An amount of real time, by each of the three measures that the watchdog has.
#[derive(Clone, Copy, Default)]
struct RealTime {
    cpu: Duration,
    wall: Duration,
    /// The part of `wall` in which the thread was found sleeping.
    asleep: Duration,
}

/// Measures for how long a value of the simulation, such as its clock, has not changed.
#[derive(Default)]
struct Stopwatch {
    value: u64,
    /// The thread's CPU time when `value` was first seen, if the system measures it.
    cpu_at_start: Option<Duration>,
    elapsed: RealTime,
}

impl Stopwatch {
    /// Adds the `interval` since the last call, or starts again if `value` has changed.
    fn update(&mut self, value: u64, sample: Option<ThreadSample>, interval: Duration) {
        let cpu = sample.map(|sample| sample.cpu);
        if value != self.value || self.cpu_at_start.is_some() != cpu.is_some() {
            *self = Stopwatch { value, cpu_at_start: cpu, elapsed: RealTime::default() };
            return;
        }

        self.elapsed.wall += interval;
        if sample.is_some_and(|sample| sample.is_asleep) {
            self.elapsed.asleep += interval;
        }
        if let (Some(cpu), Some(cpu_at_start)) = (cpu, self.cpu_at_start) {
            self.elapsed.cpu = cpu.saturating_sub(cpu_at_start);
        }
    }

    /// Describes the first of `limits` that has been reached, if any.
    fn reached(&self, limits: RealTime) -> Option<String> {
        let RealTime { cpu, wall, asleep } = self.elapsed;
        if cpu >= limits.cpu {
            Some(format!("{:?} of CPU time", limits.cpu))
        } else if asleep >= limits.asleep && asleep >= BLOCKED_SLEEP_RATIO * cpu {
            Some(format!(
                "{:?}, in which its OS thread slept (a real sleep, a lock that is not labrt's, or \
                 blocking I/O)",
                limits.asleep
            ))
        } else if wall >= limits.wall {
            Some(format!("{:?} of wall-clock time", limits.wall))
        } else {
            None
        }
    }
}

/// What the thread that waits for a run should do after a check.
#[derive(PartialEq, Eq)]
pub(super) enum Verdict {
    KeepWaiting,
    /// Give the run up, because it has ignored the request to stop.
    Abandon,
}

/// Compares the progress of a simulation with its limits.
pub(super) struct Watchdog<'a> {
    config: &'a Config,
    progress: &'a Progress,
    since_switch: Stopwatch,
    since_clock_step: Stopwatch,
    since_start: Stopwatch,
    /// `None` until the watchdog has asked the run to stop.
    since_stop_request: Option<Duration>,
}

impl<'a> Watchdog<'a> {
    pub(super) fn new(config: &'a Config, progress: &'a Progress) -> Watchdog<'a> {
        Watchdog {
            config,
            progress,
            since_switch: Stopwatch::default(),
            since_clock_step: Stopwatch::default(),
            since_start: Stopwatch::default(),
            since_stop_request: None,
        }
    }

    /// The time that the caller must let pass between two checks.
    pub(super) fn interval(&self) -> Duration {
        let Config { server_runaway, standstill, asleep, .. } = *self.config;
        let shortest_limit = server_runaway.min(standstill).min(asleep);
        (shortest_limit / CHECKS_PER_LIMIT).max(Duration::from_millis(1))
    }

    /// Checks the simulation once, and updates the request to it.
    pub(super) fn check(&mut self) -> Verdict {
        let interval = self.interval();
        if let Some(waited) = &mut self.since_stop_request {
            *waited += interval;
            let grace_period = self.config.server_runaway / 2;
            return if *waited >= grace_period { Verdict::Abandon } else { Verdict::KeepWaiting };
        }

        let progress = self.progress;
        let sample = progress.times.lock().as_ref().and_then(ThreadTimes::sample);
        self.since_switch.update(progress.switch_count.load(Ordering::Relaxed), sample, interval);
        self.since_clock_step.update(progress.virtual_nanos(), sample, interval);
        self.since_start.update(0, sample, interval); // a constant never restarts the stopwatch

        let is_server = progress.running_task().is_some_and(|task| task.node != NodeId::TEST);
        let runaway = if is_server { self.config.server_runaway } else { self.config.runaway };
        let Config { asleep, standstill, .. } = *self.config;
        if let Some((kind, message)) = self.find_failure(runaway, asleep, standstill) {
            progress.request_stop(kind, message);
            self.since_stop_request = Some(Duration::ZERO);
        } else if self.find_failure(runaway / 2, asleep / 2, standstill / 2).is_some() {
            progress.change_request(CONTINUE, COUNT_LINES);
        } else {
            progress.change_request(COUNT_LINES, CONTINUE);
        }
        Verdict::KeepWaiting
    }

    /// The failure that the run has under these limits, which are named as in [`Config`].
    fn find_failure(
        &self,
        runaway: Duration,
        asleep: Duration,
        standstill: Duration,
    ) -> Option<(FailureKind, String)> {
        let task_limits = RealTime {
            cpu: runaway,
            asleep: asleep.min(runaway * RUNAWAY_ASLEEP_FACTOR),
            wall: runaway * RUNAWAY_WALL_FACTOR,
        };
        if let Some(limit) = self.since_switch.reached(task_limits) {
            let message = format!("a task has run without a switch for {limit}");
            return Some((FailureKind::Runaway, message));
        }

        let standstill_limits = RealTime {
            cpu: standstill,
            asleep: asleep.min(standstill),
            wall: standstill * STANDSTILL_WALL_FACTOR,
        };
        if let Some(limit) = self.since_clock_step.reached(standstill_limits) {
            let message = format!("virtual time has not moved for {limit}");
            return Some((FailureKind::Livelock, message));
        }

        // A task in a loop of real sleeps may be paused between them, which advances virtual time a
        // little. So the run as a whole is checked too.
        let run_limits = RealTime { cpu: Duration::MAX, asleep, wall: Duration::MAX };
        let limit = self.since_start.reached(run_limits)?;
        Some((FailureKind::Livelock, format!("the run has used {limit}")))
    }
}
