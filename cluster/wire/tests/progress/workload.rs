//! The requests of a run, and what they demand of the hardware.
//!
//! Two resources limit a group's throughput: its state machine, which executes one request at a
//! time, and the links over which the leader replicates the requests' values.

use std::time::Duration;

use crate::random::chance;

/// The seconds for which some work occupies the state machine, and a link.
#[derive(Clone, Copy, Default)]
pub(crate) struct Demand {
    pub(crate) machine: f64,
    pub(crate) link: f64,
}

impl Demand {
    /// The seconds on whichever of the two is busier.
    pub(crate) fn bottleneck(self) -> f64 {
        self.machine.max(self.link)
    }

    /// Whether the other one is at least half as busy.
    pub(crate) fn has_two_bottlenecks(self) -> bool {
        self.machine.min(self.link) >= self.bottleneck() / 2.0
    }

    /// Whether the other one is at least a quarter as busy, so that a streak of its heavy requests
    /// makes it a second bottleneck for a while.
    pub(crate) fn has_two_bottlenecks_at_times(self) -> bool {
        self.machine.min(self.link) >= self.bottleneck() / 4.0
    }
}

/// What a request asks of the group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request {
    pub(crate) is_read: bool,
    /// The size of its value.
    pub(crate) bytes: usize,
    /// The time for which it occupies the machine.
    pub(crate) cost: Duration,
    /// The key under which the state keeps the value. Most values are not kept.
    pub(crate) key: Option<u32>,
}

impl Request {
    /// A write that takes no time to execute, and whose value is not kept.
    pub(crate) fn write(bytes: usize) -> Request {
        Request { is_read: false, bytes, cost: Duration::ZERO, key: None }
    }

    /// Some text of the right size.
    pub(crate) fn value(self) -> String {
        "v".repeat(self.bytes)
    }
}

/// A quantity that has a usual value, and a high one in some share of the requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Uneven {
    pub(crate) usual: f64,
    pub(crate) high: f64,
    pub(crate) high_share: f64,
}

impl Uneven {
    /// The same value in every request.
    pub(crate) fn even(usual: f64) -> Uneven {
        Uneven { usual, high: usual, high_share: 0.0 }
    }

    pub(crate) fn sample(self) -> f64 {
        if chance(self.high_share) { self.high } else { self.usual }
    }

    pub(crate) fn mean(self) -> f64 {
        self.high_share * self.high + (1.0 - self.high_share) * self.usual
    }
}
