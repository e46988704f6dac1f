//! The oracle counts what a server pulls from another group as load, and still detects waste.
//!
//! The *oracle* watches a group while a schedule of faults runs. It fails the test if a server
//! sends or stores much more than the load on the group justifies.

use std::time::Duration;

use rsm::exactly_once::{Clerk, Server, Service};
use rsm::queries::Queries;
use serde::{Deserialize, Serialize};
use service_tester::{Harness, Setup};
use tester::TestOptions;
use tester::nemesis::{self, Schedule};
use tester::verdicts::Backend;

use super::{faultless_schedule, small_limits};
use crate::support::assert_fails;

const PULLING_GROUP: u64 = 0;
const SOURCE_GROUP: u64 = 1;

const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Counts the bytes of the shards that it has installed. A query returns a shard of the given size.
#[derive(Default, PartialEq, Debug, Serialize, Deserialize)]
struct Shards {
    installed_bytes: usize,
}

impl rsm::StateMachine for Shards {
    type Request = String;
    type Reply = ();

    fn do_op(&mut self, shard: String) {
        self.installed_bytes += shard.len();
    }
}

impl Service for Shards {
    const NAME: &'static str = "Shards";
}

impl Queries for Shards {
    type Query = usize;
    type Answer = String;

    fn query(&self, bytes: &usize) -> Option<String> {
        Some("x".repeat(*bytes))
    }
}

/// Copies a shard of this size between two groups, and returns whether that has succeeded.
fn copy_shard(from: &Clerk<Shards>, to: &Clerk<Shards>, bytes: usize) -> bool {
    let Ok(Some(shard)) = from.query_within(CALL_TIMEOUT, bytes) else { return false };
    to.call_within(CALL_TIMEOUT, shard).is_ok()
}

/// Starts two groups. Each leader of the pulling group copies one shard of this size.
fn start_pulling(schedule: &Schedule, bytes: usize) -> Harness<Server<Shards>> {
    let harness = Harness::with_queries(Setup::from(schedule).groups(2), |_| Shards::default());
    harness.spawn_on_servers(move |server, host| {
        let raft = server.rsm().raft();
        let source = host.clerk(SOURCE_GROUP);
        let destination = host.clerk(PULLING_GROUP);
        if host.group() != PULLING_GROUP {
            return;
        }

        while !raft.state().is_stopped() {
            labrt::sleep(Duration::from_millis(500));
            if raft.state().is_leader() && copy_shard(&source, &destination, bytes) {
                return;
            }
        }
    });
    harness
}

/// The clients send only empty requests, so the pulled shard is nearly all of the load.
fn pull_under_random_faults(bytes: usize) {
    let schedule = nemesis::schedule(&small_limits());
    let harness = start_pulling(&schedule, bytes);
    harness.run(&schedule, || {
        let clerk = harness.clerk();
        move || clerk.call(String::new()).unwrap()
    });
    harness.end();
}

/// Without the allowance for pulled data, seed 2 exceeds the limit on bytes, and seed 33 that on
/// the size of the log.
#[test]
fn a_pulled_shard_counts_as_load() {
    for seed in [2, 33] {
        let body = || pull_under_random_faults(100_000);
        let run = tester::verdicts::run(Backend::Sim, seed, &TestOptions::default(), body);
        assert_eq!(run.verdict.report(), "", "seed {seed}");
    }
}

#[test]
fn a_server_may_pull_a_shard_of_100_kb() {
    tester::lab_test!(|| pull_under_random_faults(100_000));
}

#[test]
fn a_server_may_pull_a_shard_of_1_mb() {
    tester::lab_test!(|| pull_under_random_faults(1_000_000));
}

/// The leader keeps replicating entries that neither a client nor another group has sent.
#[test]
fn a_server_that_has_pulled_a_shard_may_not_flood_its_peers() {
    assert_fails("limit on bytes exceeded in G0", || {
        let schedule = faultless_schedule();
        let harness = start_pulling(&schedule, 100_000);
        let nemesis = harness.nemesis(&schedule);
        labrt::sleep(Duration::from_secs(3)); // time for an election and the pull

        // Bypass the clerks, and submit fifty times as much as was pulled.
        let leader_index = harness.leader(PULLING_GROUP).expect("there are no faults");
        let leader = harness.servers(PULLING_GROUP).swap_remove(leader_index);
        for _ in 0..50 {
            let id = rsm::sessions::Client::new().next_request();
            let entry = rsm::exactly_once::Numbered { id, request: "x".repeat(100_000) };
            let _ = leader.rsm().submit_within(CALL_TIMEOUT, entry);
            labrt::sleep(Duration::from_millis(100));
        }
        nemesis.finish();
    });
}
