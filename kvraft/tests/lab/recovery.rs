//! Checks that a group recovers after the random faults of a test in `nemesis.rs` have ended.
//!
//! A recovery has three stages, which share one time limit, [`LIVENESS`]:
//!
//! 1. The clients that ran during the faults finish their operations.
//! 2. A new clerk gets answers.
//! 3. All servers reach the same state.
//!
//! The results of Gets and Puts can be ignored here, because the harness records them in a history
//! that it checks for linearizability.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvapi::Version;
use labrt::JoinHandle;
use rsm::StateMachine;
use tester::kv::{KvHarness, is_answer, make_keys};
use tester::nemesis::{self, LIVENESS};
use tester::safety::Findings;

use crate::harness::{Found, Running, Versioned};
use crate::nemesis::KEYS;
use crate::readings::{describe_found, read_at};

/// The key that is written after the faults. No client uses it, because overwriting their keys
/// would repair a replica that has a wrong value before the replicas are compared.
const LIVENESS_KEY: &str = "liveness";

/// Checks that the servers serve requests again after the faults, and agree on `keys`.
pub fn check_recovery(
    harness: &KvHarness,
    replicas: &Versioned,
    clients: &[JoinHandle<()>],
    keys: &[String],
) {
    let divergent_server = wait_for_recovery(replicas, clients, {
        let harness = harness.clone();
        move || read_and_write(&harness)
    });
    if let Some(server) = divergent_server {
        compare_answers(harness, server, keys);
    }
}

/// Reads the first few keys through a new clerk, and then writes and reads [`LIVENESS_KEY`].
fn read_and_write(harness: &KvHarness) {
    let clerk = harness.make_clerk();
    for key in make_keys(KEYS) {
        let _ = harness.get(&clerk, &key);
    }

    let version = harness.get(&clerk, LIVENESS_KEY).map_or(Version::ZERO, |(_, version)| version);
    let _ = harness.put(&clerk, LIVENESS_KEY, "last", version);
    let _ = harness.get(&clerk, LIVENESS_KEY);
}

/// Waits for the three stages of a recovery, and fails the test if one of the first two takes too
/// long. If the third does, it returns a server whose encoded state still differs.
pub fn wait_for_recovery<M: StateMachine>(
    replicas: &Running<M>,
    clients: &[JoinHandle<()>],
    send_requests: impl Fn() + Send + 'static,
) -> Option<usize> {
    const POLL_INTERVAL: Duration = Duration::from_millis(10);

    let healed_at = labrt::now();
    let time_left = || LIVENESS.saturating_sub(healed_at.elapsed());
    nemesis::within(time_left(), "a client is still waiting for an answer", || {
        clients.iter().all(JoinHandle::is_finished)
    });

    // A leader commits the entries of earlier leaders only together with an entry of its own term
    // (§5.4.2), so requests must keep coming until the servers agree.
    let traffic = Arc::new(Traffic::default());
    let request_task = tester::spawn({
        let traffic = Arc::clone(&traffic);
        move || traffic.run(send_requests)
    });
    nemesis::within(time_left(), "a new clerk is still waiting for an answer", || {
        traffic.has_answer.load(Ordering::SeqCst)
    });

    // Give the servers the remaining time to converge.
    let mut divergent_server = replicas.divergent_server();
    while divergent_server.is_some() && !time_left().is_zero() {
        labrt::sleep(POLL_INTERVAL);
        divergent_server = replicas.divergent_server();
    }

    traffic.should_stop.store(true, Ordering::SeqCst);
    request_task.join().expect("it ends when it is told");
    divergent_server
}

/// What the test shares with the task that keeps sending requests.
#[derive(Default)]
struct Traffic {
    /// Set by the task once its first requests have been answered.
    has_answer: AtomicBool,
    /// Set by the test.
    should_stop: AtomicBool,
}

impl Traffic {
    fn run(&self, send_requests: impl Fn()) {
        const REQUEST_INTERVAL: Duration = Duration::from_millis(200);

        while !self.should_stop.load(Ordering::SeqCst) {
            send_requests();
            self.has_answer.store(true, Ordering::SeqCst);
            labrt::sleep(REQUEST_INTERVAL);
        }
    }
}

/// Makes `server` the leader, and returns its answer for each of `keys`.
fn answers_of(harness: &KvHarness, server: usize, keys: &[String]) -> Vec<Found> {
    labrt::sleep(Duration::from_secs(1)); // let it receive the last entries
    read_at(harness, server, keys).into_iter().map(|reading| reading.found).collect()
}

/// Fails the test if `server` and one of its peers give different answers for any of `keys`.
/// Different encoded states are not enough to fail it, as equal states may be encoded differently.
fn compare_answers(harness: &KvHarness, server: usize, keys: &[String]) {
    let group = harness.cluster().group(0);
    let peer = (server + 1) % group.n();
    let server_answers = answers_of(harness, server, keys);
    let peer_answers = answers_of(harness, peer, keys);

    let Some(mismatch) = (0..keys.len()).find(|&i| server_answers[i] != peer_answers[i]) else {
        return;
    };
    let server_answer = &server_answers[mismatch];
    let peer_answer = &peer_answers[mismatch];

    // Equal values with different versions suggest that snapshots leave out the versions.
    let has_received_snapshot =
        group.node(server).has_received_snapshot() || group.node(peer).has_received_snapshot();
    let hint = match (server_answer, peer_answer) {
        (Ok((value, _)), Ok((peer_value, _))) if has_received_snapshot && value == peer_value => {
            "\nhint: only the versions differ, and a snapshot was delivered: does it have them?"
        }
        _ => "",
    };
    if is_answer(server_answer) && is_answer(peer_answer) {
        Findings::of_run().breaks_safety();
    }
    tester::fatal!(
        "Get({}) returned {} at S{server}, and {} at S{peer}; this breaks the rule \"all servers \
         reach the same state\"{hint}",
        keys[mismatch],
        describe_found(server_answer),
        describe_found(peer_answer)
    );
}
