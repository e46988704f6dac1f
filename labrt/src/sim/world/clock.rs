//! Virtual time, and the clocks through which nodes see it.
//!
//! The simulator orders all events by one [`VirtualTime`]. The code under test reads *local* time
//! instead, which is an [`Instant`]. The two are equal unless a test has given the node a [`Clock`]
//! of its own. If that runs at half speed, for example, a sleep of 1 s ends after 2 s of virtual
//! time. A deadline is converted once, when its wait begins.

use std::time::Duration;

use super::World;
use crate::sim::ids::NodeId;
use crate::time::Instant;

/// The rate of a clock that keeps pace with virtual time, in percent.
pub(super) const NORMAL_RATE: u32 = 100;

/// A point on the simulator's own timeline, in nanoseconds since the start of the run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct VirtualTime(u64);

impl VirtualTime {
    pub(in crate::sim) const START: VirtualTime = VirtualTime(0);
    pub(super) const MAX: VirtualTime = VirtualTime(u64::MAX);

    #[inline]
    pub(crate) fn as_nanos(self) -> u64 {
        self.0
    }

    /// The time that is `nanos` later. Saturates after 584 years.
    #[inline]
    pub(crate) fn plus_nanos(self, nanos: u64) -> VirtualTime {
        VirtualTime(self.0.saturating_add(nanos))
    }

    /// The nanoseconds from `earlier` to this time, or 0 if `earlier` is the later one.
    #[inline]
    pub(crate) fn nanos_since(self, earlier: VirtualTime) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// The time since the start of the run, as reports give it.
    pub(crate) fn since_start(self) -> Duration {
        Duration::from_nanos(self.0)
    }

    /// What a node without a clock of its own reads at this time.
    #[inline]
    fn on_accurate_clock(self) -> Instant {
        Instant::from_nanos(self.0)
    }
}

/// A node's own clock. It showed `local_base` at `virtual_base`, and has run at `rate` since then.
#[derive(Clone, Copy)]
pub(super) struct Clock {
    virtual_base: VirtualTime,
    local_base: Instant,
    /// The clock's speed, as a percentage of virtual time. At least 1.
    pub(super) rate: u32,
}

impl Clock {
    /// The time that the clock shows at `virtual_time`.
    fn local_time_at(&self, virtual_time: VirtualTime) -> Instant {
        let virtual_elapsed = u128::from(virtual_time.nanos_since(self.virtual_base));
        let local_elapsed = virtual_elapsed * u128::from(self.rate) / u128::from(NORMAL_RATE);
        let local_elapsed = u64::try_from(local_elapsed).unwrap_or(u64::MAX);
        Instant::from_nanos(self.local_base.as_nanos().saturating_add(local_elapsed))
    }

    /// The earliest virtual time at which the clock shows `local_time`.
    fn virtual_time_at(&self, local_time: Instant) -> VirtualTime {
        let local_elapsed = local_time.as_nanos().saturating_sub(self.local_base.as_nanos());
        // Round up, so that a timer never fires before its deadline.
        let virtual_elapsed =
            (u128::from(local_elapsed) * u128::from(NORMAL_RATE)).div_ceil(self.rate.into());
        self.virtual_base.plus_nanos(u64::try_from(virtual_elapsed).unwrap_or(u64::MAX))
    }
}

impl World {
    /// Moves the node's clock forward, and keeps its rate.
    pub(crate) fn jump_clock(&mut self, node: NodeId, forward: Duration) {
        let clock = self.rebased_clock(node);
        self.nodes.set_clock(node, Clock { local_base: clock.local_base + forward, ..clock });
    }

    /// Lets the node's clock continue from its current reading at `rate` percent.
    pub(crate) fn set_clock_rate(&mut self, node: NodeId, rate: u32) {
        let clock = self.rebased_clock(node);
        self.nodes.set_clock(node, Clock { rate, ..clock });
    }

    /// Resets the node's clock to 0, and keeps its rate.
    pub(crate) fn restart_clock(&mut self, node: NodeId) {
        let clock = self.rebased_clock(node);
        self.nodes.set_clock(node, Clock { local_base: Instant::from_nanos(0), ..clock });
    }

    /// The node's clock with the present as its base, so that a change affects only the future.
    fn rebased_clock(&self, node: NodeId) -> Clock {
        let now = self.now;
        match self.nodes.clock(node) {
            Some(clock) => {
                Clock { virtual_base: now, local_base: clock.local_time_at(now), ..clock }
            }
            None => {
                Clock { virtual_base: now, local_base: now.on_accurate_clock(), rate: NORMAL_RATE }
            }
        }
    }

    /// The clock of the node that the running task or timer callback has entered, if that node has
    /// a clock of its own. Otherwise the clock of the task's node, if that has one.
    pub(super) fn current_clock(&self) -> Option<Clock> {
        let entered_clock = self.nodes.clock(self.current_node());
        entered_clock.or_else(|| self.nodes.clock(self.tasks.running_task()?.node))
    }

    /// The current time on the clock of the running code.
    #[inline]
    pub(crate) fn local_now(&self) -> Instant {
        if self.nodes.has_clock_skew
            && let Some(clock) = self.current_clock()
        {
            return clock.local_time_at(self.now);
        }
        self.now.on_accurate_clock()
    }

    /// The virtual time at which the running code's clock shows `deadline`.
    #[inline]
    pub(super) fn virtual_time_of(&self, deadline: Instant) -> VirtualTime {
        if self.nodes.has_clock_skew
            && let Some(clock) = self.current_clock()
        {
            return clock.virtual_time_at(deadline);
        }
        VirtualTime(deadline.as_nanos())
    }

    /// The nanoseconds of virtual time until the running code's clock shows `deadline`.
    pub(in crate::sim) fn virtual_nanos_until(&self, deadline: Instant) -> u64 {
        self.virtual_time_of(deadline).nanos_since(self.now)
    }
}
