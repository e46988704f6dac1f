//! Parts 4B and 4C: the seed chooses the group, its latencies, the clerks, their keys and values,
//! and the outages, and not only the timing.
//!
//! [`AnyWorkload`] runs clerks that read and write arbitrary text, while the test takes the leader
//! away several times. The harness then checks the history of all operations for linearizability.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use labrpc::LinkFaults;
use rsm::StateMachine;
use tester::kv::{AnyWorkload, Api, Harness, KvHarness};
use tester::timeline::run_time;
use tester::{Cluster, Group, lab_test};

use super::large_values_4c::check_logs_are_trimmed;
use crate::harness::call_record::Penalty;
use crate::harness::{MAX_RAFT_STATE, Running, Servers};

/// A group of any size that the guide allows, on either kind of network.
pub fn random_servers(max_raft_state: Option<usize>) -> Servers {
    let reliable = labrt::random_bool(0.5);
    Servers { reliable, max_raft_state, ..Servers::new(labrt::random_range(3..=7)) }
}

/// The times of a round trip on the links of a cluster.
#[derive(Clone, Copy)]
pub struct Latencies {
    between_servers_ms: u64,
    from_clerks_ms: u64,
}

impl Latencies {
    /// The guide of lab 4 allows this much for both round trips together.
    const MAX_MS: u64 = 100;

    pub const NONE: Latencies = Latencies { between_servers_ms: 0, from_clerks_ms: 0 };
    pub const SLOW_COMMIT: Latencies =
        Latencies { between_servers_ms: Latencies::MAX_MS, from_clerks_ms: 0 };

    pub fn random() -> Latencies {
        Latencies::random_up_to(Latencies::MAX_MS)
    }

    pub fn random_up_to(max_ms: u64) -> Latencies {
        // Half of the groups are close together, because only they can be very busy.
        let total_ms = labrt::random_range(0..=2 * max_ms).saturating_sub(max_ms);
        let between_servers_ms = labrt::random_range(0..=total_ms);
        Latencies { between_servers_ms, from_clerks_ms: total_ms - between_servers_ms }
    }

    /// Sets all links. Those of the clerks also get `clerk_faults`.
    pub fn apply(self, cluster: &Cluster, clerk_faults: LinkFaults) {
        let latency = Duration::from_millis(self.from_clerks_ms) / 2;
        cluster.set_client_links(LinkFaults { latency, ..clerk_faults });

        let group = cluster.group(0);
        let latency = Duration::from_millis(self.between_servers_ms) / 2;
        for from in 0..group.n() {
            for to in 0..group.n() {
                group.set_link(from, to, LinkFaults { latency, ..LinkFaults::default() });
            }
        }
    }
}

impl fmt::Display for Latencies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "a round trip takes {} ms between servers, and {} ms from a clerk",
            self.between_servers_ms, self.from_clerks_ms
        )
    }
}

/// The ways in which a group loses its leader.
enum Outage {
    AllServersStop,
    LeaderStops,
    LeaderInMinority,
}

impl Outage {
    fn random() -> Outage {
        match labrt::random_range(0..3) {
            0 => Outage::AllServersStop,
            1 => Outage::LeaderStops,
            _ => Outage::LeaderInMinority,
        }
    }

    /// Lets the outage last for `duration`, and then restores all servers and links.
    fn inflict<M: StateMachine>(self, group: &Group, replicas: &Running<M>, duration: Duration) {
        match self {
            Outage::AllServersStop => {
                group.shutdown();
                labrt::sleep(duration);
                group.start_servers();
            }
            Outage::LeaderStops => {
                let leader = replicas.leader();
                group.shutdown_server(leader);
                labrt::sleep(duration);
                group.start_server(leader);
            }
            Outage::LeaderInMinority => {
                let (majority, minority) = group.make_partition(replicas.leader());
                group.partition(&majority, &minority);
                labrt::sleep(duration);
            }
        }
        group.connect_all();
    }
}

/// Causes four outages, of which one is long. Each comes after a second without faults, so a call
/// may run into several of them.
pub fn cause_random_outages<M: StateMachine>(cluster: &Cluster, replicas: &Running<M>) {
    const OUTAGES: i32 = 4;
    /// Around an election timeout, so that the leader may or may not be replaced.
    const SHORT_MS: Range<u64> = 0..1500;
    /// Longer than the time after which an impatient clerk would give up.
    const LONG_MS: Range<u64> = 5000..12_000;

    let group = cluster.group(0);
    let long_outage = labrt::random_range(0..OUTAGES);
    for outage in 0..OUTAGES {
        labrt::sleep(Duration::from_secs(1));

        // On threads, a long outage would cost real time.
        let is_long = outage == long_outage && labrt::is_simulated();
        let millis = labrt::random_range(if is_long { LONG_MS } else { SHORT_MS });
        Outage::random().inflict(&group, replicas, Duration::from_millis(millis));
    }
}

/// Restarts all servers, because the outages may not have made any leader restore a snapshot.
pub fn restart_all(cluster: &Cluster) {
    let group = cluster.group(0);
    group.shutdown();
    group.start_servers();
}

/// The keys of all operations so far.
pub fn used_keys<A: Api>(harness: &Harness<A>) -> BTreeSet<String> {
    harness.log().ops().iter().map(|op| op.request.key().to_owned()).collect()
}

/// Fails the test if the faults have left a server that no longer trims its log.
fn check_snapshots_go_on(harness: &KvHarness) {
    /// Each takes a second, and the guide gives a server 15 s to catch up.
    const GETS: usize = 15;

    let group = harness.cluster().group(0);
    let clerk = harness.make_clerk();
    let began_at = run_time();
    for _ in 0..GETS {
        if group.log_size() <= 2 * MAX_RAFT_STATE {
            return;
        }
        labrt::sleep(Duration::from_secs(1));
        let _ = harness.get(&clerk, "k"); // a new leader commits old entries only with a new one
    }
    check_logs_are_trimmed(&group, "the outages are over, and a few Gets", began_at);
}

/// Up to twenty clerks write any text, and some of their requests arrive long after a retry has
/// been answered.
fn any_workload(title: &str, max_raft_state: Option<usize>, penalty: Penalty) {
    penalty.enforce();
    let (harness, replicas) = random_servers(max_raft_state).start_versioned(title);

    // One request in twenty is held up, and arrives well after its RPC has timed out.
    let rpc_timeout = Duration::from_secs(1);
    let late_requests = LinkFaults {
        long_delay: 0.05,
        held_up: rpc_timeout..=10 * rpc_timeout,
        patience: Some(rpc_timeout),
        ..LinkFaults::default()
    };
    Latencies::random().apply(harness.cluster(), late_requests);

    let workload = AnyWorkload::versioned(&harness, labrt::random_range(1..=20));
    cause_random_outages(harness.cluster(), &replicas);
    harness.cluster().set_client_links(LinkFaults::default());
    workload.finish();

    if max_raft_state.is_some() {
        check_snapshots_go_on(&harness);

        // Read every key from a state that has been restored from a snapshot.
        let clerk = harness.make_clerk();
        restart_all(harness.cluster());
        for key in used_keys(&harness) {
            let _ = harness.get(&clerk, &key); // its result is checked as part of the history
        }
    }
    harness.cleanup();
}

/// Catches: a log entry in which some characters have a meaning, an empty value that is taken for a
/// missing key, and a clerk that gives up within a few seconds.
#[test]
fn any_workload_4b() {
    lab_test!(|| any_workload("Test: any workload (4B)", None, Penalty::Failure));
}

/// Catches: a snapshot format in which some characters have a meaning.
#[test]
fn any_workload_4c() {
    let title = "Test: snapshots, any workload (4C)";
    lab_test!(move || any_workload(title, Some(MAX_RAFT_STATE), Penalty::FailureAtEnd));
}
