//! The tasks of a run, and the locks they hold.

use slab::Slab;

use crate::line::Line;
use crate::sim::coroutine::Coroutine;
use crate::wait::Wait;

/// Identifies one particular wait of a task. It becomes stale when this wait ends.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Waiter {
    pub(super) slot: u32,
    pub(super) epoch: u64,
}

/// A lock that a task holds.
#[derive(Clone, Copy)]
pub(super) struct Held {
    /// The slot of the task.
    holder: u32,
    pub(super) address: usize,
    pub(super) created: Line,
    pub(super) taken: Line,
}

/// A ready task is in the list of ready tasks, or in the list of its paused node.
#[derive(Clone, Copy)]
pub(super) enum State {
    Ready,
    Running,
    Blocked { wait: Wait, since: u64, at: Line },
}

pub(in crate::sim) struct Task {
    pub(super) number: u64,
    pub(super) name: &'static str,
    pub(super) node: u32,
    /// The node on which this task spawns new tasks: its own node, except inside `Node::enter`.
    pub(super) spawn_node: u32,
    pub(super) spawned: Line,
    /// Whether a timer callback spawned this task, as the network does for each request.
    pub(super) from_callback: bool,
    /// Whether the task has called [`exempt_from_stalls`](crate::sim::exempt_from_stalls).
    pub(in crate::sim) is_exempt_from_stalls: bool,
    pub(super) state: State,
    /// `None` while the task runs. Boxed, because it moves twice during a switch, and copying it
    /// would cost more than the switch.
    pub(super) coroutine: Option<Box<Coroutine>>,
    /// The number of the task's current wait. A [`Waiter`] with another number is stale.
    pub(super) epoch: u64,
    pub(in crate::sim) timed_out: bool,
    pub(in crate::sim) dying: bool,
    /// Whether the task has panicked, even if it has caught the panic.
    pub(super) panicked: bool,
    /// How often the task was killed. This exceeds 1 if its code catches the unwinding.
    pub(super) kills: u32,
    /// The number of blocking calls that the task made while unwinding. All of them return
    /// immediately.
    pub(super) blocking_calls: u32,
    /// Set if the task can neither continue nor end, so that its stack must be leaked.
    pub(in crate::sim) stuck: bool,
    pub(super) joiners: Vec<Waiter>,
    /// The number of switches to this task since virtual time last moved. It is valid only while
    /// `recent_mark` equals `Tasks::time_moves`.
    pub(super) recent: u64,
    pub(super) recent_mark: u64,
}

#[derive(Default)]
pub(crate) struct Tasks {
    slots: Slab<Task>,
    /// The locks that tasks hold, in the order in which they were taken. There are few at a time.
    held: Vec<Held>,
    spawned: u64,
    /// The number of waits that have begun so far.
    epochs: u64,
    /// The number of times that virtual time has moved.
    pub(super) time_moves: u64,
    pub(super) running: Option<u32>,
}

impl Tasks {
    /// Adds a new task. Returns its slot and number.
    pub(super) fn add(
        &mut self,
        node: u32,
        name: &'static str,
        spawned: Line,
        coroutine: Box<Coroutine>,
    ) -> (u32, u64) {
        let number = self.spawned;
        self.spawned += 1;
        let task = Task {
            number,
            name,
            node,
            spawn_node: node,
            spawned,
            from_callback: self.running.is_none() && number > 0,
            is_exempt_from_stalls: false,
            state: State::Ready,
            coroutine: Some(coroutine),
            epoch: 0,
            timed_out: false,
            dying: false,
            panicked: false,
            kills: 0,
            blocking_calls: 0,
            stuck: false,
            joiners: Vec::new(),
            recent: 0,
            recent_mark: 0,
        };
        (self.slots.insert(task) as u32, number)
    }

    pub(super) fn remove(&mut self, slot: u32) -> Task {
        self.held.retain(|lock| lock.holder != slot); // a leaked task may still hold locks
        self.slots.remove(slot as usize)
    }

    #[inline]
    pub(super) fn get(&self, slot: u32) -> Option<&Task> {
        self.slots.get(slot as usize)
    }

    #[inline]
    pub(super) fn task(&self, slot: u32) -> &Task {
        self.get(slot).expect("a slot in use")
    }

    #[inline]
    pub(super) fn task_mut(&mut self, slot: u32) -> &mut Task {
        self.slots.get_mut(slot as usize).expect("a slot in use")
    }

    /// All tasks, in the order of their slots.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, &Task)> {
        self.slots.iter().map(|(slot, task)| (slot as u32, task))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (u32, &mut Task)> {
        self.slots.iter_mut().map(|(slot, task)| (slot as u32, task))
    }

    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    /// The slot of the task with this number, if it still exists.
    pub(super) fn find(&self, number: u64) -> Option<u32> {
        self.iter().find(|(_, task)| task.number == number).map(|(slot, _)| slot)
    }

    // ---- the running task ----------------------------------------------------------------------

    #[inline]
    pub(super) fn running(&self) -> Option<u32> {
        self.running
    }

    #[inline]
    pub(super) fn running_task(&self) -> Option<&Task> {
        self.get(self.running?)
    }

    #[inline]
    pub(in crate::sim) fn current(&mut self) -> &mut Task {
        let slot = self.running.expect("a task is running");
        self.task_mut(slot)
    }

    /// Makes the task in `slot` the running one.
    #[inline]
    pub(super) fn start(&mut self, slot: u32) -> (u64, Box<Coroutine>) {
        self.running = Some(slot);
        let time_moves = self.time_moves;
        let task = self.task_mut(slot);
        if task.recent_mark != time_moves {
            task.recent_mark = time_moves;
            task.recent = 0;
        }
        task.recent += 1;
        task.state = State::Running;
        let coroutine = task.coroutine.take().expect("a task runs once at a time");
        (task.number, coroutine)
    }

    /// The number of switches to the task since virtual time last moved.
    pub(super) fn recent_switches(&self, task: &Task) -> u64 {
        if task.recent_mark == self.time_moves { task.recent } else { 0 }
    }

    // ---- waits ---------------------------------------------------------------------------------

    /// Begins a wait of the running task.
    #[inline]
    pub(super) fn prepare(&mut self) -> Waiter {
        self.epochs += 1;
        let epoch = self.epochs;
        let slot = self.running.expect("only a task can wait");
        let task = self.task_mut(slot);
        task.epoch = epoch;
        task.timed_out = false;
        Waiter { slot, epoch }
    }

    #[inline]
    pub(super) fn is_waiting(&self, waiter: Waiter) -> bool {
        self.get(waiter.slot).is_some_and(|task| {
            task.epoch == waiter.epoch && matches!(task.state, State::Blocked { .. })
        })
    }

    // ---- locks ---------------------------------------------------------------------------------

    /// Records that the running task has taken a lock. Locks of timer callbacks are not recorded.
    #[inline]
    pub(crate) fn took_lock(&mut self, address: usize, created: Line, taken: Line) {
        if let Some(holder) = self.running {
            self.held.push(Held { holder, address, created, taken });
        }
    }

    #[inline]
    pub(crate) fn released_lock(&mut self, address: usize) {
        match self.held.last() {
            // Nearly always, the last lock that was taken is released first.
            Some(lock) if lock.address == address => drop(self.held.pop()),
            _ => {
                if let Some(at) = self.held.iter().rposition(|lock| lock.address == address) {
                    self.held.remove(at);
                }
            }
        }
    }

    /// The locks that a task holds.
    pub(super) fn held_by(&self, slot: u32) -> impl Iterator<Item = &Held> {
        self.held.iter().filter(move |lock| lock.holder == slot)
    }

    pub(super) fn holds_lock(&self, slot: u32) -> bool {
        self.held_by(slot).next().is_some()
    }

    /// Whether any task of a node holds a lock.
    pub(in crate::sim) fn node_holds_lock(&self, node: u32) -> bool {
        self.held.iter().any(|lock| self.task(lock.holder).node == node)
    }

    /// The line at which a currently held lock was taken.
    pub(super) fn taken(&self, address: usize) -> Option<Line> {
        self.held.iter().find(|lock| lock.address == address).map(|lock| lock.taken)
    }

    /// The slot of the task that holds a lock.
    pub(super) fn holder(&self, address: usize) -> Option<u32> {
        self.held.iter().find(|lock| lock.address == address).map(|lock| lock.holder)
    }

    /// The cycle of tasks waiting for each other's locks that would form if the running task waited
    /// for the lock at `address`, if any.
    pub(in crate::sim) fn lock_cycle(&self, address: usize) -> Option<Vec<u32>> {
        let start = self.running?;
        let mut cycle = vec![start];
        let mut next = address;
        loop {
            let holder = self.holder(next)?;
            if holder == start {
                return Some(cycle);
            }
            if cycle.contains(&holder) {
                return None; // a cycle without the running task has already been reported
            }
            match self.task(holder).state {
                State::Blocked { wait: Wait::Lock { address, .. }, .. } => next = address,
                _ => return None,
            }
            cycle.push(holder);
        }
    }
}
