//! Part 4C: the limit for the saved Raft state is in bytes, however few entries they make up.

use std::ops::Range;
use std::time::Duration;

use kvapi::Version;
use tester::{Finding, Findings, Group, lab_test, run_time};

use crate::harness::{MAX_RAFT_STATE, Servers};

/// In a single round, a solution that counts commands could take its snapshot in time by chance.
const ROUNDS: usize = 2;

/// The Puts of one round. Together, their values exceed twice the limit.
const PUTS: usize = 5;
const VALUE_BYTES: usize = MAX_RAFT_STATE / 2;

/// Catches: a snapshot after a fixed number of commands, or a size that is checked only that often.
#[test]
fn a_few_large_puts_cause_a_snapshot_4c() {
    lab_test!(|| {
        let servers = Servers { max_raft_state: Some(MAX_RAFT_STATE), ..Servers::new(3) };
        let (harness, _) = servers.start_versioned("Test: large values (4C)");
        let clerk = harness.make_clerk();
        let group = harness.cluster().group(0);

        let mut version = Version::ZERO;
        for _ in 0..ROUNDS {
            let began_at = run_time();
            for _ in 0..PUTS {
                let value = tester::randstring(VALUE_BYTES);
                version = harness.put_at_least_once(&clerk, "k", &value, version);
            }
            let ended_at = run_time();

            labrt::sleep(Duration::from_secs(1)); // snapshots may have a task of their own
            check_logs_are_trimmed(&group, began_at..ended_at);
        }
        harness.cleanup();
    });
}

/// Fails the test if a server has saved more than twice the limit. `round` is when the Puts ran.
fn check_logs_are_trimmed(group: &Group, round: Range<Duration>) {
    for server in 0..group.n() {
        if group.persister(server).raft_state_size() > 2 * MAX_RAFT_STATE {
            Findings::of_run().fail(long_log_finding(group, server, round));
        }
    }
}

/// The finding for a server that has not trimmed its log after the Puts of this `round`.
fn long_log_finding(group: &Group, server: usize, round: Range<Duration>) -> Finding {
    let nodes = [group.server_name(server)];
    let size = group.persister(server).raft_state_size();
    let observed =
        format!("S{server} has {size} bytes of Raft state; the limit is {MAX_RAFT_STATE}");
    let last_step = format!(
        "S{server} still has {size} bytes; its snapshot has {}, and the largest \
         snapshot in the group {}",
        group.persister(server).snapshot_size(),
        group.snapshot_size()
    );

    Finding::new("the saved Raft state is at most twice the limit", observed)
        .not_safety()
        .nodes(nodes)
        .step(round.start, nodes, format!("{PUTS} Puts of {VALUE_BYTES} bytes each begin"))
        .step(round.end, nodes, "the last Put has returned")
        .step(run_time(), nodes, last_step)
}
