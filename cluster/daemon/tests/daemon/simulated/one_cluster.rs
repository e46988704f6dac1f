//! A cluster that has outgrown the options of its first servers stays one cluster, whatever `init`
//! and `restore` do to these servers.
//!
//! The service keeps a sum: `cluster.add(ids, n)` adds to it through these servers and returns it.
//! `cluster.start` waits until its servers are ready, whereas `cluster.serve` does not wait.

use std::time::Duration;

use daemon::Exit;

use super::fixture::{
    ALL, Cluster, EXIT_MISCONFIGURED, PLAIN, RESTORE_BONUS, assert_failed, member_list, simulate,
    wait_until_ready,
};
use super::warnings::{assert_warned, capture_warnings};

const FIVE: &[u8] = &[1, 2, 3, 4, 5];

/// The sum in the backup, and the one that the cluster has reached since.
const OLD_SUM: u64 = 7;
const NEW_SUM: u64 = 10;

/// By this time, servers try to reach a missing member as rarely as they ever do.
const BACK_OFF_TIME: Duration = Duration::from_secs(10);

/// Servers call a missing member once a second, and its exit takes a moment more.
const EXIT_TIME: Duration = Duration::from_millis(1500);

/// A command that fills the directory of a server, for a cluster of these members.
type Fill = fn(&mut Cluster, u8, &[u8]) -> Exit;

/// Starts the `first` servers, and adds the rest of `all`. Takes a backup at [`OLD_SUM`], and lets
/// the cluster reach [`NEW_SUM`]. Returns the added servers.
fn grow<'a>(cluster: &mut Cluster, first: &[u8], all: &'a [u8]) -> &'a [u8] {
    let added = all.strip_prefix(first).unwrap();
    cluster.start(first);
    for &id in added {
        join(cluster, id);
        cluster.run("member", first, &format!("add {}", member_list(&[id])));
        cluster.run("member", first, &format!("promote {id}"));
    }

    cluster.add(all, OLD_SUM);
    wait_until_ready(2);
    cluster.stop(2);
    cluster.backup = cluster.directories[&2].after_kill();
    join(cluster, 2);
    cluster.add(all, NEW_SUM - OLD_SUM);
    labrt::sleep(Duration::from_secs(1)); // until all have saved the members
    added
}

fn join(cluster: &mut Cluster, id: u8) {
    cluster.serve(id, &format!("--join {}", member_list(&[1])));
}

/// Stops all servers, and lets the `mistaken` ones begin a second cluster of the `listed` ones.
fn begin_second_cluster(cluster: &mut Cluster, fill: Fill, mistaken: &[u8], listed: &[u8]) {
    let running: Vec<u8> = cluster.servers.keys().copied().collect();
    cluster.kill_all(&running);
    for &id in mistaken {
        cluster.directories.remove(&id);
        let Exit { code, text, .. } = fill(cluster, id, listed);
        assert_eq!(code, 0, "{text}");
    }
    cluster.serve_all(mistaken, &format!("--cluster {}", member_list(listed)));
    assert_ne!(cluster.add(mistaken, 0), NEW_SUM);
}

#[test]
fn restore_refuses_while_the_cluster_runs() {
    fn check(cluster: &mut Cluster, first: &[u8], all: &[u8]) {
        grow(cluster, first, all);
        cluster.kill_all(first);
        labrt::sleep(BACK_OFF_TIME + Duration::from_millis(labrt::random_range(0..1000)));
        let refusal = cluster.restore(1, first);
        assert_failed(&refusal, EXIT_MISCONFIGURED, "start server 1 without `restore`");

        cluster.start(first);
        assert_eq!(cluster.add(&[1], 0), NEW_SUM);
    }
    simulate(PLAIN, |cluster| check(cluster, &[1], ALL));
    simulate(PLAIN, |cluster| check(cluster, &[1, 2], FIVE));
}

/// The operator follows the other half of the advice.
#[test]
fn restore_names_the_server_that_still_runs() {
    simulate(PLAIN, |cluster| {
        grow(cluster, &[1], ALL);
        cluster.kill_all(&[1, 2]);
        assert_failed(&cluster.restore(1, ALL), EXIT_MISCONFIGURED, "server 3 of the cluster");

        cluster.kill(3);
        for &id in ALL {
            assert_eq!(cluster.restore(id, ALL).code, 0);
        }
        cluster.start(ALL);
        assert_eq!(cluster.add(ALL, 0), OLD_SUM + RESTORE_BONUS);
    });
}

#[test]
fn init_finds_a_cluster_whose_other_first_servers_were_replaced() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        cluster.add(ALL, NEW_SUM);
        cluster.replace(1, 4, &[2, 3]);
        cluster.replace(2, 5, &[3, 4]);
        cluster.lose_disk(3);
        labrt::sleep(BACK_OFF_TIME + Duration::from_millis(labrt::random_range(0..1000)));

        let Exit { code, text, .. } = cluster.try_init(3, ALL);
        assert!(code == 0 && text.contains("is running already"), "{code}: {text}");
        cluster.serve(3, &format!("--cluster {}", member_list(ALL)));
        wait_until_ready(3);
        assert_eq!(cluster.add(&[3], 0), NEW_SUM);
    });
}

/// The added servers are down during the mistake, so the command cannot notice it.
#[test]
fn a_second_cluster_stops_when_the_first_one_returns() {
    fn check(cluster: &mut Cluster, fill: Fill, mistaken: &[u8], first: &[u8], all: &[u8]) {
        grow(cluster, first, all);
        begin_second_cluster(cluster, fill, mistaken, first);

        let others = all.strip_prefix(mistaken).unwrap();
        let began = labrt::now();
        for &id in others {
            join(cluster, id);
        }
        for &id in mistaken {
            let advice = format!("move the directory of server {id} aside");
            assert_failed(&cluster.wait_for_exit(id), EXIT_MISCONFIGURED, &advice);
        }
        assert!(began.elapsed() < EXIT_TIME, "it took {:?}", began.elapsed());
        assert_eq!(cluster.add(others, 0), NEW_SUM);

        // Follow that advice.
        for &id in mistaken {
            cluster.directories.remove(&id);
            cluster.serve(id, &format!("--cluster {}", member_list(first)));
            wait_until_ready(id);
            assert_eq!(cluster.add(&[id], 0), NEW_SUM);
        }
    }
    simulate(PLAIN, |cluster| check(cluster, Cluster::try_init, &[1], &[1], ALL));
    simulate(PLAIN, |cluster| check(cluster, Cluster::restore, &[1], &[1], ALL));
    simulate(PLAIN, |cluster| check(cluster, Cluster::try_init, &[1, 2], ALL, FIVE));
    simulate(PLAIN, |cluster| check(cluster, Cluster::restore, &[1, 2], &[1, 2], FIVE));
}

/// The other servers were given up as lost, and the backup was restored on server 1 alone.
#[test]
fn a_minority_of_the_old_cluster_cannot_stop_a_restored_one() {
    fn check(cluster: &mut Cluster, all: &[u8], strays: &[u8]) {
        grow(cluster, &[1], all);
        begin_second_cluster(cluster, Cluster::restore, &[1], &[1]);

        capture_warnings("To keep the data of server 1 (up to");
        for &id in strays {
            join(cluster, id);
        }
        labrt::sleep(BACK_OFF_TIME);
        assert_eq!(cluster.add(&[1], 1), OLD_SUM + RESTORE_BONUS + 1);
        assert_warned("of server 2 and server 1 belong to different clusters");
    }
    simulate(PLAIN, |cluster| check(cluster, &[1, 2], &[2]));
    simulate(PLAIN, |cluster| check(cluster, ALL, &[2]));
    simulate(PLAIN, |cluster| check(cluster, FIVE, &[2, 3]));
}
