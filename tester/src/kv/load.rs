//! Limits the number of operations that the clients of a test make.
//!
//! The simulation executes every operation, and clients without pauses make thousands of them in a
//! second of virtual time. A test of faults is better served by fewer operations and more seeds.

use std::time::Duration;

use labrt::Instant;

use crate::cluster::Cluster;
use crate::fatal;

/// How far clients may get ahead of their budget. Up to that point they work at full speed, so that
/// their operations overlap as they do without a budget.
const MAX_LEAD: Duration = Duration::from_millis(100);

/// Whether `LAB_LOAD=full` is set, which makes clients run without pauses.
pub fn full_load() -> bool {
    match std::env::var("LAB_LOAD").as_deref() {
        Ok("full") => true,
        Err(_) | Ok("") => false,
        Ok(other) => fatal!("LAB_LOAD={other}: expected `full` or nothing"),
    }
}

/// A limit on the rate of operations of all clients of a cluster together, from a certain time on.
#[derive(Clone, Copy)]
pub(super) struct Budget {
    since: Instant,
    /// The cluster's operation count at that time.
    ops_before: u64,
    /// The time that the budget allots to one operation.
    time_per_op: Duration,
}

impl Budget {
    /// Allows `per_second` operations a second from now on. Returns `None` with `LAB_LOAD=full`.
    pub(super) fn new(cluster: &Cluster, per_second: u32) -> Option<Budget> {
        if full_load() {
            return None;
        }

        let time_per_op = Duration::from_secs(1) / per_second;
        Some(Budget { since: labrt::now(), ops_before: cluster.ops(), time_per_op })
    }

    /// Sleeps if the clients together have made more operations than the rate limit allows so far.
    /// Each client calls this between two operations.
    pub(super) fn throttle(&self, cluster: &Cluster) {
        let ops_made = cluster.ops().saturating_sub(self.ops_before);
        let time_allotted =
            self.time_per_op.saturating_mul(u32::try_from(ops_made).unwrap_or(u32::MAX));
        let lead = time_allotted.saturating_sub(self.since.elapsed());
        if lead > MAX_LEAD {
            // The delays are random, so that any number of clients may happen to work at the same
            // time.
            labrt::sleep(lead.mul_f64(labrt::random_range(0.0..2.0)));
        }
    }
}
