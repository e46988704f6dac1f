//! The faults that a test can inject into a simulated machine: crashes, pauses and wrong clocks.
//!
//! A task can only be interrupted at a *switch point*, which is a call of labrt at which another
//! task may run, such as a lock or a write. The methods here pass each fault on to the simulator's
//! state, the `world`. On threads there is none, so [`sim::if_simulated`] returns `None`.

use std::time::Duration;

use super::Node;
use crate::sim::{self, Context, NodeId};

/// The reason why a node could not be crashed or paused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CrashError {
    /// OS threads cannot be stopped from outside. Shut the node down instead.
    #[error("only simulated nodes can be crashed or paused; on threads, shut the services down")]
    NotSimulated,
}

impl Node {
    // ---- crashes and pauses --------------------------------------------------------------------

    /// Crashes the node, like a power cut. Its tasks end where they are, between two switch points.
    /// Their destructors run, but no other code of theirs. Tasks that are spawned on the node later
    /// never run. If the calling task belongs to the node, it ends here.
    pub fn crash(&self) -> Result<(), CrashError> {
        self.inject(sim::crash_node)
    }

    /// Crashes the node at the `nth` switch point that its tasks reach from now on, counted from 1.
    /// That can be anywhere, such as in the middle of a write or while a task holds a lock. This
    /// replaces an earlier plan, and 0 cancels it.
    pub fn crash_at_switch_point(&self, nth: u64) -> Result<(), CrashError> {
        let planned =
            sim::if_simulated(|world| world.nodes.crash_at_switch_point(self.sim_id(), nth));
        planned.ok_or(CrashError::NotSimulated)
    }

    /// Freezes the node's tasks until [`resume`](Node::resume), as SIGSTOP freezes a process.
    /// Meanwhile, handlers of incoming messages are spawned but do not run, deadlines pass
    /// unnoticed, and locks stay held. If the calling task belongs to the node, it is frozen too. A
    /// paused node can still be crashed.
    pub fn pause(&self) -> Result<(), CrashError> {
        self.inject(sim::pause_node)
    }

    /// Continues the tasks of a paused node. Has no effect on a node that is not paused.
    pub fn resume(&self) -> Result<(), CrashError> {
        sim::if_simulated(|world| world.resume(self.sim_id())).ok_or(CrashError::NotSimulated)
    }

    /// Whether the node is paused.
    pub fn is_paused(&self) -> bool {
        sim::if_simulated(|world| world.nodes.is_paused(self.sim_id())).unwrap_or(false)
    }

    /// Whether the node was crashed.
    pub fn is_crashed(&self) -> bool {
        sim::if_simulated(|world| world.nodes.is_crashed(self.sim_id())).unwrap_or(false)
    }

    /// Whether the node is neither crashed nor paused, so that a callback may act for it. Always
    /// true on threads.
    pub fn is_running(&self) -> bool {
        let sim_id = self.sim_id();
        sim::if_simulated(|world| world.accepts_tasks(sim_id) && !world.nodes.is_paused(sim_id))
            .unwrap_or(true)
    }

    /// Injects a fault that may suspend the caller, and so cannot run with the world borrowed.
    fn inject(&self, fault: fn(NodeId)) -> Result<(), CrashError> {
        if sim::context() == Context::Threads {
            return Err(CrashError::NotSimulated);
        }
        fault(self.sim_id());
        Ok(())
    }

    // ---- the node's clock ----------------------------------------------------------------------

    /// Moves the node's clock forward, as happens when a suspended machine resumes. Waits in
    /// progress still end at the same virtual time. Has no effect on threads.
    ///
    /// Clocks never go backwards, because [`now`](crate::now) is a monotonic clock.
    pub fn jump_clock(&self, forward: Duration) {
        sim::if_simulated(|world| world.jump_clock(self.sim_id(), forward));
    }

    /// Resets the node's clock to 0, like that of a new process. Call it before any code runs on
    /// the node, because clocks must never go backwards. Has no effect on threads.
    ///
    /// ```
    /// use labrt::{Node, sim};
    /// use std::time::Duration;
    ///
    /// let run = sim::run(sim::Config::new(1), || {
    ///     labrt::sleep(Duration::from_secs(60));
    ///     let node = Node::new("restarted");
    ///     node.restart_clock();
    ///     labrt::sleep(Duration::from_secs(2));
    ///     node.enter(labrt::now).as_nanos() / 1_000_000_000
    /// });
    /// assert_eq!(run.result.unwrap(), 2);
    /// ```
    pub fn restart_clock(&self) {
        sim::if_simulated(|world| world.restart_clock(self.sim_id()));
    }

    /// Makes the node's clock run at `percent` of the speed of virtual time. At 50, for example,
    /// its tasks sleep and wait twice as long. Waits in progress keep their deadlines, and 0 counts
    /// as 1. Has no effect on threads.
    ///
    /// The tasks of the node see this clock, so times of different nodes may not be comparable.
    /// Messages in flight and [`after`](crate::after) use the run's virtual time.
    pub fn set_clock_rate(&self, percent: u32) {
        sim::if_simulated(|world| world.set_clock_rate(self.sim_id(), percent.max(1)));
    }
}
