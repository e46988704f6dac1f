//! The crate `service-tester` must find slow and diverging services, and accept correct ones.
//!
//! Its [`Harness`] runs groups of replicas of a service, here [`Counts`]. A *nemesis* injects the
//! faults of a schedule, and meanwhile limits how long a client may wait. `Harness::end` lets the
//! replicas catch up, and compares their states.
//!
//! This file has the service and the schedules that the tests in the submodules share.

mod clients;
mod faults;
mod groups;
mod journal;
mod pulled_shards;
mod replicas;
mod servers;
mod setup;
mod upgrades;

use std::time::Duration;

use rsm::exactly_once::{Server, Service};
use rsm::queries::Queries;
use serde::{Deserialize, Serialize};
use service_tester::{Harness, Setup};
use tester::nemesis::{Fault, Limits, Schedule};

#[expect(clippy::disallowed_types, reason = "the comparison must accept its order")]
type Unordered = std::collections::HashMap<u64, u64>;

/// The service under test: a counter for each key.
#[derive(Default, PartialEq, Debug, Serialize, Deserialize)]
struct Counts {
    counts: Unordered,
    /// The number of increments since the last restore. It stands for local data such as a cache,
    /// which differs between the servers and is not part of the replicated state.
    #[serde(skip)]
    increments: u64,
}

/// Adds one to the counter of this key, and returns its new value.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Increment(u64);

impl rsm::typed::Request<Counts> for Increment {
    type Reply = u64;

    fn execute(self, machine: &mut Counts) -> u64 {
        machine.increments += 1;
        let count = machine.counts.entry(self.0).or_default();
        *count += 1;
        *count
    }
}

/// The key that [`Diverge`] writes, and reports then name. No test increments it.
const DIVERGING_KEY: u64 = 77;

/// A bug: it copies a value that differs between the servers into the state.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
enum Diverge {
    /// Copies the number of the server, with which the name of its node ends.
    ByServer,
    /// Copies the field that snapshots lack.
    ByCache,
}

impl rsm::typed::Request<Counts> for Diverge {
    type Reply = ();

    fn execute(self, machine: &mut Counts) {
        let value = match self {
            Diverge::ByServer => {
                let node = labrt::Node::current();
                let (_, index) = node.name().rsplit_once('-').unwrap();
                index.parse().expect("a server's name ends with its index")
            }
            Diverge::ByCache => machine.increments,
        };
        machine.counts.insert(DIVERGING_KEY, value);
    }
}

/// A bug: the state machine takes this many seconds to execute the request.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Dawdle(u64);

impl rsm::typed::Request<Counts> for Dawdle {
    type Reply = ();

    fn execute(self, _: &mut Counts) {
        labrt::sleep(Duration::from_secs(self.0));
    }
}

rsm::requests! {
    enum Request for Counts => #[derive(Serialize, Deserialize)] Reply {
        Increment(Increment),
        Diverge(Diverge),
        Dawdle(Dawdle),
    }
}

impl Service for Counts {
    const NAME: &'static str = "Counts";
}

impl Queries for Counts {
    type Query = u64;
    type Answer = u64;

    fn query(&self, key: &u64) -> Option<u64> {
        self.counts.get(key).copied()
    }
}

/// Groups of three servers.
fn start_groups(groups: u64) -> Harness<Server<Counts>> {
    Harness::with_queries(Setup::from(3).groups(groups), |_| Counts::default())
}

/// One client with one operation, and the given faults within 12 s.
fn schedule_with(faults: Vec<Fault>) -> Schedule {
    Schedule {
        servers: 3,
        clients: 1,
        operations: 1,
        duration_ms: 12_000,
        faults,
        ..Schedule::default()
    }
}

/// Limits for random schedules with three servers, and never with a crowd of over 100 clients.
fn small_limits() -> Limits {
    let mut limits = Limits::harsh();
    limits.servers = vec![3];
    limits.crowds = false;
    limits
}

/// A schedule under which the limits on waiting apply, although nothing fails.
fn faultless_schedule() -> Schedule {
    schedule_with(Vec::new())
}
