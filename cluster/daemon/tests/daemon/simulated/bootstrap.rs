//! Only `init` creates a cluster. Its servers must end up in one, and never hide one that has data.
//!
//! The service keeps a sum: `cluster.add(ids, n)` adds to it through these servers and returns it.
//! `cluster.start` waits until its servers are ready, whereas `cluster.serve` does not wait.
//! `assert_sums` checks the data of each server separately, by restoring it on another machine.

use std::time::Duration;

use daemon::{App, Exit};

use super::fixture::{
    ALL, Cluster, EXIT_FAILED, EXIT_MISCONFIGURED, PLAIN, PlainSum, RESTORE_BONUS, arguments,
    assert_failed, assert_sums, ip, member_list, simulate, wait_until_ready,
};
use super::warnings::{assert_warned, capture_warnings};

/// Whether the directory of a server records a cluster.
fn has_cluster(cluster: &Cluster, id: &u8) -> bool {
    let file = cluster.directories[id].read("identity.json").unwrap_or_default();
    String::from_utf8_lossy(&file).contains("founders")
}

/// The options of a server in a cluster of `ids`.
fn cluster_option(ids: &[u8]) -> String {
    format!("--cluster {}", member_list(ids))
}

/// Checks that these servers answer no request for 10 s.
#[track_caller]
fn assert_no_answer(cluster: &Cluster, ids: &[u8]) {
    let Exit { code, text, .. } = cluster.try_run("call", ids, r#"[0,""]"#);
    assert_eq!(code, EXIT_FAILED, "the sum is {text}");
}

/// Runs `init` for a server that belongs to a running cluster, where it must change nothing.
#[track_caller]
fn init_by_mistake(cluster: &mut Cluster, id: u8, ids: &[u8]) {
    let Exit { code, text, .. } = cluster.try_init(id, ids);
    assert!(code == 0 && text.contains("is running already"), "{code}: {text}");
    assert_eq!(cluster.directories[&id].read("identity.json"), None);
}

#[test]
fn empty_servers_wait_and_name_init() {
    fn check(cluster: &mut Cluster, ids: &[u8]) {
        capture_warnings("init");
        cluster.serve_all(ids, &cluster_option(ids));
        assert_no_answer(cluster, ids);
        assert_warned("run the command `init`");

        cluster.kill_all(ids);
        cluster.init(ids);
        cluster.start(ids);
        assert_eq!(cluster.add(ids, 1), 1);
    }
    simulate(PLAIN, |cluster| check(cluster, &[1]));
    simulate(PLAIN, |cluster| check(cluster, ALL));
}

#[test]
fn servers_that_are_all_empty_ask_for_their_volumes() {
    simulate(PLAIN, |cluster| {
        capture_warnings("no server leads");
        cluster.serve_all(ALL, &cluster_option(ALL));
        labrt::sleep(Duration::from_secs(12)); // the warning comes after 10 s
        assert_warned("check that the volumes are mounted");
    });
}

/// After a power cut, the volumes of servers 1 and 2 are mounted late, and server 3 boots slowly.
#[test]
fn servers_without_their_volumes_serve_nothing() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        cluster.add(ALL, 7);
        cluster.kill_all(ALL);
        let volumes = [1, 2].map(|id| cluster.directories.remove(&id).unwrap());

        cluster.serve_all(&[1, 2], &cluster_option(ALL));
        assert_no_answer(cluster, &[1, 2]);
        cluster.serve(3, &cluster_option(ALL));
        assert_no_answer(cluster, ALL);

        cluster.kill_all(&[1, 2]);
        cluster.directories.extend((1..).zip(volumes));
        cluster.serve_all(&[1, 2], &cluster_option(ALL));
        wait_until_ready(3);
        assert_eq!(cluster.add(ALL, 0), 7);
    });
}

#[test]
fn a_majority_serves_without_waiting_and_the_rest_joins_later() {
    simulate(PLAIN, |cluster| {
        cluster.init(ALL);
        let began = labrt::now();
        cluster.serve_all(&[2, 3], &cluster_option(ALL));
        assert_eq!(cluster.add(&[2, 3], 1), 1);
        assert!(began.elapsed() < Duration::from_secs(2), "it took {:?}", began.elapsed());

        cluster.serve(1, &cluster_option(ALL));
        wait_until_ready(1);
        assert_sums(cluster, ALL, 1 + RESTORE_BONUS);
    });
}

/// The operator finishes one machine before turning to the next.
#[test]
fn the_last_server_may_get_init_after_the_cluster_has_begun() {
    simulate(PLAIN, |cluster| {
        for &id in ALL {
            assert_eq!(cluster.try_init(id, ALL).code, 0);
            cluster.serve(id, &cluster_option(ALL));
            labrt::sleep(Duration::from_secs(5));
        }
        wait_until_ready(3);
        cluster.add(ALL, 1);
        assert_sums(cluster, ALL, 1 + RESTORE_BONUS);
    });
}

#[test]
fn init_refuses_a_directory_with_data_and_a_server_that_joins() {
    simulate(PLAIN, |cluster| {
        cluster.start(&[1]);
        cluster.add(&[1], 7);
        cluster.stop(1);
        assert_failed(&cluster.try_init(1, &[1]), EXIT_MISCONFIGURED, "has data");

        cluster.launch(2, "init", &format!("--join {}", member_list(&[1])));
        assert_failed(&cluster.wait_for_exit(2), EXIT_MISCONFIGURED, "needs no `init`");

        cluster.start(&[1]);
        assert_eq!(cluster.add(&[1], 0), 7);
    });
}

#[test]
fn init_changes_nothing_for_members_of_a_running_cluster() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        cluster.add(ALL, 7);
        cluster.lose_disk(3);
        init_by_mistake(cluster, 3, ALL);
        cluster.serve(3, &cluster_option(ALL));
        wait_until_ready(3);

        // Even a majority gets no second cluster, so server 3 keeps the only copy.
        for id in [1, 2] {
            cluster.lose_disk(id);
            init_by_mistake(cluster, id, ALL);
        }
        cluster.serve_all(&[1, 2], &cluster_option(ALL));
        assert_no_answer(cluster, ALL);
        cluster.stop(3);
        cluster.serve(3, &cluster_option(ALL));
        assert_sums(cluster, &[3], 7 + RESTORE_BONUS);
    });
}

/// Its options still list only itself, so `init` cannot ask the others.
#[test]
fn init_changes_nothing_for_the_first_server_of_a_grown_cluster() {
    simulate(PLAIN, |cluster| {
        cluster.start(&[1]);
        cluster.add(&[1], 7);
        for id in [2, 3] {
            cluster.serve(id, &format!("--join {}", member_list(&[1])));
            cluster.run("member", &[1], &format!("add {}", member_list(&[id])));
            cluster.run("member", &[1], &format!("promote {id}"));
        }

        // After a while, the others try to connect as rarely as they ever do.
        cluster.lose_disk(1);
        labrt::sleep(Duration::from_millis(labrt::random_range(10_000..11_000)));
        init_by_mistake(cluster, 1, &[1]);
        cluster.start(&[1]);
        assert_eq!(cluster.add(&[1], 0), 7);
    });
}

/// All servers are down when `init` is run, so it cannot notice the mistake.
#[test]
fn directories_from_a_needless_init_stay_out_of_the_cluster() {
    fn prepare(cluster: &mut Cluster, mistaken: &[u8]) {
        cluster.start(ALL);
        cluster.add(ALL, 7);
        labrt::sleep(Duration::from_secs(1));
        cluster.kill_all(ALL);
        for id in mistaken {
            cluster.directories.remove(id);
            assert_eq!(cluster.try_init(*id, ALL).code, 0);
        }
    }

    simulate(PLAIN, |cluster| {
        prepare(cluster, &[3]);
        cluster.serve_all(ALL, &cluster_option(ALL));
        assert_failed(&cluster.wait_for_exit(3), EXIT_MISCONFIGURED, "start it with an empty one");
        assert_eq!(cluster.add(&[1, 2], 0), 7);
    });

    // Servers 1 and 2 meet long before server 3 calls them again.
    simulate(PLAIN, |cluster| {
        prepare(cluster, &[1, 2]);
        cluster.serve(3, &cluster_option(ALL));
        labrt::sleep(Duration::from_secs(10));
        cluster.serve_all(&[1, 2], &cluster_option(ALL));
        assert_no_answer(cluster, ALL);
        cluster.stop(3);
    });
}

/// Lets the `stalled` servers accept the offer of `proposer` to bootstrap a cluster. The proposer
/// then loses its disk and gets `init` again, so that cluster never gets a majority.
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
    let options = cluster_option(all);
    let majority = all.strip_suffix(stalled).unwrap();
    let proposer = *majority.last().unwrap();
    cluster.init(all);
    abandon_bootstrap(cluster, proposer, stalled, &options);
    assert_eq!(cluster.try_init(proposer, all).code, 0);
    bootstrap_in_partition(cluster, majority, stalled, &options);

    meanwhile(cluster);
    cluster.net.heal_all();
    for &id in all {
        wait_until_ready(id);
    }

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

/// Images of servers 1 and 2 are made right after `init`, and are booted again much later.
#[test]
fn machines_that_are_reset_to_before_the_bootstrap_serve_no_empty_store() {
    simulate(PLAIN, |cluster| {
        let options = cluster_option(ALL);
        cluster.init(ALL);
        let images = [1, 2].map(|id| cluster.directories[&id].after_power_cut());
        cluster.start(ALL);
        cluster.add(ALL, 7);
        labrt::sleep(Duration::from_secs(11)); // a copy is detected once it is 10 s out of date

        // The two images are a majority, but must not serve.
        cluster.kill_all(&[1, 2]);
        cluster.directories.extend((1..).zip(images));
        cluster.serve_all(&[1, 2], &options);
        assert_no_answer(cluster, ALL);
        assert_sums(cluster, &[3], 7 + RESTORE_BONUS);
    });
}
