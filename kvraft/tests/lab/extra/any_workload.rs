//! Parts 4B and 4C: the seed chooses the group, the clerks, their keys and values, and the outages,
//! and not only the timing.

use std::collections::BTreeSet;
use std::time::Duration;

use labrpc::LinkFaults;
use rsm::StateMachine;
use tester::kv::{AnyWorkload, Api, Harness};
use tester::{Cluster, lab_test};

use crate::harness::{MAX_RAFT_STATE, Running, Servers};

/// A group of any size that the guide allows, on either kind of network.
pub fn any_servers(max_raft_state: Option<usize>) -> Servers {
    let reliable = labrt::random_bool(0.5);
    Servers { reliable, max_raft_state, ..Servers::new(labrt::random_range(3..=7)) }
}

/// Causes four outages, of which one is long. Each comes after a second without faults, so a call
/// may run into several of them.
pub fn any_outages<M: StateMachine>(cluster: &Cluster, running: &Running<M>) {
    let (group, long_one) = (cluster.group(0), labrt::random_range(0..4));
    for outage in 0..4 {
        labrt::sleep(Duration::from_secs(1));
        let is_long = outage == long_one && labrt::is_simulated();
        let millis = labrt::random_range(if is_long { 5000..12_000 } else { 0..1500 });
        let wait = || labrt::sleep(Duration::from_millis(millis));
        match labrt::random_range(0..3) {
            0 => {
                group.shutdown();
                wait();
                group.start_servers();
            }
            1 => {
                let leader = running.leader();
                group.shutdown_server(leader);
                wait();
                group.start_server(leader);
            }
            _ => {
                let (majority, minority) = group.make_partition(running.leader());
                group.partition(&majority, &minority);
                wait();
            }
        }
        group.connect_all();
    }
}

/// Restarts all servers, because the outages may not have made any leader restore a snapshot.
/// Returns the keys that the clerks have used.
pub fn restart_all<A: Api>(h: &Harness<A>) -> BTreeSet<String> {
    let group = h.cluster().group(0);
    group.shutdown();
    group.start_servers();
    h.log().ops().iter().map(|op| op.request.key().to_owned()).collect()
}

/// Up to twenty clerks write any text, and some of their requests arrive long after a retry has
/// been answered.
fn any_workload(title: &str, max_raft_state: Option<usize>) {
    let (h, running) = any_servers(max_raft_state).set_up_versioned(title, false);
    let second = Duration::from_secs(1);
    h.cluster().set_client_links(LinkFaults {
        long_delay: 0.05,
        held_up: second..=10 * second,
        patience: Some(second),
        ..LinkFaults::default()
    });
    let workload = AnyWorkload::versioned(&h, labrt::random_range(1..=20));
    any_outages(h.cluster(), &running);
    h.cluster().set_client_links(LinkFaults::default());
    workload.finish();
    if max_raft_state.is_some() {
        let clerk = h.make_clerk();
        for key in restart_all(&h) {
            let _ = h.get(&clerk, &key); // its result is checked as part of the history
        }
    }
    h.cleanup();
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
