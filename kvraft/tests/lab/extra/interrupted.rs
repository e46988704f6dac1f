//! Parts 4B and 4C: a call is interrupted at a chosen moment. [`Scenarios`] describes each case,
//! and the mistakes that it catches.

use tester::kv::{Meanwhile, Scenarios};
use tester::lab_test;

use crate::harness::{MAX_RAFT_STATE, Servers};

fn run(title: &str, servers: Servers, body: fn(&mut Scenarios)) {
    let (h, running) = servers.on_plain_raft().set_up_versioned(title, false);
    let raft = Box::new(move |i| running.rafts()[&i].clone());
    body(&mut Scenarios::versioned(&h, h.cluster().group(0), raft));
    h.cleanup();
}

#[test]
fn the_reply_to_a_put_is_lost_4b() {
    lab_test!(|| run("Test: a lost reply (4B)", Servers::new(3), |it| {
        it.lose_a_reply(Meanwhile::Nothing);
    }));
}

#[test]
fn a_put_is_retried_after_a_fault_4b() {
    lab_test!(|| run("Test: a retry after a fault (4B)", Servers::new(3), |it| {
        it.lose_a_reply(Meanwhile::NewLeader);
        it.lose_a_reply(Meanwhile::Restart);
        it.follow_a_timeout();
    }));
}

#[test]
fn a_put_outlives_its_leader_4b() {
    lab_test!(|| run("Test: a deposed Put (4B)", Servers::new(3), |it| {
        (0..2).for_each(|_| it.outlive_a_leader());
    }));
}

#[test]
fn a_put_is_retried_at_the_next_leader_4b() {
    lab_test!(|| run("Test: a retry at the next leader (4B)", Servers::new(3), |it| {
        (0..4).for_each(|_| it.retry_at_the_next_leader());
    }));
}

#[test]
fn a_put_loses_its_version_to_another_clerk_4b() {
    lab_test!(|| run("Test: rejected Puts (4B)", Servers::new(3), Scenarios::reject_puts));
}

#[test]
fn calls_wait_at_a_deposed_leader_4b() {
    lab_test!(|| run("Test: stranded calls (4B)", Servers::new(5), Scenarios::strand_calls));
}

#[test]
fn a_put_is_retried_after_a_snapshot_4c() {
    let servers = || Servers { max_raft_state: Some(MAX_RAFT_STATE), ..Servers::new(3) };
    lab_test!(move || run("Test: a retry after a snapshot (4C)", servers(), |it| {
        it.restart_with_an_empty_state(MAX_RAFT_STATE);
        it.lose_a_reply(Meanwhile::RestartFromSnapshots(MAX_RAFT_STATE));
        it.lose_a_reply(Meanwhile::InstalledSnapshot(MAX_RAFT_STATE));
    }));
}
