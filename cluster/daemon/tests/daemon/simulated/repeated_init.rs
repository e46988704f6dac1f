//! After an `init` that was mistyped or interrupted, the messages lead to a cluster that serves.
//!
//! The service keeps a sum: `cluster.add(ids, n)` adds to it through these servers and returns it.
//! `cluster.start` waits until its servers are ready, whereas `cluster.serve` does not wait.

use std::time::Duration;

use daemon::Exit;

use super::fixture::{
    ALL, Cluster, EXIT_MISCONFIGURED, PLAIN, RESTORE_BONUS, assert_failed, assert_sums,
    member_list, simulate, wait_until_ready,
};
use super::warnings::{assert_warned, capture_warnings};

/// A server that has no leader says why after 10 s.
const ADVICE_TIME: Duration = Duration::from_secs(12);

fn serve(cluster: &mut Cluster, id: u8, members: &[u8]) {
    cluster.serve(id, &format!("--cluster {}", member_list(members)));
}

#[track_caller]
fn assert_succeeded(exit: &Exit, message: &str) {
    assert!(exit.code == 0 && exit.text.contains(message), "{}: {}", exit.code, exit.text);
}

#[test]
fn a_corrected_init_replaces_a_mistyped_one() {
    simulate(PLAIN, |cluster| {
        // Server 1 gets another name, server 2 the id of server 1, and server 3 a member too many.
        assert_eq!(cluster.try_init(1, ALL).code, 0);
        let with_id_1 = cluster.directories.remove(&1).unwrap();
        cluster.directories.insert(2, with_id_1);
        cluster.launch(1, "init", &format!("--name other --cluster {}", member_list(ALL)));
        assert_eq!(cluster.wait_for_exit(1).code, 0);
        assert_eq!(cluster.try_init(3, &[1, 2, 3, 4]).code, 0);

        // The operator corrects the options, and does not think of `init`.
        for &id in ALL {
            serve(cluster, id, ALL);
            assert_failed(&cluster.wait_for_exit(id), EXIT_MISCONFIGURED, "repeat `init`");
            assert_succeeded(&cluster.try_init(id, ALL), "is ready to start");
        }
        cluster.start(ALL);
        assert_eq!(cluster.add(ALL, 1), 1);
    });
}

/// The server has run with its wrong members, but has never had a cluster.
#[test]
fn a_corrected_init_lets_a_server_join_the_others() {
    fn check(cluster: &mut Cluster, running: &[u8], message: &str) {
        const WRONG: &[u8] = &[1, 2, 3, 4];
        for &id in running {
            assert_eq!(cluster.try_init(id, ALL).code, 0);
        }
        assert_eq!(cluster.try_init(3, WRONG).code, 0);
        serve(cluster, 3, WRONG);
        labrt::sleep(ADVICE_TIME);
        cluster.stop(3);
        for &id in running {
            serve(cluster, id, ALL);
        }
        labrt::sleep(ADVICE_TIME);

        assert_succeeded(&cluster.try_init(3, ALL), message);
        serve(cluster, 3, ALL);
        wait_until_ready(3);
        cluster.add(ALL, 1);
        assert_sums(cluster, &[1, 3], 1 + RESTORE_BONUS);
    }
    simulate(PLAIN, |cluster| check(cluster, &[1], "is ready to start"));
    simulate(PLAIN, |cluster| check(cluster, &[1, 2], "is running already"));
}

#[test]
fn an_interrupted_init_can_be_repeated_after_the_others_have_begun() {
    simulate(PLAIN, |cluster| {
        cluster.init(ALL);
        cluster.directories[&3].put("restoring", Vec::new());
        cluster.serve_all(ALL, &format!("--cluster {}", member_list(ALL)));
        assert_failed(&cluster.wait_for_exit(3), EXIT_MISCONFIGURED, "repeat it");
        cluster.add(&[1, 2], 7);

        assert_succeeded(&cluster.try_init(3, ALL), "needs no `init`: start it");
        serve(cluster, 3, ALL);
        wait_until_ready(3);
        assert_sums(cluster, &[3], 7 + RESTORE_BONUS);
    });
}

/// Server 1 lists only itself by mistake, so it begins a cluster and serves.
#[test]
fn init_keeps_a_directory_that_has_served_and_names_the_way_out() {
    simulate(PLAIN, |cluster| {
        cluster.start(&[1]);
        cluster.add(&[1], 7);
        cluster.stop(1);
        assert_failed(&cluster.try_init(1, ALL), EXIT_MISCONFIGURED, "aside, and repeat this");

        cluster.backup = cluster.directories.remove(&1).unwrap();
        cluster.start(ALL);
        assert_eq!(cluster.add(ALL, 0), 0);

        // Neither has that directory lost anything, nor does `init` replace a restored one.
        assert_eq!(cluster.restore(4, &[4]).code, 0);
        assert_failed(&cluster.try_init(4, &[4]), EXIT_MISCONFIGURED, "has data");
        cluster.start(&[4]);
        assert_eq!(cluster.add(&[4], 0), 7 + RESTORE_BONUS);
    });
}

#[test]
fn the_only_server_with_init_names_those_that_lack_it() {
    simulate(PLAIN, |cluster| {
        capture_warnings("server 1 is new");
        assert_eq!(cluster.try_init(1, ALL).code, 0);
        cluster.serve_all(ALL, &format!("--cluster {}", member_list(ALL)));
        labrt::sleep(ADVICE_TIME);
        assert_warned("run it for server 2, 3 too. If the cluster had data");
    });
}
