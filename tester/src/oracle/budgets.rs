//! The limits for the resources of a group and for the waiting time of its clients.
//!
//! The [oracle](super) measures each server's [`Usage`] and the [`Load`] from clients, and fails
//! the run if a server uses more than that load justifies.

use std::time::Duration;

use labrpc::servers::TRY_TIME;

use crate::nemesis::schedule::{FaultKind, Schedule};

/// The limits for one group. Rate limits apply to any one-minute window. A shorter window is
/// allowed its proportional share, plus ten seconds' worth for bursts.
///
/// Most limits are the sum of an allowance for an idle group and one for the load from clients. The
/// figures below are those of [`Budgets::of`].
///
/// Servers may also act as clients, for example to pull a shard from another group and propose it
/// in their own. The bytes of those calls count as client traffic. For a minute, they also raise
/// the limits on the size of the log and of unanswered RPCs, where that data may still be.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Budgets {
    /// The longest waiting time of a client while the same majority is healthy, connected and
    /// reachable: 4 s, plus 20 times the latency between distant servers. The oracle adds 2 s for
    /// each server outside of that majority, and 1.5 s for each fault that begins or ends
    /// meanwhile.
    pub serve_within: Duration,
    /// Elections per minute, while no fault begins or ends and no message is lost at random: 5.
    pub elections: usize,
    /// RPCs per minute that a server may send to each peer when the group is idle: 1,500, and more
    /// with a fast clock.
    pub calls: u64,
    /// Additional RPCs allowed for each RPC from a client: 6.
    pub calls_per_call: u64,
    /// Bytes per minute that a server may exchange with each peer when the group is idle, excluding
    /// snapshots: 200 kB, and more with a fast clock.
    pub bytes: u64,
    /// Additional bytes allowed for each byte of client traffic: 6.
    pub bytes_per_byte: u64,
    /// Snapshots that a server may send to each peer in a minute: 60, plus one each time that a
    /// flapping server returns.
    pub snapshots: u64,
    /// Unanswered RPCs that a server may have in flight to each peer: 70.
    pub open_calls: u64,
    /// The total size of those unanswered RPCs, not counting two snapshots for each peer: 1 MiB.
    /// It is limited because the server keeps them in memory.
    pub open_bytes: u64,
    /// The number of tasks that a server may have: 50, plus 10 for each client. The oracle adds
    /// `open_calls` for each peer, because a server that is paused or waits for its disk cannot
    /// answer the calls of its peers, and each call occupies a task. Outside of the simulation, a
    /// task is a thread.
    pub tasks: u64,
    /// The size of the saved log: 16 KiB, plus four times what all clients write at once.
    pub log_bytes: u64,
}

/// The time for which a client waits for a server that does not answer.
const WAIT_PER_SILENT_SERVER: Duration = TRY_TIME;
/// The time for an election, which a fault may cause when it begins or ends.
const WAIT_PER_CHANGE: Duration = Duration::from_millis(1500);
/// A rate may be exceeded briefly: the budget for this much time may be used in a single burst.
const BURST: Duration = Duration::from_secs(10);
/// A generous size for a log entry without its value.
const ENTRY_OVERHEAD_BYTES: u64 = 200;
const MINUTE_MS: u64 = 60_000;
const KIB: u64 = 1024;

impl Budgets {
    /// The budgets of a group under this schedule. The limit for the log suits a service that takes
    /// a snapshot when its log has a few thousand bytes.
    pub fn of(schedule: &Schedule) -> Budgets {
        let clients = schedule.clients as u64;

        // A server with a fast clock sends its heartbeats faster.
        let clock_percent = fastest_clock_percent(schedule);
        let round_trips = Duration::from_millis(schedule.latency_ms.saturating_mul(20));
        Budgets {
            serve_within: Duration::from_secs(4) + round_trips,
            // A vote may be split several times, and more often while a disk is slow.
            elections: 5,
            calls: 1500 * clock_percent / 100,
            calls_per_call: 6,
            bytes: 200_000 * clock_percent / 100,
            bytes_per_byte: 6,
            // A server that was cut off for a moment may need a snapshot when it returns.
            snapshots: 60 + returns_per_minute(schedule),
            open_calls: 70,
            open_bytes: 1024 * KIB,
            tasks: 50 + 10 * clients,
            log_bytes: 16 * KIB + 4 * clients * (ENTRY_OVERHEAD_BYTES + schedule.value_bytes),
        }
    }

    /// How long a client may wait if `silent` servers may not answer, and faults have begun or
    /// ended `changes` times meanwhile.
    pub(super) fn max_wait(&self, silent: usize, changes: usize) -> Duration {
        let times = |time: Duration, n: usize| time * u32::try_from(n).unwrap_or(u32::MAX);
        self.serve_within + times(WAIT_PER_SILENT_SERVER, silent) + times(WAIT_PER_CHANGE, changes)
    }

    /// Each limit, with the amount that a server has `used` during `window`.
    pub(super) fn limits(&self, window: &Window, used: &Usage) -> [Consumption; 7] {
        let &Window { peers, load, snapshot_bytes, .. } = window;
        let calls = window.idle_allowance(self.calls) + peers * self.calls_per_call * load.calls;
        let bytes = self.allowed_bytes(window, used.snapshots);
        let open_bytes = peers * (self.open_bytes + 2 * snapshot_bytes + load.uplink_bytes);

        let limit = |name, used, allowed| Consumption { name, used, allowed };
        [
            limit("RPCs", used.calls, calls),
            limit("bytes", used.bytes, bytes),
            limit("snapshots sent", used.snapshots, window.idle_allowance(self.snapshots)),
            limit("RPCs without an answer", used.open_calls, peers * self.open_calls),
            limit("bytes in memory for RPCs", used.open_bytes, open_bytes),
            limit("tasks", used.tasks, self.tasks + peers * self.open_calls),
            limit("log bytes", used.log_bytes, self.log_bytes.saturating_add(load.uplink_bytes)),
        ]
    }

    /// The bytes that a server may exchange: for heartbeats, for its clients, and for snapshots.
    fn allowed_bytes(&self, window: &Window, snapshots_sent: u64) -> u64 {
        let load_bytes = window.load.bytes + window.load.uplink_bytes;
        let for_clients = window.peers * self.bytes_per_byte * load_bytes;

        // Allow a quarter more than the present snapshot, because those that were sent may have
        // been larger, and 1000 bytes for headers.
        let bytes_per_snapshot = window.snapshot_bytes.saturating_mul(5) / 4 + 1000;
        let for_snapshots = snapshots_sent.saturating_mul(bytes_per_snapshot);

        window.idle_allowance(self.bytes) + for_clients + for_snapshots
    }
}

/// The speed of the fastest clock under this schedule, which is at least 100 percent.
fn fastest_clock_percent(schedule: &Schedule) -> u64 {
    let rates = schedule.faults.iter().filter_map(|fault| match fault.kind {
        FaultKind::Clock { percent, .. } => Some(u64::from(percent)),
        _ => None,
    });
    rates.fold(100, u64::max)
}

/// How often flapping servers are reconnected in a minute. Each returns in every second period.
fn returns_per_minute(schedule: &Schedule) -> u64 {
    let returns = schedule.faults.iter().map(|fault| match fault.kind {
        FaultKind::Flap { period_ms, .. } => MINUTE_MS / 2 / period_ms.max(1),
        _ => 0,
    });
    returns.sum()
}

/// A period of measurement, with the facts on which the limits for that period depend.
#[derive(Default)]
pub(super) struct Window {
    pub(super) length: Duration,
    /// The number of servers that each server talks to.
    pub(super) peers: u64,
    pub(super) load: Load,
    /// The size of the group's largest snapshot.
    pub(super) snapshot_bytes: u64,
}

impl Window {
    /// Scales a rate to all peers, and to the length of this window plus a [`BURST`].
    fn idle_allowance(&self, per_peer_and_minute: u64) -> u64 {
        let millis = (self.length + BURST).as_millis() as u64;
        per_peer_and_minute.saturating_mul(self.peers).saturating_mul(millis) / MINUTE_MS
    }
}

/// How much of one budget a server has used.
#[derive(Clone, Copy, Debug)]
pub(super) struct Consumption {
    pub(super) name: &'static str,
    pub(super) used: u64,
    pub(super) allowed: u64,
}

impl Consumption {
    /// The percentage of the budget that is used.
    pub(super) fn percent_used(&self) -> u64 {
        100 * self.used / self.allowed.max(1)
    }
}

/// The load that clients have put on the group.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Load {
    pub(super) calls: u64,
    pub(super) bytes: u64,
    /// The bytes of the calls that the group's own servers have made as clients.
    pub(super) uplink_bytes: u64,
}

impl Load {
    pub(super) fn since(self, before: &Load) -> Load {
        Load {
            calls: self.calls.saturating_sub(before.calls),
            bytes: self.bytes.saturating_sub(before.bytes),
            uplink_bytes: self.uplink_bytes.saturating_sub(before.uplink_bytes),
        }
    }
}

/// The resource usage of a server. The first three fields are running totals, and the others are
/// current values. [`Budgets`] describes the fields of the same names.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    pub(super) calls: u64,
    pub(super) bytes: u64,
    pub(super) snapshots: u64,
    pub(super) open_calls: u64,
    pub(super) open_bytes: u64,
    pub(super) tasks: u64,
    pub(super) log_bytes: u64,
    pub(super) snapshot_bytes: u64,
}

impl Usage {
    /// The growth of the totals since `before`, together with the current values.
    pub(super) fn since(&self, before: &Usage) -> Usage {
        Usage {
            calls: self.calls.saturating_sub(before.calls),
            bytes: self.bytes.saturating_sub(before.bytes),
            snapshots: self.snapshots.saturating_sub(before.snapshots),
            ..*self
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Budgets, Usage, Window};
    use crate::nemesis::{Fault, FaultKind, Schedule, Target};

    /// The server returns forty times in 8 s, and may need a snapshot each time.
    #[test]
    fn a_flapping_server_may_get_a_snapshot_at_each_return() {
        let allows_forty = |faults: Vec<Fault>| {
            let budgets = Budgets::of(&Schedule { faults, ..Schedule::default() });
            let used = Usage { snapshots: 40, ..Usage::default() };
            let window = Window { length: Duration::from_secs(8), peers: 2, ..Window::default() };
            let limits = budgets.limits(&window, &used);
            limits.iter().all(|limit| limit.used <= limit.allowed)
        };

        let kind = FaultKind::Flap { who: Target::Server(0), period_ms: 100 };
        assert!(allows_forty(vec![Fault { at_ms: 0, lasts_ms: 8000, kind }]));
        assert!(!allows_forty(Vec::new()));
    }
}
