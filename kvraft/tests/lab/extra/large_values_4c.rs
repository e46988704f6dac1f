//! Part 4C: the limit for the saved Raft state is in bytes, however few entries they make up, and
//! whatever requests they hold.

use std::ops::Range;
use std::time::Duration;

use kvapi::Version;
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;
use tester::{Group, lab_test};

use crate::harness::{MAX_RAFT_STATE, Servers};

/// In a single round, a solution that counts commands could take its snapshot in time by chance.
const ROUNDS: usize = 2;

/// The Puts of one round. Together, their values exceed twice the limit.
const PUTS: usize = 5;
const VALUE_BYTES: usize = MAX_RAFT_STATE / 2;

/// Gets of a key with this length, which add more than four times the limit to the log. So it fills
/// again even if the first snapshot after the Puts comes late.
const GETS: usize = 40;
const KEY_BYTES: usize = MAX_RAFT_STATE / 10;

/// The last Put exceeds twice the limit by itself.
const LAST_VALUE_BYTES: usize = 5 * MAX_RAFT_STATE / 2;

/// Catches: a snapshot after a fixed number of commands, a size that is checked only that often,
/// one that is checked before each command instead of after it, and a snapshot that is skipped
/// because the state has not changed.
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
            let requests = format!("{PUTS} Puts of {VALUE_BYTES} bytes each");
            check_logs_are_trimmed(&group, &requests, began_at);
        }

        // Gets fill the log too, although they leave the state as it is.
        let began_at = run_time();
        let absent_key = tester::randstring(KEY_BYTES);
        for _ in 0..GETS {
            let _ = harness.get(&clerk, &absent_key); // checked as part of the history
        }
        check_gets_are_trimmed(&group, began_at);

        let began_at = run_time();
        harness.put_at_least_once(&clerk, "k", &tester::randstring(LAST_VALUE_BYTES), version);
        check_last_put_is_in_snapshots(&group, began_at);
        harness.cleanup();
    });
}

/// Fails the test if a server keeps the last Put in its log. A Raft may retain the last entry of a
/// snapshot, so only a server whose snapshot lacks the value is blamed.
fn check_last_put_is_in_snapshots(group: &Group, began_at: Duration) {
    let time = began_at..run_time();
    labrt::sleep(Duration::from_secs(1));
    for server in 0..group.n() {
        let disk = group.persister(server);
        if disk.raft_state_size() > 2 * MAX_RAFT_STATE && disk.snapshot_size() < LAST_VALUE_BYTES {
            let requests = format!("the requests of one Put of {LAST_VALUE_BYTES} bytes");
            let finding = long_log_finding(group, server, &requests, time);
            Findings::of_run().fail(finding.hint("is the size checked after each command?"));
        }
    }
}

/// Fails the test if a server still has more than twice the limit one second from now. `requests`
/// describes the calls that began at `began_at`, and of which the last has just returned.
pub fn check_logs_are_trimmed(group: &Group, requests: &str, began_at: Duration) {
    if let Some(finding) = find_long_log(group, requests, began_at) {
        Findings::of_run().fail(finding);
    }
}

/// The same after Gets alone, on servers that have trimmed their logs after Puts.
fn check_gets_are_trimmed(group: &Group, began_at: Duration) {
    let requests = format!("{GETS} Gets of a key of {KEY_BYTES} bytes");
    if let Some(finding) = find_long_log(group, &requests, began_at) {
        let hint = "is a snapshot taken even if the state has not changed? Gets fill the log too";
        Findings::of_run().fail(finding.hint(hint));
    }
}

/// Waits for a second, and then describes a server that has more than twice the limit, if any.
fn find_long_log(group: &Group, requests: &str, began_at: Duration) -> Option<Finding> {
    let time = began_at..run_time();
    labrt::sleep(Duration::from_secs(1)); // snapshots may have a task of their own
    let is_too_long =
        |&server: &usize| group.persister(server).raft_state_size() > 2 * MAX_RAFT_STATE;
    let server = (0..group.n()).find(is_too_long)?;
    Some(long_log_finding(group, server, requests, time))
}

/// The finding for a server that has not trimmed its log after the `requests` of this `time`.
fn long_log_finding(
    group: &Group,
    server: usize,
    requests: &str,
    time: Range<Duration>,
) -> Finding {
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
        .step(time.start, nodes, format!("{requests} begin"))
        .step(time.end, nodes, "the last of them has returned")
        .step(run_time(), nodes, last_step)
}
