//! Follows the recipes of docs/services/stored-types.md for changing the behaviour of a request,
//! and for removing the old one. No later build may change a balance that a client was told.
//!
//! The logs stay far below their limit. So unless a test runs `snapshot`, each restart and each
//! restore replays all deposits and activations with the newest of the [`builds`].

mod builds;

use std::time::Duration;

use daemon::{App, Exit, Process};
use labrt::files::SimFolder;
use rsm::exactly_once::Service;

use super::fixture::{
    ALL, Cluster, EXIT_FAILED, Program, arguments, assert_failed, member_list, restart, simulate,
    wait_until_ready,
};

const FREE: Program = run::<builds::free::Account>;
const WITH_FEE: Program = run::<builds::with_fee::Account>;
const WITH_HIGHER_FEE: Program = run::<builds::with_higher_fee::Account>;
const TIDIED: Program = run::<builds::tidied::Account>;

/// Long enough for an entry to reach all servers, and for a leader to retry an activation.
const SETTLING_TIME: Duration = Duration::from_secs(1);

#[test]
fn three_builds_keep_the_balance_through_restarts_and_restores() {
    simulate(FREE, |cluster| {
        let backup_of_version_0 = deposit_before_and_after_fee(cluster);
        let backup_of_version_1 = back_up(cluster);

        roll_out(cluster, WITH_HIGHER_FEE, 199);
        assert_eq!(deposit(cluster, 100), 289);

        cluster.kill_all(ALL);
        cluster.start(ALL);
        assert_eq!(deposit(cluster, 0), 289);

        // The older backup goes from version 0 straight to version 2.
        for (backup, balance) in [(backup_of_version_0, 100), (backup_of_version_1, 199)] {
            restore_all(cluster, backup);
            activate(cluster, balance);
            assert_eq!(deposit(cluster, 100), balance + 90);
        }
    });
}

#[test]
fn the_old_behaviour_can_be_removed_after_a_snapshot() {
    simulate(FREE, |cluster| {
        let backup_of_version_0 = deposit_before_and_after_fee(cluster);

        // The command needs every member, even one whose address it is not given.
        cluster.stop(3);
        let exit = cluster.try_run("snapshot", &[1, 2], "");
        assert_failed(&exit, EXIT_FAILED, "server 3 does not answer");
        start_again(cluster, 3);
        cluster.run("snapshot", &[1, 2], "");

        roll_out(cluster, TIDIED, 199);
        assert_eq!(deposit(cluster, 100), 298);

        // An older backup needs the previous build, and then the same steps.
        cluster.program = WITH_FEE;
        restore_all(cluster, backup_of_version_0);
        activate(cluster, 100);
        cluster.run("snapshot", ALL, "");
        roll_out(cluster, TIDIED, 100);
    });
}

/// A server's panic ends the whole simulation.
#[test]
#[should_panic(expected = "this log needs a build that still has version 0's behaviour")]
fn removing_the_old_behaviour_without_a_snapshot_stops_the_server() {
    simulate(FREE, |cluster| {
        deposit_before_and_after_fee(cluster);
        roll_out(cluster, TIDIED, 199);
    });
}

#[test]
fn a_new_cluster_begins_with_the_newest_behaviour() {
    simulate(TIDIED, |cluster| {
        cluster.start(ALL);
        assert_eq!(deposit(cluster, 100), 99);
    });
}

fn run<M: Service + Default>(line: &str, process: &Process) -> Exit {
    App::plain(M::default()).run(arguments(line), process)
}

/// Starts a cluster, and brings its balance to 199 with one deposit under version 0 and one under
/// version 1. Returns a backup from before the upgrade.
fn deposit_before_and_after_fee(cluster: &mut Cluster) -> SimFolder {
    cluster.start(ALL);
    assert_eq!(deposit(cluster, 100), 100);
    let backup = back_up(cluster);

    roll_out(cluster, WITH_FEE, 100);
    assert_eq!(deposit(cluster, 100), 199);
    backup
}

/// Returns the new balance. Depositing 0 only reads it.
fn deposit(cluster: &Cluster, amount: u64) -> u64 {
    cluster.run("call", ALL, &amount.to_string()).trim().parse().unwrap()
}

/// Does a rolling upgrade, during which the cluster must keep its `balance`.
fn roll_out(cluster: &mut Cluster, program: Program, balance: u64) {
    cluster.program = program;
    for &id in ALL {
        restart(cluster, id, ALL);
        assert_eq!(deposit(cluster, 0), balance, "after the upgrade of server {id}");
    }
    activate(cluster, balance);
}

/// Checks the `balance` with a request, which also activates the version that all servers run.
fn activate(cluster: &Cluster, balance: u64) {
    labrt::sleep(SETTLING_TIME);
    assert_eq!(deposit(cluster, 0), balance);
    labrt::sleep(SETTLING_TIME);
}

/// Copies the directory of a server, which is stopped meanwhile.
fn back_up(cluster: &mut Cluster) -> SimFolder {
    labrt::sleep(SETTLING_TIME);
    cluster.stop(1);
    let backup = cluster.directories[&1].after_kill();
    start_again(cluster, 1);
    backup
}

fn start_again(cluster: &mut Cluster, id: u8) {
    cluster.serve(id, &format!("--cluster {}", member_list(ALL)));
    wait_until_ready(id);
}

/// Replaces the running cluster by one that its present program restores from `backup`.
fn restore_all(cluster: &mut Cluster, backup: SimFolder) {
    cluster.kill_all(ALL);
    cluster.backup = backup;
    for &id in ALL {
        let Exit { code, text, .. } = cluster.restore(id, ALL);
        assert_eq!(code, 0, "{text}");
    }
    cluster.start(ALL);
}
