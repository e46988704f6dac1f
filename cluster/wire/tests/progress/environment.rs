//! The hardware, the workload and the faults of one run, and what such hardware can do at best.
//!
//! Most tests [draw](crate::draw) an environment from their seed. They then judge a service by the
//! capacity and the times that are derived here.
//!
//! The model has two resources: the state machine, and the link from the leader to a follower. A
//! request's [`Demand`] is the time for which it occupies each, and the busier one sets the
//! *capacity*. For example, a value of 125 kB occupies a link of 10 Mbit/s for 0.1 s, so no service
//! can answer more than 10 such writes per second. Disks only add delay, as syncs can be batched.

use std::fmt;
use std::time::Duration;

use tester::nemesis::{Fault, FaultKind, Schedule, Target};

use crate::random::chance;
use crate::workload::{Demand, Request, Uneven};

pub(crate) const SECOND: Duration = Duration::from_secs(1);

/// One Mbit/s, in bytes per second.
pub(crate) const MBIT: u64 = 125_000;

/// The size of the largest value, in bytes.
pub(crate) const MIB: f64 = (1 << 20) as f64;

/// What carries the messages between the servers.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Network {
    /// The in-process network of the labs.
    Labrpc,
    /// This crate, on simulated TCP.
    Wire,
}

impl Network {
    pub(crate) fn wire_with_probability(probability: f64) -> Network {
        if chance(probability) { Network::Wire } else { Network::Labrpc }
    }
}

/// The one event that disturbs the group while it is under load.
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
    pub(crate) network: Network,
    /// How long each server's disk takes to sync. This also gives the number of servers.
    pub(crate) sync_times: Vec<Duration>,
    /// How late each server starts. Servers beyond the end of the list start on time.
    pub(crate) start_delays: Vec<Duration>,
    /// The one-way delay between any two nodes.
    pub(crate) latency: Duration,
    /// In bytes per second, from each server to each other one.
    pub(crate) bandwidth: u64,

    /// The size of a written value.
    pub(crate) value_bytes: Uneven,
    /// The time for which a request occupies the state machine.
    pub(crate) cost_secs: Uneven,
    /// The share of the requests that are reads.
    pub(crate) read_share: f64,
    /// How the servers execute reads.
    pub(crate) reads: rsm::Reads,
    /// The size to which the state is filled before the load rises.
    pub(crate) state_bytes: usize,
    /// The size of the log at which a server takes a snapshot.
    pub(crate) max_log_bytes: usize,

    pub(crate) clients: usize,
    /// The rate of calls that the clients aim for together, as a multiple of the
    /// [capacity](Environment::capacity). Each makes one call at a time, so slow answers lower it.
    pub(crate) load: f64,
    /// How long a client waits for an answer before it gives up.
    pub(crate) deadline: Duration,
    pub(crate) upset: Upset,
    /// How long a server lets a request wait before it gives up on it.
    pub(crate) timeout: Duration,
    /// The measurement lasts at least as long as so many of the heaviest requests.
    pub(crate) measured_requests: u32,
    /// The share of what it could do that the service must do, unless its load is light.
    pub(crate) min_share: f64,
    /// Whether the measurement after a failover waits for the new leader's machine to catch up.
    pub(crate) awaits_backlog: bool,
}

impl Environment {
    /// An overload of three servers, for tests that spell out how theirs differs from it.
    pub(crate) fn plain() -> Environment {
        Environment {
            network: Network::Labrpc,
            sync_times: vec![Duration::from_millis(2); 3],
            start_delays: Vec::new(),
            latency: Duration::from_millis(1),
            bandwidth: 10 * MBIT,
            value_bytes: Uneven::even(100.0),
            cost_secs: Uneven::even(0.0),
            read_share: 0.0,
            reads: rsm::Reads::Logged,
            state_bytes: 1000,
            max_log_bytes: 16 << 20,
            clients: 16,
            load: 4.0,
            deadline: 3 * SECOND,
            upset: Upset::Burst(0),
            timeout: SECOND,
            measured_requests: 25,
            min_share: 0.7,
            awaits_backlog: false,
        }
    }

    /// Sets a `load` below 1, with so many clients that no slow call keeps them from offering it.
    pub(crate) fn with_load(self, load: f64) -> Environment {
        let deadline = self.shortest_deadline();
        let clients = (load * self.capacity() * deadline.as_secs_f64()).ceil() as usize;
        Environment { load, deadline, clients, ..self }
    }

    /// Expects only about half of the capacity in the two cases in which the manual does: with
    /// costly requests, and with two bottlenecks. Nor does it measure during a new leader's
    /// backlog.
    pub(crate) fn allow_for_documented_limits(&mut self) {
        const MIN_SHARE_WITH_COSTLY_REQUESTS: f64 = 0.5;
        /// Two equally busy resources that take turns reach 0.5, around which measurements scatter.
        const MIN_SHARE_WITH_TWO_BOTTLENECKS: f64 = 0.45;
        /// One streak of heavy requests would decide a shorter measurement.
        const MEASURED_REQUESTS: u32 = 100;

        self.awaits_backlog = !self.highest_cost().is_zero();
        if self.mean_demand().has_two_bottlenecks() {
            self.min_share = MIN_SHARE_WITH_TWO_BOTTLENECKS;
            self.measured_requests = MEASURED_REQUESTS;
        } else if self.highest_cost() > self.timeout / 5 {
            self.min_share = MIN_SHARE_WITH_COSTLY_REQUESTS;
            self.measured_requests = MEASURED_REQUESTS;
        } else if self.mean_demand().has_two_bottlenecks_at_times() {
            self.measured_requests = MEASURED_REQUESTS;
        }
    }

    /// Whether an answer to `request` shows that the log makes progress. In an overload, logged
    /// reads compete with the writes for its places, and no client is guaranteed a turn.
    pub(crate) fn counts_as_progress(&self, request: Request) -> bool {
        let reads_compete = self.is_overloaded() && self.reads == rsm::Reads::Logged;
        !request.is_read || reads_compete
    }

    pub(crate) fn servers(&self) -> usize {
        self.sync_times.len()
    }

    pub(crate) fn uses_wire(&self) -> bool {
        self.network == Network::Wire
    }

    pub(crate) fn is_overloaded(&self) -> bool {
        self.load > 1.0
    }

    /// The least time that a client waits: two and a half timeouts, a round trip, and two of the
    /// costliest requests.
    pub(crate) fn shortest_deadline(&self) -> Duration {
        self.timeout * 5 / 2 + 2 * (self.latency + self.highest_cost())
    }

    pub(crate) fn draw_request(&self) -> Request {
        let is_read = chance(self.read_share);
        let bytes = if is_read { 0 } else { self.value_bytes.sample() as usize };
        Request {
            is_read,
            bytes,
            cost: Duration::from_secs_f64(self.cost_secs.sample()),
            key: None,
        }
    }
}

/// What the hardware can do at best.
impl Environment {
    /// The mean size of a request's value, where a read counts as empty.
    pub(crate) fn mean_bytes(&self) -> f64 {
        self.value_bytes.mean() * (1.0 - self.read_share)
    }

    pub(crate) fn highest_cost(&self) -> Duration {
        Duration::from_secs_f64(self.cost_secs.high)
    }

    pub(crate) fn slowest_sync(&self) -> Duration {
        *self.sync_times.iter().max().unwrap()
    }

    /// The time that the largest entry needs to commit: its transmission, a round trip and two
    /// syncs, because it may arrive just after a sync has begun.
    pub(crate) fn commit_time(&self) -> Duration {
        let transmission = Duration::from_secs_f64(self.value_bytes.high / self.bandwidth as f64);
        2 * (self.slowest_sync() + self.latency) + transmission
    }

    /// The demand of a request that executes for `cost` seconds and has a value of `bytes`.
    fn demand(&self, cost: f64, bytes: f64) -> Demand {
        Demand { machine: cost, link: bytes / self.bandwidth as f64 }
    }

    fn mean_demand(&self) -> Demand {
        self.demand(self.cost_secs.mean(), self.mean_bytes())
    }

    /// The most requests per second that any implementation could answer on this hardware.
    pub(crate) fn capacity(&self) -> f64 {
        1.0 / self.mean_demand().bottleneck()
    }

    /// The seconds for which `request` occupies the machine, and a link. Throughput is measured in
    /// these units, so that a service gains nothing from preferring cheap requests.
    pub(crate) fn demand_of(&self, request: Request) -> Demand {
        self.demand(request.cost.as_secs_f64(), request.bytes as f64)
    }

    /// The longest that one request occupies anything. Even if that is not the bottleneck, it holds
    /// up the requests behind it.
    pub(crate) fn heaviest_demand(&self) -> Duration {
        let demand = self.demand(self.cost_secs.high, self.value_bytes.high);
        Duration::from_secs_f64(demand.bottleneck())
    }

    /// The time for `bytes` on a link of which the share `busy` is taken. Each of Raft's batches
    /// costs a commit as well.
    pub(crate) fn transfer_time(&self, bytes: usize, busy: f64) -> Duration {
        const BATCH_BYTES: usize = 4 << 20;

        let secs_on_link = bytes as f64 / (self.bandwidth as f64 * (1.0 - busy));
        let batches = bytes.div_ceil(BATCH_BYTES) as u32;
        Duration::from_secs_f64(secs_on_link) + self.commit_time() * batches
    }
}

/// The faults of a run.
impl Environment {
    /// The crashes to inject: one at time zero for each late start, and any that the upset needs.
    pub(crate) fn schedule(&self, upset_at: Duration) -> Schedule {
        let mut faults = Vec::new();
        for (server, start) in self.start_delays.iter().enumerate() {
            if !start.is_zero() {
                faults.push(crash(Duration::ZERO, *start, Target::Server(server)));
            }
        }
        match self.upset {
            Upset::Failover(downtime) => faults.push(crash(upset_at, downtime, Target::Leader)),
            Upset::Return(downtime) => faults.push(crash(upset_at, downtime, Target::Server(0))),
            Upset::Burst(_) | Upset::Join | Upset::Leave => {}
        }

        let duration_ms =
            faults.iter().map(|fault| fault.at_ms + fault.lasts_ms).max().unwrap_or(0);
        let servers = self.servers();
        Schedule { servers, clients: self.clients, duration_ms, faults, ..Schedule::default() }
    }
}

fn crash(at: Duration, downtime: Duration, who: Target) -> Fault {
    Fault {
        at_ms: at.as_millis() as u64,
        lasts_ms: downtime.as_millis() as u64,
        kind: FaultKind::Crash { who },
    }
}

impl fmt::Display for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.uses_wire() {
            write!(f, "wire, ")?;
        }
        let mbits = self.bandwidth / MBIT;
        write!(f, "syncs {:.0?}, latency {:.1?}, {mbits} Mbit/s, ", self.sync_times, self.latency)?;

        let Uneven { usual, high, high_share } = self.value_bytes;
        write!(f, "{usual:.0} bytes ({high_share:.2}: {high:.0}), ")?;
        let Uneven { usual, high, high_share } = self.cost_secs;
        write!(f, "costs {usual:.3} s ({high_share:.2}: {high:.3}), ")?;
        write!(f, "{} reads {:?}, ", self.read_share, self.reads)?;
        write!(f, "state {}, log {}, ", self.state_bytes, self.max_log_bytes)?;

        write!(f, "{} clients, load {:.2}, ", self.clients, self.load)?;
        write!(
            f,
            "deadline {:.1?}, timeout {:.1?}, {:.1?}",
            self.deadline, self.timeout, self.upset
        )
    }
}
