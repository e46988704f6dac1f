//! The hardware, the workload and the faults of one run, all drawn from its seed.
//!
//! docs/services/overload.md promises progress in the ranges that are drawn here, so change both
//! together.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use labrt::random_range;
use tester::nemesis::{Fault, FaultKind, Schedule, Target};

pub(crate) const SECOND: Duration = Duration::from_secs(1);

/// One Mbit/s, in bytes per second.
pub(crate) const MBIT: u64 = 125_000;

/// The most calls in a timeout, and bytes in a second, that a run can afford to simulate. Hardware
/// that can do more is never overloaded.
const MAX_CALLS: f64 = 250.0;
const MAX_BYTES: f64 = 5e6;

/// The size of the largest value, in bytes.
pub(crate) const MIB: f64 = (1 << 20) as f64;

/// Whether requests occupy the state machine for some time. Those of kvraft and shardkv do not.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Execution {
    Instant,
    Costly,
}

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
    pub(crate) fn write(bytes: usize) -> Request {
        Request { is_read: false, bytes, cost: Duration::ZERO, key: None }
    }
}

/// A quantity that has a usual value, and a high one in some share of the requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Uneven {
    pub(crate) usual: f64,
    pub(crate) high: f64,
    pub(crate) share: f64,
}

impl Uneven {
    pub(crate) fn even(usual: f64) -> Uneven {
        Uneven { usual, high: usual, share: 0.0 }
    }

    /// Half of the results are even, with a value from `even`. The others have a high value from
    /// `high` in a twentieth to a half of the requests.
    fn draw(even: Range<f64>, high: Range<f64>) -> Uneven {
        if chance(0.5) {
            return Uneven::even(between(even.start, even.end));
        }
        let high = between(high.start, high.end);
        Uneven { usual: between(high / 1000.0, high / 10.0), high, share: between(0.05, 0.5) }
    }

    fn sample(self) -> f64 {
        if chance(self.share) { self.high } else { self.usual }
    }

    fn mean(self) -> f64 {
        self.share * self.high + (1.0 - self.share) * self.usual
    }
}

/// What happens under the load.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Upset {
    /// So many more callers arrive at the same moment.
    Burst(usize),
    /// The leader crashes, and restarts after this time.
    Failover(Duration),
    /// The first server crashes, restarts after this time, and must catch up.
    Return(Duration),
    /// A second group of shardkv takes half of the shards.
    Join,
    /// That group leaves, so its shards move into the loaded one.
    Leave,
}

/// Everything that distinguishes one run from another, apart from the scheduling.
#[derive(Clone, Debug)]
pub(crate) struct Environment {
    /// Whether the servers are connected by `wire`, and not by labrpc's network.
    pub(crate) uses_wire: bool,
    /// The sync time of each server.
    pub(crate) syncs: Vec<Duration>,
    /// How long after the beginning each server starts.
    pub(crate) starts: Vec<Duration>,
    /// One way, between any two nodes.
    pub(crate) latency: Duration,
    /// In bytes per second, from each server to each other one.
    pub(crate) bandwidth: u64,
    /// In bytes.
    pub(crate) sizes: Uneven,
    /// In seconds.
    pub(crate) costs: Uneven,
    pub(crate) read_share: f64,
    pub(crate) reads: rsm::Reads,
    /// The bytes of the state, and those of the log at which a server takes a snapshot.
    pub(crate) state: usize,
    pub(crate) log: usize,
    pub(crate) clients: usize,
    /// The calls that the clients together begin in a second, if they are answered in time, as a
    /// multiple of the [capacity](Environment::capacity).
    pub(crate) load: f64,
    /// How long a caller waits.
    pub(crate) deadline: Duration,
    pub(crate) upset: Upset,
    /// The servers' timeout.
    pub(crate) timeout: Duration,
    /// The measurement lasts at least as long as so many of the heaviest requests.
    pub(crate) measured_requests: u32,
}

impl Environment {
    /// An overload of three servers, for tests that spell out how theirs differs from it.
    pub(crate) fn plain() -> Environment {
        Environment {
            uses_wire: false,
            syncs: vec![SECOND / 500; 3],
            starts: Vec::new(),
            latency: SECOND / 1000,
            bandwidth: 10 * MBIT,
            sizes: Uneven::even(100.0),
            costs: Uneven::even(0.0),
            read_share: 0.0,
            reads: rsm::Reads::Logged,
            state: 1000,
            log: 16 << 20,
            clients: 16,
            load: 4.0,
            deadline: 3 * SECOND,
            upset: Upset::Burst(0),
            timeout: SECOND,
            measured_requests: 25,
        }
    }

    /// Draws everything but the load.
    fn draw_hardware(uses_wire: bool, execution: Execution) -> Environment {
        let servers = if chance(0.5) { 3 } else { 5 };

        // Syncs take up to 1 s, and the other disks are up to `spread` times as fast as that.
        let slowest = if chance(0.1) { 0.0 } else { between(0.002, 2.0).min(1.0) };
        let spread = [1.0, 3.0, 100.0][random_range(0..3) as usize];
        let sync = |_| Duration::from_secs_f64(slowest / between(1.0, spread));
        let start =
            |_| if chance(0.5) { Duration::ZERO } else { SECOND.mul_f64(between(0.1, 2.0)) };
        let sizes = draw_sizes(execution);

        let mut drawn = Environment {
            uses_wire,
            syncs: (0..servers).map(sync).collect(),
            starts: (0..servers).map(start).collect(),
            latency: Duration::from_secs_f64(between(0.0001, 0.2)),
            bandwidth: MBIT * between(10.0, if chance(0.7) { 30.0 } else { 1000.0 }) as u64,
            sizes,
            read_share: [0.0, 0.1, 0.5, 0.9][random_range(0..4) as usize],
            reads: if chance(0.5) { rsm::Reads::Logged } else { rsm::Reads::ReadIndex },
            state: between(1e4, 8e6) as usize,
            log: between(1e6, 16e6) as usize,
            ..Environment::plain()
        };
        if execution == Execution::Costly {
            drawn.costs = Uneven::draw(0.004..0.5, 0.02..1.0);
        }

        // kvd always has a timeout of 3 s. Other services follow the advice of
        // docs/services/overload.md.
        let commits_slowly = drawn.commit_time() > SECOND * 2 / 3;
        if commits_slowly || (uses_wire && chance(0.3)) {
            drawn.timeout = (drawn.commit_time() * 3 / 2).max(3 * SECOND);
        }
        drawn
    }

    /// Draws hardware that a run can afford to saturate.
    fn draw_slow_hardware(uses_wire: bool, execution: Execution) -> Environment {
        loop {
            let drawn = Environment::draw_hardware(uses_wire, execution);
            if drawn.capacity() <= drawn.affordable_rate() {
                return drawn;
            }
        }
    }

    /// An overload with a burst or a failover. The clients bring two to six timeouts of work, and a
    /// call takes about one timeout at most, so they ask for at least twice the capacity.
    pub(crate) fn overloaded(uses_wire: bool, execution: Execution) -> Environment {
        let mut drawn = Environment::draw_slow_hardware(uses_wire, execution);
        let calls_per_timeout = drawn.capacity() * drawn.timeout.as_secs_f64();
        drawn.clients = (calls_per_timeout * between(2.0, 6.0)).max(8.0) as usize;
        drawn.deadline = drawn.shortest_deadline().mul_f64(between(1.0, 4.0));
        drawn.upset = if chance(0.4) {
            Upset::Burst((10.0 * calls_per_timeout).min(500.0) as usize)
        } else {
            Upset::Failover(drawn.timeout.mul_f64(between(0.5, 10.0)))
        };
        drawn
    }

    /// Any hardware, with a failover at no more than half of its capacity.
    pub(crate) fn below_capacity(uses_wire: bool) -> Environment {
        let drawn = Environment::draw_hardware(uses_wire, Execution::Instant);
        let load = (drawn.affordable_rate() / drawn.capacity()).min(1.0) * between(0.2, 0.5);
        Environment { upset: Upset::Failover(drawn.timeout), ..drawn.with_load(load) }
    }

    /// A server returns to a state of some megabytes, while writes take most of the links.
    pub(crate) fn with_return(uses_wire: bool) -> Environment {
        let mut drawn = Environment::draw_slow_hardware(uses_wire, Execution::Instant);
        drawn.state = between(1e6, 8e6) as usize;
        drawn.log = between(1e6, 8e6) as usize;
        let load = between(0.5, 0.75);
        let secs_to_fill_log = drawn.log as f64 / (load * drawn.bandwidth as f64);
        let upset = Upset::Return(Duration::from_secs_f64(secs_to_fill_log * between(0.5, 2.0)));
        Environment { upset, ..drawn.with_load(load) }
    }

    /// With a `load` below 1, and so many clients that no slow call keeps them from offering it.
    pub(crate) fn with_load(self, load: f64) -> Environment {
        let deadline = self.shortest_deadline();
        let clients = (load * self.capacity() * deadline.as_secs_f64()).ceil() as usize;
        Environment { load, deadline, clients, ..self }
    }

    pub(crate) fn is_overloaded(&self) -> bool {
        self.load > 1.0
    }

    /// The most calls per second that a run can afford to simulate.
    fn affordable_rate(&self) -> f64 {
        (MAX_CALLS / self.timeout.as_secs_f64()).min(MAX_BYTES / self.mean_bytes())
    }

    /// The least time that a caller waits: two and a half timeouts, a round trip, and two of the
    /// costliest requests.
    pub(crate) fn shortest_deadline(&self) -> Duration {
        self.timeout * 5 / 2 + 2 * (self.latency + self.highest_cost())
    }

    /// Draws a request of the workload.
    pub(crate) fn request(&self) -> Request {
        let is_read = chance(self.read_share);
        let bytes = if is_read { 0 } else { self.sizes.sample() as usize };
        Request { is_read, bytes, cost: Duration::from_secs_f64(self.costs.sample()), key: None }
    }

    fn mean_bytes(&self) -> f64 {
        self.sizes.mean() * (1.0 - self.read_share)
    }

    pub(crate) fn highest_cost(&self) -> Duration {
        Duration::from_secs_f64(self.costs.high)
    }

    pub(crate) fn slowest_sync(&self) -> Duration {
        *self.syncs.iter().max().unwrap()
    }

    /// The time that the largest entry needs to commit, if it arrives just after a sync has begun.
    pub(crate) fn commit_time(&self) -> Duration {
        let transmission = Duration::from_secs_f64(self.sizes.high / self.bandwidth as f64);
        2 * (self.slowest_sync() + self.latency) + transmission
    }

    /// The demand of a request that executes for `cost` seconds and has a value of `bytes`.
    fn demand(&self, cost: f64, bytes: f64) -> Demand {
        Demand { machine: cost, link: bytes / self.bandwidth as f64 }
    }

    /// The most requests per second that any implementation could answer on this hardware.
    pub(crate) fn capacity(&self) -> f64 {
        let demand = self.demand(self.costs.mean(), self.mean_bytes());
        1.0 / demand.bottleneck()
    }

    /// The seconds for which `request` occupies the machine, and a link. Throughput is measured in
    /// these units, so that a service gains nothing from preferring cheap requests.
    pub(crate) fn work(&self, request: Request) -> Demand {
        self.demand(request.cost.as_secs_f64(), request.bytes as f64)
    }

    /// The longest that one request occupies anything. Even if that is not the bottleneck, it holds
    /// up the requests behind it.
    pub(crate) fn heaviest_demand(&self) -> Duration {
        let demand = self.demand(self.costs.high, self.sizes.high);
        Duration::from_secs_f64(demand.bottleneck())
    }

    /// The time for `bytes` on a link of which the share `busy` is taken. Raft's batches of 4 MiB
    /// each cost a commit as well.
    pub(crate) fn transfer_time(&self, bytes: usize, busy: f64) -> Duration {
        let on_link = bytes as f64 / (self.bandwidth as f64 * (1.0 - busy));
        Duration::from_secs_f64(on_link) + self.commit_time() * bytes.div_ceil(4 << 20) as u32
    }

    /// The late starts, and the crash at the time `upset`.
    pub(crate) fn schedule(&self, upset: Duration) -> Schedule {
        let millis = |time: Duration| time.as_millis() as u64;
        let crash = |at, lasts, who| Fault {
            at_ms: millis(at),
            lasts_ms: millis(lasts),
            kind: FaultKind::Crash { who },
        };

        let mut faults = Vec::new();
        for (server, start) in self.starts.iter().enumerate() {
            if !start.is_zero() {
                faults.push(crash(Duration::ZERO, *start, Target::Server(server)));
            }
        }
        match self.upset {
            Upset::Failover(downtime) => faults.push(crash(upset, downtime, Target::Leader)),
            Upset::Return(downtime) => faults.push(crash(upset, downtime, Target::Server(0))),
            Upset::Burst(_) | Upset::Join | Upset::Leave => {}
        }

        let duration_ms =
            faults.iter().map(|fault| fault.at_ms + fault.lasts_ms).max().unwrap_or(0);
        let servers = self.syncs.len();
        Schedule { servers, clients: self.clients, duration_ms, faults, ..Schedule::default() }
    }
}

impl fmt::Display for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Environment { syncs, latency, sizes, costs, reads, state, log, .. } = self;
        let Environment { clients, load, upset, .. } = self;
        write!(
            f,
            "{}syncs {syncs:.0?}, latency {latency:.1?}, {} Mbit/s, {:.0} bytes ({:.2}: {:.0}), \
             costs {:.3} s ({:.2}: {:.3}), {} reads {reads:?}, state {state}, log {log}, \
             {clients} clients, load {load:.2}, deadline {:.1?}, timeout {:.1?}, {upset:.1?}",
            if self.uses_wire { "wire, " } else { "" },
            self.bandwidth / MBIT,
            sizes.usual,
            sizes.share,
            sizes.high,
            costs.usual,
            costs.share,
            costs.high,
            self.read_share,
            self.deadline,
            self.timeout,
        )
    }
}

/// Draws the sizes of values. Costly requests mostly get small ones, so that the state machine is
/// the bottleneck. Other sizes are drawn up to 2 MiB and then capped, so that 1 MiB is common.
fn draw_sizes(execution: Execution) -> Uneven {
    let mut sizes = if execution == Execution::Costly && chance(0.7) {
        Uneven::draw(8.0..1000.0, 100.0..10_000.0)
    } else {
        Uneven::draw(256.0..2.0 * MIB, 16_000.0..2.0 * MIB)
    };
    sizes.high = sizes.high.min(MIB);
    sizes.usual = sizes.usual.min(sizes.high);
    sizes
}

/// A number from 0 up to 1, made of the 53 random bits that an `f64` can hold.
fn uniform() -> f64 {
    (labrt::random_u64() >> 11) as f64 / (1_u64 << 53) as f64
}

pub(crate) fn chance(probability: f64) -> bool {
    uniform() < probability
}

/// A number in this range, in which each order of magnitude is equally likely.
pub(crate) fn between(low: f64, high: f64) -> f64 {
    low * (high / low).powf(uniform())
}
