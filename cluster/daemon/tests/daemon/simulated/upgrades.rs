//! Makes the changes of docs/services/upgrade.md. No later build may
//! change a balance that a client was told.
//!
//! The logs stay far below their limit. So unless a test runs `snapshot`, each restart and each
//! restore replays all requests and activations with the newest of the [`builds`].

mod builds;
mod steps;

use std::sync::Arc;

use daemon::{App, Exit, Process};
use labrt::files::SimFolder;
use raft::offline::{Basis, begin_group};
use rsm::exactly_once::Service;

use super::fixture::{
    ALL, Cluster, EXIT_FAILED, Program, arguments, assert_failed, simulate, simulate_once,
};
use steps::{
    READ_BALANCE, assert_all_restart_with, assert_rejected, back_up, call, deposit_100,
    restart_all, restore_all, roll_out, roll_out_with, send_any_request, start_again,
    start_with_100,
};

const FIRST: Program = run_first::<0>;
const WITH_OPENING_BALANCE: Program = run_first::<50>;
const MORE_REQUESTS: Program = run::<builds::more_requests::Account>;
const WITH_FEE: Program = run::<builds::with_fee::Account>;
const WITH_HIGHER_FEE: Program = run::<builds::with_higher_fee::Account>;
const TIDIED: Program = run::<builds::tidied::Account>;
const WIDENED: Program = run::<builds::widened::Account<1>>;
const WIDENED_EARLIER: Program = run::<builds::widened::Account<4>>;
const LONGER_REPLIES: Program = |line, process| {
    App::with_queries(builds::longer_replies::Wallet::default()).run(arguments(line), process)
};

/// The new requests of [`MORE_REQUESTS`] and of [`WITH_HIGHER_FEE`].
const SWAP: &str = r#""Swap""#;
const READ: &str = r#""Read""#;

fn run<M: Service + Default>(line: &str, process: &Process) -> Exit {
    App::plain(M::default()).run(arguments(line), process)
}

fn run_first<const BALANCE: u64>(line: &str, process: &Process) -> Exit {
    App::with_queries(builds::first::Account { balance: BALANCE }).run(arguments(line), process)
}

#[test]
fn a_new_request_is_rejected_until_all_servers_know_it() {
    simulate_once(FIRST, |cluster| {
        start_with_100(cluster);
        roll_out_with(cluster, MORE_REQUESTS, 100, |cluster| assert_rejected(cluster, SWAP));

        assert_eq!(call(cluster, SWAP), 0);
        assert_all_restart_with(cluster, 0);
    });
}

#[test]
fn a_new_field_of_a_request_is_rejected_until_all_servers_know_it() {
    const WITH_TIP: &str = r#"{"Withdraw":{"amount":10,"tip":1}}"#;
    simulate_once(FIRST, |cluster| {
        start_with_100(cluster);
        assert_eq!(call(cluster, r#"{"Withdraw":{"amount":10}}"#), 90);
        roll_out_with(cluster, MORE_REQUESTS, 90, |cluster| assert_rejected(cluster, WITH_TIP));

        assert_eq!(call(cluster, WITH_TIP), 79);
        assert_all_restart_with(cluster, 79);
    });
}

#[test]
fn a_new_field_of_the_state_keeps_what_new_requests_put_there() {
    simulate_once(FIRST, |cluster| {
        start_with_100(cluster);
        roll_out_with(cluster, MORE_REQUESTS, 100, |cluster| _ = cluster.run("snapshot", ALL, ""));
        assert_eq!(call(cluster, SWAP), 0);

        restart_all(cluster);
        assert_eq!(call(cluster, SWAP), 100);
        assert_all_restart_with(cluster, 100);
    });
}

#[test]
fn a_new_behaviour_begins_only_after_the_rollout() {
    simulate_once(FIRST, |cluster| {
        start_with_100(cluster);
        roll_out_with(cluster, WITH_FEE, 100, |cluster| {
            assert_eq!(deposit_100(cluster), 200);
            call(cluster, r#"{"Withdraw":{"amount":100}}"#);
        });

        send_any_request(cluster, 100);
        assert_eq!(deposit_100(cluster), 199);
        assert_all_restart_with(cluster, 199);
    });
}

#[test]
fn an_old_request_activates_a_build_that_adds_a_request() {
    simulate_once(FIRST, |cluster| {
        start_with_100(cluster);
        roll_out_with(cluster, WITH_HIGHER_FEE, 100, |cluster| assert_rejected(cluster, READ));

        send_any_request(cluster, 100);
        assert_eq!(deposit_100(cluster), 190);
        assert_all_restart_with(cluster, 190);
    });
}

#[test]
fn an_old_client_ignores_the_new_fields_of_a_reply_or_answer() {
    const QUERY: &str = "--query null";
    simulate_once(FIRST, |cluster| {
        start_with_100(cluster);
        roll_out_with(cluster, LONGER_REPLIES, 100, |cluster| {
            assert_eq!(call(cluster, QUERY), 100);
        });

        for read in [READ_BALANCE, QUERY] {
            cluster.program = FIRST;
            assert_eq!(cluster.run("call", ALL, read).trim(), r#"{"balance":100}"#);
            cluster.program = LONGER_REPLIES;
            assert_eq!(cluster.run("call", ALL, read).trim(), r#"{"balance":100,"cents":10000}"#);
        }
        assert_all_restart_with(cluster, 100);
    });
}

/// Inside the old request, an old server would ignore the new field, and stop at the new variant.
#[test]
fn a_grown_json_type_in_a_new_request_is_rejected_until_all_servers_know_it() {
    const FIELD: &str = r#"{"DepositV2":{"payment":{"kind":"Cash","amount":100,"change":30}}}"#;
    const VARIANT: &str = r#"{"DepositV2":{"payment":{"kind":"Voucher"}}}"#;
    simulate_once(FIRST, |cluster| {
        start_with_100(cluster);
        roll_out_with(cluster, MORE_REQUESTS, 100, |cluster| {
            assert_rejected(cluster, FIELD);
            assert_rejected(cluster, VARIANT);
        });

        assert_eq!(call(cluster, FIELD), 170);
        assert_eq!(call(cluster, VARIANT), 175);
        assert_all_restart_with(cluster, 175);
    });
}

#[test]
fn renamed_items_read_the_snapshot_and_the_log() {
    simulate_once(FIRST, |cluster| {
        start_with_100(cluster);
        cluster.run("snapshot", ALL, "");
        assert_eq!(call(cluster, r#"{"Withdraw":{"amount":10}}"#), 90);

        roll_out(cluster, LONGER_REPLIES, 90);
        assert_all_restart_with(cluster, 90);
    });
}

#[test]
fn a_new_initial_state_changes_nothing_after_a_snapshot() {
    simulate_once(FIRST, |cluster| {
        start_without_saved_initial_state(cluster);
        cluster.run("snapshot", ALL, "");
        roll_out(cluster, WITH_OPENING_BALANCE, 100);
        assert_all_restart_with(cluster, 100);
    });
}

#[test]
fn a_new_initial_state_is_noticed_without_a_snapshot() {
    simulate_once(FIRST, |cluster| {
        start_without_saved_initial_state(cluster);
        cluster.program = WITH_OPENING_BALANCE;
        super::differences::assert_all_withdraw_after_restart(cluster);
    });
}

/// Starts a cluster with a balance of 100 and no snapshot, as those from before `init` may be.
fn start_without_saved_initial_state(cluster: &mut Cluster) {
    for &id in ALL {
        let directory = SimFolder::new();
        let disk = wal::open_on(Arc::new(directory.clone()), wal::Options::default()).unwrap();
        begin_group(&disk, Basis::Disk).unwrap();
        drop(disk);
        cluster.directories.insert(id, directory.after_kill());
    }
    cluster.start(ALL);
    deposit_100(cluster);

    restart_all(cluster);
    assert_eq!(call(cluster, READ_BALANCE), 100);
}

#[test]
fn the_old_behaviour_can_be_removed_after_a_snapshot() {
    simulate(FIRST, |cluster| {
        let backup_of_version_0 = deposit_before_and_after_fee(cluster);

        // The command needs every member, even one whose address it is not given.
        cluster.stop(3);
        let exit = cluster.try_run("snapshot", &[1, 2], "");
        assert_failed(&exit, EXIT_FAILED, "server 3 does not answer");
        start_again(cluster, 3);
        cluster.run("snapshot", &[1, 2], "");

        roll_out(cluster, TIDIED, 199);
        assert_eq!(deposit_100(cluster), 298);

        // An older backup needs the previous build, and then the same steps.
        cluster.program = WITH_FEE;
        restore_all(cluster, backup_of_version_0);
        send_any_request(cluster, 100);
        cluster.run("snapshot", ALL, "");
        roll_out(cluster, TIDIED, 100);
    });
}

/// A server's panic ends the whole simulation.
#[test]
#[should_panic(expected = "this log needs a build that still has version 0's behaviour")]
fn removing_the_old_behaviour_without_a_snapshot_stops_the_server() {
    simulate(FIRST, |cluster| {
        deposit_before_and_after_fee(cluster);
        roll_out(cluster, TIDIED, 199);
    });
}

#[test]
fn three_builds_keep_the_balance_through_restarts_and_restores() {
    simulate(FIRST, |cluster| {
        let backup_of_version_0 = deposit_before_and_after_fee(cluster);
        let backup_of_version_1 = back_up(cluster);

        roll_out(cluster, WITH_HIGHER_FEE, 199);
        call(cluster, READ);
        assert_eq!(deposit_100(cluster), 289);

        restart_all(cluster);
        assert_eq!(call(cluster, READ), 289);

        // The older backup goes from version 0 straight to version 2.
        for (backup, balance) in [(backup_of_version_0, 100), (backup_of_version_1, 199)] {
            restore_all(cluster, backup);
            assert_eq!(call(cluster, READ), balance);
            assert_eq!(deposit_100(cluster), balance + 90);
        }
    });
}

#[test]
fn a_new_cluster_begins_with_the_newest_behaviour() {
    simulate(TIDIED, |cluster| {
        cluster.start(ALL);
        assert_eq!(deposit_100(cluster), 99);
    });
}

/// Starts a cluster, and brings its balance to 199 with one deposit under version 0 and one under
/// version 1. Returns a backup from before the upgrade.
fn deposit_before_and_after_fee(cluster: &mut Cluster) -> SimFolder {
    start_with_100(cluster);
    let backup = back_up(cluster);

    roll_out(cluster, WITH_FEE, 100);
    send_any_request(cluster, 100);
    assert_eq!(deposit_100(cluster), 199);
    backup
}

#[test]
fn a_later_version_does_not_move_the_data_again() {
    simulate_once(FIRST, |cluster| {
        start_with_100(cluster);
        roll_out(cluster, WIDENED, 100);
        send_any_request(cluster, 100);
        assert_eq!(deposit_100(cluster), 199);

        roll_out(cluster, WIDENED_EARLIER, 199);
        send_any_request(cluster, 199);
        assert_eq!(deposit_100(cluster), 298);
        assert_all_restart_with(cluster, 298);
    });
}

#[test]
fn the_step_of_a_version_that_the_cluster_skips_is_taken() {
    simulate_once(FIRST, |cluster| {
        start_with_100(cluster);
        roll_out(cluster, WIDENED_EARLIER, 100);
        send_any_request(cluster, 100);
        assert_eq!(deposit_100(cluster), 199);
        assert_all_restart_with(cluster, 199);
    });
}

#[test]
fn a_new_cluster_takes_the_steps_of_all_versions() {
    simulate_once(WIDENED_EARLIER, |cluster| {
        cluster.start(ALL);
        assert_eq!(deposit_100(cluster), 99);
        assert_all_restart_with(cluster, 99);
    });
}
