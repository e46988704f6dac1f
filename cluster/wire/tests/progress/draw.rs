//! Draws the [`Environment`] of a run from its seed.
//!
//! Each of the first three functions draws some hardware, a load, and an *upset*, which is the one
//! event that disturbs the run. The load is relative to the hardware's *capacity*, the most calls
//! per second that it allows. Many times are multiples of the servers' timeout for a request.
//!
//! docs/services/overload.md promises progress in the ranges that are drawn here, so change both
//! together. All ranges are sampled log-uniformly. The probabilities only decide how often each
//! kind of environment is tried.

use std::ops::Range;
use std::time::Duration;

use rsm::Reads;

use crate::environment::{Environment, MBIT, MIB, Network, SECOND, Upset};
use crate::random::{chance, log_uniform, one_of};
use crate::workload::Uneven;

/// A server that starts late does so by at most this time.
pub(crate) const MAX_START_DELAY: Duration = Duration::from_secs(2);

// The most that a run can afford to simulate. Hardware that can do more is never overloaded.
const MAX_CALLS_PER_TIMEOUT: f64 = 250.0;
const MAX_BYTES_PER_SECOND: f64 = 5e6;

/// Whether requests occupy the state machine for some time. Those of kvraft and shardkv do not.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Execution {
    Instant,
    Costly,
}

/// An overload with a burst or a failover.
pub(crate) fn overloaded(network: Network, execution: Execution) -> Environment {
    /// How long the group needs to answer one call of every client. A client calls again after
    /// about one timeout at most, so together they ask for at least twice the capacity.
    const WORK_IN_TIMEOUTS: Range<f64> = 2.0..6.0;
    const MIN_CLIENTS: f64 = 8.0;
    const DEADLINE_FACTOR: Range<f64> = 1.0..4.0;

    let mut environment = slow_hardware(network, execution);
    let calls_per_timeout = environment.capacity() * environment.timeout.as_secs_f64();
    let clients = calls_per_timeout * log_uniform(WORK_IN_TIMEOUTS);
    environment.clients = clients.max(MIN_CLIENTS) as usize;
    environment.deadline = environment.shortest_deadline().mul_f64(log_uniform(DEADLINE_FACTOR));
    environment.upset = burst_or_failover(environment.timeout, calls_per_timeout);
    environment.allow_for_documented_limits();
    environment
}

/// Any hardware, with a failover at no more than half of its capacity.
pub(crate) fn below_capacity(network: Network) -> Environment {
    const LOAD: Range<f64> = 0.2..0.5;

    let environment = any_hardware(network, Execution::Instant);

    // Even half the capacity of fast hardware would take too long to simulate, so it gets less.
    let affordable_share = (affordable_rate(&environment) / environment.capacity()).min(1.0);
    let load = affordable_share * log_uniform(LOAD);
    Environment { upset: Upset::Failover(environment.timeout), ..environment.with_load(load) }
}

/// A server returns to a state of some megabytes, while writes take most of the links. They stay
/// below the manual's 4 MiB for each sync, because of [`MAX_BYTES_PER_SECOND`].
pub(crate) fn returning_server(network: Network) -> Environment {
    const SOME_MEGABYTES: Range<f64> = 1e6..8e6;
    const LOAD: Range<f64> = 0.5..0.75;
    /// The server misses about one full log, so that it needs a snapshot only in some runs.
    const MISSED_LOGS: Range<f64> = 0.5..2.0;

    let mut environment = slow_hardware(network, Execution::Instant);
    environment.state_bytes = log_uniform(SOME_MEGABYTES) as usize;
    environment.max_log_bytes = log_uniform(SOME_MEGABYTES) as usize;

    let load = log_uniform(LOAD);
    let secs_to_fill_log = environment.max_log_bytes as f64 / (load * environment.bandwidth as f64);
    let downtime = Duration::from_secs_f64(secs_to_fill_log * log_uniform(MISSED_LOGS));
    Environment { upset: Upset::Return(downtime), ..environment.with_load(load) }
}

/// Draws a burst of far more calls than can be answered in time, or a crash of the leader.
fn burst_or_failover(timeout: Duration, calls_per_timeout: f64) -> Upset {
    const BURST_IN_TIMEOUTS: f64 = 10.0;
    const MAX_BURST_CALLS: f64 = 500.0;
    const DOWNTIME_IN_TIMEOUTS: Range<f64> = 0.5..10.0;

    if chance(0.4) {
        Upset::Burst((BURST_IN_TIMEOUTS * calls_per_timeout).min(MAX_BURST_CALLS) as usize)
    } else {
        Upset::Failover(timeout.mul_f64(log_uniform(DOWNTIME_IN_TIMEOUTS)))
    }
}

/// The most calls per second that a run can afford to simulate.
fn affordable_rate(environment: &Environment) -> f64 {
    let limited_by_calls = MAX_CALLS_PER_TIMEOUT / environment.timeout.as_secs_f64();
    let limited_by_bytes = MAX_BYTES_PER_SECOND / environment.mean_bytes();
    limited_by_calls.min(limited_by_bytes)
}

/// Draws hardware that a run can afford to saturate.
fn slow_hardware(network: Network, execution: Execution) -> Environment {
    loop {
        let environment = any_hardware(network, execution);
        if environment.capacity() <= affordable_rate(&environment) {
            return environment;
        }
    }
}

/// Draws the servers, their links and the kind of requests, but not the load or the upset.
fn any_hardware(network: Network, execution: Execution) -> Environment {
    /// From one rack to different continents.
    const LATENCY_SECS: Range<f64> = 0.0001..0.2;
    const STATE_BYTES: Range<f64> = 1e4..8e6;
    const MAX_LOG_BYTES: Range<f64> = 1e6..16e6;
    const COST_SECS: UnevenRanges = UnevenRanges { even: 0.004..0.5, high: 0.02..1.0 };

    let servers = if chance(0.5) { 3 } else { 5 };
    let disks = Disks::draw();
    let mut environment = Environment {
        network,
        value_bytes: value_bytes(execution),
        sync_times: (0..servers).map(|_| disks.draw_sync_time()).collect(),
        start_delays: (0..servers).map(|_| start_delay()).collect(),
        latency: Duration::from_secs_f64(log_uniform(LATENCY_SECS)),
        bandwidth: bandwidth(),
        read_share: one_of(&[0.0, 0.1, 0.5, 0.9]),
        reads: if chance(0.5) { Reads::Logged } else { Reads::ReadIndex },
        state_bytes: log_uniform(STATE_BYTES) as usize,
        max_log_bytes: log_uniform(MAX_LOG_BYTES) as usize,
        ..Environment::plain()
    };
    if execution == Execution::Costly {
        environment.cost_secs = COST_SECS.draw();
    }
    environment.timeout = timeout(&environment);
    environment
}

/// docs/services/overload.md advises a timeout of one and a half commits, so the default of 1 s is
/// raised for slow commits. Some runs over `wire` imitate kvd, whose timeout is always longer.
fn timeout(environment: &Environment) -> Duration {
    const KVD_TIMEOUT: Duration = Duration::from_secs(3);

    let commits_slowly = environment.commit_time() > SECOND * 2 / 3;
    let imitates_kvd = || environment.uses_wire() && chance(0.3);
    if commits_slowly || imitates_kvd() {
        (environment.commit_time() * 3 / 2).max(KVD_TIMEOUT)
    } else {
        environment.timeout
    }
}

/// Half of the servers start late.
fn start_delay() -> Duration {
    if chance(0.5) {
        return Duration::ZERO;
    }
    SECOND.mul_f64(log_uniform(0.1..MAX_START_DELAY.as_secs_f64()))
}

/// Most links are narrow, because a run can afford to saturate only those.
fn bandwidth() -> u64 {
    let mbits = if chance(0.7) { 10.0..30.0 } else { 10.0..1000.0 };
    MBIT * log_uniform(mbits) as u64
}

/// Costly requests mostly get small values, so that the state machine is the bottleneck. Other
/// sizes are drawn up to 2 MiB and then capped, so that the largest size of 1 MiB is common.
fn value_bytes(execution: Execution) -> Uneven {
    const SMALL: UnevenRanges = UnevenRanges { even: 8.0..1000.0, high: 100.0..10_000.0 };
    const LARGE: UnevenRanges = UnevenRanges { even: 256.0..2.0 * MIB, high: 16_000.0..2.0 * MIB };

    let ranges = if execution == Execution::Costly && chance(0.7) { SMALL } else { LARGE };
    let mut bytes = ranges.draw();
    bytes.high = bytes.high.min(MIB);
    bytes.usual = bytes.usual.min(bytes.high);
    bytes
}

/// The kind of disks that a group has.
struct Disks {
    max_sync_secs: f64,
    /// Each disk is up to this many times as fast as `max_sync_secs`.
    spread: f64,
}

impl Disks {
    fn draw() -> Disks {
        // Capping a wider range makes the slowest supported sync, of 1 s, common.
        let max_sync_secs = if chance(0.1) { 0.0 } else { log_uniform(0.002..2.0).min(1.0) };
        Disks { max_sync_secs, spread: one_of(&[1.0, 3.0, 100.0]) }
    }

    fn draw_sync_time(&self) -> Duration {
        Duration::from_secs_f64(self.max_sync_secs / log_uniform(1.0..self.spread))
    }
}

/// The ranges from which an [`Uneven`] quantity is drawn. Each applies to half of the runs.
struct UnevenRanges {
    /// The value, if all requests have the same one.
    even: Range<f64>,
    /// Otherwise the high value, which is 10 to 1000 times the usual one.
    high: Range<f64>,
}

impl UnevenRanges {
    fn draw(self) -> Uneven {
        if chance(0.5) {
            return Uneven::even(log_uniform(self.even));
        }
        let high = log_uniform(self.high);
        let usual = log_uniform(high / 1000.0..high / 10.0);
        Uneven { usual, high, high_share: log_uniform(0.05..0.5) }
    }
}
