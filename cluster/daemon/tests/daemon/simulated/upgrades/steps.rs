//! What the operator and the clients of the account do. Clients run the cluster's present program.

use std::time::Duration;

use daemon::Exit;
use labrt::files::SimFolder;

use super::builds::Receipt;
use crate::simulated::fixture::{
    ALL, Cluster, EXIT_FAILED, Program, assert_failed, check_each_directory, member_list, restart,
    wait_until_ready,
};

/// Long enough for an entry to reach all servers, and for a leader to retry an activation.
const SETTLING_TIME: Duration = Duration::from_secs(1);

/// A request of every build that changes nothing.
pub const READ_BALANCE: &str = r#"{"Withdraw":{"amount":0}}"#;

/// Sends a request in JSON, and returns the new balance.
pub fn call(cluster: &Cluster, request: &str) -> u64 {
    parse_balance(&cluster.run("call", ALL, request))
}

fn parse_balance(reply: &str) -> u64 {
    serde_json::from_str::<Receipt>(reply).unwrap().balance
}

pub fn deposit_100(cluster: &Cluster) -> u64 {
    call(cluster, r#"{"Deposit":{"payment":{"kind":"Cash","amount":100}}}"#)
}

pub fn start_with_100(cluster: &mut Cluster) {
    cluster.start(ALL);
    assert_eq!(deposit_100(cluster), 100);
}

#[track_caller]
pub fn assert_rejected(cluster: &Cluster, request: &str) {
    assert_failed(&cluster.try_run("call", ALL, request), EXIT_FAILED, "rejects the request");
}

/// Does a rolling upgrade, during which the cluster must keep its `balance`.
pub fn roll_out(cluster: &mut Cluster, new: Program, balance: u64) {
    roll_out_with(cluster, new, balance, |_| ());
}

/// Like [`roll_out`], and calls `while_mixed` twice: under an old leader with new followers, and
/// under a new leader with an old follower.
pub fn roll_out_with(cluster: &mut Cluster, new: Program, balance: u64, while_mixed: fn(&Cluster)) {
    let old = cluster.program;
    let old_server = cluster.leader();

    cluster.program = new;
    for &id in ALL.iter().filter(|id| **id != old_server) {
        restart(cluster, id, ALL);
    }
    assert_eq!(cluster.leader(), old_server);
    while_mixed(cluster);
    assert_eq!(call(cluster, READ_BALANCE), balance, "under an old leader");

    cluster.stop(old_server);
    cluster.program = old;
    start_again(cluster, old_server);
    cluster.program = new;
    assert_ne!(cluster.leader(), old_server);
    while_mixed(cluster);
    assert_eq!(call(cluster, READ_BALANCE), balance, "under a new leader");

    restart(cluster, old_server, ALL);
}

/// Checks the `balance` with an old request, and leaves time for any activation that this starts.
pub fn send_any_request(cluster: &Cluster, balance: u64) {
    labrt::sleep(SETTLING_TIME);
    assert_eq!(call(cluster, READ_BALANCE), balance);
    labrt::sleep(SETTLING_TIME);
}

pub fn restart_all(cluster: &mut Cluster) {
    cluster.kill_all(ALL);
    cluster.start(ALL);
}

/// Kills the servers, and checks that each one's data gives this `balance` when it is replayed.
pub fn assert_all_restart_with(cluster: &mut Cluster, balance: u64) {
    check_each_directory(cluster, ALL, &|cluster, id, copy| {
        let reply = cluster.run("call", &[copy], READ_BALANCE);
        assert_eq!(parse_balance(&reply), balance, "server {id}");
    });
}

/// Copies the directory of a server, which is stopped meanwhile.
pub fn back_up(cluster: &mut Cluster) -> SimFolder {
    labrt::sleep(SETTLING_TIME);
    cluster.stop(1);
    let backup = cluster.directories[&1].after_kill();
    start_again(cluster, 1);
    backup
}

pub fn start_again(cluster: &mut Cluster, id: u8) {
    cluster.serve(id, &format!("--cluster {}", member_list(ALL)));
    wait_until_ready(id);
}

/// Replaces the running cluster by one that its present program restores from `backup`.
pub fn restore_all(cluster: &mut Cluster, backup: SimFolder) {
    cluster.kill_all(ALL);
    cluster.backup = backup;
    for &id in ALL {
        let Exit { code, text, .. } = cluster.restore(id, ALL);
        assert_eq!(code, 0, "{text}");
    }
    cluster.start(ALL);
}
