//! The scenario that most tests of the service share. Each client appends to its own key, or all
//! clients append to a few keys, while the network loses messages, partitions begin and end, and
//! servers restart.
//!
//! This is the service with Put, Append and Get. A client appends numbered [`element`]s. If it has
//! a key of its own, it can predict every value, and checks each Get itself. With `random_keys`,
//! only the linearizability check at the end judges the answers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::checks::{check_appends, check_emptied, element};
use super::harness::{AppendHarness, TestClerk};
use crate::cluster::GROUP_0;
use crate::fatal;
use crate::kv::{ELECTION_TIMEOUT, GenericTest};

/// The number of rounds in the scenario.
const ROUNDS: usize = 3;
/// The shortest time for which clients run in a round.
const CLIENT_TIME: Duration = Duration::from_secs(5);
/// The maximum number of operations per second, for all clients together. A run of the course's
/// test makes between hundreds and a few thousand.
const OPS_PER_SECOND: u32 = 200;
/// The number of Appends in the speed test.
pub const SPEED_OPS: usize = 1000;
/// Each Append may take a third of a heartbeat interval.
const SPEED_LIMIT: Duration = Duration::from_nanos(33_333_333 * SPEED_OPS as u64);

impl GenericTest {
    /// Runs the scenario, including the clean-up. The harness's cluster must have been created with
    /// these parameters.
    #[track_caller]
    pub fn run_append(&self, harness: &AppendHarness) {
        harness.cluster().begin(&self.early_title());
        let clerk = harness.make_clerk();
        let group = harness.cluster().group(GROUP_0);

        let mut values = vec![String::new(); self.clients];
        for _ in 0..ROUNDS {
            values = self.run_append_round(harness, &clerk, &values);
            self.wait_for_trimmed_logs(&group);
            self.check_sizes(&group);
        }
        harness.cleanup();
    }

    /// Takes the value of each client's key before the round, and returns the values after it.
    #[track_caller]
    fn run_append_round(
        &self,
        harness: &AppendHarness,
        clerk: &TestClerk,
        before: &[String],
    ) -> Vec<String> {
        let done = Arc::new(AtomicBool::new(false));
        let clients = harness.spawn_clients(self.clients, {
            let harness = harness.with_budget(OPS_PER_SECOND);
            let done = Arc::clone(&done);
            let test = self.clone();
            let before = before.to_vec();
            move |me, clerk| {
                if test.random_keys {
                    run_on_shared_keys(&harness, me, clerk, test.clients, &done)
                } else {
                    run_on_own_key(&harness, me, clerk, &before[me], &done)
                }
            }
        });

        self.inject_faults_and_stop(harness, &done);

        // Each key must now hold exactly what its client has appended.
        let mut values = Vec::new();
        for (me, client) in clients.into_iter().enumerate() {
            let count = AppendHarness::join(client);
            let value = harness.get(clerk, &me.to_string());
            if !self.random_keys && count > 0 {
                check_emptied(me, &before[me], &value, count);
                check_appends(me, &value, count);
            }
            values.push(value);
        }
        values
    }

    /// Lets the clients run under the faults of one round, and sets `done` to stop them.
    #[track_caller]
    fn inject_faults_and_stop(&self, harness: &AppendHarness, done: &AtomicBool) {
        let partitioner = if self.partitions {
            // The clients first get some time without partitions.
            labrt::sleep(ELECTION_TIMEOUT);
            Some(harness.start_partitioner())
        } else {
            None
        };
        labrt::sleep(CLIENT_TIME);
        done.store(true, Ordering::SeqCst);

        if let Some(partitioner) = partitioner {
            harness.heal(partitioner);
        }
        if self.crash {
            // Clients may still be inside a call.
            let group = harness.cluster().group(GROUP_0);
            group.shutdown();
            labrt::sleep(ELECTION_TIMEOUT);
            group.start_servers();
        }
    }

    /// Appends a thousand elements one after the other, each within a third of a heartbeat
    /// interval. Includes the clean-up.
    #[track_caller]
    pub fn run_append_speed(&self, harness: &AppendHarness) {
        harness.cluster().begin(&format!("Test: ops complete fast enough ({})", self.part));
        let clerk = harness.make_clerk();
        let bare = clerk.bare();
        // Waits for a leader.
        let _ = bare.get("x");

        let start = labrt::now();
        for number in 0..SPEED_OPS {
            if let Err(error) = bare.append("x", &element(0, number)) {
                fatal!("Append(x) gave {error}");
            }
        }
        let took = start.elapsed();

        check_appends(0, &bare.get("x"), SPEED_OPS);
        if took > SPEED_LIMIT {
            fatal!("{SPEED_OPS} appends took {took:?}, at most {SPEED_LIMIT:?} are allowed");
        }
        harness.cleanup();
    }
}

/// Client `me` empties its key, and then appends to it and reads it until `done` is set. Returns
/// the number of its elements. `before` is the value that the previous round has left in the key.
#[track_caller]
fn run_on_own_key(
    harness: &AppendHarness,
    me: usize,
    clerk: &TestClerk,
    before: &str,
    done: &AtomicBool,
) -> usize {
    let key = me.to_string();
    harness.put(clerk, &key, "");

    let mut written = 0;
    let mut expected = String::new();
    while !done.load(Ordering::SeqCst) {
        if labrt::random_bool(0.5) {
            let next_element = element(me, written);
            harness.append(clerk, &key, &next_element);
            expected.push_str(&next_element);
            written += 1;
        } else {
            let value = harness.get(clerk, &key);
            if value != expected {
                // The values are long, so name the element that differs if there is one.
                check_emptied(me, before, &value, written);
                check_appends(me, &value, written);
                fail_for_wrong_value(&key, &value, &expected);
            }
        }
        harness.pause();
    }
    written
}

/// Client `me` works on random keys below `keys` until `done` is set. Half of its operations are
/// Appends, a few are Puts, and the rest are Gets. Returns the number of its writes.
#[track_caller]
fn run_on_shared_keys(
    harness: &AppendHarness,
    me: usize,
    clerk: &TestClerk,
    keys: usize,
    done: &AtomicBool,
) -> usize {
    let mut written = 0;
    while !done.load(Ordering::SeqCst) {
        let key = labrt::random_range(0..keys).to_string();
        if labrt::random_bool(0.5) {
            harness.append(clerk, &key, &element(me, written));
            written += 1;
        } else if labrt::random_bool(0.1) {
            harness.put(clerk, &key, &element(me, written));
            written += 1;
        } else {
            harness.get(clerk, &key);
        }
        harness.pause();
    }
    written
}

#[track_caller]
fn fail_for_wrong_value(key: &str, value: &str, expected: &str) -> ! {
    crate::safety::violation!(
        "Get({key}) gave a wrong value: it has {} bytes, but the client's writes should have left \
         {}\nwanted: {expected}\ngot: {value}",
        value.len(),
        expected.len()
    )
}
