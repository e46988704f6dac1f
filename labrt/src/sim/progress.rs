//! The only state of a simulation that other OS threads can reach.
//!
//! The simulation publishes what it is running, so that the [watchdog](super::watchdog) can notice
//! and name a task that never yields. In the other direction, a thread can ask the simulation to
//! count the source lines that it passes, for the report, or to stop. The request to stop is also
//! used when a *foreign* thread, one outside the simulation, has used one of its locks or channels.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;

use super::failure::FailureKind;
use super::ids::{NodeId, TaskNumber, TaskSlot};
use super::panics::LibraryPanic;
use super::stack_budget::Share;
use super::world::VirtualTime;
use crate::line::{Line, Place};
use crate::threads::{ThreadSample, ThreadTimes};

/// State that a simulation shares with the thread that watches it.
#[derive(Default)]
pub(super) struct Progress {
    /// Incremented whenever a task or a callback is scheduled, and by `keep_alive`.
    switch_count: AtomicU64,
    /// The reading of the simulation's clock.
    virtual_nanos: AtomicU64,
    /// The index of the running task in `tasks`, or [`NO_TASK`].
    running_index: AtomicUsize,
    /// The current [`Request`], as its discriminant.
    request: AtomicU8,
    /// The reason for the request to stop.
    stop_reason: Mutex<Option<(FailureKind, String)>>,
    /// The latest task in each slot. The watchdog needs copies, because it cannot reach the
    /// thread-local state of the simulation.
    tasks: Mutex<Vec<TaskInfo>>,
    /// Indexed by [`NodeId`].
    node_names: Mutex<Vec<String>>,
    /// The source of the simulation's CPU time, if the system has one.
    times: Mutex<Option<ThreadTimes>>,
    /// The latest panic up to the failure of the run, if it was inside a library.
    pub(super) library_panic: Mutex<Option<LibraryPanic>>,
    /// The stacks that the simulation may use, and whether it is waiting for more.
    pub(super) stack_share: Arc<Share>,
}

/// What other threads ask of the simulation.
#[repr(u8)]
enum Request {
    /// Nothing. This is 0, so that it is the default of the atomic.
    Continue = 0,
    /// Count the source lines that tasks pass, because the run appears to be stuck in a loop.
    CountLines,
    /// Fail the run. This request is never withdrawn.
    Stop,
}

/// An index that no task has, for when a timer callback runs.
const NO_TASK: usize = usize::MAX;

/// The task or callback that was running when a run reached a limit.
#[derive(Clone)]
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

    /// Records that no code of the run is left to execute, so that its thread is measured no more.
    pub(super) fn detach_from_thread(&self) {
        *self.times.lock() = None;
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

    /// Shows the watchdog a sign of life, so that it does not take the running task for one that
    /// is stuck in an endless loop.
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

    /// Records a new task, which either reuses a slot or has the next unused one.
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
        self.request.load(Ordering::Relaxed) != Request::Continue as u8
    }

    /// Whether the simulation has been asked to stop.
    #[inline]
    pub(super) fn is_stop_requested(&self) -> bool {
        self.request.load(Ordering::Acquire) == Request::Stop as u8
    }

    /// The reason for the request to stop.
    pub(super) fn stop_reason(&self) -> Option<(FailureKind, String)> {
        self.stop_reason.lock().clone()
    }

    // ---- called from outside -------------------------------------------------------------------

    /// Asks the simulation to stop with a failure. Only the first reason is kept.
    pub(super) fn request_stop(&self, kind: FailureKind, message: String) {
        self.stop_reason.lock().get_or_insert((kind, message));
        self.request.store(Request::Stop as u8, Ordering::Release);
    }

    pub(super) fn request_line_counts(&self) {
        self.change_request(Request::Continue, Request::CountLines);
    }

    pub(super) fn cancel_line_counts(&self) {
        self.change_request(Request::CountLines, Request::Continue);
    }

    /// Changes the request only if it is `from`, so that a request to stop is never overwritten.
    fn change_request(&self, from: Request, to: Request) {
        let _ = self.request.compare_exchange(
            from as u8,
            to as u8,
            Ordering::Relaxed,
            Ordering::Relaxed,
        );
    }

    /// Measures the simulation's OS thread, if the system can do that.
    pub(super) fn sample_thread(&self) -> Option<ThreadSample> {
        self.times.lock().as_ref().and_then(ThreadTimes::sample)
    }

    pub(super) fn switch_count(&self) -> u64 {
        self.switch_count.load(Ordering::Relaxed)
    }

    /// The running task, or `None` in a timer callback.
    pub(super) fn running_task(&self) -> Option<TaskInfo> {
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
        let spawned = Place(spawned);
        let description = format!("task #{number} {node_name}/{name} (spawned at {spawned})");
        Culprit { description, node }
    }
}
