//! Part 3C: clients propose commands while servers crash and restart.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tester::kv::full_load;
use tester::lab_test;

use crate::harness::{ELECTION_TIMEOUT, FIRST_INDEX, Fixture, ms, percent_chance, random_command};
use crate::servers::Cmd;

const CLIENTS: u64 = 3;
const FAULT_ROUNDS: usize = 20;

/// Servers fail and return at random, on a reliable network.
///
/// Catches: committed entries that are lost in a restart.
#[test]
fn reliable_churn_3c() {
    lab_test!(|| run_churn(&Fixture::reliable("Test (3C): churn", 5)));
}

/// Like `reliable_churn_3c`, while the network also delays and drops messages. For 3C, this
/// is also the test of leaked tasks, and of the term in an `ApplyMsg`.
#[test]
fn unreliable_churn_3c() {
    lab_test!(|| {
        tester::forbid_leaks();
        tester::safety::Findings::of_run().enforce(crate::history::TERM_RULE);
        run_churn(&Fixture::unreliable("Test (3C): unreliable churn", 5));
    });
}

/// Runs clients during random faults, and checks that no command which they saw committed is lost.
fn run_churn(fixture: &Fixture) {
    let stop = Arc::new(AtomicBool::new(false));
    let clients: Vec<_> = (0..CLIENTS)
        .map(|me| {
            let fixture = fixture.clone();
            let stop = stop.clone();
            labrt::spawn_named("churn-client", move || run_client(&fixture, me, &stop))
        })
        .collect();

    for _ in 0..FAULT_ROUNDS {
        inject_random_faults(fixture);
        // Crashes and restarts are faster than an election, but not so fast that no command is ever
        // committed.
        labrt::sleep(ELECTION_TIMEOUT * 7 / 10);
    }

    // End all faults, and collect what the clients have seen.
    labrt::sleep(ELECTION_TIMEOUT);
    fixture.cluster.set_reliable(true);
    for server in 0..fixture.n {
        bring_back(fixture, server);
    }
    stop.store(true, Ordering::SeqCst);
    let mut seen_committed = Vec::new();
    for client in clients {
        seen_committed.extend(client.join().unwrap());
    }

    // The final log must contain all of it.
    labrt::sleep(ELECTION_TIMEOUT);
    let last = fixture.commit_on_all();
    let mut log = BTreeSet::new();
    for index in FIRST_INDEX..=last {
        fixture.wait_until_applied(index, fixture.n);
        log.insert(fixture.applied_command(index).expect("all servers have applied it"));
    }
    for command in &seen_committed {
        if !log.contains(command) {
            tester::safety::violation!(
                "didn't find a value: {command:?} was committed, but is not in the final log"
            );
        }
    }
    fixture.finish();
}

/// Proposes commands until `stop` is set. Returns the commands that it saw committed.
fn run_client(fixture: &Fixture, me: u64, stop: &AtomicBool) -> Vec<Cmd> {
    let mut committed = Vec::new();
    while !stop.load(Ordering::SeqCst) {
        let command = random_command();
        let Some(index) = propose_everywhere(fixture, &command) else {
            // Each client has a pause of its own, so that they do not retry in step.
            labrt::sleep(ms(79 + 17 * me));
            continue;
        };

        if is_applied_soon(fixture, index, &command) {
            committed.push(command);
        }

        // This test is about crashes, not load. Without this pause, a run has three times the RPCs.
        if !full_load() {
            labrt::sleep(ms(20));
        }
    }
    committed
}

/// Offers the command to every server, because several may believe that they lead. Returns the
/// index from the last one that accepts it.
fn propose_everywhere(fixture: &Fixture, command: &Cmd) -> Option<u64> {
    let mut index = None;
    for server in 0..fixture.n {
        if let Some(proposal) = fixture.propose(server, command) {
            index = Some(proposal.index);
        }
    }
    index
}

/// Waits briefly for `command` at `index`. A later leader may have put another command there.
fn is_applied_soon(fixture: &Fixture, index: u64, command: &Cmd) -> bool {
    for pause in [10, 20, 50, 100, 200].map(ms) {
        if let Some(applied) = fixture.applied_command(index) {
            return applied == *command;
        }
        labrt::sleep(pause);
    }
    false
}

/// May disconnect one server, bring one back, and shut one down. Returns are more likely than
/// failures, so that there is often a majority.
fn inject_random_faults(fixture: &Fixture) {
    if percent_chance(20) {
        fixture.disconnect(labrt::random_range(0..fixture.n));
    }
    if percent_chance(50) {
        bring_back(fixture, labrt::random_range(0..fixture.n));
    }
    if percent_chance(20) {
        let server = labrt::random_range(0..fixture.n);
        if fixture.is_up(server) {
            fixture.shut_down(server);
        }
    }
}

/// Restarts a server if it is shut down, and connects it.
fn bring_back(fixture: &Fixture, server: usize) {
    if !fixture.is_up(server) {
        fixture.restart(server);
    }
    fixture.reconnect(server);
}
