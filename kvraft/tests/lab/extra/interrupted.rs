//! Parts 4B and 4C: a call is interrupted at a chosen moment, by a lost reply or a new leader.
//!
//! The clerk must then report only what it knows. For example, the retry of a Put that has taken
//! effect is rejected, but `ErrVersion` would tell the caller that nothing was written.
//!
//! The steps and the checks are in [`Scenarios`], because several labs share them. [`Meanwhile`]
//! says what happens between a lost reply and the retry.

use tester::kv::{Meanwhile, Scenarios};
use tester::lab_test;

use crate::harness::call_record::Penalty;
use crate::harness::{MAX_RAFT_STATE, Servers};

/// Runs `body` on a Raft with the paper's rules alone, where an isolated leader keeps its role.
fn run(title: &str, servers: Servers, body: fn(&mut Scenarios)) {
    Penalty::FailureAtEnd.enforce();
    let (harness, replicas) = servers.on_plain_raft().start_versioned(title);
    let raft_of = Box::new(move |server| replicas.rafts()[&server].clone());
    body(&mut Scenarios::versioned(&harness, harness.cluster().group(0), raft_of));
    harness.cleanup();
}

/// The retry of a Put that has taken effect must not make the clerk report `ErrVersion`.
#[test]
fn the_reply_to_a_put_is_lost_4b() {
    lab_test!(|| run("Test: a lost reply (4B)", Servers::new(3), |scenarios| {
        scenarios.lose_a_reply(Meanwhile::Nothing);
    }));
}

/// The same holds if the leader changes or all servers restart before the retry arrives.
#[test]
fn a_put_is_retried_after_a_fault_4b() {
    lab_test!(|| run("Test: a retry after a fault (4B)", Servers::new(3), |scenarios| {
        scenarios.lose_a_reply(Meanwhile::NewLeader);
        scenarios.lose_a_reply(Meanwhile::Restart);
        scenarios.follow_a_timeout();
    }));
}

/// A Put is committed although the leader that accepted it is deposed before it replies.
#[test]
fn a_put_outlives_its_leader_4b() {
    lab_test!(|| run("Test: a deposed Put (4B)", Servers::new(3), |scenarios| {
        // The second round starts from the leader and the clerk that the first has left.
        for _ in 0..2 {
            scenarios.outlive_a_leader();
        }
    }));
}

/// A clerk must know that it is retrying, even before it has asked all servers once.
#[test]
fn a_put_is_retried_at_the_next_leader_4b() {
    lab_test!(|| run("Test: a retry at the next leader (4B)", Servers::new(3), |scenarios| {
        // A few rounds move the leader in both directions in the clerk's list of servers.
        for _ in 0..4 {
            scenarios.retry_at_the_next_leader();
        }
    }));
}

/// A Put that another clerk's Put has overtaken must not be reported as a success.
#[test]
fn a_put_loses_its_version_to_another_clerk_4b() {
    lab_test!(|| run("Test: rejected Puts (4B)", Servers::new(3), Scenarios::reject_puts));
}

/// Calls that wait at a deposed leader must not get the results of other commands.
#[test]
fn calls_wait_at_a_deposed_leader_4b() {
    lab_test!(|| run("Test: stranded calls (4B)", Servers::new(5), Scenarios::strand_calls));
}

/// A retry reaches servers that know the first copy only through a snapshot.
#[test]
fn a_put_is_retried_after_a_snapshot_4c() {
    let servers = || Servers { max_raft_state: Some(MAX_RAFT_STATE), ..Servers::new(3) };
    lab_test!(move || run("Test: a retry after a snapshot (4C)", servers(), |scenarios| {
        scenarios.restart_with_an_empty_state(MAX_RAFT_STATE);
        scenarios.lose_a_reply(Meanwhile::RestartFromSnapshots(MAX_RAFT_STATE));
        scenarios.lose_a_reply(Meanwhile::InstalledSnapshot(MAX_RAFT_STATE));
    }));
}
