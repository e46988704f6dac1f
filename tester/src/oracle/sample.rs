//! Measures what the servers of a group have used, for the [oracle](super) to compare with limits.
//!
//! The limits grow with the load from clients, which has no counter of its own. It is whatever
//! remains of the network's total after the traffic of the group's servers has been subtracted.

use labrpc::Network;
use labrt::Instant;

use super::budgets::{Load, Usage};
use crate::cluster::group::Group;

/// The name of the RPC with which the labs' Raft sends a snapshot. Its calls are counted against
/// the limit on snapshots.
const SNAPSHOT_METHOD: &str = "InstallSnapshot";

/// The resource usage of all servers at one moment.
pub(super) struct Sample {
    pub(super) at: Instant,
    pub(super) servers: Vec<Usage>,
    pub(super) clients: Load,
}

impl Sample {
    /// Measures `group`, whose servers have these `names` on the network.
    pub(super) fn take(network: &Network, group: &Group, names: &[String]) -> Sample {
        let total = || Load {
            calls: network.total_count(),
            bytes: network.total_bytes(),
            uplink_bytes: (0..group.n()).map(|i| group.uplinks().bytes(i)).sum(),
        };
        let (servers, clients) =
            read_counters(group.n(), |i| usage_of(network, group, i, &names[i]), total);
        Sample { at: labrt::now(), servers, clients }
    }
}

/// Reads the counters of server `i`.
fn usage_of(network: &Network, group: &Group, i: usize, name: &str) -> Usage {
    let traffic = network.traffic_of(name);
    Usage {
        calls: traffic.calls,
        bytes: traffic.bytes,
        snapshots: network.calls_of(name, SNAPSHOT_METHOD),
        open_calls: traffic.open_calls,
        open_bytes: traffic.open_bytes,
        tasks: group.node(i).live_tasks() as u64,
        log_bytes: counted_log_bytes(group, i),
        snapshot_bytes: group.persister(i).snapshot_size() as u64,
    }
}

/// The size of a server's log, or 0 if it is exempt from the limit. Trimming the log takes a
/// write, so on a disk with faults the log stays long through no fault of the server.
fn counted_log_bytes(group: &Group, i: usize) -> u64 {
    if group.persister(i).has_faults() || group.allows_long_logs() {
        return 0;
    }
    group.persister(i).raft_state_size() as u64
}

/// Returns the usage of `n` servers, and the load from clients, which is the rest of the network's
/// `total`.
fn read_counters(
    n: usize,
    usage: impl Fn(usize) -> Usage,
    total: impl FnOnce() -> Load,
) -> (Vec<Usage>, Load) {
    let servers: Vec<Usage> = (0..n).map(usage).collect();
    // Read the totals after the servers' counts, because other tasks may run between these calls.
    // In the opposite order, RPCs that a server sent in between would be subtracted from a total
    // that does not include them.
    let mut clients = total();
    for server in &servers {
        clients.calls = clients.calls.saturating_sub(server.calls);
        clients.bytes = clients.bytes.saturating_sub(server.bytes);
    }
    (servers, clients)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::{Load, Usage, read_counters};

    /// A leader replicates a client's value while the oracle reads the counters. If the client's
    /// bytes were missed, the leader would exceed its limit.
    #[test]
    fn what_a_server_sends_during_a_sample_does_not_hide_the_clients() {
        const VALUE: u64 = 20_000;
        let sent = Cell::new(0_u64);
        let usage = |_: usize| {
            // The leader sends the value to its two followers.
            sent.set(sent.get() + 2 * VALUE);
            Usage { bytes: sent.get(), ..Usage::default() }
        };
        let total = || Load { calls: 1, bytes: VALUE + sent.get(), uplink_bytes: 0 };

        let (servers, clients) = read_counters(1, usage, total);
        assert_eq!((servers[0].bytes, clients.bytes), (2 * VALUE, VALUE));
    }
}
