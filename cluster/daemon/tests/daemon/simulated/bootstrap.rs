//! Servers with empty directories must end up in one cluster, and never hide one that has data.
//!
//! The service keeps a sum: `cluster.add(ids, n)` adds to it through these servers and returns it.
//! `cluster.start` waits until its servers are ready, whereas `cluster.serve` does not wait.

use std::time::Duration;

use daemon::{App, Exit};

use super::fixture::{
    ALL, Cluster, EXIT_FAILED, PLAIN, PlainSum, arguments, ip, member_list, simulate,
    wait_until_ready,
};

/// Whether the directory of a server records a cluster.
fn has_cluster(cluster: &Cluster, id: &u8) -> bool {
    let file = cluster.directories[id].read("identity.json").unwrap_or_default();
    String::from_utf8_lossy(&file).contains("founders")
}

/// How often a server of this run has begun to recover from a leader.
fn recoveries() -> u64 {
    labrt::mark::counts()["raft: server with an empty disk finds a group with a history"]
}

/// Lets the `stalled` servers accept the offer of `proposer` to bootstrap a cluster. The proposer
/// then loses its disk, so it forgets the offer, and that cluster never gets a majority.
fn abandon_bootstrap(cluster: &mut Cluster, proposer: u8, stalled: &[u8], options: &str) {
    cluster.serve(proposer, options);
    cluster.serve_all(stalled, options);
    while !stalled.iter().all(|id| has_cluster(cluster, id)) {
        labrt::sleep(Duration::from_millis(1));
    }
    cluster.lose_disk(proposer);
}

/// Lets the `majority` bootstrap a cluster with the sum 1, out of reach of the `stalled` servers.
fn bootstrap_in_partition(cluster: &mut Cluster, majority: &[u8], stalled: &[u8], options: &str) {
    for &one in stalled {
        for &other in majority {
            cluster.net.cut(ip(one), ip(other));
        }
    }
    cluster.serve_all(majority, options);
    assert_eq!(cluster.add(majority, 1), 1);

    // Force another election, because a group's first leader names no entry in its heartbeats to a
    // server that has never answered.
    cluster.kill_all(majority);
    cluster.serve_all(majority, options);
    assert_eq!(cluster.add(majority, 0), 1);
}

/// Leaves the `stalled` servers, which are the last of `all`, in a failed bootstrap, and checks
/// that they join the cluster of the others. `meanwhile` runs just before the two sides meet.
fn bootstrap_twice(cluster: &mut Cluster, all: &[u8], stalled: &[u8], meanwhile: fn(&mut Cluster)) {
    let options = format!("--cluster {}", member_list(all));
    let majority = all.strip_suffix(stalled).unwrap();
    let proposer = *majority.last().unwrap();
    abandon_bootstrap(cluster, proposer, stalled, &options);
    bootstrap_in_partition(cluster, majority, stalled, &options);

    let before = recoveries();
    meanwhile(cluster);
    cluster.net.heal_all();
    for &id in all {
        wait_until_ready(id);
    }
    // The stalled servers cannot be sure that they are new to this cluster, so they may not vote
    // before they have its log.
    assert_eq!(recoveries() - before, stalled.len() as u64);

    // Kill as many other servers as had stalled, so that the majority depends on the stalled ones.
    cluster.kill_all(&all[..stalled.len()]);
    assert_eq!(cluster.add(all, 1), 2);
}

#[test]
fn servers_whose_bootstrap_has_failed_join_the_others_without_a_restart() {
    simulate(PLAIN, |cluster| bootstrap_twice(cluster, ALL, &[3], |_| ()));
    simulate(PLAIN, |cluster| bootstrap_twice(cluster, &[1, 2, 3, 4, 5], &[4, 5], |_| ()));
}

/// Server 5 learns of the failure before its service has started.
#[test]
fn a_server_that_is_still_starting_also_joins_the_others_without_a_restart() {
    const FIVE: &[u8] = &[1, 2, 3, 4, 5];
    fn restart_slowly(cluster: &mut Cluster) {
        cluster.kill(5);
        cluster.program = |line, process| {
            let pause = |_: &_| {
                labrt::sleep(Duration::from_secs(6));
                Vec::new()
            };
            App::plain(PlainSum::default()).extend(pause).run(arguments(line), process)
        };
        cluster.serve(5, &format!("--cluster {}", member_list(FIVE)));
        labrt::sleep(Duration::from_secs(1));
    }
    simulate(PLAIN, |cluster| bootstrap_twice(cluster, FIVE, &[4, 5], restart_slowly));
}

/// Images of servers 1 and 2 are made while they wait for server 3, and are later booted again.
#[test]
fn machines_that_are_reset_to_before_the_bootstrap_serve_no_empty_store() {
    simulate(PLAIN, |cluster| {
        let options = format!("--cluster {} --wait-for-all", member_list(ALL));
        cluster.serve_all(&[1, 2], &options);
        labrt::sleep(Duration::from_secs(1));
        let images = [1, 2].map(|id| cluster.directories[&id].after_power_cut());

        cluster.serve(3, &options);
        cluster.add(ALL, 7);
        wait_until_ready(3);

        // The two images are a majority, but must not serve.
        cluster.kill_all(ALL);
        let current_directory = cluster.directories[&2].clone();
        cluster.directories.extend((1..).zip(images));
        cluster.serve_all(&[1, 2], &options);
        labrt::sleep(Duration::from_secs(2));
        cluster.serve(3, &options);
        let Exit { code, text, .. } = cluster.try_run("call", &[1, 2], r#"[0,""]"#);
        assert_eq!(code, EXIT_FAILED, "the sum is {text}");

        // One image alone does no more harm than an empty disk.
        cluster.kill(2);
        cluster.directories.insert(2, current_directory);
        cluster.serve(2, &options);
        wait_until_ready(1);
        assert_eq!(cluster.add(&[1], 0), 7);
    });
}
