//! The table of a run's tasks, with their waits and the locks that they hold.
//!
//! A task is stored in a [`TaskSlot`], which is reused when the task has ended, whereas its
//! [`TaskNumber`] is unique in the run. The submodule [`locks`] tracks who holds which lock.
//!
//! One wait can be ended by several things, such as a notification and a deadline. Each of them
//! holds the same [`Waiter`], and those that come too late find it stale, so they cannot end a
//! later wait by mistake.

mod locks;

use std::ops::{Index, IndexMut};

use slab::Slab;

use super::clock::VirtualTime;
use crate::line::Line;
use crate::sim::coroutine::Coroutine;
use crate::sim::ids::{NodeId, ROOT_TASK, TaskId, TaskNumber, TaskSlot};
use crate::wait::Wait;
pub(super) use locks::HeldLock;

/// Identifies one particular wait of a task. It becomes stale when this wait ends.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Waiter {
    pub(super) slot: TaskSlot,
    pub(super) wait_number: u64,
}

/// What a task is doing.
#[derive(Clone, Copy)]
pub(super) enum State {
    /// The task is in the list of ready tasks, or in the list of its paused node.
    Ready,
    /// The task is running, or is about to be resumed in order to be killed.
    Running,
    /// The task is suspended at the source line `at`, until its [`Waiter`] is woken.
    Blocked { wait: Wait, since: VirtualTime, at: Line },
}

/// A simulated thread.
pub(in crate::sim) struct Task {
    pub(super) number: TaskNumber,
    pub(super) name: &'static str,
    pub(super) node: NodeId,
    /// The node on which this task spawns new tasks: its own node, except inside `Node::enter`.
    pub(super) current_node: NodeId,
    /// The source line that spawned the task.
    pub(super) spawned: Line,
    /// Whether a timer callback spawned this task, as the network does for each request.
    pub(super) is_from_callback: bool,
    /// Whether the task has called [`exempt_from_stalls`](crate::sim::exempt_from_stalls).
    pub(in crate::sim) is_exempt_from_stalls: bool,

    // ---- running and waiting ----
    pub(super) state: State,
    /// `None` while the task runs. Boxed, because it moves twice during a switch, and copying it
    /// would cost more than the switch.
    pub(super) coroutine: Option<Box<Coroutine>>,
    /// The number of the task's current wait. A [`Waiter`] with another number is stale.
    pub(super) wait_number: u64,
    /// Whether the latest wait was ended by its deadline.
    pub(in crate::sim) timed_out: bool,

    // ---- how the task ends ----
    /// Whether the task has been killed, so that it must unwind when it is resumed.
    pub(in crate::sim) is_dying: bool,
    /// Whether the task has panicked, even if it has caught the panic.
    pub(super) has_panicked: bool,
    /// How often the task was killed. This exceeds 1 if its code catches the unwinding.
    pub(super) kill_attempts: u32,
    /// The number of blocking calls that the task made while unwinding. All of them return
    /// immediately.
    pub(super) blocking_calls: u32,
    /// Set if the task can neither continue nor end, so that its stack must be leaked.
    pub(in crate::sim) must_leak: bool,
    /// The tasks that wait for this one to end.
    pub(super) joiners: Vec<Waiter>,

    // ---- for the report of a livelock ----
    /// The number of switches to this task since virtual time last moved.
    recent_switches: u64,
    /// The value of [`Tasks::clock_steps`] to which `recent_switches` refers. This lets the count
    /// be reset lazily, instead of for all tasks whenever time moves.
    counted_at_step: u64,
}

impl Task {
    /// The address of the lock on which the task is blocked, if any.
    pub(super) fn awaited_lock(&self) -> Option<usize> {
        match self.state {
            State::Blocked { wait: Wait::Lock { address, .. }, .. } => Some(address),
            _ => None,
        }
    }
}

/// All tasks that have not ended. Indexing with a slot that is not in use panics.
#[derive(Default)]
pub(crate) struct Tasks {
    slots: Slab<Task>,
    /// The locks that tasks hold, in the order in which they were taken. There are few at a time.
    held_locks: Vec<HeldLock>,
    next_number: TaskNumber,
    /// The number of waits that have begun so far.
    waits_begun: u64,
    /// The number of times that virtual time has moved.
    pub(super) clock_steps: u64,
    /// `None` while the executor or a timer callback runs.
    pub(super) running_slot: Option<TaskSlot>,
}

impl Index<TaskSlot> for Tasks {
    type Output = Task;

    #[inline]
    fn index(&self, slot: TaskSlot) -> &Task {
        self.get(slot).expect("a slot in use")
    }
}

impl IndexMut<TaskSlot> for Tasks {
    #[inline]
    fn index_mut(&mut self, slot: TaskSlot) -> &mut Task {
        self.slots.get_mut(slot.index()).expect("a slot in use")
    }
}

impl Tasks {
    /// Adds a new task, which the caller must put into the ready list.
    pub(super) fn add(
        &mut self,
        node: NodeId,
        name: &'static str,
        spawned: Line,
        coroutine: Box<Coroutine>,
    ) -> TaskId {
        let number = self.next_number;
        self.next_number += 1;

        let task = Task {
            number,
            name,
            node,
            current_node: node,
            spawned,
            is_from_callback: self.running_slot.is_none() && number != ROOT_TASK,
            is_exempt_from_stalls: false,
            state: State::Ready,
            coroutine: Some(coroutine),
            wait_number: 0,
            timed_out: false,
            is_dying: false,
            has_panicked: false,
            kill_attempts: 0,
            blocking_calls: 0,
            must_leak: false,
            joiners: Vec::new(),
            recent_switches: 0,
            counted_at_step: 0,
        };
        TaskId { slot: TaskSlot::from_index(self.slots.insert(task)), number }
    }

    pub(super) fn remove(&mut self, slot: TaskSlot) -> Task {
        self.held_locks.retain(|lock| lock.holder != slot); // a leaked task may still hold locks
        self.slots.remove(slot.index())
    }

    #[inline]
    pub(super) fn get(&self, slot: TaskSlot) -> Option<&Task> {
        self.slots.get(slot.index())
    }

    /// All tasks, in the order of their slots.
    pub(super) fn iter(&self) -> impl Iterator<Item = (TaskSlot, &Task)> {
        self.slots.iter().map(|(index, task)| (TaskSlot::from_index(index), task))
    }

    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    /// The slot of the task with this number, if it still exists.
    pub(super) fn slot_of(&self, number: TaskNumber) -> Option<TaskSlot> {
        self.iter().find(|(_, task)| task.number == number).map(|(slot, _)| slot)
    }

    // ---- the running task ----------------------------------------------------------------------

    /// The running task, or `None` while the executor or a timer callback runs.
    #[inline]
    pub(super) fn running_task(&self) -> Option<&Task> {
        self.get(self.running_slot?)
    }

    /// The running task, for callers that know that they are in one. Panics otherwise.
    #[inline]
    pub(in crate::sim) fn expect_running(&mut self) -> &mut Task {
        let slot = self.running_slot.expect("a task is running");
        &mut self[slot]
    }

    /// Makes the task in `slot` the running one, and takes its coroutine out for the executor.
    #[inline]
    pub(super) fn start(&mut self, slot: TaskSlot) -> (TaskNumber, Box<Coroutine>) {
        self.running_slot = Some(slot);
        let clock_steps = self.clock_steps;
        let task = &mut self[slot];

        if task.counted_at_step != clock_steps {
            task.counted_at_step = clock_steps;
            task.recent_switches = 0;
        }
        task.recent_switches += 1;

        task.state = State::Running;
        let coroutine = task.coroutine.take().expect("a task runs once at a time");
        (task.number, coroutine)
    }

    /// The number of switches to the task since virtual time last moved.
    pub(super) fn recent_switches(&self, task: &Task) -> u64 {
        if task.counted_at_step == self.clock_steps { task.recent_switches } else { 0 }
    }

    // ---- waits ---------------------------------------------------------------------------------

    /// Begins a wait of the running task.
    #[inline]
    pub(super) fn begin_wait(&mut self) -> Waiter {
        self.waits_begun += 1;
        let wait_number = self.waits_begun;
        let slot = self.running_slot.expect("only a task can wait");
        let task = &mut self[slot];
        task.wait_number = wait_number;
        task.timed_out = false;
        Waiter { slot, wait_number }
    }

    /// Whether the task of `waiter` exists and has begun no later wait. Unlike
    /// [`is_waiting`](Tasks::is_waiting), this also holds while the task is only about to block.
    #[inline]
    pub(super) fn is_latest_wait(&self, waiter: Waiter) -> bool {
        self.get(waiter.slot).is_some_and(|task| task.wait_number == waiter.wait_number)
    }

    /// Whether the task is still blocked in the wait that `waiter` identifies.
    #[inline]
    pub(super) fn is_waiting(&self, waiter: Waiter) -> bool {
        self.get(waiter.slot).is_some_and(|task| {
            task.wait_number == waiter.wait_number && matches!(task.state, State::Blocked { .. })
        })
    }
}
