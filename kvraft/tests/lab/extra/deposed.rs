//! Parts 4B and 4C: clients ask a leader that has been replaced and does not know it yet.
//!
//! The servers follow the paper's rules alone, because check-quorum would make the old leader step
//! down before it is asked. A service must not rely on that: a slow clock or a pause defeats it.

use tester::kv::{Absence, DeposedLeader};
use tester::lab_test;

use crate::harness::call_record::Penalty;
use crate::harness::{MAX_RAFT_STATE, Servers};

/// One replacement of the leader. [`DeposedLeader`] describes the scenario.
struct Round {
    /// Why the old leader misses the election.
    absence: Absence,
    /// Whether it then receives the Puts before the Gets.
    puts_first: bool,
}

/// The leader keeps running in a minority.
const CUT_OFF: &[Round] = &[
    Round { absence: Absence::CutOff, puts_first: false },
    Round { absence: Absence::CutOff, puts_first: true },
];

/// The leader is paused during the election. In the second round, its clock all but stops, too.
const PAUSED: &[Round] = &[
    Round { absence: Absence::Paused, puts_first: false },
    Round { absence: Absence::Suspended, puts_first: false },
];

/// The leader's clock runs so slowly that a lease would outlast the election.
const SLOW_CLOCK: &[Round] = &[Round { absence: Absence::SlowClock, puts_first: false }];

/// Deposes a leader in each round, and checks that it does not answer from its stale state.
fn depose(title: &str, max_raft_state: Option<usize>, rounds: &[Round]) {
    Penalty::FailureAtEnd.enforce();
    // With five servers, a leader that is only cut off keeps a follower.
    let servers = Servers { max_raft_state, ..Servers::new(5) }.on_plain_raft();
    let (harness, replicas) = servers.start_versioned(title);

    let is_leader = |server: usize| replicas.rafts()[&server].state().is_leader();
    for &Round { absence, puts_first } in rounds {
        let scenario = DeposedLeader { absence, puts_first, max_raft_state };
        scenario.run(&harness, &harness.cluster().group(0), is_leader);
    }
    harness.cleanup();
}

/// Catches: a leader or a follower that answers a Get, or rejects a Put, from its own state or from
/// a cache.
#[test]
fn a_deposed_leader_is_cut_off_4b() {
    lab_test!(|| depose("Test: a deposed leader that is cut off (4B)", None, CUT_OFF));
}

/// Catches: a Get that relies on replies which were sent before it arrived, and leases.
#[test]
fn a_deposed_leader_was_paused_4b() {
    lab_test!(|| depose("Test: a deposed leader that was paused (4B)", None, PAUSED));
}

/// Catches: a leader that trusts its own state for a while after each commit (a lease).
#[test]
fn a_deposed_leader_has_a_slow_clock_4b() {
    lab_test!(|| depose("Test: a deposed leader with a slow clock (4B)", None, SLOW_CLOCK));
}

// The tests of 4C repeat these three cases. The old leader has now taken snapshots, and catches up
// from a snapshot that covers the log indexes at which its callers wait.

#[test]
fn a_deposed_leader_is_cut_off_4c() {
    let title = "Test: snapshots, a deposed leader that is cut off (4C)";
    lab_test!(move || depose(title, Some(MAX_RAFT_STATE), CUT_OFF));
}

#[test]
fn a_deposed_leader_was_paused_4c() {
    let title = "Test: snapshots, a deposed leader that was paused (4C)";
    lab_test!(move || depose(title, Some(MAX_RAFT_STATE), PAUSED));
}

#[test]
fn a_deposed_leader_has_a_slow_clock_4c() {
    let title = "Test: snapshots, a deposed leader with a slow clock (4C)";
    lab_test!(move || depose(title, Some(MAX_RAFT_STATE), SLOW_CLOCK));
}
