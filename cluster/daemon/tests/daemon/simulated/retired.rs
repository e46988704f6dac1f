//! Servers that a cluster has replaced get `init` or `restore` with their old options, and begin a
//! second cluster that lists a healthy member. These *strays* must not make that member exit.
//!
//! The service keeps a sum: `cluster.add(ids, n)` adds to it through these servers and returns it.
//! `cluster.start` waits until its servers are ready, whereas `cluster.serve` does not wait.

use std::time::Duration;

use daemon::Exit;

use super::fixture::{
    ALL, Cluster, EXIT_MISCONFIGURED, PLAIN, assert_failed, member_list, simulate, wait_until_ready,
};
use super::warnings::{assert_warned, capture_warnings};

/// A command that fills the directory of a server, for a cluster of these members.
type Fill = fn(&mut Cluster, u8, &[u8]) -> Exit;

/// Long enough for all running servers to have called each other several times.
const MEETING_TIME: Duration = Duration::from_secs(10);

/// Kills the `members`, once all have saved the last change, and backs up the first one.
fn kill_and_back_up(cluster: &mut Cluster, members: &[u8]) {
    labrt::sleep(Duration::from_secs(2));
    cluster.kill_all(members);
    cluster.backup = cluster.directories[&members[0]].after_kill();
}

/// Lets the `strays` begin a cluster with the options of the first three servers.
fn start_strays(cluster: &mut Cluster, fill: Fill, strays: &[u8]) {
    for &id in strays {
        cluster.directories.remove(&id);
        let Exit { code, text, .. } = fill(cluster, id, ALL);
        assert_eq!(code, 0, "{text}");
    }
    cluster.serve_all(strays, &format!("--cluster {}", member_list(ALL)));
    cluster.add(strays, 1000);
}

/// Starts three servers, and replaces 1 and 2 by 4 and 5. Leaves all stopped, with a backup.
fn retire_two(cluster: &mut Cluster) {
    cluster.start(ALL);
    cluster.add(ALL, 7);
    cluster.replace(1, 4, &[2, 3]);
    cluster.replace(2, 5, &[3, 4]);
    kill_and_back_up(cluster, &[3, 4, 5]);
}

/// Checks that server 3 outlasts the strays alone, and then serves `sum` with server 4.
fn assert_server_3_survives(cluster: &mut Cluster, sum: u64) {
    let join = format!("--join {}", member_list(&[3, 4]));
    cluster.serve(3, &join);
    labrt::sleep(MEETING_TIME);

    cluster.serve(4, &join);
    wait_until_ready(3);
    assert_eq!(cluster.add(&[3], 0), sum);
}

#[test]
fn two_retired_servers_do_not_stop_the_last_of_the_first_three() {
    fn check(cluster: &mut Cluster, fill: Fill) {
        retire_two(cluster);
        start_strays(cluster, fill, &[1, 2]);

        capture_warnings("has removed server 1");
        assert_server_3_survives(cluster, 7);
        assert_warned("it is enough to stop it");
    }
    simulate(PLAIN, |cluster| check(cluster, Cluster::try_init));
    simulate(PLAIN, |cluster| check(cluster, Cluster::restore));
}

/// The second cluster then has a voter of which the first has never heard.
#[test]
fn retired_servers_gain_nothing_by_changing_their_members() {
    simulate(PLAIN, |cluster| {
        retire_two(cluster);
        start_strays(cluster, Cluster::try_init, &[1, 2]);
        cluster.serve(6, &format!("--join {}", member_list(&[1, 2])));
        cluster.run("member", &[1, 2], &format!("add {}", member_list(&[6])));
        cluster.run("member", &[1, 2], "promote 6");
        cluster.run("member", &[1, 2], "remove 2");

        assert_server_3_survives(cluster, 7);
    });
}

/// Both clusters come from one backup, and each marks two voters of the other one as removed.
#[test]
fn a_restored_cluster_remembers_which_servers_were_retired() {
    const MEMBERS: &[u8] = &[3, 4, 5];
    simulate(PLAIN, |cluster| {
        retire_two(cluster);
        for &id in MEMBERS {
            assert_eq!(cluster.restore(id, MEMBERS).code, 0);
        }
        cluster.start(MEMBERS);
        let sum = cluster.add(MEMBERS, 1);
        cluster.kill_all(MEMBERS);

        start_strays(cluster, Cluster::restore, &[1, 2]);
        assert_server_3_survives(cluster, sum);
    });
}

/// The members are 1, 2 and 4, and the mistake hits server 1 and the retired server 3. Server 2
/// returns long before server 4, and the cluster needs both.
#[test]
fn only_the_member_that_shares_the_mistake_exits() {
    fn check(cluster: &mut Cluster, fill: Fill) {
        cluster.start(ALL);
        cluster.add(ALL, 7);
        cluster.replace(3, 4, &[1, 2]);
        kill_and_back_up(cluster, &[1, 2, 4]);
        start_strays(cluster, fill, &[1, 3]);

        cluster.serve(2, &format!("--cluster {}", member_list(ALL)));
        labrt::sleep(MEETING_TIME);
        cluster.serve(4, &format!("--join {}", member_list(&[2])));

        let finding = "both clusters count server 1 as their member";
        assert_failed(&cluster.wait_for_exit(1), EXIT_MISCONFIGURED, finding);
        assert_eq!(cluster.add(&[2, 4], 0), 7);
    }
    simulate(PLAIN, |cluster| check(cluster, Cluster::try_init));
    simulate(PLAIN, |cluster| check(cluster, Cluster::restore));
}
