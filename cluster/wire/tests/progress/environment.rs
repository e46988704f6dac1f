//! The hardware, the workload and the faults of one run, all drawn from its seed.
//!
//! docs/services/overload.md promises progress in the ranges that are drawn here, so change both
//! together.

use std::fmt;
use std::time::Duration;

use labrt::random_range;
use tester::nemesis::{Fault, FaultKind, Schedule, Target};

pub(crate) const SECOND: Duration = Duration::from_secs(1);

/// What a request asks of the group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request {
    pub(crate) is_read: bool,
    /// The size of its value.
    pub(crate) bytes: usize,
    /// The time for which it occupies the machine.
    pub(crate) cost: Duration,
}

/// A quantity that has a usual value, and a high one in some share of the requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Uneven {
    usual: f64,
    high: f64,
    share: f64,
}

impl Uneven {
    const ZERO: Uneven = Uneven { usual: 0.0, high: 0.0, share: 0.0 };

    /// Half of the results are even, with a value from `even`. The others have a high value from
    /// `high` in a twentieth to a half of the requests.
    fn draw(even: (f64, f64), high: (f64, f64)) -> Uneven {
        if chance(0.5) {
            let usual = between(even.0, even.1);
            return Uneven { usual, high: usual, share: 0.0 };
        }
        let high = between(high.0, high.1);
        Uneven { usual: between(high / 1000.0, high / 10.0), high, share: between(0.05, 0.5) }
    }

    fn sample(self) -> f64 {
        if chance(self.share) { self.high } else { self.usual }
    }

    fn mean(self) -> f64 {
        self.share * self.high + (1.0 - self.share) * self.usual
    }
}

/// What happens during the overload.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Upset {
    /// So many more callers arrive at the same moment.
    Burst(usize),
    /// The leader crashes, and restarts after this time.
    Failover(Duration),
}

#[derive(Clone, Debug)]
pub(crate) struct Environment {
    /// Whether the servers are connected by `wire`, and not by labrpc's network.
    pub(crate) uses_wire: bool,
    /// The sync time of each server.
    pub(crate) syncs: Vec<Duration>,
    /// How long after the beginning each server starts.
    starts: Vec<Duration>,
    /// One way, between any two nodes.
    pub(crate) latency: Duration,
    /// In bytes per second, from each server to each other one.
    pub(crate) bandwidth: u64,
    /// In bytes.
    sizes: Uneven,
    /// In seconds.
    costs: Uneven,
    read_share: f64,
    pub(crate) reads: rsm::Reads,
    pub(crate) clients: usize,
    /// The most calls that the clients together begin in a second. Without this limit, a run on
    /// fast hardware would simulate millions of them.
    pub(crate) max_rate: f64,
    /// How long a caller waits.
    pub(crate) deadline: Duration,
    pub(crate) upset: Upset,
    /// The servers' timeout.
    pub(crate) timeout: Duration,
}

impl Environment {
    /// `has_costs` is whether requests occupy the machine, which those of kvraft do not.
    pub(crate) fn draw(uses_wire: bool, has_costs: bool) -> Environment {
        // Otherwise the tests would get the same hardware from the same seed.
        (0..u8::from(uses_wire) + 2 * u8::from(has_costs)).for_each(|_| _ = uniform());
        let servers = if chance(0.5) { 3 } else { 5 };
        let slowest = if chance(0.1) { 0.0 } else { between(0.002, 2.0).min(1.0) };
        let spread = [1.0, 3.0, 100.0][random_range(0..3) as usize];
        let sync = |_| Duration::from_secs_f64(slowest / between(1.0, spread));
        let start =
            |_| if chance(0.5) { Duration::ZERO } else { SECOND.mul_f64(between(0.1, 2.0)) };
        let size = |low| (low, 2.0 * f64::from(1 << 20));
        let mut sizes = match has_costs && chance(0.7) {
            true => Uneven::draw((8.0, 1000.0), (100.0, 10_000.0)),
            false => Uneven::draw(size(256.0), size(16_000.0)),
        };
        sizes.high = sizes.high.min(f64::from(1 << 20));
        sizes.usual = sizes.usual.min(sizes.high);
        let mut it = Environment {
            uses_wire,
            syncs: (0..servers).map(sync).collect(),
            starts: (0..servers).map(start).collect(),
            latency: Duration::from_secs_f64(between(0.0001, 0.2)),
            bandwidth: (125_000.0 * between(10.0, if chance(0.8) { 30.0 } else { 1000.0 })) as u64,
            sizes,
            costs: if has_costs { Uneven::draw((0.004, 0.5), (0.02, 1.0)) } else { Uneven::ZERO },
            read_share: [0.0, 0.1, 0.5, 0.9][random_range(0..4) as usize],
            reads: if chance(0.5) { rsm::Reads::Logged } else { rsm::Reads::ReadIndex },
            clients: 0,
            max_rate: 0.0,
            deadline: Duration::ZERO,
            upset: Upset::Burst(0),
            timeout: SECOND,
        };
        // kvd always has a timeout of 3 s. Other services follow the advice of
        // docs/services/overload.md.
        if it.commit_time() > SECOND * 2 / 3 || uses_wire && !has_costs {
            it.timeout = (it.commit_time() * 3 / 2).max(3 * SECOND);
        }
        it.draw_load();
        it
    }

    /// Draws enough clients to bring two to six timeouts of work.
    fn draw_load(&mut self) {
        let timeout = self.timeout.as_secs_f64();
        self.max_rate = (between(40.0, 250.0) / timeout).min(5e6 / self.mean_bytes());
        let in_a_timeout = self.ceiling() * timeout;
        self.clients = (in_a_timeout * between(2.0, 6.0)).max(8.0) as usize;
        self.deadline = self.shortest_deadline().mul_f64(between(1.0, 8.0));
        self.upset = match chance(0.4) {
            true => Upset::Burst((10.0 * in_a_timeout).min(500.0) as usize),
            false => Upset::Failover(self.timeout.mul_f64(between(0.5, 100.0))),
        };
    }

    pub(crate) fn shortest_deadline(&self) -> Duration {
        self.timeout * 5 / 4 + 2 * (self.latency + self.highest_cost())
    }

    pub(crate) fn request(&self) -> Request {
        let is_read = chance(self.read_share);
        let bytes = if is_read { 0 } else { self.sizes.sample() as usize };
        Request { is_read, bytes, cost: Duration::from_secs_f64(self.costs.sample()) }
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

    /// The seconds for which a request occupies the machine, a link, and the clients' `max_rate`.
    fn demands(&self, cost: f64, bytes: f64) -> [f64; 3] {
        [cost, bytes / self.bandwidth as f64, 1.0 / self.max_rate]
    }

    fn mean_demands(&self) -> [f64; 3] {
        self.demands(self.costs.mean(), self.mean_bytes())
    }

    /// The most requests per second that any implementation could answer.
    pub(crate) fn ceiling(&self) -> f64 {
        1.0 / self.mean_demands().into_iter().fold(0.0, f64::max)
    }

    /// The seconds for which `request` occupies the bottleneck. Throughput is measured in this
    /// unit, so that a service gains nothing from a run of cheap requests, or by preferring them.
    pub(crate) fn work(&self, request: Request) -> f64 {
        let means = self.mean_demands();
        let bottleneck = (0..3).max_by(|a, b| means[*a].total_cmp(&means[*b])).unwrap();
        self.demands(request.cost.as_secs_f64(), request.bytes as f64)[bottleneck]
    }

    /// The longest that one request occupies anything. Even if that is not the bottleneck, it holds
    /// up the requests behind it.
    pub(crate) fn heaviest_demand(&self) -> Duration {
        let demands = self.demands(self.costs.high, self.sizes.high);
        Duration::from_secs_f64(demands.into_iter().fold(0.0, f64::max))
    }

    /// The late starts, and the failover at the time `upset`, for a run of this `duration`.
    pub(crate) fn schedule(&self, upset: Duration, duration: Duration) -> Schedule {
        let millis = |time: Duration| time.as_millis() as u64;
        let crash = |at, lasts, who| Fault {
            at_ms: millis(at),
            lasts_ms: millis(lasts),
            kind: FaultKind::Crash { who },
        };
        let late = self.starts.iter().enumerate().filter(|(_, start)| !start.is_zero());
        let mut faults: Vec<Fault> =
            late.map(|(me, start)| crash(Duration::ZERO, *start, Target::Server(me))).collect();
        if let Upset::Failover(downtime) = self.upset {
            faults.push(crash(upset, downtime, Target::Leader));
        }
        let (servers, duration_ms) = (self.syncs.len(), millis(duration));
        Schedule { servers, clients: self.clients, duration_ms, faults, ..Schedule::default() }
    }
}

impl fmt::Display for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Environment { syncs, latency, sizes, costs, reads, clients, upset, .. } = self;
        write!(
            f,
            "{}syncs {syncs:.0?}, latency {latency:.1?}, {} Mbit/s, {:.0} bytes ({:.2}: {:.0}), \
             costs {:.3} s ({:.2}: {:.3}), {} reads {reads:?}, {clients} clients, \
             deadline {:.1?}, timeout {:.1?}, {upset:.1?}",
            if self.uses_wire { "wire, " } else { "" },
            self.bandwidth / 125_000,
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
