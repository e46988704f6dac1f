//! Describes tasks for failure reports: who they are, what they wait for, and what they hold.
//!
//! Reports name a task by its number, node and name, and a lock by the source line that created
//! it. Nothing here changes the run.

use std::cmp::Reverse;
use std::fmt;

use super::tasks::State;
use super::{World, try_with_world};
use crate::line::Place;
use crate::sim::failure::TaskReport;
use crate::sim::ids::TaskSlot;
use crate::wait::Wait;

/// How many tasks the report of a livelock or a runaway lists.
const BUSIEST_TASKS_LISTED: usize = 5;

impl World {
    /// Names a task as reports do: `task #7 server-1/ticker`.
    pub(super) fn describe_task(&self, slot: TaskSlot) -> String {
        let task = &self.tasks[slot];
        format!("task #{} {}/{}", task.number, self.nodes.name(task.node), task.name)
    }

    /// The tasks that ran most often since virtual time last moved.
    pub(super) fn busiest_tasks(&self) -> Vec<TaskReport> {
        let mut tasks = self.task_reports();
        tasks.sort_by_key(|task| Reverse(task.recent_switches));
        tasks.truncate(BUSIEST_TASKS_LISTED);
        tasks
    }

    /// Describes where a task waits for a lock, and where that lock was taken.
    pub(super) fn describe_lock_wait(&self, slot: TaskSlot) -> Option<String> {
        let State::Blocked { wait: Wait::Lock { address, .. }, at, .. } = self.tasks[slot].state
        else {
            return None;
        };
        let taken = Place(self.tasks.taken_at(address)?);
        Some(format!("{} at {} for the lock taken at {taken}", self.describe_task(slot), Place(at)))
    }

    pub(super) fn task_reports(&self) -> Vec<TaskReport> {
        self.tasks.iter().map(|(slot, _)| self.task_report(slot)).collect()
    }

    pub(super) fn task_report(&self, slot: TaskSlot) -> TaskReport {
        let task = &self.tasks[slot];
        let (mut waits_for, at, since) = match task.state {
            State::Ready => ("ready to run".to_owned(), None, self.now),
            State::Running => ("running".to_owned(), None, self.now),
            State::Blocked { wait, since, at } => {
                (self.describe_wait(wait), Some(Place(at)), since)
            }
        };
        if self.nodes.is_paused(task.node) {
            waits_for.push_str(", on a paused node");
        }

        let holds = self.tasks.held_by(slot).map(|lock| (Place(lock.created), Place(lock.taken)));
        TaskReport {
            number: task.number,
            name: task.name,
            node: self.nodes.name(task.node).to_string(),
            spawned: Place(task.spawned),
            waits_for,
            waits_for_lock: task.awaited_lock().is_some(),
            at,
            since: since.since_start(),
            holds: holds.collect(),
            recent_switches: self.tasks.recent_switches(task),
        }
    }

    /// Describes a wait. For a lock, this includes the task that holds it.
    pub(super) fn describe_wait(&self, wait: Wait) -> String {
        let holder = match wait {
            Wait::Lock { address, .. } => self.tasks.holder(address),
            _ => None,
        };
        match holder {
            Some(holder) => format!("{wait} (held by {})", self.describe_task(holder)),
            None => wait.to_string(),
        }
    }
}

/// Describes the task whose stack of `size` bytes has overflowed. Runs in a signal handler, so it
/// writes only to `out` and allocates nothing.
pub(in crate::sim) fn describe_overflow(out: &mut dyn fmt::Write, size: usize) {
    let is_described = try_with_world(|world| {
        let node = world.tasks.running_task().map_or("-", |task| world.nodes.name(task.node));
        let task = world.running_task_name();
        let _ = writeln!(
            out,
            "stack overflow: task {task} of node {node} overflowed its {} KiB stack (seed {}, \
             virtual time {} ns)",
            world.config.stack_size / 1024,
            world.config.seed,
            world.now().as_nanos(),
        );
    });
    if !is_described {
        let _ = writeln!(
            out,
            "stack overflow: a simulated task overflowed its {} KiB stack",
            size / 1024
        );
    }
}
