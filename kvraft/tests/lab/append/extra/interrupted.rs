//! Parts KV3A and KV3B: a call is interrupted at a chosen moment.
//!
//! These are the [`Scenarios`] of lab 4 that no other test of this lab covers. Their documentation
//! gives the steps of each case, and the mistakes that it catches.

use tester::kv::Scenarios;
use tester::lab_test;

use crate::harness::call_record::Penalty;
use crate::harness::{MAX_RAFT_STATE, Servers};

/// Runs `body` on a Raft with the paper's rules alone, where an isolated leader keeps its role.
fn run(title: &str, servers: Servers, body: fn(&mut Scenarios)) {
    Penalty::FailureAtEnd.enforce();
    let (harness, replicas) = servers.on_plain_raft().set_up();
    harness.cluster().begin(title);

    let raft_of = Box::new(move |server| replicas.rafts()[&server].clone());
    body(&mut Scenarios::append(&harness, raft_of));
    harness.cleanup();
}

/// An Append takes effect once, although the leader that accepted it is deposed before it replies.
#[test]
fn a_write_outlives_its_leader_kv3a() {
    lab_test!(|| run("Test: a deposed Append (3A)", Servers::new(3), |scenarios| {
        for _ in 0..2 {
            scenarios.outlive_a_leader();
        }
    }));
}

/// Calls that wait at a deposed leader must not get the results of other commands.
#[test]
fn calls_wait_at_a_deposed_leader_kv3a() {
    lab_test!(|| run("Test: stranded calls (3A)", Servers::new(5), Scenarios::strand_calls));
}

/// Servers can restart from a snapshot that they took before any key was written.
#[test]
fn an_empty_state_survives_a_snapshot_kv3b() {
    let servers = || Servers { max_raft_state: Some(MAX_RAFT_STATE), ..Servers::new(3) };
    lab_test!(move || run("Test: a snapshot without keys (3B)", servers(), |scenarios| {
        scenarios.restart_with_an_empty_state(MAX_RAFT_STATE);
    }));
}
