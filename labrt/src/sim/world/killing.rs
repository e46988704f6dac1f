//! Keeps track of tasks that are being killed, or that have panicked.
//!
//! A task is killed in two steps. [`World::mark_killed`] marks it as dying and hides it from the
//! scheduler. The executor then resumes it ([`World::start_killed`]), and the task unwinds its own
//! stack. The counters here let the executor give up on a task that resists, and leak its stack.

use super::World;
use super::tasks::State;
use crate::sim::coroutine::Coroutine;
use crate::sim::ids::{NodeId, TaskSlot};
use crate::sim::trace::Event;

impl World {
    /// Marks the tasks of `node` (or all tasks, at the end of a run) as dying. Returns them in the
    /// order in which they must be killed. None of them is ready any more.
    pub(in crate::sim) fn mark_killed(&mut self, node: Option<NodeId>) -> Vec<TaskSlot> {
        let victims = self.kill_order(node);
        for &slot in &victims {
            let task = &mut self.tasks[slot];
            task.is_dying = true;
            // Mark the task as neither blocked nor ready, so that only the function that kills it
            // will resume it.
            task.state = State::Running;
        }

        let survives = |slot: TaskSlot| self.tasks.get(slot).is_some_and(|task| !task.is_dying);
        self.ready.retain(|&slot| survives(slot));
        self.nodes.retain_parked(survives);
        victims
    }

    /// The suspended tasks of `node`, or of all nodes. Those that hold locks come first, because
    /// the destructors of the others may need these locks.
    fn kill_order(&self, node: Option<NodeId>) -> Vec<TaskSlot> {
        let mut victims: Vec<TaskSlot> = self
            .tasks
            .iter()
            .filter(|(_, task)| node.is_none_or(|node| task.node == node))
            .filter(|(_, task)| task.coroutine.is_some())
            .map(|(slot, _)| slot)
            .collect();
        victims.sort_by_key(|&slot| !self.tasks.holds_lock(slot));
        victims
    }

    /// Makes a task that was marked as dying the running one, if it still exists.
    pub(in crate::sim) fn start_killed(&mut self, slot: TaskSlot) -> Option<Box<Coroutine>> {
        let task = self.tasks.get(slot).filter(|task| task.is_dying)?;
        self.trace.push(Event::Kill(task.number));
        Some(self.start(slot))
    }

    /// Whether the running task has been killed, and must therefore unwind.
    #[inline]
    pub(in crate::sim) fn is_dying(&mut self) -> bool {
        self.tasks.expect_running().is_dying
    }

    /// Counts a blocking call of the running task while it unwinds, and returns the new total.
    pub(in crate::sim) fn count_blocking_call(&mut self) -> u32 {
        let task = self.tasks.expect_running();
        task.blocking_calls += 1;
        task.blocking_calls
    }

    /// Counts an attempt to kill the running task, and returns the new total.
    pub(in crate::sim) fn count_kill_attempt(&mut self) -> u32 {
        let task = self.tasks.expect_running();
        task.kill_attempts += 1;
        task.kill_attempts
    }

    /// Whether the running task is really unwinding, given that `thread::panicking` is true.
    ///
    /// All tasks share that flag, and it stays set for good once a task has been leaked while it
    /// was unwinding. From then on, we have to rely on our own records.
    pub(in crate::sim) fn is_really_unwinding(&mut self) -> bool {
        if !self.panicking_is_stale {
            return true;
        }
        let task = self.tasks.expect_running();
        task.has_panicked || (task.is_dying && task.kill_attempts > 0)
    }

    /// Records a panic of the running task, or of a timer callback.
    pub(in crate::sim) fn record_panic(&mut self) {
        if self.tasks.running_slot.is_some() {
            self.tasks.expect_running().has_panicked = true;
        } else {
            self.callback_node_at_panic = self.callback_node;
        }
    }
}
