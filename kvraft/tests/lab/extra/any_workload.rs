//! Parts 4B and 4C: the seed chooses the group, the clerks, their keys and values, and the outages,
//! and not only the timing.
//!
//! [`AnyWorkload`] runs clerks that read and write arbitrary text, while the test takes the leader
//! away several times. The harness then checks the history of all operations for linearizability.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use labrpc::LinkFaults;
use rsm::StateMachine;
use tester::kv::{AnyWorkload, Api, Harness};
use tester::{Cluster, Group, lab_test};

use crate::harness::{MAX_RAFT_STATE, Running, Servers};

/// A group of any size that the guide allows, on either kind of network.
pub fn random_servers(max_raft_state: Option<usize>) -> Servers {
    let reliable = labrt::random_bool(0.5);
    Servers { reliable, max_raft_state, ..Servers::new(labrt::random_range(3..=7)) }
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

/// Up to twenty clerks write any text, and some of their requests arrive long after a retry has
/// been answered.
fn any_workload(title: &str, max_raft_state: Option<usize>) {
    let (harness, replicas) = random_servers(max_raft_state).start_versioned(title);

    // One request in twenty is held up, and arrives well after its RPC has timed out.
    let rpc_timeout = Duration::from_secs(1);
    harness.cluster().set_client_links(LinkFaults {
        long_delay: 0.05,
        held_up: rpc_timeout..=10 * rpc_timeout,
        patience: Some(rpc_timeout),
        ..LinkFaults::default()
    });

    let workload = AnyWorkload::versioned(&harness, labrt::random_range(1..=20));
    cause_random_outages(harness.cluster(), &replicas);
    harness.cluster().set_client_links(LinkFaults::default());
    workload.finish();

    // Read every key from a state that has been restored from a snapshot.
    if max_raft_state.is_some() {
        let clerk = harness.make_clerk();
        restart_all(harness.cluster());
        for key in used_keys(&harness) {
            let _ = harness.get(&clerk, &key); // its result is checked as part of the history
        }
    }
    harness.cleanup();
}

/// Catches: a log entry in which some characters have a meaning, an empty value that is taken for a
/// missing key, and a clerk that gives up.
#[test]
fn any_workload_4b() {
    lab_test!(|| any_workload("Test: any workload (4B)", None));
}

/// Catches: a snapshot format in which some characters have a meaning.
#[test]
fn any_workload_4c() {
    lab_test!(|| any_workload("Test: snapshots, any workload (4C)", Some(MAX_RAFT_STATE)));
}
