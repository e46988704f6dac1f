//! Parts KV3A and KV3B: the [`Scenarios`] of lab 4 that this lab does not stage in its own way.

use tester::kv::Scenarios;
use tester::lab_test;

use crate::harness::{MAX_RAFT_STATE, Servers};

fn run(title: &str, servers: Servers, body: fn(&mut Scenarios)) {
    let (h, running) = servers.on_plain_raft().set_up();
    h.cluster().begin(title);
    body(&mut Scenarios::append(&h, Box::new(move |i| running.rafts()[&i].clone())));
    h.cleanup();
}

#[test]
fn a_write_outlives_its_leader_kv3a() {
    lab_test!(|| run("Test: a deposed Append (3A)", Servers::new(3), |it| {
        (0..2).for_each(|_| it.outlive_a_leader());
    }));
}

#[test]
fn calls_wait_at_a_deposed_leader_kv3a() {
    lab_test!(|| run("Test: stranded calls (3A)", Servers::new(5), Scenarios::strand_calls));
}

#[test]
fn an_empty_state_survives_a_snapshot_kv3b() {
    let servers = || Servers { max_raft_state: Some(MAX_RAFT_STATE), ..Servers::new(3) };
    lab_test!(move || run("Test: a snapshot without keys (3B)", servers(), |it| {
        it.restart_with_an_empty_state(MAX_RAFT_STATE);
    }));
}
