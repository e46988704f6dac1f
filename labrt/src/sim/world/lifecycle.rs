//! Adds nodes and tasks to a run, and pauses and resumes them.
//!
//! A *node* is a simulated machine, and each task belongs to one. These operations are here because
//! most of them involve both tables, or also the list of tasks that are ready to run. New nodes and
//! tasks are copied to `progress` as well, so that the watchdog's thread can name them.

use std::sync::Arc;

use super::{Waiter, World};
use crate::line::{Line, Place};
use crate::sim::coroutine::Coroutine;
use crate::sim::ids::{NodeId, TaskId};
use crate::sim::progress::TaskInfo;
use crate::sim::stack_budget::PROCESS_BUDGET;

impl World {
    // ---- nodes ---------------------------------------------------------------------------------

    pub(crate) fn add_node(&mut self, name: Arc<str>) -> NodeId {
        self.progress.record_node(&name);
        self.nodes.add(name)
    }

    /// The node on whose behalf the running task or timer callback acts. See `Node::enter`.
    pub(crate) fn current_node(&self) -> NodeId {
        self.tasks.running_task().map_or(self.callback_node, |task| task.current_node)
    }

    /// Sets the [current node](World::current_node), and returns the previous one.
    pub(crate) fn set_current_node(&mut self, node: NodeId) -> NodeId {
        let current_node = match self.tasks.running_slot {
            Some(slot) => &mut self.tasks[slot].current_node,
            None => &mut self.callback_node,
        };
        std::mem::replace(current_node, node)
    }

    /// Records that the running task saves a snapshot. `is_new` is false if it has the same data as
    /// the previous one.
    #[cold]
    pub(crate) fn record_snapshot(&mut self, is_new: bool) {
        // Timer callbacks spawn the handlers of requests, so a new snapshot that such a task saves
        // has come from another node.
        let is_received =
            is_new && self.tasks.running_task().is_some_and(|task| task.is_from_callback);
        self.nodes.record_snapshot(self.current_node(), is_received);
    }

    /// The oldest task of a node: its name, and the line that spawned it.
    pub(crate) fn oldest_task(&self, node: NodeId) -> Option<String> {
        let tasks = self.tasks.iter().filter(|(_, task)| task.node == node);
        let (_, oldest) = tasks.min_by_key(|(_, task)| task.number)?;
        Some(format!("{}, spawned at {}", oldest.name, Place(oldest.spawned)))
    }

    /// Counts a switch point of the running task, and crashes its node if that was planned for this
    /// point. Returns whether it did.
    #[inline]
    pub(in crate::sim) fn count_down_to_crash(&mut self) -> bool {
        if self.nodes.planned_crashes == 0 {
            return false;
        }
        let node = self.tasks.expect_running().node;
        self.nodes.count_down_to_crash(node)
    }

    /// Pauses the node: none of its tasks runs until [`resume`](World::resume).
    pub(crate) fn pause(&mut self, node: NodeId) {
        self.nodes.pause(node);
        for slot in self.ready.extract_if(.., |slot| self.tasks[*slot].node == node) {
            self.nodes.park(node, slot);
        }
    }

    /// Ends a pause, and returns the node's parked tasks to the scheduler.
    pub(crate) fn resume(&mut self, node: NodeId) {
        let mut ready = self.nodes.resume(node);
        self.ready.append(&mut ready);
    }

    // ---- tasks ---------------------------------------------------------------------------------

    /// Makes sure that the run may use one more stack, and returns its size in bytes. This may
    /// block the OS thread until other runs have ended.
    #[inline]
    pub(in crate::sim) fn reserve_stack(&self) -> usize {
        let share = &self.progress.stack_share;
        if self.tasks.len() >= share.stacks() {
            PROCESS_BUDGET.grow(share);
        }
        self.config.stack_size
    }

    /// Adds a new task, which is ready to run. The caller has checked that the world
    /// [accepts tasks](World::accepts_tasks) for the node.
    pub(in crate::sim) fn add_task(
        &mut self,
        node: NodeId,
        name: &'static str,
        spawned: Line,
        coroutine: Box<Coroutine>,
    ) -> TaskId {
        let TaskId { slot, number } = self.tasks.add(node, name, spawned, coroutine);
        self.nodes.record_task_start(node);
        self.make_ready(slot);
        self.progress.record_task(slot, TaskInfo { number, node, name, spawned });

        if self.tasks.len() > self.config.tasks {
            self.fail_by_too_many_tasks();
        }
        TaskId { slot, number }
    }

    /// Whether a task spawned on `node` would ever run.
    pub(crate) fn accepts_tasks(&self, node: NodeId) -> bool {
        !self.is_ending && !self.nodes.is_crashed(node) && self.tasks.len() <= self.config.tasks
    }

    /// Whether the task has not ended yet.
    pub(crate) fn is_live(&self, id: TaskId) -> bool {
        self.tasks.get(id.slot).is_some_and(|task| task.number == id.number)
    }

    /// Arranges for `waiter` to be woken when the task `id`, which must be live, ends.
    pub(crate) fn add_joiner(&mut self, id: TaskId, waiter: Waiter) {
        self.tasks[id.slot].joiners.push(waiter);
    }
}
